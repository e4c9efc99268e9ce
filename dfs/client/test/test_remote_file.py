"""A stored file, open for reading: pieces and lines one after the other, and ranges."""

from collections.abc import Callable, Coroutine, Iterable
from typing import Any

from twisted.internet.defer import Deferred

from dfs.client import remote_file
from dfs.client.context import Context
from dfs.client.download.replicas import ChunkRange
from dfs.client.download.test.test_download import DATA, DownloadCase, collect
from dfs.client.errors import ChunkUnreadable
from dfs.client.remote_file import LOCATION_TTL, MAX_LEFT, MAX_WINDOW, RemoteFile
from dfs.client.test.fakes import CHUNK, sample
from dfs.protocol import messages as m
from dfs.protocol.values import PIECE
from dfs.runtime.concurrency import pause

MIB = 1 << 20
LARGE = sample(3 * MAX_WINDOW + 5)


class PieceTests(DownloadCase):
    """What Python's own files do."""

    def with_file(self, read: Callable[[RemoteFile], Coroutine[Any, Any, None]], name: str = "name") -> None:
        async def check() -> None:
            async with await self.cluster.client.open(name) as file:
                await read(file)

        self.cluster.run(check(), 1000.0)

    def test_pieces(self) -> None:
        """Each read goes on where the one before ended, whatever their sizes are; the last ones are empty."""
        self.cluster.store("large", LARGE, 1 << 20)

        async def read(file: RemoteFile) -> None:
            at = 0
            for size in (1, 10, CHUNK, 0, 3 * CHUNK - 1, MAX_WINDOW + 1, 7, 2 * CHUNK, -1, 5, -1):
                end = at + size if size >= 0 else None
                self.assertEqual(await file.read(size), LARGE[at:end])
                at = min(len(LARGE), at + size) if size >= 0 else len(LARGE)
                self.assertEqual(file.tell(), at)

        self.with_file(read, "large")

    def test_small_pieces_are_few_requests(self) -> None:
        """A file that is read in order by small pieces is asked for in windows, each larger than the one before."""
        self.cluster.store("large", LARGE, 8 << 20)

        async def read(file: RemoteFile) -> None:
            pieces = []
            while piece := await file.read(10_000):
                pieces.append(piece)
            self.assertEqual(b"".join(pieces), LARGE)

        self.with_file(read, "large")
        self.assertLess(len(self.gets()), 15)

    def test_places_are_asked_for_once(self) -> None:
        """Reads here and there ask metadata once where the chunks are, and again when that may have changed."""

        async def read(file: RemoteFile) -> None:
            for offset in (4 * CHUNK, 0, 2 * CHUNK, 1, 3 * CHUNK):
                self.assertEqual(await file.read(offset, 5), DATA[offset:][:5])
            self.assertEqual(len(self.metadata.of(m.ListChunks)), 1)
            await pause(self.cluster.host.runtime.reactor, LOCATION_TTL + 1.0)
            await file.read(0, 1)
            self.assertEqual(len(self.metadata.of(m.ListChunks)), 2)

        self.with_file(read)

    def test_composed(self) -> None:
        """A file that shows parts of others reads as any other, and asks metadata as seldom."""
        sources = (m.Source("name", 0, 5, 2 * CHUNK), m.Source("name", 0, CHUNK, None), m.Source("name", 0, 0, 1))
        self.metadata._ComposeFile(m.ComposeFile(m.Operation(bytes(16), 1, 1), "new", sources, 0, None))
        data = DATA[5:][: 2 * CHUNK] + DATA[CHUNK:] + DATA[:1]

        async def read(file: RemoteFile) -> None:
            for offset, length in ((0, None), (CHUNK, 3 * CHUNK), (2 * CHUNK - 1, 2), (len(data) - 2, 2), (7, 1)):
                end = None if length is None else offset + length
                self.assertEqual(await file.read(offset, length), data[offset:end])
            while piece := await file.read(10_000):
                self.assertEqual(piece, data[file.tell() - len(piece) : file.tell()])
            self.assertEqual([len(self.metadata.of(kind)) for kind in (m.ListExtents, m.ListChunks)], [1, 1])

        self.with_file(read, "new")

    def test_seek(self) -> None:
        """Reading goes on wherever a seek leads: back, forth, from the end, and beyond it, where nothing is."""

        async def read(file: RemoteFile) -> None:
            self.assertEqual(await file.read(10), DATA[:10])
            self.assertEqual((file.seek(3 * CHUNK + 5), await file.read(9)), (3 * CHUNK + 5, DATA[3 * CHUNK + 5 :][:9]))
            self.assertEqual((file.seek(-9, 1), await file.read(2)), (3 * CHUNK + 5, DATA[3 * CHUNK + 5 :][:2]))
            self.assertEqual((file.seek(-7, 2), await file.read()), (len(DATA) - 7, DATA[-7:]))
            self.assertEqual((file.seek(5, 2), await file.read()), (len(DATA) + 5, b""))
            self.assertRaises(ValueError, file.seek, -1)
            self.assertRaises(ValueError, file.seek, 0, 3)

        self.with_file(read)

    def test_lines(self) -> None:
        """Lines come with their ends, also where one lies in several windows; the last may have none."""
        text = b"a\n\n" + b"b" * (3 * CHUNK) + b"\nlast"
        self.cluster.store("text", text)

        async def read(file: RemoteFile) -> None:
            self.assertEqual(await file.readline(), b"a\n")
            self.assertEqual(await collect(file), text.splitlines(keepends=True)[1:])

        self.with_file(read, "text")

    def test_ranges_move_nothing(self) -> None:
        """A range between two reads leaves the position alone, by position and by keyword, as version 0.1 wrote it."""

        async def read(file: RemoteFile) -> None:
            self.assertEqual(await file.read(5), DATA[:5])
            self.assertEqual(await file.read(7, 9), DATA[7:16])
            self.assertEqual(await file.read(7, None), DATA[7:])
            self.assertEqual(await file.read(offset=7), DATA[7:])
            self.assertEqual(await file.read(length=7), DATA[:7])
            self.assertEqual(await file.read(5), DATA[5:10])

        self.with_file(read)

    def test_failure(self) -> None:
        """A read that fails moves nothing: when the replicas are back the same read gives its bytes."""

        async def read(file: RemoteFile) -> None:
            await file.read(CHUNK)
            for server in self.cluster.servers.values():
                server.served = lambda data: bytes(len(data))
            file.seek(4 * CHUNK)
            with self.assertRaises(ChunkUnreadable):
                await file.read(5)
            for server in self.cluster.servers.values():
                server.served = lambda data: data
            self.assertEqual(await file.read(5), DATA[4 * CHUNK :][:5])

        self.with_file(read)

    def test_failure_ahead(self) -> None:
        """What failed while the next bytes were fetched ahead is tried again by the read that wants them."""
        self.cluster.store("large", LARGE, CHUNK)

        async def read(file: RemoteFile) -> None:
            for server in self.cluster.servers.values():
                server.served = lambda data: data if data in LARGE[: 2 * CHUNK] else bytes(len(data))
            self.assertEqual(await file.read(1), LARGE[:1])
            await pause(self.cluster.host.runtime.reactor, 100.0)
            for server in self.cluster.servers.values():
                server.served = lambda data: data
            self.assertEqual(await file.read(2 * CHUNK), LARGE[1:][: 2 * CHUNK])

        self.with_file(read, "large")

    def test_closed_while_it_is_read(self) -> None:
        """A read under way says that the file was closed, and nothing is fetched ahead any more."""

        async def read() -> None:
            for start in (0, 3 * CHUNK):
                file = await self.cluster.client.open("name")
                file.seek(start)
                reading = Deferred.fromCoroutine(file.read(1))
                file.close()
                with self.assertRaises(ValueError):
                    await reading
                gets = len(self.gets())
                await pause(self.cluster.host.runtime.reactor, 1.0)
                self.assertEqual(len(self.gets()), gets)

        self.cluster.run(read())

    def test_closed(self) -> None:
        """A closed file says so, and lets go of the connections that read ahead."""

        async def read() -> RemoteFile:
            file = await self.cluster.client.open("name")
            await file.read(1)
            file.close()
            return file

        file = self.cluster.run(read())
        self.assertRaises(ValueError, self.cluster.run, file.read(1))
        self.assertRaises(ValueError, self.cluster.run, file.read(0, 1))
        self.assertEqual(self.cluster.pool.out, [])


