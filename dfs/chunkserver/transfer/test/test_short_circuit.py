"""Files that are passed to readers on the same machine: which, and to how many."""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from dfs.chunkserver.test.fakes import REF, opened
from dfs.chunkserver.test.packed import PACK
from dfs.chunkserver.test.storecase import CONTENT, StoreCase
from dfs.chunkserver.transfer import short_circuit
from dfs.chunkserver.transfer.short_circuit import MOST_OPEN, PATIENCE, FileRequest, FileServer
from dfs.chunkserver.transfer.traffic import ClientTraffic
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDiskFile
from dfs.protocol.short_circuit import ELSEWHERE, HERE, encode_question
from dfs.protocol.values import ChunkRef


class Files:
    """Remembers the files whose descriptors were asked for."""

    def __init__(self) -> None:
        self.passed: list[IDiskFile] = []

    def descriptor(self, file: IDiskFile) -> int:
        self.passed.append(file)
        return 99


class Transport:
    """What a connection was told to do, in order."""

    def __init__(self) -> None:
        self.events: list[object] = []

    def getHandle(self):
        return self

    def getsockopt(self, level, option, length):
        return bytes(length)

    def sendFileDescriptor(self, descriptor: int) -> None:
        self.events.append(descriptor)

    def write(self, data: bytes) -> None:
        self.events.append(data)

    def loseConnection(self) -> None:
        self.events.append("close")

    def abortConnection(self) -> None:
        self.events.append("abort")


class PassingTests(StoreCase):
    def setUp(self) -> None:
        super().setUp()
        self.files = Files()
        self.factory = FileServer(self.clock, self.store, self.files, ClientTraffic(), lambda question, uid: None)

    def connect(self) -> tuple[FileRequest, list[object]]:
        """A reader's connection, and what it is told."""
        asked = self.factory.buildProtocol(None)
        assert asked is not None
        transport: Any = Transport()
        asked.makeConnection(transport)
        return asked, transport.events

    def ask(self, ref: ChunkRef = REF) -> list[object]:
        """The answer to one question, which comes in two parts."""
        asked, events = self.connect()
        question = encode_question(ref)
        asked.dataReceived(question[:7])
        asked.dataReceived(question[7:])
        asked.connectionLost(Failure(ConnectionError()))
        return events

    def test_passed(self) -> None:
        """The file of a replica is passed for reading only, and is closed here once it is sent."""
        self.put()
        self.assertEqual(self.ask(), [99, HERE, "close"])
        (file,) = self.files.passed
        self.assertRaises(DiskError, file.pread, 1, 0)
        self.assertEqual(self.factory.open, set())

    def test_read_only(self) -> None:
        """Nobody can write to a replica through the file that he was passed."""
        self.put()
        asked, _ = self.connect()
        asked.dataReceived(encode_question(REF))
        (file,) = self.files.passed
        self.assertEqual(file.pread(len(CONTENT), 0), CONTENT)
        self.assertRaises(DiskError, file.pwrite, [b"x"], 0)
        asked.connectionLost(Failure(ConnectionError()))

    def test_elsewhere(self) -> None:
        """What is not held, is packed with others, or cannot be opened is refused: the ordinary way says why."""
        self.assertEqual(self.ask(), [ELSEWHERE, "close"])
        self.put()
        self.disk.unlink(self.layout.path(REF))
        self.assertEqual(self.ask(), [ELSEWHERE, "close"])
        self.factory.store = self.store = self.successResultOf(
            Deferred.fromCoroutine(opened(self.runtime, self.disk, self.mktemp(), rules=PACK))
        )
        self.put(content=b"small")
        self.assertEqual(self.ask(), [ELSEWHERE, "close"])

    def test_strangers(self) -> None:
        """Who says nothing is let go after a while, who talks nonsense at once; when all places are held the next is
        refused, and nothing is kept of any of them (S43)."""
        silent, told = self.connect()
        for junk in (b"x" * 100, encode_question(REF)[::-1]):
            asked, events = self.connect()
            asked.dataReceived(junk)
            self.assertEqual(events, ["abort"])
            asked.connectionLost(Failure(ConnectionError()))
        self.clock.advance(PATIENCE)
        self.assertEqual(told, ["abort"])
        silent.connectionLost(Failure(ConnectionError()))
        held = [self.connect()[0] for _ in range(MOST_OPEN)]
        self.assertIsNone(self.factory.buildProtocol(None))
        for asked in held:
            asked.connectionLost(Failure(ConnectionError()))
        self.assertEqual((self.factory.open, self.clock.getDelayedCalls()), (set(), []))

    def test_a_disk_that_hangs(self) -> None:
        """While a file is being opened its place is held, though the reader has gone: those who come again and again
        make no queue before a sick disk (S23, S43)."""
        self.put()
        self.threads.held = True
        asked, events = self.connect()
        asked.dataReceived(encode_question(REF))
        asked.connectionLost(Failure(ConnectionError()))
        self.assertEqual(self.factory.open, {asked})
        self.threads.held = False
        self.threads.release()
        self.assertEqual((self.factory.open, events, self.files.passed), (set(), [], []))

    def test_no_such_sockets(self) -> None:
        """Where reactor or disk cannot pass files nothing listens, and that is no error."""
        port = short_circuit.listen(self.clock, b"c" * 16, "chunk-1", self.store, ClientTraffic(), self.factory.check)
        self.assertIsNone(port)
