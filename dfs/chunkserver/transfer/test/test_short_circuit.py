"""Files that are passed to readers on the same machine: which, and to how many."""

import errno
import os
import socket

from twisted.internet.defer import Deferred
from twisted.internet.testing import MemoryReactorClock

from dfs.chunkserver.test.fakes import REF, opened
from dfs.chunkserver.test.packed import PACK
from dfs.chunkserver.test.storecase import CONTENT, StoreCase
from dfs.chunkserver.transfer import short_circuit
from dfs.chunkserver.transfer.short_circuit import MOST_OPEN, PATIENCE, REST
from dfs.chunkserver.transfer.traffic import ClientTraffic
from dfs.disk.real import RealDisk
from dfs.protocol.errors import Forbidden
from dfs.protocol.short_circuit import ELSEWHERE, HERE, encode_question, socket_name


class PassingTests(StoreCase):
    def setUp(self):
        super().setUp()
        self.files, self.is_allowed = set(), True
        self.disk, self.reactor, self.cluster = RealDisk(self.files), MemoryReactorClock(), os.urandom(16)
        self.store = self.reopened()
        self.server = self.listen(self.reactor)
        self.addCleanup(self.server.connectionLost)

    def listen(self, reactor):
        return short_circuit.listen(reactor, self.cluster, "chunk-1", self.store, ClientTraffic(), self.check)

    def check(self, question, uid):
        if not self.is_allowed or uid != os.geteuid():
            raise Forbidden("no")

    def connect(self, *parts):
        """A reader that sends the first part before it is accepted, and the others later."""
        reader = socket.socket(socket.AF_UNIX)
        self.addCleanup(reader.close)
        reader.connect(socket_name(self.cluster, "chunk-1"))
        reader.setblocking(False)
        if parts:
            reader.send(parts[0])
        self.server.doRead()
        for part in parts[1:]:
            reader.send(part)
            self.turn()
        return reader

    def turn(self):
        for each in self.reactor.getReaders():
            each.doRead()

    def ask(self):
        """The answer to a question that comes in two parts, and the descriptors that came with it."""
        question = encode_question(REF)
        reader = self.connect(question[:7], question[7:])
        answer, descriptors, _, _ = socket.recv_fds(reader, 9, 9)
        for each in descriptors:
            self.addCleanup(os.close, each)
        self.assertEqual(reader.recv(1), b"")
        return answer, descriptors

    def assert_nothing_kept(self):
        kept = self.server.open, self.reactor.getDelayedCalls(), self.reactor.getReaders()
        self.assertEqual(kept, (set(), [], [self.server]))

    def test_passed(self):
        """The file of a replica is passed for reading only, and is closed here once it is sent."""
        self.put()
        before = set(self.files)
        answer, (descriptor,) = self.ask()
        self.assertEqual((answer, os.pread(descriptor, len(CONTENT), 0), self.files), (HERE, CONTENT, before))
        self.assertRaises(OSError, os.pwrite, descriptor, b"x", 0)
        self.assert_nothing_kept()

    def test_elsewhere(self):
        """What is not held, is forbidden, cannot be opened or is packed is refused: the ordinary way says why."""
        self.assertEqual(self.ask(), (ELSEWHERE, []))
        self.put()
        self.is_allowed = False
        self.assertEqual(self.ask(), (ELSEWHERE, []))
        self.is_allowed = True
        self.disk.unlink(self.layout.path(REF))
        self.assertEqual(self.ask(), (ELSEWHERE, []))
        self.server.store = self.store = self.successResultOf(
            Deferred.fromCoroutine(opened(self.runtime, self.disk, self.mktemp(), rules=PACK))
        )
        self.put(content=b"small")
        self.assertEqual(self.ask(), (ELSEWHERE, []))

    def test_strangers(self):
        """A silent peer is let go after a while, one that talks nonsense or leaves at once.  When all places are held
        the next is refused, and nothing is kept of any of them (S43)."""
        for junk in (b"x" * 100, encode_question(REF)[::-1]):
            self.assertEqual(self.connect(junk).recv(1), b"")
        self.connect(encode_question(REF)[:7]).close()
        self.turn()
        self.assert_nothing_kept()
        silent = [self.connect() for _ in range(MOST_OPEN)]
        self.assertEqual(self.connect().recv(1), b"")
        self.assertRaises(BlockingIOError, silent[0].recv, 1)
        self.reactor.advance(PATIENCE)
        self.assertEqual({each.recv(1) for each in silent}, {b""})
        self.assert_nothing_kept()

    def test_a_disk_that_hangs(self):
        """While a file is being opened its place is held, though the reader has gone: those who come again and again
        make no queue before a sick disk (S23, S43)."""
        self.put()
        self.threads.held = True
        self.connect(encode_question(REF)).close()
        self.reactor.advance(PATIENCE)
        self.assertEqual(len(self.server.open), 1)
        self.threads.held = False
        self.threads.release()
        self.assert_nothing_kept()

    def test_no_descriptor_left(self):
        """The server rests for a second instead of being woken for the same connection again and again."""

        def refuse(_):
            raise OSError(errno.EMFILE, "Too many open files")

        self.patch(socket.socket, "accept", refuse)
        self.connect()
        self.assertEqual(self.reactor.getReaders(), [])
        self.reactor.advance(REST)
        self.assert_nothing_kept()

    def test_no_such_sockets(self):
        """Where the reactor cannot pass files, or the name is taken, nothing listens, and that is no error."""
        self.assertEqual([self.listen(self.clock), self.listen(self.reactor)], [None, None])
