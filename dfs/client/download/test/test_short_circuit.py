"""Chunks from the files of servers on this machine: the same bytes, verified, or the ordinary way."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence
from typing import Any, cast

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase
from zope.interface import alsoProvides

from dfs.client.base import ClientOptions, make_context
from dfs.client.destination import MemoryDestination
from dfs.client.download.short_circuit import HELD_OFF, PIECE, Copy, ShortCircuit
from dfs.client.errors import LocalFileError
from dfs.client.test.fakes import CHUNK, CLUSTER, FakeCluster, sample
from dfs.disk.errors import DiskError, DiskFull
from dfs.disk.interfaces import IFilePassing, ITrustedFile
from dfs.disk.real import RealDisk
from dfs.protocol import messages as m
from dfs.protocol.digests import fast_hash_of
from dfs.protocol.errors import Cancelled, ReplicaCorrupt
from dfs.protocol.short_circuit import decode_question, socket_name
from dfs.runtime.interfaces import IThreads

SIZE = 2 * CHUNK  # of a chunk: larger than what is packed
DATA = sample(5 * SIZE + CHUNK + 1)
OUT = "/out"


class MemoryFile:
    """The bytes of a replica."""

    def __init__(self, content: bytes) -> None:
        self.content = content
        self.closed = False

    def pread(self, length: int, offset: int) -> bytes:
        return self.content[offset : offset + length]

    def close(self) -> None:
        self.closed = True


class Neighbours:
    """Chunk servers of a FakeCluster that are on this machine.

    :ivar here: their names.
    :ivar served: bytes of a file as they are read, made of those that are stored.
    """

    def __init__(self, cluster: FakeCluster, *here: str) -> None:
        self.here = here
        self.asked: list[str] = []
        self.files: list[MemoryFile] = []
        self.served: Callable[[bytes], bytes | None] = lambda data: data
        self._cluster = cluster
        self._names = {socket_name(CLUSTER, node): node for node in cluster.servers}

    def ask_for_file(self, name: str, question: bytes, timeout: float) -> MemoryFile | None:
        node = self._names[name]
        self.asked.append(node)
        if node not in self.here:
            raise DiskError(name, "Connection refused")
        ref = decode_question(question).ref
        content = self.served(self._cluster.servers[node].data[(ref.file_id, ref.index, ref.generation)])
        if content is None:
            return None
        self.files.append(MemoryFile(content))
        return self.files[-1]


class FastHashTests(SynchronousTestCase):
    def copy(self, sha256: bytes, fast_hash: bytes, is_trusted: bool) -> None:
        """Copy a file that holds DATA, whatever its hashes say."""
        self.file, destination = MemoryFile(DATA), MemoryDestination(0, len(DATA))
        if is_trusted:
            alsoProvides(self.file, ITrustedFile)
        chunk = m.ChunkInfo(0, bytes(32), 1, len(DATA), sha256, (), fast_hashes=(fast_hash,))
        self.assertTrue(Copy(chunk, destination, "chunk-1").run(cast(IFilePassing, self), "", b"", 1.0))
        self.assertEqual(destination.data, DATA)

    def ask_for_file(self, name: str, question: bytes, timeout: float) -> MemoryFile:
        return self.file

    def test_only_from_a_trusted_user(self) -> None:
        """Anybody can forge a fast hash, so a stranger's file must have the committed SHA-256."""
        self.copy(bytes(32), fast_hash_of([DATA]), is_trusted=True)
        self.assertRaises(ReplicaCorrupt, self.copy, bytes(32), fast_hash_of([DATA]), is_trusted=False)

    def test_sha256_decides(self) -> None:
        """A wrong fast hash neither condemns sound bytes nor lets others pass."""
        self.copy(hashlib.sha256(DATA).digest(), bytes(16), is_trusted=True)
        self.assertRaises(ReplicaCorrupt, self.copy, bytes(32), bytes(16), is_trusted=True)


class ShortCircuitTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.cluster = FakeCluster()
        self.cluster.store("name", DATA, SIZE)
        self.neighbours = Neighbours(self.cluster, "chunk-2")
        files = cast(IFilePassing, self.neighbours)
        self.short_circuit = ShortCircuit(self.cluster.host.runtime, files, 1.0, 2.0)
        self.cluster.context = self.cluster.new_context(short_circuit=self.short_circuit)

    def download(self) -> Any:
        result = self.cluster.run(self.cluster.client.download("name", OUT, force=True, parallel=1))
        self.assertEqual(self.cluster.read_file(OUT), DATA)
        return result

    def gets(self) -> int:
        """Chunks that came over the network since the last look."""
        count = len([event for event in self.cluster.events if event.startswith("get")])
        self.cluster.events.clear()
        return count

    def test_all_from_files(self) -> None:
        """Where a replica of each chunk is on this machine nothing comes over the network, and the result says so;
        every file is closed."""
        self.assertEqual(self.download().short_circuit, len(DATA))
        self.assertEqual(self.gets(), 0)
        self.assertEqual([file.closed for file in self.neighbours.files], [True] * 6)

    def test_reads(self) -> None:
        """Reads of a whole file, and streams, come from files, too; a part of a chunk over the network."""

        async def read() -> tuple[bytes, bytes]:
            file = await self.cluster.client.open("name")
            whole = await file.read()
            self.assertEqual(self.gets(), 0)
            return whole, await file.read(1, SIZE - 1)

        self.assertEqual(self.cluster.run(read()), (DATA, DATA[1:SIZE]))
        self.assertEqual(self.gets(), 1)

    def test_nobody_is_here(self) -> None:
        """A server that is not on this machine is asked once a minute, not once a chunk."""
        self.neighbours.here = ()
        self.assertEqual(self.download().short_circuit, 0)
        self.assertEqual(sorted(self.neighbours.asked), ["chunk-1", "chunk-2", "chunk-3"])
        self.cluster.world.run(HELD_OFF)
        self.neighbours.here = ("chunk-2",)
        self.assertEqual(self.download().short_circuit, len(DATA))

    def test_not_in_a_file(self) -> None:
        """A server that has no file to pass, for one chunk, is asked for the next one all the same."""
        self.neighbours.served = lambda data: None if data == DATA[:SIZE] else data
        self.assertEqual(self.download().short_circuit, len(DATA) - SIZE)

    def test_pieces_of_a_bad_replica(self) -> None:
        """Where pieces are passed on without a copy, none of a replica that failed its SHA-256 is among them (S11)."""
        self.neighbours.served = lambda data: data[:-1] + bytes([data[-1] ^ 1])
        pieces = []

        async def write(*data):
            pieces.extend(data)

        self.cluster.run(self.cluster.run(self.cluster.client.open("name")).stream_pieces(write))
        self.assertTrue(self.neighbours.files)
        self.assertEqual(b"".join(pieces), DATA)

    def test_bad_bytes(self) -> None:
        """Bytes other than were committed are never kept: they are reported, the chunk comes from elsewhere, and the
        server's files are left alone for a while (S11)."""
        for wrong in (lambda data: data[:-1], lambda data: b"", lambda data: data[:-1] + bytes([data[-1] ^ 1])):
            self.setUp()
            self.neighbours.served = wrong
            self.assertEqual(self.download().short_circuit, 0)
            self.assertEqual({report.node for report in self.cluster.metadata.of(m.ReportCorrupt)}, {"chunk-2"})
            self.assertEqual(self.neighbours.asked.count("chunk-2"), 1)

    def test_longer_file(self) -> None:
        """What lies behind the chunk in its file, such as its footer, is not read."""
        self.neighbours.served = lambda data: data + b"footer"
        self.assertEqual(self.download().short_circuit, len(DATA))

    def test_full_disk(self) -> None:
        """A disk of ours that is full is told as such, and not taken for the server's failure (S21)."""
        self.cluster.host.disk.inject("pwrite", "/", DiskFull)
        self.assertRaises(LocalFileError, self.download)
        self.assertEqual(self.gets(), 0)

    def test_a_disk_that_hangs(self) -> None:
        """A read that makes no progress is given up, the chunk comes over the network, and no further thread is risked
        (S23)."""
        threads = self.cluster.host.runtime.threads
        hanging: list[Any] = []

        class Threads:
            """Those of the host, but for copies, whose disk does not answer."""

            def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
                if isinstance(getattr(function, "__self__", None), Copy):
                    hanging.append(function)
                    return Deferred()
                return threads.run(function, *arguments)

        runtime = evolve(self.cluster.host.runtime, threads=cast(IThreads, Threads()))
        short_circuit = ShortCircuit(runtime, cast(IFilePassing, self.neighbours), 1.0, 2.0)
        self.cluster.context = self.cluster.new_context(short_circuit=short_circuit)
        self.assertEqual(self.download().short_circuit, 0)
        self.assertEqual(len(hanging), 1)

    def test_switched_off(self) -> None:
        """Only where the disk can pass files, and the option is on, are servers asked for them."""
        runtime = self.cluster.host.runtime
        for disk, on, expected in (
            (RealDisk(), True, True),
            (RealDisk(), False, False),
            (self.cluster.host.disk, True, False),
        ):
            context = make_context(["m:1"], runtime, disk, ClientOptions(state_folder="/s", short_circuit=on))
            self.assertEqual(context.short_circuit is not None, expected)


class GivingUpTests(SynchronousTestCase):
    """Nothing is written behind the back of whoever gave a copy up."""

    def setUp(self) -> None:
        self.content = sample(3 * PIECE)
        chunk = m.ChunkInfo(0, bytes(32), 1, len(self.content), hashlib.sha256(self.content).digest(), ())  # type: ignore[arg-type]
        self.destination = MemoryDestination(0, len(self.content))
        self.copy = Copy(chunk, self, "chunk-1")
        self.gives_up = False
        self.free: list[bool] = []

    def ask_for_file(self, name: str, question: bytes, timeout: float) -> MemoryFile:
        """See IFilePassing."""
        return MemoryFile(self.content)

    def write(self, offset: int, pieces: Sequence[memoryview]) -> None:
        """See dfs.client.destination.Destination."""
        if self.gives_up:
            self.free.append(self.copy.give_up())
        self.destination.write(offset, pieces)

    def run_copy(self) -> bool:
        return self.copy.run(cast(IFilePassing, self), "", b"", 1.0)

    def test_before(self) -> None:
        """A thread that comes back from a sick disk after the read was given up writes nothing (S23, S48)."""

        def late(file: MemoryFile, length: int, offset: int) -> bytes:
            self.free.append(self.copy.give_up())
            return file.content[offset : offset + length]

        self.patch(MemoryFile, "pread", late)
        self.assertRaises(Cancelled, self.run_copy)
        self.assertEqual(self.free, [True])
        self.assertEqual(self.destination.data, bytes(len(self.content)))

    def test_while_it_writes(self) -> None:
        """Who gives up while a piece is being written is told to wait, and that piece is the last one (S48)."""
        self.gives_up = True
        self.assertRaises(Cancelled, self.run_copy)
        self.assertEqual(self.free, [False])
        self.assertEqual(self.destination.data, self.content[:PIECE] + bytes(2 * PIECE))
