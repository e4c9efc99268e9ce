"""Loads the base of a recovery into the folder of a new member, which is called the *draft* until it is installed.

:mod:`dfs.serve.recovery.bases` says which base is the best.  This module finds the backups among the stored data, and
goes on to the next base when one is damaged.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import NamedTuple

from attrs import frozen

from dfs.client.rebuild.metadata_backup_search import BackupSearch, FoundBackup
from dfs.client.rebuild.rebuild import NO_FORKS
from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk
from dfs.kv.engines import AUTO
from dfs.kv.errors import StoreCorrupt, StoreError
from dfs.metaserver.config import open_tables
from dfs.metaserver.lineage_file import MemberLineage, read_member
from dfs.metaserver.restored_folder import RestoredFolder, newest_file_id
from dfs.protocol.lineage import Lineage, have_parted, parting
from dfs.protocol.messages import EndForks
from dfs.protocol.metadata_backup_file import BackupHead, BackupReader, BadBackup, backup_key, read_head
from dfs.protocol.security.ring import Ring
from dfs.raft.errors import StorageCorrupt
from dfs.raft.interfaces import ISnapshotSink
from dfs.raft.survivor import can_replay
from dfs.runtime.interfaces import ISerialExecutor
from dfs.serve.recovery.bases import choose_base, first_id_after_backup, first_id_of_better_backups, lineage_beside


@frozen
class Destination:
    """The folder into which a member is restored, and the executor that does the work on its disk.

    :ivar has_log: a member without tables lies there, and its log may be replayed.
    """

    disk: IDisk
    executor: ISerialExecutor
    folder: str
    engine: str = AUTO
    has_log: bool = False

    @property
    def draft(self) -> str:
        return f"{self.folder}.restoring"


@frozen
class Base:
    """The folder of a stopped member, from which a recovery may start.

    :ivar path: what the owner calls it.
    :ivar member: None if its lineage is not known.
    :ivar lost: the disks of the other voters of its branch.
    :ivar has_every_change: it is one of at most two voters.
    """

    path: str
    disk: IDisk
    folder: str
    member: MemberLineage | None
    lost: tuple[str, ...] = ()
    has_every_change: bool = False

    @property
    def lineage(self) -> Lineage | None:
        """The lineage up to the end of its log, or None if that is not known."""
        return self.member.logged if self.member else None


@frozen
class Bases:
    """The members' folders from which a recovery may start, besides the backups.

    :ivar current: those of the branch that was served.  They go before the backups, and these before the ``others``.
    :ivar logs: those of that branch that have a log but no tables.  They follow the ``current`` ones.
    :ivar others: those of other branches, and those of former members.
    :ivar served: the position that this machine remembers.
    :ivar ending: the folders that the owner gives up with this command.  If it overrules a branch, the owner has named
        the base, and a backup is looked at only if that has lost its tables.
    """

    current: Sequence[Base] = ()
    logs: Sequence[Base] = ()
    others: Sequence[Base] = ()
    served: Lineage = Lineage()
    ending: EndForks = NO_FORKS

    @property
    def is_named(self) -> bool:
        return self.ending.overruled is not None


class _UntriedBases:
    """The bases that have not been tried yet.  Backups join them only as far as they could be chosen."""

    def __init__(self, search: BackupSearch, bases: Bases, executor: ISerialExecutor) -> None:
        self._search = search
        self._bases = bases
        self._executor = executor
        self._current = list(bases.current)
        self._logs = list(bases.logs)
        self._backups: list[FoundBackup] = []
        self._others = list(bases.others)
        self._positions: dict[int, Lineage | None] = {}  # of the backups, by file id

    async def take_best(self) -> Base | FoundBackup | None:
        """Remove and return the best base, or None if none is left."""
        best = self._best()
        while not (self._bases.is_named and self._current):
            backup = await self._search.next_older(await self._first_id(best))
            if not backup:
                break
            self._backups.append(backup)
            self._positions[backup.file.file_id] = await _position(self._search, backup)
            best = self._best()

        self._current = [each for each in self._current if each is not best]
        self._logs = [each for each in self._logs if each is not best]
        self._backups = [each for each in self._backups if each is not best]
        self._others = [each for each in self._others if each is not best]
        return best

    def _best(self) -> Base | FoundBackup | None:
        left: list[Base | FoundBackup] = [*self._current, *self._logs, *self._backups, *self._others]
        return left[choose_base([self._lineage(each) for each in left], self._bases.served).index] if left else None

    def _lineage(self, base: Base | FoundBackup) -> Lineage | None:
        if isinstance(base, FoundBackup):
            return self._positions[base.file.file_id]
        backups = filter(None, map(self._lineage, self._backups))
        return lineage_beside(base.member, backups, self._bases.served) if base.member else None

    async def _first_id(self, best: Base | FoundBackup | None) -> int:
        """The lowest id of a backup that could take the place of ``best``."""
        if best is None or not (self._current or self._backups):
            return 0  # any backup goes before the others
        later = 0
        if isinstance(best, Base):
            with suppress(DiskError, StoreError, ValueError):  # the attempt to load it tells the owner of that
                later = await self._executor.run(newest_file_id, best.disk, best.folder, open_tables)
        if not later and self._backups:  # a member whose tables do not tell is compared with the newest backup only
            backup = best if isinstance(best, FoundBackup) else self._backups[0]
            later = first_id_after_backup(self._lineage(backup), backup.file.file_id)
        return first_id_of_better_backups(self._lineage(best), later, self._bases.served)


class Draft(NamedTuple):
    """A new member's folder with the tables of a base.  Without a sound base it is empty.

    :ivar base: None unless the base is a member's folder.
    :ivar wall_ms: the time of the base, or 0.
    :ivar with_log: a member that was preferred but has no usable tables, and whose log goes on from these.
    """

    folder: RestoredFolder
    base: Base | None = None
    wall_ms: int = 0
    with_log: Base | None = None


class Loader:
    """Loads the best of the bases into the draft folder of a destination.

    :param key: the cluster's, which decrypts the backups.
    """

    def __init__(
        self, search: BackupSearch, bases: Bases, key: bytes, target: Destination, log: Callable[[str], None]
    ) -> None:
        self._search = search
        self._untried = _UntriedBases(search, bases, target.executor)
        self._is_named = bases.is_named
        self._ring = Ring.decode(key)
        self._target = target
        self._log = log

    async def load_best(self, damaged: Sequence[Base] = ()) -> Draft:
        """Load the best base that is sound.  A member that is not may still have its log.  Then the bases of other
        histories are passed over, unless that log goes on from no other one.

        :param damaged: members that are known to have only their logs, and that come before all bases.
        """
        damaged = list(damaged)
        passed_over: list[Base | FoundBackup] = []
        run = self._target.executor.run
        while (base := await self._untried.take_best()) is not None:
            if (draft := await self._load(base)) is None:
                damaged += [base] if isinstance(base, Base) else []
                continue

            try:
                with_log = await run(_first_that_goes_on, draft.folder, damaged)
            except Exception:
                await run(draft.folder.close)
                raise
            is_foreign = bool(damaged) and not with_log and self._is_foreign(draft.folder.lineage, damaged[0])
            if not is_foreign and (with_log or not passed_over):
                self._tell_of_unused(passed_over, with_log)
                return draft._replace(with_log=with_log)
            await run(draft.folder.close)
            if not is_foreign:
                break  # it is too old for the log, and so are all that follow
            passed_over.append(base)

        for base in passed_over:
            if (draft := await self._load(base)) is not None:
                return draft
        return Draft(await self._empty_folder())

    def _tell_of_unused(self, passed_over: Sequence[Base | FoundBackup], with_log: Base | None) -> None:
        """Log the backups that were passed over for a member's log.  They may have changes that this log lacks."""
        for backup in passed_over:
            if with_log is not None and isinstance(backup, FoundBackup):
                self._log(
                    f"the backup of the metadata from {when(backup.file.created_ms)} is not used, because the metadata "
                    f"on {with_log.path} does not descend from it. Changes that only this backup has are left out"
                )

    def _is_foreign(self, lineage: Lineage, member: Base) -> bool:
        """Whether a base with this lineage is passed over for an older one, from which the member's log may go on.  If
        the owner has named the member, that holds for a newer state of its own history too.
        """
        return self._is_named or _has_branched_off(lineage, member)

    async def _empty_folder(self) -> RestoredFolder:
        target = self._target
        folder: RestoredFolder = await target.executor.run(
            RestoredFolder, target.disk, target.draft, self._ring.cluster, open_tables, target.engine
        )
        return folder

    async def _load(self, base: Base | FoundBackup) -> Draft | None:
        """Load one base.  If it is damaged, log that and return None."""
        run = self._target.executor.run
        folder = await self._empty_folder()
        try:
            if isinstance(base, Base):
                await run(folder.copy_member, base.disk, base.folder)
                return Draft(folder, base, folder.wall_ms)
            return Draft(folder, None, await _load_backup(self._search, base, self._ring, folder, self._target))
        except (ValueError, StoreCorrupt, StorageCorrupt, NotFound) as error:
            why = str(error) if isinstance(error, BadBackup) else f"is damaged: {error}"
            if isinstance(base, Base):
                self._log(f"the metadata on {base.path} {why}")
            else:
                self._log(f"the backup of the metadata from {when(base.file.created_ms)} {why}")
            await run(folder.close)
            return None
        except Exception:
            await run(folder.close)
            raise


