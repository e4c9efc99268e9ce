"""All connections of a gateway stay within one bound of memory, and none keeps the others from working."""

import errno
import gc
import os
import tracemalloc
from base64 import b64encode
from hashlib import md5
from random import Random
from types import SimpleNamespace

from twisted.internet.defer import Deferred

from dfs.client.admin.prometheus import exposition
from dfs.client.destination import MemoryDestination, PieceDestination
from dfs.disk.watermarks import watermarks_of
from dfs.gateway.http import POLL_INTERVAL, STALL_TIMEOUT
from dfs.gateway.memory import ALLOWANCE, QUEUE_TIMEOUT, TURN_TIMEOUT, Share
from dfs.gateway.spool import DISK_TIMEOUT, LEFT_FREE, MIN_FREE_SPACE, RETRY_AFTER
from dfs.gateway.test.simulated import BOX, MIN_MEMORY, GatewayCase, outcome
from dfs.gateway.upload_waits import MIN_WAIT_SECONDS
from dfs.protocol.connection.buffers import BUFFER_LENGTH, MAX_KEPT
from dfs.protocol.errors import Busy
from dfs.protocol.messages import ProblemKind
from dfs.runtime.ledger import Column
from dfs.test.marks import simulated

LARGE = Random(1).randbytes(5 << 20)
MEDIUM = LARGE[:1_200_000]


@simulated
class MemoryCase(GatewayCase):
    options = {"memory": MIN_MEMORY, "replication": 1}

    def setUp(self):
        super().setUp()
        self.memory, self.advance = self.gateway.services.http.memory.users, self.cluster.world.clock.advance

    def upload(self, key):
        """One that announces LARGE and sends nothing yet."""
        announced = {"Content-Length": str(len(LARGE)), "Expect": "100-continue"}
        return self.begin("PUT", f"/box/{key}", b"", announced | self.signed("PUT", f"/box/{key}"))


class MemoryTests(MemoryCase):
    def test_stalled_downloads(self):
        """Together they hold half of the pool and their allowances; other transfers go on, byte for byte."""
        self.s3.put_object(**BOX, Key="large", Body=LARGE)
        headers = self.signed("GET", "/box/large")
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        stalled = [self.begin("GET", "/box/large", b"", headers, room=1000) for _ in range(30)]
        self.advance(5)
        bound = self.memory.size // 2 + ALLOWANCE * len(stalled) + MAX_KEPT * BUFFER_LENGTH
        self.assertLess(tracemalloc.get_traced_memory()[0], bound)
        tracemalloc.stop()
        self.assertTrue(self.get("large", Range="bytes=77-") == LARGE[77:])
        self.s3.put_object(**BOX, Key="more", Body=LARGE[:500_000])
        self.assertTrue(all(socket.connected for socket in stalled))
        for socket in stalled:
            socket.protocol.close()
        self.advance(1)
        self.assertEqual(self.memory.free, self.memory.size)

    def test_sent_bytes_are_freed(self):
        """At once, and not by the garbage collector, which comes seldom."""
        self.s3.put_object(**BOX, Key="large", Body=LARGE)
        gc.collect()
        gc.disable()
        self.addCleanup(gc.enable)
        self.assertTrue(self.get("large", Range="bytes=77-") == LARGE[77:])
        self.assertEqual(sum(isinstance(each, MemoryDestination | PieceDestination) for each in gc.get_objects()), 0)

    def test_failed_transfers_are_collected(self):
        """Their buffers lie in the cycles of their failures."""
        collections = []
        self.gateway.services.http.collect = lambda: collections.append(True)
        self.s3.put_object(**BOX, Key="large", Body=LARGE)
        self.assertEqual((self.get("large") == LARGE, collections), (True, []))
        upload = self.upload("cut")
        upload.protocol.dataReceived(LARGE[:500_000])
        for socket in upload, self.begin("GET", "/box/large", b"", self.signed("GET", "/box/large"), 1000):
            self.advance(0.3)
            socket.protocol.close()
            self.advance(0.3)
        self.assertEqual(collections, [True, True])


