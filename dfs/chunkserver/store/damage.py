"""Handles a replica that failed a read, as by bit rot: it is read again, then quarantined and reported.

- *Intact at the second read*, through a new descriptor: it stays.  What a bad cable spoiled is not the disk's.
- *Corrupt*: it goes to the quarantine.
- *Unreadable* (a media error): it goes to the quarantine as well, and the disk is not given up for one bad sector.
  More than MAX_UNREADABLE since the start tell of the disk, not of replicas: then they stay where they are and are
  only removed from the list, until the disk reads them again, and the node reports that its disk is in trouble.
- *Missing*: somebody else removed its file; it is removed from the list.  If it is a record that is marked as removed
  and still intact, a copy goes to the quarantine.

Before a replica counts as unreadable the disk is probed.  If the whole disk has failed, the replica stays on the list,
so it counts again when the disk comes back.

The damage is reported only when the replica is off the list, with the number of its add, so that the report says
nothing about a replica that was made later.

What a cable took away is whole when the cable is back: what stayed where it is goes to the quarantine as soon as it can
be read, and is served again where its chunk lacks live copies (dfs.chunkserver.upkeep.quarantine).
"""

from collections.abc import Callable

from attrs import evolve, frozen
from twisted.logger import Logger

from dfs.chunkserver.errors import CorruptPiece, RefusedStart, Unreadable
from dfs.chunkserver.files import quarantine as quarantine_files
from dfs.chunkserver.files import reader, startup
from dfs.chunkserver.files.footer import BadFooter, Footer
from dfs.chunkserver.files.paths import generation_of
from dfs.chunkserver.files.quarantine import Entry, Quarantine
from dfs.chunkserver.files.segment_format import RecordLocation
from dfs.chunkserver.store.disk import StoreDisk
from dfs.chunkserver.store.index import ListedReplica, ReplicaIndex
from dfs.chunkserver.store.locks import RefLocks
from dfs.chunkserver.store.numbers import Numbers
from dfs.chunkserver.store.packed import PackedReplicas
from dfs.chunkserver.store.saved import SavedIndex
from dfs.chunkserver.store.stats import StatsKeeper
from dfs.disk.probe import describe
from dfs.protocol.errors import DFSError, ReplicaCorrupt, ReplicaNotFound
from dfs.protocol.messages import DamageKind
from dfs.protocol.values import ChunkRef, FileId, Generation, chunk_id

_log = Logger()

MAX_UNREADABLE = 8
"""Unreadable replicas since the start that are set aside; with more the disk is in trouble."""

SLOW_DISK_SECONDS = 10.0
"""Seconds after which a call that has not ended tells that the disk is in trouble."""

SPIN_UP_SECONDS = 30.0
"""The same for a disk that is probed so seldom that it may spin down, and for one whose syncs are known to be long.
The leader avoids and reports the latter as slow, and a trouble that comes and goes would add nothing."""

UNREADABLE_WARNING_COUNT = 3
"""With this many unreadable replicas since the start the node says that its disk is in trouble."""

FIRST_READ_BACKS = 8
"""Of the shards that replace lost ones, this many are read back after a start."""

READ_BACK_ONE_IN = 16
"""After those, one in this many is read back.  Reading all would halve the speed at which a new disk is filled."""

MAX_UNREADABLE_FILES = 65_536
"""Unreadable files remembered, some 20 MB; what else was left where it is is found by the next start."""


@frozen
class Damage:
    """A damaged replica.  ``offset`` is that of the first bad piece, None where it is not known.

    :ivar rescued: the intact copy in the quarantine of a replica that is missing.
    """

    replica: ListedReplica
    kind: DamageKind
    offset: int | None
    rescued: Entry | None = None


