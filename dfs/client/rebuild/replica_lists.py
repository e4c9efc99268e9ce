"""Lists the replicas of all chunk servers, merged in the order of file ids.  It needs no metadata.

There are two lists.  The *index* comes from the servers' memory and costs no read of a disk.  It has ids, generations
and lengths.  *Footers* also have names and hashes, and each costs a seek, so callers ask only for the ids that they
need.  All servers are asked at the same time, and memory holds two pages of each.
"""

from bisect import bisect_right
from collections.abc import AsyncIterator, Awaitable, Callable, Container, Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import chain, groupby
from operator import attrgetter, itemgetter
from typing import NamedTuple

from attrs import define, field, frozen

from dfs.client.destination import MemoryDestination
from dfs.client.download.receive import ChunkSink, Expected
from dfs.client.errors import DFSError, Unavailable, WrongCluster
from dfs.client.rebuild.recovery import Candidate, Histories
from dfs.protocol.connecting.dial import connect
from dfs.protocol.connecting.pool import BulkPool
from dfs.protocol.errors import Advice, BadRequest
from dfs.protocol.interfaces import IConnection, Identity
from dfs.protocol.limits import MAX_INDEX_PAGE
from dfs.protocol.lineage import Lineage
from dfs.protocol.messages import (
    DescribedReplica,
    GetChunk,
    HeldReplica,
    IndexPage,
    ListIndex,
    ListReplicas,
    ReplicaPage,
)
from dfs.protocol.messages.rebuild import INDEX_ROW
from dfs.protocol.redundancy import chunk_of, data_of
from dfs.protocol.values import FileId, Generation, Purpose, Role, cluster_id_of
from dfs.runtime.concurrency import gather, pause
from dfs.runtime.interfaces import Runtime

FOOTER_PAGE = 200
INDEX_PAGE = MAX_INDEX_PAGE // 4
REPLICAS_PER_TURN = 256  # replicas that are put together in one turn of the reactor
CALL_TIMEOUT = 30.0
PROGRESS_INTERVAL = 30.0
ALL_IDS = range(1 << 64)


def position(file_id: int, index: int) -> int:
    """A chunk's sort key in the lists of replicas.  Messages carry it as 12 bytes."""
    return file_id << 32 | index


def _bounds(ids: range) -> tuple[int, int]:
    """The position just before the first file of ``ids``, and the last position of the last file."""
    return max(0, position(ids.start, 0) - 1), position(ids.stop, 0) - 1


class IndexRow(NamedTuple):
    """One replica in a chunk server's index.  ``number`` is the sequence number with which the server added it."""

    file_id: FileId
    index: int  # type: ignore[assignment]  # as in HeldReplica; nobody searches in this tuple
    generation: Generation
    length: int
    number: int

    @property
    def position(self) -> int:
        return position(self.file_id, self.index)


def _position_of_footer(replica: DescribedReplica) -> int:
    return position(replica.held.file_id, replica.held.index)


def missing_chunks(generations: Mapping[int, int], rows: Iterable[IndexRow]) -> list[int]:
    """The chunks of a file that have neither a copy nor enough shards among its ``rows``.

    :param generations: the generation of each of its chunks, by index.
    """
    pieces: dict[tuple[int, int], set[int]] = {}  # by chunk, and by how many of them give the chunk
    for row in rows:
        if generations.get(chunk := chunk_of(row.index)) == row.generation:
            pieces.setdefault((chunk, data_of(row.index)), set()).add(row.index)
    readable = {chunk for (chunk, needed), indexes in pieces.items() if len(indexes) >= needed}
    return [chunk for chunk in generations if chunk not in readable]


class ProgressLog:
    """Logs the progress of long work at most every half minute, so that short work logs nothing."""

    def __init__(self, runtime: Runtime, log: Callable[[str], None]) -> None:
        self._seconds = runtime.reactor.seconds
        self._log = log
        self._logged_at = self._seconds()

    def report(self, what: str, done: int, total: int) -> None:
        """Log that ``done`` items are done, if it is time for a line.

        :param total: 0 if it is not known.
        """
        if self._seconds() - self._logged_at >= PROGRESS_INTERVAL:
            self._logged_at = self._seconds()
            of_total = f" of {total:,} ({100 * done // total} %)" if total else ""
            self._log(f"{what}: {done:,}{of_total}")