def log_goes_on(folder: RestoredFolder, disk: IDisk, path: str) -> bool:
    """Whether the log of the stopped member at ``path`` can be replayed onto the loaded tables.  Blocks."""
    member = read_member(disk, path)
    if member is not None and have_parted(folder.lineage, member.logged):
        return False
    return can_replay(disk, f"{path}/raft", folder.mark)


def _has_branched_off(lineage: Lineage, member: Base) -> bool:
    """Whether a state is of another history than a member.  Without a common run it may only be much older."""
    own = member.lineage
    return own is not None and have_parted(lineage, own) and parting(lineage, own).changes > 0


def _first_that_goes_on(folder: RestoredFolder, members: Sequence[Base]) -> Base | None:
    for member in members:
        with suppress(StorageCorrupt, NotFound):  # the log is damaged too, which must not hold up the recovery
            if log_goes_on(folder, member.disk, member.folder):
                return member
    return None


async def _position(search: BackupSearch, backup: FoundBackup) -> Lineage | None:
    """Read the lineage in a backup's header.  Returns None if it has none or is damaged; the attempt to load it reports
    that.
    """
    with suppress(BadBackup):
        if backup.file.whole and (head := read_head(await search.read_chunk(backup, backup.file.chunks[0]))):
            return head.position
    return None


async def _load_backup(
    search: BackupSearch, backup: FoundBackup, ring: Ring, folder: RestoredFolder, target: Destination
) -> int:
    """Decrypt a backup into the new member's tables, and return the backup's time in ms.  Raises ValueError."""

    def key_of(head: BackupHead) -> bytes:
        for key in ring.keys:
            if key.number == head.key_number:
                return backup_key(key.secret, head.salt)
        raise BadBackup("needs a key of the cluster that was retired")

    if not backup.file.whole:
        raise BadBackup("is not complete on these disks")
    reader = BackupReader(key_of)
    sink = await target.executor.run(folder.receive)
    for chunk in backup.file.chunks:
        await target.executor.run(_feed, reader, sink, await search.read_chunk(backup, chunk))
    await target.executor.run(sink.commit)
    assert reader.head is not None
    return reader.head.wall_ms


def _feed(reader: BackupReader, sink: ISnapshotSink, chunk: bytes) -> None:
    for block in reader.receive(chunk):
        sink.write(block)


def when(wall_ms: int) -> str:
    """Format a wall time for a message."""
    return f"{datetime.fromtimestamp(wall_ms / 1000, UTC).astimezone():%Y-%m-%d %H:%M:%S %Z}"