class UnreadableFiles:
    """Remembers replica files that are out of the index but still in place: the disk could not read them, or their
    write failed after the rename.

    :ivar paths: of the files, the one that was tried longest ago first.
    """

    def __init__(
        self, disk: StoreDisk, index: ReplicaIndex, locks: RefLocks, quarantine: Quarantine, saved: SavedIndex
    ) -> None:
        self.paths: dict[str, None] = {}
        self._disk = disk
        self._index = index
        self._locks = locks
        self._quarantine = quarantine
        self._saved = saved
        self._has_forgotten = False
        saved.must_list = lambda: self._has_forgotten or bool(self.paths)

    def add(self, path: str) -> None:
        """Remember an unreadable file, which is out of the index but stays in place."""
        if len(self.paths) < MAX_UNREADABLE_FILES:
            self.paths[path] = None
        elif path not in self.paths:
            self._has_forgotten = True
            _log.warn("{node} will find {path} again at its next start", node=self._disk.node, path=path)

    def found(self, scanned: startup.FolderScan) -> None:
        """Remember the unreadable files that a start found.  Raises RefusedStart where they become too many."""
        for path, reason in scanned.unreadable:
            _log.error("{path} cannot be read and stays where it is: {reason}", path=path, reason=reason)
            self.add(path)
        if len(self.paths) > startup.MAX_UNREADABLE:
            path, reason = scanned.unreadable[-1]
            raise RefusedStart(
                f"on the disk of {self._disk.layout.root} more than {startup.MAX_UNREADABLE} files cannot be read "
                f"({path}: {reason}): check the disk and its connection, then start again"
            )

    def of_chunk(self, file_id: FileId, index: int) -> list[ChunkRef]:
        """The generations of a chunk that are among the unreadable files."""
        stem = f"/{chunk_id(self._disk.layout.cluster, file_id, index).hex()}."
        found = [generation_of(path.rpartition("/")[2]) for path in self.paths if stem in path]
        return [ChunkRef(file_id, index, Generation(generation)) for generation in found if generation is not None]

    async def retry(self, path: str) -> Entry | None:
        """Try an unreadable file again.  If its footer can be read now, move it to the quarantine and return its entry.
        Raises DFSError.
        """
        disk = self._disk
        if path not in self.paths:
            return None
        self.paths[path] = self.paths.pop(path)  # behind the others, should it fail
        entry: Entry | None = None
        try:
            footer: Footer = await disk.with_files(startup.examine, *path.rsplit("/", 1))
            async with self._locks.hold(footer.ref):
                if self._index.get(footer.ref) is None or self._index.location(footer.ref) is not None:
                    disk.check_writable()
                    entry = await self.set_aside(footer.ref, "unreadable")
        except ReplicaNotFound:
            pass  # it was ordered away
        except (BadFooter, RefusedStart) as error:
            self._has_forgotten = True
            _log.error("{path} stays where it is until the next start: {error}", path=path, error=error)
        self.paths.pop(path, None)
        return entry

    async def set_aside(self, ref: ChunkRef, reason: str) -> Entry | None:
        """Move a replica's file into the quarantine, and return its entry, or None if the file is gone.  The caller
        holds the replica's lock.  Raises DFSError.
        """
        disk = self._disk
        at_ms = self._quarantine.time_ms()
        path = disk.layout.path(ref)
        nonce = disk.entropy(8)
        with self._saved.changing(ref) as marker:
            await self._saved.before_removal(marker)
            entry: Entry | None = await disk.with_files(quarantine_files.set_aside, path, reason, at_ms, ref, nonce)
        if entry is not None:
            self._quarantine.add(entry)
        return entry