class Server:
    """A connection to one chunk server, which reconnects and retries each request for ``retry_timeout`` seconds.

    :ivar remaining: how many replicas lay behind the last page of an open-ended list of footers.
    :ivar unreadable: how many footers it could not read.
    """

    def __init__(self, runtime: Runtime, identity: Identity, address: str, retry_timeout: float) -> None:
        self._runtime = runtime
        self._identity = identity
        self._retry_timeout = retry_timeout
        self._connection: IConnection | None = None
        self.address = address
        self.name = address
        self.incarnation = b""
        self.founding = b""
        self.position: Lineage | None = None
        self.remaining = 0
        self.unreadable = 0

    async def ask(self, request: object) -> object:
        """Send a request and return the answer.  Raises the server's error, or Unavailable."""
        clock = self._runtime.reactor
        deadline = clock.seconds() + self._retry_timeout
        while True:
            try:
                if self._connection is None:
                    self._connection = await connect(
                        self._runtime,
                        self.address,
                        self._identity,
                        Purpose.CONTROL,
                        timeout=min(5.0, self._retry_timeout),
                    )
                    self.incarnation = self._connection.peer.incarnation
                return await self._connection.call(request, CALL_TIMEOUT)
            except DFSError as error:
                self.close()
                if error.advice is Advice.FAIL or clock.seconds() >= deadline:
                    raise
            await pause(clock, 0.2)

    async def greet(self) -> None:
        """Learn the server's name and cluster.  This reads one footer, because a server with a failed disk still lists
        its index.
        """
        await self.footers(*_bounds(ALL_IDS), limit=1)

        # Only the lists that are asked for count.
        self.unreadable = 0
        self.remaining = 0

    async def footers(self, after: int, upto: int, limit: int = FOOTER_PAGE) -> tuple[list[DescribedReplica], int]:
        """A page of the replicas above ``after`` and up to ``upto``, and the last position that it covers."""
        has_end = upto != _bounds(ALL_IDS)[1]
        page = await self.ask(ListReplicas(after.to_bytes(12), limit, upto.to_bytes(12) if has_end else None))
        if not isinstance(page, ReplicaPage) or int.from_bytes(page.upto) <= after:
            raise BadRequest(f"{self.address} does not list its replicas: is it a chunk server?")
        self.name = page.node
        self.founding = page.founding
        self.position = page.position
        self.remaining = page.remaining
        self.unreadable += page.unreadable
        return list(page.replicas), int.from_bytes(page.upto)

    async def index(self, after: int, upto: int) -> tuple[list[IndexRow], int]:
        """Like :meth:`footers`, but returns rows of the server's index."""
        page = await self.ask(ListIndex(after.to_bytes(12), upto.to_bytes(12), INDEX_PAGE))
        if not isinstance(page, IndexPage) or int.from_bytes(page.upto) <= after or len(page.rows) % INDEX_ROW.size:
            raise BadRequest(f"{self.address} does not list its index: is it a chunk server?")
        return list(map(IndexRow._make, INDEX_ROW.iter_unpack(page.rows))), int.from_bytes(page.upto)

    def close(self) -> None:
        """Close the connection.  The next request opens another."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None


@frozen
class Span[Row]:
    """The rows of each server with a position above ``after`` and up to ``upto``, in order."""

    after: int
    upto: int
    rows: Mapping[Server, list[Row]]


@define
class _Cursor[Row]:
    """The position of a merge in one server's list.  ``rows`` have been fetched and not passed on yet."""

    fetch: Callable[[int, int], Awaitable[tuple[list[Row], int]]]
    covered: int
    rows: list[Row] = field(factory=list)

    async def fill(self, upto: int) -> None:
        rows, self.covered = await self.fetch(self.covered, upto)
        self.rows += rows

    def take(self, upto: int, position_of: Callable[[Row], int]) -> list[Row]:
        count = bisect_right(self.rows, upto, key=position_of)
        taken = self.rows[:count]
        del self.rows[:count]
        return taken


@frozen
class Footers:
    """A batch of replicas whose footers were read, with their servers, and the files that this batch has completed."""

    replicas: Sequence[tuple[Server, DescribedReplica]]
    files: Sequence[Candidate]


@frozen
class Outline:
    """A summary of all replicas: the highest file id and generation, and ranges of ids with about a page of replicas
    each.
    """

    file_id: FileId
    generation: Generation
    ranges: Sequence[range]


