"""The key-value store on SQLite.  It suits any size, and needs only Python's standard library.

Records lie in checked blocks (:mod:`dfs.kv.blocks`), and the blocks in a database (:mod:`dfs.kv.sqlite_file`).  A batch
changes blocks in memory.  They are committed together at a sync, or between two batches once there are enough of them,
so a block that changes many times is written once.

Invariant: a changed block stays in memory until the commit.  So for a key that no block in memory covers, the
database is up to date.

The record of the empty key holds the number of keys (8 bytes) and the number of the last row that was made (8).
"""

from bisect import bisect_left, bisect_right
from collections import OrderedDict
from collections.abc import Generator, Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from struct import Struct

from zope.interface import implementer

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk, IDiskFile
from dfs.kv.blocks import BLOCK_BYTES, Block
from dfs.kv.errors import StoreCorrupt, StoreFailed
from dfs.kv.guard import Guard, check_batch
from dfs.kv.interfaces import Batch, IKeyValueStore
from dfs.kv.snapshot import Pair, SnapshotSlot, StoreSnapshot
from dfs.kv.sqlite_file import SqliteFile

COMMIT_EVERY = 2 << 20  # bytes of changed blocks
PAGE_CACHE = 4 << 20  # SQLite's; the kernel's cache does the rest
BLOCK_CACHE = 2 << 20  # bytes of unchanged blocks, which take about twice as much as Python objects

_META = Struct("!QQ")
_META_KEY = b""
_FIRST_KEY = b"\x00"
_FAILURES = (DiskError, StoreCorrupt, StoreFailed)