class DamageCheck:
    """Rechecks replicas that failed a read, and quarantines and reports those that are really damaged.

    :ivar unreadable, corrupt: replicas found so since the start.
    :ivar on_damage: called with each replica that is off the list.
    """

    def __init__(
        self,
        disk: StoreDisk,
        index: ReplicaIndex,
        numbers: Numbers,
        locks: RefLocks,
        packed: PackedReplicas,
        files: UnreadableFiles,
        saved: SavedIndex,
        stats: StatsKeeper,
    ) -> None:
        self.unreadable = 0
        self.corrupt = self._replacements = 0
        self.on_damage: Callable[[Damage], None] = lambda damage: None
        self._disk = disk
        self._index = index
        self._numbers = numbers
        self._locks = locks
        self._packed = packed
        self._files = files
        self._saved = saved
        self._stats = stats

    @property
    def trouble(self) -> str:
        """The reason why this server's disk should get no new replicas, or "" if it is healthy."""
        if self._disk.failure:
            return f"its disk {describe(self._disk.condition)}"
        if self._disk.waited > SLOW_DISK_SECONDS:
            slow = SPIN_UP_SECONDS if self._disk.may_sleep or self._disk.has_long_syncs else SLOW_DISK_SECONDS
            if self._disk.waited > slow:
                return f"its disk has not answered for more than {slow:g} s"
        if not self._disk.is_space_known:
            return "its data folder cannot be found, or its disk does not report its free space"
        if self._disk.refusal:
            return f"its disk has free space and takes no new files ({self._disk.refusal}): see `df -i` and quotas"
        if self.unreadable < UNREADABLE_WARNING_COUNT:
            return ""
        return f"its disk could not read {self.unreadable} replicas since the start"

    def is_sampled(self) -> bool:
        """Whether to read back the next shard that replaces a lost one.  Normally only a sample is read back.  After
        any damage on this disk all are.
        """
        self._replacements += 1
        is_trusted = self._replacements > FIRST_READ_BACKS and not (self.corrupt or self.unreadable)
        return not is_trusted or self._replacements % READ_BACK_ONE_IN == 0

    def served_again(self, reason: str) -> None:
        """Note that a quarantined replica was restored.  If it had been unreadable, the count of unreadable replicas
        goes down.
        """
        if self.unreadable > 0 and reason == DamageKind.UNREADABLE.name.lower():
            self.unreadable -= 1

    async def recheck(self, ref: ChunkRef, why: str) -> Footer | None:
        """Verify a replica again, under its lock, after a failed read.  Returns its footer if it is intact.  Otherwise
        it is taken out of the index and reported, and the result is None.

        Raises DiskFailed if the disk fails in a way that says nothing about the replica.
        """
        disk = self._disk
        index = self._index
        async with self._locks.hold(ref):
            held = index.get(ref)
            if held is None:
                return None

            try:
                footer: Footer = await disk.with_files(reader.verify, ref, index.location(ref))
                _log.warn(
                    "{node} failed to read {ref} once, but the replica is intact: {why}",
                    node=disk.node,
                    ref=ref,
                    why=why,
                )
                return footer
            except (ReplicaCorrupt, ReplicaNotFound, Unreadable) as error:
                damage = Damage(held, _kind(error), _offset(error))
                why = f"{why}; then {error}"

            if damage.kind is DamageKind.UNREADABLE:
                await disk.check_readable()
            _log.error(
                "{node} removes {ref} from its list: {kind} at offset {offset}: {why}",
                node=disk.node,
                ref=ref,
                kind=damage.kind.name.lower(),
                offset=damage.offset,
                why=why,
            )
            location = index.location(ref)
            if location is not None and damage.kind is DamageKind.MISSING:
                damage = evolve(damage, rescued=await self._packed.rescue(ref, location, held.length))
            with self._saved.changing(location.segment if location else ref):
                await self._take_off(ref, damage)
        self._stats.count_damaged()
        self.on_damage(damage)
        return None

    async def _take_off(self, ref: ChunkRef, damage: Damage) -> None:
        """Remove a damaged replica from the index, and move it to the quarantine.  What cannot be moved now stays where
        it is, and is tried again.
        """
        if damage.kind is DamageKind.CORRUPT:
            self.corrupt += 1
        elif damage.kind is DamageKind.UNREADABLE:
            self.unreadable += 1

        length = damage.replica.length
        location = self._index.location(ref)
        number = await self._numbers.take()
        try:
            self._index.remove(ref)
            if damage.kind is DamageKind.MISSING:
                if location is not None:
                    self._packed.doubted.add(location.segment)
                    await self._packed.abandon(location.segment)
            elif self.unreadable > MAX_UNREADABLE:
                self._leave(ref, location, length)
            else:
                await self.set_aside(ref, location, length, damage.kind.name.lower())
        except DFSError as error:
            _log.error(
                "{node} cannot move {ref} to the quarantine: {error}", node=self._disk.node, ref=ref, error=error
            )
            self._leave(ref, location, length)
        finally:
            self._numbers.settle(number)

    def _leave(self, ref: ChunkRef, location: RecordLocation | None, length: int) -> None:
        """Leave an unreadable replica in place and out of the index, until the disk can read it again."""
        if location is None:
            self._files.add(self._disk.layout.path(ref))
        else:
            self._packed.unreadable[location] = (ref, length)

    async def set_aside(self, ref: ChunkRef, location: RecordLocation | None, length: int, reason: str) -> None:
        """Move a replica, packed or not, into the quarantine.  The caller holds its lock.  Raises DFSError."""
        if location is None:
            await self._files.set_aside(ref, reason)
        else:
            await self._packed.set_aside(ref, location, length, reason)


def _kind(error: DFSError) -> DamageKind:
    if isinstance(error, Unreadable):
        return DamageKind.UNREADABLE
    return DamageKind.MISSING if isinstance(error, ReplicaNotFound) else DamageKind.CORRUPT


def _offset(error: DFSError) -> int | None:
    return error.offset if isinstance(error, CorruptPiece | Unreadable) else None