class ReplicaLists:
    """The lists of all chunk servers of a cluster.  :meth:`reach` comes first.  Every call may raise DFSError.

    :ivar servers: those that answer.
    :ivar absent: the addresses of the others.
    """

    def __init__(self, runtime: Runtime, key: bytes, retry_timeout: float) -> None:
        self._runtime = runtime
        self._retry_timeout = retry_timeout
        name = f"rebuild-{runtime.entropy(4).hex()}"
        self.identity = Identity(Role.META, name, cluster_id_of(key), runtime.entropy(16), key)
        self._pool = BulkPool(runtime, self.identity)
        self.servers: list[Server] = []
        self.absent: list[str] = []

    # ---- who is there

    async def reach(
        self, addresses: Sequence[str], required: Container[str], may_find_none: bool, founding: bytes = b""
    ) -> None:
        """Connect to the chunk servers.  Raises Unavailable if a required one does not answer, and WrongCluster if they
        belong to different clusters.

        :param founding: the founding id of a new cluster, to which some of them may belong already.
        """
        for address in addresses:
            server = Server(self._runtime, self.identity, address, self._retry_timeout)
            try:
                await server.greet()
            except DFSError as error:
                if error.advice is Advice.FAIL or address in required:
                    raise Unavailable(
                        f"the chunk server at {address} does not answer: {error.message}",
                        "start it, or go on without it (--allow-missing) and run the command again when it is back",
                    ) from error
                self.absent.append(address)
                continue
            self.servers.append(server)

        if not self.servers and not may_find_none:
            raise Unavailable("no chunk server answers", "name them with --chunk-servers")
        former = {server.founding for server in self.servers} - {b"", founding}
        if len(former) > 1:
            foundings = ", ".join(f"{server.name} of {server.founding.hex() or 'none'}" for server in self.servers)
            raise WrongCluster(f"the chunk servers belong to different clusters of this key ({foundings})")

    @property
    def founding(self) -> bytes:
        """The founding id that the chunk servers report, or b"" if none has registered yet."""
        return max((server.founding for server in self.servers), default=b"")

    async def answers(self, name: str, address: str) -> bool:
        """Whether the chunk server ``name`` answers at ``address``, and belongs to the same cluster as the others."""
        server = Server(self._runtime, self.identity, address, min(5.0, self._retry_timeout))
        with suppress(DFSError):
            await server.greet()
        server.close()
        return server.name == name and server.founding == (self.founding or server.founding)

    async def close(self) -> None:
        for server in self.servers:
            server.close()
        await self._pool.stop()

    # ---- the index

    def index(self, ids: range = ALL_IDS) -> AsyncIterator[Span[IndexRow]]:
        """The index rows of these files.  A span may end within a file, but not within a chunk."""
        after = _bounds(ids)[0]
        cursors = {server: _Cursor(server.index, after) for server in self.servers}
        return self._merged(cursors, ids, INDEX_PAGE, attrgetter("position"))

    async def indexed_files(self, ids: range) -> AsyncIterator[tuple[FileId, list[IndexRow]]]:
        """Yield each file id in ``ids`` that has a replica, with its index rows from all servers."""
        current: list[IndexRow] = []
        async for span in self.index(ids):
            for file_id, rows in groupby(sorted(chain(*span.rows.values())), itemgetter(0)):
                if current and current[0].file_id != file_id:
                    yield current[0].file_id, current
                    current = []
                current += rows
        if current:
            yield current[0].file_id, current

    async def outline(self) -> Outline:
        file_id = generation = 0
        ranges = []
        async for span in self.index():
            if rows := list(chain(*span.rows.values())):
                last = max(map(itemgetter(0), rows))
                ranges.append(range(file_id + 1, last + 1))
                file_id = last
                generation = max(generation, *map(itemgetter(2), rows))
        return Outline(FileId(file_id), Generation(generation), ranges)

    # ---- the footers

    async def footers(self, ids: range) -> AsyncIterator[Footers]:
        """Read the footers of these files, and put each file together."""
        after = _bounds(ids)[0]
        cursors = {server: _Cursor(server.footers, after) for server in self.servers}
        replicas: list[tuple[Server, DescribedReplica]] = []
        files: list[Candidate] = []
        histories = None
        async for span in self._merged(cursors, ids, FOOTER_PAGE, _position_of_footer):
            for chunk in _by_position(span):
                held = chunk[0][1].held
                if histories is None or histories.file_id != held.file_id:
                    files += histories.finish() if histories else []
                    histories = Histories(held.file_id)
                histories.add(held.index, [replica for _, replica in chunk])
                replicas += chunk
                if len(replicas) >= REPLICAS_PER_TURN:
                    yield Footers(replicas, files)
                    replicas = []
                    files = []
        if histories is not None:
            yield Footers(replicas, files + histories.finish())

    async def read(self, server: Server, held: HeldReplica) -> bytes:
        """The bytes of a replica, checked against its hash."""
        found = MemoryDestination(0, held.length)
        sink = ChunkSink(self._runtime.threads, found, Expected(server.name, 0, held.length, held.length, held.sha256))
        connection = await self._pool.acquire(server.address)
        try:
            request = GetChunk(held.file_id, held.index, held.generation, 0, held.length)
            sink.attach((await connection.open_get(request, sink, CALL_TIMEOUT))[1])
            await sink.finished()
        except Exception:
            self._pool.release(connection)
            raise
        self._pool.release(connection)
        return bytes(found.data)

    async def _merged[Row](
        self, cursors: Mapping[Server, _Cursor[Row]], ids: range, page: int, position_of: Callable[[Row], int]
    ) -> AsyncIterator[Span[Row]]:
        after, last = _bounds(ids)
        while cursors and after < last:
            # Also those that have rows left.  Otherwise the servers would run out one by one, and so read in turn.
            low = [cursor for cursor in cursors.values() if cursor.covered < last and len(cursor.rows) < page]
            await gather(self._runtime.reactor, (cursor.fill(last) for cursor in low))
            upto = min(cursor.covered for cursor in cursors.values())
            yield Span(after, upto, {server: cursor.take(upto, position_of) for server, cursor in cursors.items()})
            after = upto


def _by_position(span: Span[DescribedReplica]) -> list[list[tuple[Server, DescribedReplica]]]:
    """Group the replicas of a span by chunk or shard, in order."""
    found: dict[int, list[tuple[Server, DescribedReplica]]] = {}
    for server, replicas in span.rows.items():
        for replica in replicas:
            found.setdefault(_position_of_footer(replica), []).append((server, replica))
    return [found[at] for at in sorted(found)]