class SpoolTests(MemoryCase):
    def spooled(self):
        return self.gateway.services.ledger[Column.SPOOL_FILES].total

    def test_slow_uploads(self):
        """Many that have paused hold no memory, keep nobody waiting, and are stored byte for byte."""
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        sockets = [self.upload(number) for number in range(20)]
        for socket in sockets:
            socket.protocol.dataReceived(LARGE[:1_500_000])
        self.advance(TURN_TIMEOUT + 3 * POLL_INTERVAL)
        self.assertEqual((self.memory.held.total, self.spooled()), (0, len(sockets)))
        self.assertLess(tracemalloc.get_traced_memory()[0], ALLOWANCE * len(sockets))
        tracemalloc.stop()

        began = self.cluster.world.clock.seconds()
        self.s3.put_object(**BOX, Key="fast", Body=LARGE[: 2 << 20])
        self.assertLess(self.cluster.world.clock.seconds() - began, 1)

        sockets[0].protocol.dataReceived(LARGE[1_500_000:])
        self.assertEqual(self.answer(sockets[0]).status, 200)
        self.assertTrue(self.get("0") == LARGE)
        for socket in sockets[1:]:
            socket.protocol.close()
        self.advance(1)
        self.assertEqual((self.memory.held.total, self.memory.planned.total, self.spooled()), (0, 0, 0))

    def test_turns(self):
        """A fast upload that would not fit beside the others waits until one ends, but never for long."""
        turns, clock = self.memory.turns, self.cluster.world.clock
        for ends_after, expected in (0.5, 0.5), (60, TURN_TIMEOUT):
            self.successResultOf(turns.acquire(turns.size))
            self.gateway.services.runtime.reactor.callLater(ends_after, turns.release, turns.size)
            began = clock.seconds()
            self.s3.put_object(**BOX, Key="large", Body=LARGE)
            self.assertTrue(expected <= clock.seconds() - began < expected + 0.5, clock.seconds() - began)
            self.advance(0.1)

    def test_stored_chunk_leaves_the_disk(self):
        """An upload has only its present chunk there."""
        socket = self.upload("long")
        for piece in LARGE[:100_000], LARGE[100_000:-500_000]:
            socket.protocol.dataReceived(piece)
            self.advance(3 * POLL_INTERVAL)
            self.assertEqual(self.spooled(), 1)

    def test_pause_after_several_segments(self):
        """What was gathered in memory moves to the file in its order, and the rest follows it."""
        sent = (3 << 20) + 77
        signed = self.signed("PUT", "/box/late")
        socket = self.begin("PUT", "/box/late", LARGE[:sent], signed | {"Content-Length": str(len(LARGE))})
        self.advance(0.2)
        self.assertEqual(self.spooled(), 0)
        self.advance(3 * POLL_INTERVAL)
        self.assertEqual(self.spooled(), 1)
        socket.protocol.dataReceived(LARGE[sent:])
        self.assertEqual(self.answer(socket).status, 200)
        self.assertTrue(self.get("late") == LARGE)

    def test_short_memory(self):
        """A fast upload that finds no memory goes through the spool at once, and downloads keep their share."""
        self.memory.held.add(self.memory.body_limit)
        self.s3.put_object(**BOX, Key="large", Body=LARGE)
        self.assertTrue(self.get("large") == LARGE)
        share = Share(self.gateway.services.memory)
        share.trust()
        self.assertGreaterEqual(share.for_download(32 << 20), 512 << 10)

    def paused_medium(self, headers=()):
        """A spooled upload that lacks the last byte of MEDIUM."""
        signed = self.signed("PUT", "/box/medium", headers)
        socket = self.begin("PUT", "/box/medium", MEDIUM[:-1], signed | {"Content-Length": str(len(MEDIUM))})
        self.advance(3 * POLL_INTERVAL)
        self.assertEqual((self.memory.held.total, self.spooled()), (0, 1))
        return socket

    def test_medium(self):
        """A body that is needed whole is read back, and its checksum is compared."""
        digest = {"Content-MD5": b64encode(md5(MEDIUM, usedforsecurity=False).digest()).decode()}
        for last, status in (bytes([MEDIUM[-1] ^ 1]), 400), (MEDIUM[-1:], 200):
            socket = self.paused_medium(digest)
            socket.protocol.dataReceived(last)
            self.assertEqual(self.answer(socket).status, status)
        self.assertTrue(self.get("medium") == MEDIUM)

    def test_bytes_on_the_disk(self):
        """They are encrypted, and if they are damaged the upload fails."""
        socket = self.paused_medium()
        (file,) = socket.protocol.share._files
        stored = os.pread(file._file.fileno(), len(MEDIUM), 0)
        self.assertGreater(len(stored), len(MEDIUM) - ALLOWANCE)
        self.assertNotIn(MEDIUM[:16], stored)
        os.pwrite(file._file.fileno(), bytes([stored[0] ^ 1]), 0)
        socket.protocol.dataReceived(MEDIUM[-1:])
        self.assertEqual(self.answer(socket).status, 503)
        self.assertEqual(outcome(self.s3.head_object, Key="medium"), "404")

    def set_free_space(self, room):
        """Let the spool's disk have 1 TiB, of which so many bytes are free above the mark for uploads."""
        total = 1 << 40
        space = SimpleNamespace(f_frsize=1, f_blocks=total, f_bavail=watermarks_of(total).uploads + room)
        self.patch(os, "statvfs", lambda folder: space)

    def assert_fails_cleanly(self, socket):
        """Send the rest of LARGE after its first 100,000 bytes.  It is refused and leaves nothing; a retry works."""
        socket.protocol.dataReceived(LARGE[100_000:])
        self.assertEqual(self.answer(socket).status, 503)
        self.assertEqual((self.memory.held.total, self.spooled()), (0, 0))
        self.assertEqual(outcome(self.s3.head_object, Key="slow"), "404")
        self.s3.put_object(**BOX, Key="slow", Body=LARGE)
        self.assertTrue(self.get("slow") == LARGE)

    def paused_large(self):
        """An upload that has sent the first 100,000 bytes of LARGE."""
        signed = self.signed("PUT", "/box/slow")
        socket = self.begin("PUT", "/box/slow", LARGE[:100_000], signed | {"Content-Length": str(len(LARGE))})
        self.advance(3 * POLL_INTERVAL)
        return socket

    def test_nearly_full_disk(self):
        """It takes no new file, and the upload stays in memory."""
        self.set_free_space(MIN_FREE_SPACE - 1)
        socket = self.paused_large()
        self.assertEqual(self.spooled(), 0)
        socket.protocol.dataReceived(LARGE[100_000:])
        self.assertEqual(self.answer(socket).status, 200)
        self.assertTrue(self.get("slow") == LARGE)

    def test_disk_fills(self):
        """A file stops growing before it takes the space of other uploads, of healing or of the metadata."""
        self.set_free_space(MIN_FREE_SPACE)
        socket = self.paused_large()
        self.assertEqual(self.spooled(), 1)
        self.set_free_space(LEFT_FREE)
        self.assert_fails_cleanly(socket)

    def test_failed_file_is_freed_at_once(self):
        """Otherwise the writes that wait behind it would all fail for want of its space."""
        file = self.cluster.run(self.gateway.services.memory.spool.open())
        self.addCleanup(file.close)
        self.set_free_space(LEFT_FREE)
        self.assertRaises(Busy, self.cluster.run, file.append([b"x"]))
        self.assertTrue(file._file.closed)

    def test_write_error(self):
        """An upload whose file cannot be written is refused, and the file is closed."""

        def fail(content):
            raise OSError(errno.EIO, os.strerror(errno.EIO))

        socket = self.paused_large()
        (file,) = socket.protocol.share._files
        real = file._file
        file._file = SimpleNamespace(write=fail, fileno=real.fileno, close=real.close)
        self.assert_fails_cleanly(socket)
        self.assertTrue(real.closed)

    def test_disk_hangs(self):
        """The write is given up, and the folder takes no further file."""
        spool = self.gateway.services.memory.spool
        file = self.cluster.run(spool.open())
        self.addCleanup(file.close)
        self.patch(file._folder, "executor", SimpleNamespace(run=lambda *_: Deferred(), depth=1))
        write = Deferred.fromCoroutine(file.append([b"x"]))
        self.advance(DISK_TIMEOUT + 1)
        self.failureResultOf(write, Busy)
        self.assertFalse(spool.is_usable())

    def test_stalled_upload_gives_its_connection_up(self):
        """At the limit of connections it is closed for a new one."""
        self.gateway.services.memory.connections = 1
        stalled = self.upload("stalled")
        self.advance(STALL_TIMEOUT + POLL_INTERVAL)
        self.s3.put_object(**BOX, Key="new", Body=b"x")
        self.assertFalse(stalled.connected)


