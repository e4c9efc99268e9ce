"""One bound on the memory of all connections together.

The bound is divided in four.  A quarter is for the connections themselves: each may hold ALLOWANCE bytes without
asking, so small requests never wait.  UPLOAD_MEMORY is for the chunks that are on their way to the chunk servers.  A
32nd is for the :class:`ContentCache`.  The rest is two pools: a quarter for guests, and the remainder for requests that
have shown a key.  So guests can make only other guests wait.  A request takes a :class:`Share` of its pool until it
ends:

- A request with a large body waits for its share before the body is read.  It is refused after PATIENCE.
- A download never waits.  It takes a part of what is spare, and reads in smaller pieces when that is little.
  Downloads leave half of the pool to uploads, so readers that stall keep nobody from writing.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Awaitable, Callable
from typing import Any

from twisted.internet.defer import Deferred

from dfs.client.context import UPLOAD_MEMORY
from dfs.client.download.chunk_map import is_composed
from dfs.client.remote_file import RemoteFile
from dfs.protocol.errors import Busy
from dfs.protocol.limits import MAX_SMALL
from dfs.protocol.values import CHUNK_SIZE
from dfs.runtime.options import GATEWAY_MEMORY

DEFAULT_MEMORY = GATEWAY_MEMORY.parse(GATEWAY_MEMORY.default)
ALLOWANCE = 128 << 10
BODY_BUFFERS = 3 << 20  # what an upload holds beside its chunk: bytes that were received, and batches for hashing
PART_CHUNK = 8 << 20  # the size of the parts and ranges of aws and boto3, so each is one chunk
MOST_AHEAD = 4  # chunks that one download fetches at once
ENTRY = 400  # bytes that a cached file takes beside its content
PATIENCE = 30.0  # seconds that a request waits for its share


class Memory:
    """:ivar connections: how many fit into their quarter."""

    def __init__(self, reactor: Any, bound: int = DEFAULT_MEMORY) -> None:
        pooled = bound - bound // 4 - UPLOAD_MEMORY - bound // 32
        self.cache = ContentCache(bound // 32)
        self.connections = bound // 4 // ALLOWANCE
        self.guests, self.users = Pool(reactor, pooled // 4), Pool(reactor, pooled - pooled // 4)


class ContentCache:
    """The verified bytes of the small files that were read last.

    Nothing in it can be stale, because a file id always means the same bytes.  Every request still opens its file at
    the metadata servers, which check the rights and tell which id the name has now.
    """

    def __init__(self, size: int) -> None:
        self.free = size
        self._contents: OrderedDict[tuple[int, bytes], bytes] = OrderedDict()

    async def read(self, file: RemoteFile) -> bytes:
        """The whole file.  Raises what reading it raises."""
        key = file.info.file_id, file.info.digest  # metadata that was restored from a backup may issue an id again
        if key not in self._contents:
            content = await file.read_range()
            if key not in self._contents:  # another request may have been quicker
                self._add(key, content)
            return content
        self._contents.move_to_end(key)
        return self._contents[key]

    def _add(self, key: tuple[int, bytes], content: bytes) -> None:
        self._contents[key] = content
        self.free -= len(content) + ENTRY
        while self.free < 0:
            self.free += len(self._contents.popitem(last=False)[1]) + ENTRY


class Pool:
    """Those who wait are served in the order of asking."""

    def __init__(self, reactor: Any, size: int) -> None:
        self._reactor = reactor
        self.size = self.free = size
        self._waiting: deque[tuple[int, Deferred[None]]] = deque()

    @property
    def is_wanted(self) -> bool:
        """Whether a request waits for its share."""
        return bool(self._waiting)

    async def take(self, count: int) -> None:
        """Wait until so many bytes are free, and take them.  Raises Busy."""
        if not self._waiting and count <= self.free:
            self.free -= count
            return
        turn: tuple[int, Deferred[None]] = count, Deferred(lambda _: self._forget(turn))
        self._waiting.append(turn)
        await turn[1].addTimeout(PATIENCE, self._reactor, _refuse)

    def _forget(self, turn: tuple[int, Deferred[None]]) -> None:
        self._waiting.remove(turn)
        self.give_back(0)  # those behind it may ask for less

    def give_back(self, count: int) -> None:
        self.free += count
        if self._waiting:
            self._reactor.callLater(0, self._serve)  # so that one request never runs within another

    def _serve(self) -> None:
        while self._waiting and self._waiting[0][0] <= self.free:
            count, waiting = self._waiting.popleft()
            self.free -= count
            waiting.callback(None)


def busy() -> Busy:
    return Busy("other transfers take the gateway's memory; try again, or raise DFS_GATEWAY_MEMORY")


def _refuse(*_: object) -> None:
    raise busy()


class Share:
    """What one request holds of a pool.  It counts as a guest's until :meth:`trust` is called."""

    def __init__(self, memory: Memory) -> None:
        self._memory, self._pool = memory, memory.guests
        self.cache = memory.cache
        self.held = 0

    @property
    def is_trusted(self) -> bool:
        return self._pool is self._memory.users

    @property
    def is_wanted(self) -> bool:
        """Whether another request waits for the memory that this one holds."""
        return bool(self.held) and self._pool.is_wanted

    def trust(self) -> None:
        """The request has shown a valid key."""
        self.release()
        self._pool = self._memory.users

    def chunk_size_for(self, length: int | None) -> int:
        """Longer chunks need fewer syncs and log entries, so a long body gets them while memory is plentiful.  Chunks
        of 16 MiB would save more, but a download could seldom hold two of them."""
        is_plentiful = self._pool.free - PART_CHUNK - BODY_BUFFERS >= self._pool.size // 2
        return PART_CHUNK if is_plentiful and (length or 0) >= 2 * PART_CHUNK else CHUNK_SIZE

    async def for_body(self, length: int | None, chunk_size: int = CHUNK_SIZE) -> None:
        """Wait for the memory that a body of this length needs, unless the request has its share.  Raises Busy."""
        if not self.held and (length is None or length > ALLOWANCE // 2):
            count = min(chunk_size + BODY_BUFFERS, 3 * (length or chunk_size), self._pool.size)
            await self._pool.take(count)
            self.held = count

    def for_answer(self, length: int) -> bool:
        """Count an answer that is in memory already; whether it fits."""
        if length > ALLOWANCE:
            if length > self._pool.free:
                return False
            self._hold(length)
        return True

    def for_download(self, wanted: int) -> int:
        """How many bytes a download may hold now, in place of its former share: all that it wants, or a power of two
        that is at most a quarter of what downloads may still take."""
        self.release()
        spare = 0 if self._pool.is_wanted else (self._pool.free - self._pool.size // 2) // 4
        if wanted <= ALLOWANCE or spare < 2 * ALLOWANCE:
            return min(wanted, ALLOWANCE)
        self._hold(wanted if wanted <= spare else 1 << spare.bit_length() - 1)
        return self.held

    def _hold(self, count: int) -> None:
        self._pool.free -= count
        self.held += count

    def release(self) -> None:
        held, self.held = self.held, 0
        if held:
            self._pool.give_back(held)


async def stream(
    share: Share, file: RemoteFile, offset: int, length: int, write: Callable[..., Awaitable[None]]
) -> None:
    """Send a range of a file within the request's share: at full speed where it has enough, else piece by piece."""
    info, parallel, only_chunk, _ = file.state
    if 0 < length == info.size <= MAX_SMALL:
        return await write(await share.cache.read(file))
    ahead = min(parallel, max(2, parallel * CHUNK_SIZE // info.chunk_size))  # as dfs.client.download does
    pipeline = ahead * (max(info.chunk_size, PART_CHUNK) if is_composed(info) else info.chunk_size)
    end = offset + length
    while offset < end:
        wanted = min(end - offset, pipeline)
        granted = share.for_download(wanted)
        step = end - offset if granted == wanted else granted - offset % granted
        # Pieces save a copy, but each keeps a whole receive buffer of 1 MiB alive, however short it is.
        is_whole = only_chunk is not None and step == info.size  # then only the last piece can be short
        await (file.stream_pieces if granted >= CHUNK_SIZE or is_whole else file.stream)(write, offset, step)
        offset += step
