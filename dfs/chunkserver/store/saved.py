"""Checkpoints the replica index (dfs.chunkserver.files.saved_index), so that it is recent and never wrong.

Invariant: whatever differs between the folder and an index that a start would believe has a durable marker
(dfs.chunkserver.files.markers), or lies in a segment that the index does not call known.

One exception keeps a full disk usable: a removal goes on if there is no space for its marker.  After a crash the index
may then list a replica that is gone.  Nothing is acknowledged or reported by the index alone, so that replica counts as
missing when it is first asked for.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Set
from contextlib import contextmanager, suppress
from functools import partial

from attrs import evolve, frozen
from twisted.logger import Logger

from dfs.chunkserver.files import markers, saved_index
from dfs.chunkserver.files.index_block import WIDTH
from dfs.chunkserver.files.markers import Marked
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.saved_index import Batch, Loaded, Snapshot
from dfs.chunkserver.files.segment_table import SegmentTable
from dfs.chunkserver.store.disk import StoreDisk
from dfs.chunkserver.store.index import ReplicaIndex
from dfs.chunkserver.store.locks import RefLocks
from dfs.disk.errors import DiskError, DiskFull, SyncFailed
from dfs.disk.interfaces import IDisk, Space
from dfs.protocol.errors import DFSError, NoSpace
from dfs.protocol.values import ChunkRef, FileId, Generation

_log = Logger()

MIN_REPLICAS = 5000  # fewer replicas are read within moments, and are checked by that
MIN_FILES_TO_SKIP_LISTING = (
    20_000  # with fewer files a start lists the folders all the same, and so sees what was changed by hand
)
SAVE_INTERVAL = 10.0  # seconds between two batches
MIN_LOG_BYTES = 256 << 10  # bytes of batches after which a snapshot is due; one for each replica if that is more
MAX_BATCH_BYTES = 4 << 20  # bytes of one batch
MAX_CHANGED_SEGMENTS = 4096  # of one batch, whose rows are encoded on the reactor
MAX_MARKERS = 100_000  # with more, an index that cannot be written is given up
_SAVE, _HEAD = (ChunkRef(FileId(0), at, Generation(0)) for at in (0, 1))  # locks: of a whole save, of the file's head


@frozen
class Resumed:
    """The checks that a start still has to make after loading the saved index.  ``refs`` are replica files that may
    exist although the index does not list them.
    """

    must_list: bool = True
    refs: frozenset[ChunkRef] = frozenset()
    cleaned: int = 0


class SavedIndex:
    """Saves the index of replicas and the table of segments.

    :ivar unknown_segments: returns the few segments whose replicas the index may not list exactly.
    :ivar must_list: returns whether the index lacks a file that may be there, which the next start has to find.
    :ivar is_marking: changes need markers.
    :ivar unchecked_upto: the index may list removed records of the segments up to this number, because an earlier
        release has saved it (dfs.chunkserver.upkeep.index_check).
    """

    def __init__(self, disk: StoreDisk, index: ReplicaIndex, segments: SegmentTable) -> None:
        self.unknown_segments: Callable[[], Set[int]] = set
        self.must_list: Callable[[], bool] = bool
        self.is_marking = False
        self.unchecked_upto = 0
        self._disk = disk
        self._index = index
        self._locks = RefLocks()
        self._changes: bytearray | None = None  # since the last batch; None if a snapshot is due
        self._segments = segments
        self._changed_segments: set[int] = set()  # since the last batch
        self._saved_unknown: Set[int] = set()  # what the last batch was told by unknown_segments
        self._saved_must_list = False
        self._base = self._end = 0  # of the snapshot and of the file; 0 without a file that is certainly ours
        self._announced = self._epoch = 0
        self._markers: dict[str, bool] = {}  # those that may be on the disk, and whether each is durable
        self._busy: Counter[str] = Counter()  # changes under way by their marker; "" for those without one
        self._is_due = False

    # ---- start

    async def load(self) -> Resumed:
        """Load the saved index, if it is valid, into the empty index and the table of segments.  Returns what the start
        still has to check.  Raises DFSError.
        """
        index = self._index
        found: tuple[int, Marked | None, Loaded | None] = await self._disk.with_files(_resume, index)
        cleaned, marked, loaded = found
        if marked is not None:
            self._markers = dict.fromkeys(marked.names, True)
            self._epoch = marked.epoch
        if loaded is None or marked is None or not loaded.end:  # the first reservation outdates a file that is there
            return Resumed(cleaned=cleaned)

        self._base = loaded.base
        self._end = loaded.end
        if loaded.batch.segments:
            await self._disk.run(_fill, self._segments, loaded.batch)
            self.unchecked_upto = await self._disk.run(loaded.batch.unchecked_upto)
        self._changes = bytearray()
        self._is_due = True
        self._begin_marking()

        # What has a marker may have changed since the index was saved, and is read from the disk again.
        for ref in marked.refs:
            if index.location(ref) is None:
                index.remove(ref)
        for number in marked.segments:
            self._segments.discard(number)
        return Resumed(loaded.batch.must_list or index.files < MIN_FILES_TO_SKIP_LISTING, marked.refs, cleaned)

    def _begin_marking(self) -> None:
        self.is_marking = True
        self._index.on_change = self._changed
        self._segments.on_change = self._segment_changed

    # ---- changes

    @contextmanager
    def changing(self, what: ChunkRef | int) -> Iterator[str]:
        """
        A context in which the index may disagree with a replica's file or a segment.  Gives the marker that has to be
        durable before the disk is changed; "" if none is needed.
        """
        name = markers.name_of(self._epoch, what) if self.is_marking else ""
        if name:
            self._markers.setdefault(name, False)
        self._busy[name] += 1
        try:
            yield name
        finally:
            self._busy[name] -= 1
            if not self._busy[name]:
                del self._busy[name]

    async def before_removal(self, name: str) -> None:
        """Durably create the marker that :meth:`changing` gave.  On a full disk the removal goes on without it.  Raises
        DFSError.
        """
        if name and not self._markers[name]:
            self._markers[name] = await self._disk.with_files(_create_marker_if_space, name)

    async def before_reserving(self, wanted: int) -> None:
        """Announce a new reservation of change numbers in the saved index, which the reservation would otherwise
        invalidate.  Raises DFSError.
        """
        self._announced = wanted
        if self.is_marking:
            async with self._locks.hold(_HEAD):
                if self._end:
                    await self._disk.with_files(_announce, self._end, wanted)

    def checked(self, number: int) -> None:
        """Note that the index lists no removed record of this segment, nor of a later one."""
        self.unchecked_upto = number - 1
        self._segment_changed(number)

    def _changed(self, change: bytes) -> None:
        if self._changes is not None:
            self._changes += bytes((len(change),)) + change
            if len(self._changes) > MAX_BATCH_BYTES:
                self._changes = None

    def _segment_changed(self, number: int) -> None:
        if self._changes is not None:
            self._changed_segments.add(number)
            if len(self._changed_segments) > MAX_CHANGED_SEGMENTS:
                self._changes = None

    # ---- saving

    async def save(self) -> None:
        """Save the index's changes to disk.  Does nothing if there are few replicas, or if nothing has changed.  Raises
        DFSError.
        """
        disk = self._disk
        if disk.failure or not (self.is_marking or len(self._index) >= MIN_REPLICAS):
            return
        async with self._locks.hold(_SAVE):
            if not self.is_marking:
                await disk.run(disk.files.make_folders, disk.layout.changed)
                self._begin_marking()

            has_news = self._changes is None or self._changes or self._changed_segments or self._markers or self._is_due
            if "" in self._busy or not (has_news or self.must_list() != self._saved_must_list):
                return
            try:
                await self._save()
            except DFSError:
                self._is_due = True
                if len(self._markers) > MAX_MARKERS:
                    await self._give_up()
                raise

    def segments_changed(self) -> None:
        """Make a save due, because the set of segments has changed."""
        self._is_due = True

    async def _save(self) -> None:
        disk = self._disk
        batch_bytes = self._end - self._base
        if self._changes is None or batch_bytes + len(self._changes) > max(MIN_LOG_BYTES, len(self._index)):
            # A snapshot is due.  Without the space for one, another batch has to do.
            space: Space = await disk.run(disk.free_space.measure)
            if space.writable > WIDTH * len(self._index) + 2 * disk.free_space.watermarks.log:
                self._changes = None
            elif self._changes is None:
                raise NoSpace(f"{disk.node} has no room to save its index")

        # Everything that is saved is taken in this one turn of the reactor.
        changes = self._changes
        changed_segments = self._changed_segments
        unknown = self.unknown_segments()
        batch = Batch(bytes(changes or b""), b"", self.must_list())
        if changes is None:
            segments = self._segments.copy()
            write = partial(_write_snapshot, self._index.snapshot(), segments, unknown, self.unchecked_upto, batch)
        else:
            numbers = sorted(changed_segments | (unknown ^ self._saved_unknown))
            rows = ((number, None if number in unknown else self._segments.get(number)) for number in numbers)
            batch = evolve(batch, segments=saved_index.encode_segments(rows, self.unchecked_upto))
            write = partial(saved_index.append, end=self._end, batch=batch)

        busy = list(self._busy)
        done = [name for name in self._markers if name not in self._busy]
        self._changes = bytearray()
        self._epoch += 1
        self._is_due = False
        self._changed_segments = set()

        try:
            if busy:
                await disk.with_files(markers.leave, busy)
            end = await disk.with_files(write)
        except BaseException:
            # Nothing was saved, so the changes wait for the next try.
            if changes is None or self._changes is None:
                self._changes = None
            else:
                self._changes = changes + self._changes
            for number in changed_segments:
                self._segment_changed(number)
            raise

        # Rewriting the head of the file puts what was written in force.
        async with self._locks.hold(_HEAD):
            try:
                step = saved_index.replace if changes is None else saved_index.confirm
                await disk.with_files(step, end, self._announced)
            except BaseException:
                self._changes = None
                self._end = 0
                raise
            if changes is None:
                self._base = end
            self._end = end

        self._saved_unknown = unknown
        self._saved_must_list = batch.must_list
        await self._remove(done)

    async def _give_up(self) -> None:
        _log.warn("{node} cannot save its index, so its next start will read every file", node=self._disk.node)
        async with self._locks.hold(_HEAD):
            self._changes = None
            self._end = 0
            await self._disk.with_files(saved_index.delete)
        self.is_marking = False
        self._epoch += 1
        await self._remove([name for name in self._markers if name not in self._busy])

    async def _remove(self, done: list[str]) -> None:
        await self._disk.with_files(markers.remove, done)
        for name in done:
            del self._markers[name]


def _write_snapshot(
    snapshot: Snapshot,
    segments: SegmentTable,
    unknown: Set[int],
    unchecked_upto: int,
    batch: Batch,
    disk: IDisk,
    layout: Layout,
) -> int:
    """Write a new index with the rows of all known segments, and return its end."""
    rows = saved_index.encode_segments((row for row in segments.items() if row[0] not in unknown), unchecked_upto)
    return saved_index.write(disk, layout, snapshot, evolve(batch, segments=rows))


def _fill(segments: SegmentTable, batch: Batch) -> None:
    """Enter the known segments into the table.  On a thread: nobody else uses it before the store is open."""
    for number, usage in batch.each_segment():
        if usage is None:
            segments.discard(number)
        else:
            segments[number] = usage


def _resume(disk: IDisk, layout: Layout, index: ReplicaIndex) -> tuple[int, Marked | None, Loaded | None]:
    """Remove leftover temporary files, then read the markers and the saved index.  Returns the count of removed files,
    the markers (None without their folder), and what was loaded.
    """
    if not disk.exists(layout.changed):
        return 0, None, _load(disk, layout, index)
    return markers.clean(disk, layout), markers.read(disk, layout), _load(disk, layout, index)


def _load(disk: IDisk, layout: Layout, index: ReplicaIndex) -> Loaded | None:
    """
    Load the saved index into ``index``.  A file that cannot be believed is deleted, because no markers are left for it
    from now on.
    """
    try:
        loaded = saved_index.load(disk, layout)
    except DiskError as error:  # if it is the disk's fault, reading the files will tell
        _log.warn("{path} cannot be read: {error}", path=layout.index, error=error)
        loaded = None
    if loaded is not None:
        index.restore(loaded.snapshot)
        for change in loaded.batch.each_change():
            index.apply(change)
    elif disk.exists(layout.index):
        _log.warn("{path} is damaged or out of date, so every file is read", path=layout.index)
        saved_index.delete(disk, layout)
    return loaded


def _create_marker_if_space(disk: IDisk, layout: Layout, name: str) -> bool:
    with suppress(DiskFull):
        markers.leave(disk, layout, [name])
        return True
    return False


def _announce(disk: IDisk, layout: Layout, end: int, wanted: int) -> None:
    try:
        saved_index.confirm(disk, layout, end, wanted)
    except SyncFailed:
        raise
    except DiskError as error:
        _log.warn("{path} is out of date until it can be written: {error}", path=layout.index, error=error)