class NoSpoolTests(MemoryCase):
    """The only folder is missing, so bodies take the memory of a whole chunk in turn.  Three fit."""

    def setUp(self):
        self.folder = os.path.abspath(self.mktemp())
        self.options = {**self.options, "memory": MIN_MEMORY + (8 << 20), "spool": (self.folder,)}
        super().setUp()
        first = self.upload("first")  # finds the folder missing, and stays in memory
        first.protocol.dataReceived(LARGE[:100_000])
        self.advance(3 * POLL_INTERVAL)
        first.protocol.dataReceived(LARGE[100_000:])
        self.assertEqual(self.answer(first).status, 200)

    def test_status_says_why(self):
        """Status and the metrics name the cause of a wait that lasts.  A folder that returns is used again."""
        reporter = self.gateway._reporter
        reporter.name = "gateway:9000"
        for number in range(4):
            self.upload(number)
        for _ in range(int(MIN_WAIT_SECONDS) + 3):
            self.advance(1)
            self.cluster.run(reporter._report())
        snapshot = self.cluster.run(self.fs.monitor.snapshot())
        (problem,) = (each for each in snapshot.health.problems if each.kind == ProblemKind.UPLOADS_WAIT)
        self.assertIn("No such file or directory", problem.summary)
        self.assertRegex(exposition(snapshot), r'dfs_s3_waiting_uploads{node="gateway:9000",reason="slow.*"} 1')

        os.mkdir(self.folder)
        self.advance(RETRY_AFTER)
        spool = self.gateway.services.memory.spool
        self.cluster.run(self.cluster.until(spool.is_usable, 1, "the probe"))

    def test_moving_queue(self):
        """An upload waits for as long as those before it get their turns."""
        moving = [self.upload(number) for number in range(3)]
        self.advance(1)
        moving += [self.upload(number) for number in range(3, 6)]
        self.advance(1)
        while len(moving) > 3:
            for _ in range(int(QUEUE_TIMEOUT) // 10):
                for socket in filter(lambda each: each.value(), moving):
                    socket.protocol.dataReceived(b"x")
                self.advance(5)
            moving.pop(next(at for at, each in enumerate(moving) if each.value())).protocol.close()
            self.advance(1)
        self.assertEqual([each.value()[:12] for each in moving], [b"HTTP/1.1 100"] * 3)

    def test_uploads_take_turns(self):
        """Beyond the pool an upload is not asked for its body.  A silent one gives way to it; small ones never wait."""
        sockets = [self.upload(number) for number in range(4)]
        self.advance(1)
        self.assertEqual(sorted(b" 100 " in socket.value() for socket in sockets), [False, True, True, True])
        (last,) = (socket for socket in sockets if not socket.value())
        self.s3.put_object(**BOX, Key="small", Body=b"at once")
        self.assertEqual(last.value(), b"")
        self.advance(STALL_TIMEOUT + 2 * POLL_INTERVAL)
        last.protocol.dataReceived(LARGE)
        self.assertEqual(self.answer(last).status, 200)

    def test_refusal(self):
        """An upload that finds no memory in time is told to slow down."""
        moving = [self.upload(number) for number in range(3)]
        self.advance(1)
        last = self.upload("last")
        for _ in range(int(QUEUE_TIMEOUT) // 5 + 1):
            for socket in moving:
                socket.protocol.dataReceived(b"x")
            self.advance(5)
        self.assertRegex(last.value(), rb"(?s)^HTTP/1.1 503 .*SlowDown.*DFS_GATEWAY_MEMORY")
        self.assertTrue(all(socket.connected for socket in moving))