class FetchTests(DownloadCase):
    """Which bytes are fetched for those that are read."""

    def fetches(self, reads: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
        """Read these offsets and lengths of LARGE.  Returns the offset and the length of each request."""
        self.cluster.store("large", LARGE, 16 << 20)
        asked = []

        async def read_chunk(context: Context, wanted: ChunkRange) -> bytearray:
            asked.append((wanted.offset, wanted.length))
            return bytearray(LARGE[wanted.offset : wanted.offset + wanted.length])

        async def read() -> None:
            async with await self.cluster.client.open("large") as file:
                for offset, length in reads:
                    file.seek(offset)
                    self.assertEqual(await file.read(length), LARGE[offset : offset + length])

        self.patch(remote_file, "read_chunk", read_chunk)
        self.cluster.run(read())
        return asked

    def test_after_a_seek(self) -> None:
        """A read after a seek is one request, for the whole pieces that hold its bytes."""
        fetches = self.fetches([(8 * MIB + 5, MIB), (MIB, 2 * MIB), (7, 1)])
        self.assertEqual(fetches, [(8 * MIB, MIB + PIECE), (MIB, 2 * MIB), (0, PIECE)])

    def test_neighbours(self) -> None:
        """Two columns that lie side by side are two requests, and nothing is fetched beyond them."""
        reads = [(MIB, MAX_WINDOW), (MIB + MAX_WINDOW, MIB)]
        self.assertEqual(self.fetches(reads), reads)

    def test_long_range_in_small_reads(self) -> None:
        """The mount reads a range in many calls.  A long one is read ahead, by an eighth at most."""
        fetches = self.fetches((offset, 2 * PIECE) for offset in range(MIB, 9 * MIB, 2 * PIECE))
        self.assertTrue(8 * MIB < sum(length for _, length in fetches) <= 9 * MIB)

    def test_ranges_in_turns(self) -> None:
        """On a mount, threads read their ranges in turns, by calls that end within a piece.  No piece comes twice."""
        starts = [number * MIB + 5 for number in range(1, MAX_LEFT + 1)]
        fetches = self.fetches((start + step * 2 * PIECE, 2 * PIECE) for step in range(4) for start in starts)
        self.assertEqual(sum(length for _, length in fetches), len(starts) * 9 * PIECE)

    def test_old_pieces_are_dropped(self) -> None:
        """Only the pieces of the latest jumps are kept."""
        starts = [number * MIB for number in range(1, MAX_LEFT + 3)]
        fetches = self.fetches((start, 1) for start in (*starts, starts[1], starts[0]))
        self.assertEqual([offset for offset, _ in fetches], [*starts, starts[0]])

    def test_from_the_start(self) -> None:
        """A file that is read from its start is read ahead at once, also behind a read that needs no window."""
        fetches = self.fetches([(0, MAX_WINDOW), (MAX_WINDOW, 1)])
        self.assertGreater(sum(length for _, length in fetches), MAX_WINDOW + 2 * PIECE)


class RangeTests(DownloadCase):
    """`open(name).read(offset, length)`."""

    def test_ranges(self) -> None:
        """Any range is exactly that of the file, short only at its end (S45)."""
        edges = (0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK + 7, len(DATA) - 1, len(DATA), len(DATA) + 5)

        async def check() -> None:
            file = await self.cluster.client.open("name", parallel=2)
            for offset in edges:
                for length in (0, 1, CHUNK, 2 * CHUNK + 1, None):
                    end = None if length is None else offset + length
                    self.assertEqual(await file.read(offset, length), DATA[offset:end], (offset, length))

        self.cluster.run(check(), 1000.0)
        self.assertEqual(self.cluster.pool.out, [])

    def test_mistakes(self) -> None:
        """Negative offsets and lengths are refused."""

        async def read(offset: int, length: int) -> None:
            await (await self.cluster.client.open("name")).read(offset, length)

        self.assertRaises(ValueError, self.cluster.run, read(-1, 1))
        self.assertRaises(ValueError, self.cluster.run, read(0, -1))

    def test_whole_chunk_is_held_against_its_hash(self) -> None:
        """A range that is a whole chunk is verified by SHA-256 too (S11)."""
        self.cluster.servers["chunk-1"].served = lambda data: bytes(len(data))
        self.cluster.servers["chunk-2"].served = lambda data: bytes(len(data))

        async def read() -> bytes:
            return await (await self.cluster.client.open("name")).read(CHUNK, CHUNK)

        self.assertEqual(self.cluster.run(read()), DATA[CHUNK : 2 * CHUNK])