@implementer(IKeyValueStore)
class SqliteStore:
    """
    A key-value store on SQLite.

    :param cache: the most bytes for each of the two caches.
    """

    engine = "sqlite"

    def __init__(self, disk: IDisk, folder: str, cache: int) -> None:
        self._guard = Guard(f"sqlite store {folder}", disk, folder)
        self._slot = SnapshotSlot()
        self._lows: list[bytes] = []  # of the blocks in memory, in order
        self._blocks: list[Block] = []
        self._unchanged: OrderedDict[Block, None] = OrderedDict()  # the least recently used comes first
        self._changed: set[Block] = set()
        self._removed: list[int] = []
        self._cached = self._unwritten = 0  # bytes of the unchanged blocks, and about those of the changed ones
        self._for_commit = 0  # the most bytes that have waited for a commit
        self._max_cached = min(cache, BLOCK_CACHE)
        with self._failing():
            first = Block(1, b"", None, [_META_KEY], [_META.pack(0, 1)])
            self._file = SqliteFile(disk, folder, first, min(cache, PAGE_CACHE))
            try:
                self._count, self._last_row = _META.unpack(self._block_at(_META_KEY).values[0])
            except BaseException:
                self._file.close()
                raise
        self._last_written: int = self._last_row

    @contextmanager
    def _failing(self) -> Iterator[None]:
        """A context in which any error fails the store for good."""
        try:
            yield
        except _FAILURES as error:
            raise self._guard.fail(error) from error
        except Exception as error:  # half a batch may be in memory, and must not be committed
            self._guard.fail(error)
            raise

    # ---- blocks in memory -----------------------------------------------------------------------

    def _block_at(self, key: bytes) -> Block:
        if at := bisect_right(self._lows, key):
            block = self._blocks[at - 1]
            if block.high is None or key < block.high:
                if block in self._unchanged:
                    self._unchanged.move_to_end(block)
                return block
        return self._loaded(self._file.block_at(key))

    def _block_below(self, end: bytes | None) -> Block:
        at = len(self._lows) if end is None else bisect_left(self._lows, end)
        if at and self._blocks[at - 1].reaches(end):
            return self._blocks[at - 1]
        return self._loaded(self._file.block_below(end))

    def _loaded(self, block: Block) -> Block:
        self._add(block)
        self._keep(block)
        return block

    def _add(self, block: Block) -> None:
        at = bisect_left(self._lows, block.low)
        self._lows.insert(at, block.low)
        self._blocks.insert(at, block)

    def _drop(self, block: Block) -> None:
        at = bisect_left(self._lows, block.low)
        del self._lows[at], self._blocks[at]

    def _keep(self, block: Block) -> None:
        """Add an unchanged block to the cache, and evict the least recently used ones if the cache is full."""
        while self._unchanged and self._cached >= self._max_cached:
            oldest, _ = self._unchanged.popitem(last=False)
            self._cached -= max(oldest.length, BLOCK_BYTES)
            self._drop(oldest)
        self._unchanged[block] = None
        self._cached += max(block.length, BLOCK_BYTES)

    def _hold(self, block: Block) -> None:
        """Mark a block as dirty, so that it stays in memory until the next commit.  Call this before changing the
        block.
        """
        if block not in self._changed:
            if block in self._unchanged:
                del self._unchanged[block]
                self._cached -= max(block.length, BLOCK_BYTES)
            self._changed.add(block)
            self._unwritten += max(block.length, BLOCK_BYTES)

    # ---- reading --------------------------------------------------------------------------------

    @property
    def file(self) -> IDiskFile:
        return self._file.file

    def get(self, key: bytes) -> bytes | None:
        self._guard.check()
        try:
            return self._block_at(key).get(key) if key else None
        except _FAILURES as error:
            raise self._guard.fail(error) from error

    def scan(self, start: bytes, end: bytes | None = None, limit: int = 1000, reverse: bool = False) -> list[Pair]:
        self._guard.check()
        return list(islice(self._walk_down(start, end) if reverse else self._walk(start, end), max(limit, 0)))

    def _walk(self, start: bytes, end: bytes | None = None) -> Generator[Pair]:
        position: bytes | None = max(start, _FIRST_KEY)
        with self._failing():
            while position is not None and (end is None or position < end):
                block = self._block_at(position)
                for at in _between(block, position, end):
                    yield block.keys[at], block.values[at]
                position = block.high

    def _walk_down(self, start: bytes, end: bytes | None) -> Generator[Pair]:
        first = max(start, _FIRST_KEY)
        with self._failing():
            while end is None or first < end:
                block = self._block_below(end)
                for at in reversed(_between(block, first, end)):
                    yield block.keys[at], block.values[at]
                end = block.low

    def snapshot(self) -> StoreSnapshot:
        self._guard.check()
        return self._slot.open(self._walk, self.get, self._guard.check)

    def count(self) -> int:
        self._guard.check()
        return int(self._count)

    def length(self) -> int:
        self._guard.check()
        return self._file.used

    # ---- writing --------------------------------------------------------------------------------

    def apply(self, batch: Batch) -> None:
        self._guard.check()
        check_batch(batch)
        self._slot.before_change(batch.changes)
        with self._failing():
            for key, value in batch.changes.items():
                if value is None:
                    self._delete(key)
                else:
                    self._put(key, value)
            if self._unwritten >= COMMIT_EVERY:
                self._commit()
            self._for_commit = max(self._for_commit, self._unwritten)

    def _put(self, key: bytes, value: bytes) -> None:
        block = self._block_at(key)
        self._hold(block)
        before = block.length
        self._count += block.put(key, value)
        if block.length > BLOCK_BYTES:
            self._split(block)
            self._unwritten += max(0, block.length - max(before, BLOCK_BYTES))

    def _split(self, block: Block) -> None:
        while block.is_overfull:
            self._last_row += 1
            upper = block.split(self._last_row)
            self._add(upper)
            self._hold(upper)
            self._split(upper)

    def _delete(self, key: bytes) -> None:
        block = self._block_at(key)
        if block.get(key) is None:
            return
        self._hold(block)
        block.delete(key)
        self._count -= 1
        if block.length < BLOCK_BYTES // 4 or not block.keys:
            self._join_adjacent(block)

    def _join_adjacent(self, block: Block) -> None:
        """
        Merge a block with an adjacent one, if both fit into one or the block is empty.  The first block is never empty.
        """
        if block.low:
            lower = self._block_below(block.low)
            if lower.length + block.length <= BLOCK_BYTES or not block.keys:
                self._join(lower, block)
                return
        if block.high is not None:
            upper = self._block_at(block.high)
            if block.length + upper.length <= BLOCK_BYTES:
                self._join(block, upper)

    def _join(self, lower: Block, upper: Block) -> None:
        self._hold(lower)
        self._hold(upper)
        lower.join(upper)
        self._changed.remove(upper)
        self._drop(upper)
        if upper.row <= self._last_written:
            self._removed.append(upper.row)
        self._split(lower)  # its new upper bound may be longer

    def _commit(self) -> None:
        if not self._changed:
            return
        first = self._block_at(_META_KEY)
        self._hold(first)
        first.put(_META_KEY, _META.pack(self._count, self._last_row))
        blocks = sorted(self._changed, key=lambda block: block.row)
        self._file.commit(blocks, self._removed)
        self._changed = set()
        self._removed = []
        self._unwritten = 0
        self._last_written = self._last_row
        for block in blocks:
            self._keep(block)

    def sync(self) -> None:
        self._guard.check()
        with self._failing():
            self._commit()

    @property
    def reserved(self) -> int:
        """How many bytes the store can still write on a full disk, less the size of its largest commit so far.  That
        stays set aside even if commits take less, or a member that has just become read-only would accept a few more
        changes after each idle sync.
        """
        return max(0, self._file.reserved - self._for_commit)

    def reserve(self, length: int) -> None:
        self._guard.check()
        try:
            self._file.reserve(length + self._for_commit)
        except (StoreCorrupt, StoreFailed) as error:
            raise self._guard.fail(error) from error

    def close(self) -> None:
        if self._guard.is_closed:
            return
        self._slot.close()
        try:
            if self._guard.failure is None:
                with self._failing():
                    self._commit()
                    self._file.close()
        finally:
            self._guard.is_closed = True
            with suppress(*_FAILURES):  # the first failure was raised
                self._file.close()


def _between(block: Block, start: bytes, end: bytes | None) -> range:
    """The indexes of the block's records with start <= key < end."""
    return range(bisect_left(block.keys, start), len(block.keys) if end is None else bisect_left(block.keys, end))
