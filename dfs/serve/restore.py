"""Disaster recovery of the metadata: makes a new only member from another member's folder or from a backup
(doc/adr/lineage.md).

1. :func:`prepare` copies the newest base into a new member's folder, beside the usual one.
2. The caller records that member on its disk, and calls :func:`install`.  Then the member can run.
3. :func:`finish` adds the files that are newer than the base, and names those whose chunks are gone.

A kill before the end of step 2 leaves every base as it was, so the next recovery begins again.  After it the file
UNFINISHED says that step 3 is due, which may be repeated.

If a member has lost only its tables, and its log reaches back to the backup, step 1 gives it the tables of the backup.
Raft then replays the log, so the history stays the same and no further step is needed.  :func:`replay` does only that.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from datetime import UTC, datetime
from posixpath import dirname
from typing import NamedTuple

from attrs import asdict, evolve, frozen

from dfs.client.admin.backup_search import BackupSearch, FoundBackup
from dfs.client.admin.comparison import RecordedFile
from dfs.client.admin.rebuild import NO_FORKS, Rebuild, Settings
from dfs.client.admin.recovery import Finding, Verdict
from dfs.client.admin.replica_lists import ProgressLog, ReplicaLists
from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.codec.compile import Codec
from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk
from dfs.kv.engines import AUTO
from dfs.kv.errors import StoreCorrupt, StoreError
from dfs.metaserver.config import open_tables
from dfs.metaserver.damaged_tables import MAX_REPLAYS, note_replay, recent_replays, take_tables
from dfs.metaserver.lineage_file import read_member
from dfs.metaserver.restored_folder import Choice, Held, Restored, RestoredFolder, newest_file_id
from dfs.protocol.backup_file import BackupHead, BackupReader, BadBackup, backup_key, read_head
from dfs.protocol.lineage import Lineage, contains, have_parted
from dfs.protocol.messages import EndForks
from dfs.protocol.security.ring import Ring
from dfs.protocol.values import LOST
from dfs.raft.errors import RaftError, StorageCorrupt
from dfs.raft.interfaces import ISnapshotSink
from dfs.raft.survivor import can_replay
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import ISerialExecutor, Runtime
from dfs.serve.bases import choose_base, first_id_after_backup, first_id_of_better_backups

UNFINISHED = "restore.json"
REQUEST_TIMEOUT = 30.0
AGAIN = "nothing was deleted; run this command again, without any disk that is broken"
NOT_FINISHED = "the recovery is not finished"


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
class Cluster:
    """The cluster's key and the chunk servers that a restore reads from.

    :ivar chunk_servers: the addresses of those that must answer.  Those that only the backup knows may be away.
    :ivar path_of: turns the name of a disk into what the owner calls it.
    :ivar awaiting_rename: the paths of disks that cannot be asked; see :mod:`dfs.serve.namesakes`.
    """

    key: bytes
    chunk_servers: tuple[str, ...]
    has_other_machines: bool = False
    path_of: Callable[[str], str] = str
    awaiting_rename: tuple[str, ...] = ()

    def shown(self, disks: Iterable[str]) -> list[str]:
        """Return these disks as a message names them."""
        return [self.path_of(name) for name in disks]


@frozen
class Base:
    """The folder of a stopped member, from which a recovery may start.

    :ivar path: what the owner calls it.
    :ivar lineage: None if it is not known.
    :ivar lost: the disks of the other voters of its branch.
    :ivar has_every_change: it is one of at most two voters.
    """

    path: str
    disk: IDisk
    folder: str
    lineage: Lineage | None
    lost: tuple[str, ...] = ()
    has_every_change: bool = False


@frozen
class Bases:
    """The members' folders from which a recovery may start, besides the backups.

    :ivar current: those of the branch that was served.  They go before the backups, and these before the ``others``.
    :ivar others: those of other branches, former ones, and those that have a log but no tables.
    :ivar served: the position that this machine remembers.
    :ivar ending: the folders that the owner gives up with this command.  If it overrules a branch, the owner has named
        the base, and no backup is looked at.
    """

    current: Sequence[Base] = ()
    others: Sequence[Base] = ()
    served: Lineage = Lineage()
    ending: EndForks = NO_FORKS

    @property
    def is_named(self) -> bool:
        return self.ending.overruled is not None


@frozen
class Progress:
    """The facts that :func:`prepare` saves in the new member's folder for :func:`finish`.

    :ivar wall_ms: the time of the base, or 0.
    :ivar path: of the base, or "" unless that was a member.
    :ivar ending: an EndForks, in hex.
    """

    wall_ms: int
    chunk_servers: Sequence[str]
    absent: Sequence[str]
    known_below: int
    unknown: Sequence[int]
    last_id: int
    multiparts: int
    expiring: Sequence[str]
    mirrors: Sequence[str]
    path: str = ""
    lost: Sequence[str] = ()
    has_every_change: bool = False
    ending: str = ""


_ENDING: Codec[EndForks] = Codec(EndForks, 1)


async def prepare(
    runtime: Runtime,
    cluster: Cluster,
    target: Destination,
    member: str,
    epoch: int,
    log: Callable[[str], None],
    bases: Bases = Bases(),
) -> Restored | None:
    """Step 1: build the new member's folder from the best base.  Returns None if an existing member only got new
    tables, and goes on with its log.  Raises CommandFailed.
    """
    is_optional = bool(bases.current)  # a member needs no chunk server to go on
    lists = ReplicaLists(runtime, cluster.key, REQUEST_TIMEOUT)
    try:
        await lists.reach(cluster.chunk_servers, () if is_optional else cluster.chunk_servers, is_optional)
        outline = await lists.outline()
        search = BackupSearch(runtime, lists, outline, ProgressLog(runtime, log))
        folder, base, wall_ms, damaged = await _load_newest(search, bases, cluster, target, log)
        try:
            if not (base or wall_ms):
                _refuse_nothing(cluster, bases)
            if target.has_log and not base and await target.executor.run(_leave_to_the_log, folder, target):
                return None
            for each in damaged:  # they came before the base, and may have lost only their tables
                if await target.executor.run(_apply_log, folder, each):
                    base = each
                    wall_ms = folder.wall_ms
                    break

            # The base may know further chunk servers.  If one of them answers, the step is repeated with it.
            known = await target.executor.run(folder.chunk_servers)
            answering = {server.name for server in lists.servers}
            absent = [name for name in known if name not in answering]
            more = [known[name] for name in absent if await lists.answers(name, known[name])]
            if not more:
                if base or wall_ms:
                    await _compare_with_indexes(folder, lists, target)
                incarnations = {server.incarnation for server in lists.servers}
                held = Held(lists.founding, outline.file_id, outline.generation, incarnations)
                choice = _choice(folder.lineage, bases)
                done: Restored = await target.executor.run(folder.finish, member, held, epoch, choice, runtime)
        finally:
            await target.executor.run(folder.close)

        if more:  # they may have a newer backup, and higher ids
            wider = Cluster(cluster.key, tuple(dict.fromkeys((*cluster.chunk_servers, *more))))
            return await prepare(runtime, wider, target, member, epoch, log, bases)

        progress = Progress(
            wall_ms,
            cluster.chunk_servers,
            absent,
            done.known_below,
            done.unknown,
            done.last_id,
            done.multiparts,
            done.expiring,
            done.mirrors,
            ending=_ENDING.encode(bases.ending).hex(),
        )
        if base is not None:
            progress = evolve(progress, path=base.path, lost=base.lost, has_every_change=base.has_every_change)
        await target.executor.run(_write_progress, target, progress)
    except DFSError as error:
        raise CommandFailed(f"the recovery failed: {error.message}", AGAIN) from error
    except (DiskError, StoreError, RaftError) as error:
        raise CommandFailed(f"the recovery failed: {error}", f"check the disk; {AGAIN}") from error
    finally:
        await lists.close()
    return done


async def _compare_with_indexes(folder: RestoredFolder, lists: ReplicaLists, target: Destination) -> None:
    async for span in lists.index():
        replicas = {server.incarnation: rows for server, rows in span.rows.items()}
        await target.executor.run(folder.compare, span.after.to_bytes(12), span.upto.to_bytes(12), replicas)


def _refuse_nothing(cluster: Cluster, bases: Bases) -> None:
    """Refuse a recovery that has found no usable base, by raising CommandFailed, unless the names may be rebuilt from
    the chunks alone.
    """
    if bases.is_named:
        raise CommandFailed(f"the metadata in {bases.current[0].path} cannot be used", "nothing was changed", 3)
    if cluster.has_other_machines:
        hint = "mount their disks on this machine too, and name them in this command"
        raise CommandFailed("these disks hold no usable backup of the metadata, but other machines may", hint, 3)


def _choice(lineage: Lineage, bases: Bases) -> Choice:
    if bases.is_named:
        return Choice.OF_THE_OWNER
    return Choice.NONE if all(contains(lineage, fork.lineage) for fork in bases.ending.forks) else Choice.FORCED


async def replay(runtime: Runtime, cluster: Cluster, target: Destination, log: Callable[[str], None]) -> None:
    """Give a member the tables of a backup that its log reaches back to.  That loses no change, so the owner is not
    asked.  Chunk servers may be away, because any backup that the log reaches back to gives the same tables.  Raises
    CommandFailed.
    """
    lists = ReplicaLists(runtime, cluster.key, REQUEST_TIMEOUT)
    try:
        replays = await target.executor.run(recent_replays, target.disk, target.folder, runtime.wall_time())
        if len(replays) >= MAX_REPLAYS:
            raise CommandFailed(f"the damage came {MAX_REPLAYS} times in a week, so the disk or the memory fails")
        await lists.reach(cluster.chunk_servers, (), may_find_none=False)
        search = BackupSearch(runtime, lists, await lists.outline(), ProgressLog(runtime, log))
        folder, _, wall_ms, _ = await _load_newest(search, Bases(), cluster, target, log)
        if not await target.executor.run(_replay, folder, target, runtime.wall_time()):
            outrun = f"the log of changes does not reach back to the backup of {_when(wall_ms)}"
            raise CommandFailed(outrun if wall_ms else "no backup of the metadata can be read")
    except (CommandFailed, DFSError, DiskError, StoreError, RaftError) as error:
        await lists.close()
        with suppress(DiskError):  # the first error says more, and the next try removes the draft
            await target.executor.run(target.disk.remove_tree, target.draft)
        raise CommandFailed(error.message if isinstance(error, CommandFailed | DFSError) else str(error)) from error
    await lists.close()


def _replay(folder: RestoredFolder, target: Destination, now: float) -> bool:
    with closing(folder):
        return _leave_to_the_log(folder, target, now)


class _UntriedBases:
    """The bases that have not been tried yet.  Backups join them only as far as they could be chosen."""

    def __init__(self, search: BackupSearch, bases: Bases, executor: ISerialExecutor) -> None:
        self._search = search
        self._bases = bases
        self._executor = executor
        self._current = list(bases.current)
        self._backups: list[FoundBackup] = []
        self._others = list(bases.others)
        self._positions: dict[int, Lineage | None] = {}  # of the backups, by file id

    async def take_best(self) -> Base | FoundBackup | None:
        """Remove and return the best base, or None if none is left."""
        best = self._best()
        while not self._bases.is_named:
            backup = await self._search.next_older(await self._first_id(best))
            if not backup:
                break
            self._backups.append(backup)
            self._positions[backup.file.file_id] = await _position(self._search, backup)
            best = self._best()

        self._current = [each for each in self._current if each is not best]
        self._backups = [each for each in self._backups if each is not best]
        self._others = [each for each in self._others if each is not best]
        return best

    def _best(self) -> Base | FoundBackup | None:
        left: list[Base | FoundBackup] = [*self._current, *self._backups, *self._others]
        return left[choose_base([self._lineage(each) for each in left], self._bases.served).index] if left else None

    def _lineage(self, base: Base | FoundBackup) -> Lineage | None:
        return base.lineage if isinstance(base, Base) else self._positions[base.file.file_id]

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


class _Loaded(NamedTuple):
    """A draft folder with the tables of a base.  Without a sound base the folder is empty.

    :ivar base: None unless the base is a member's folder.
    :ivar wall_ms: the time of the base, or 0.
    :ivar damaged: the members that were preferred to the base but could not be loaded, the best first.
    """

    folder: RestoredFolder
    base: Base | None
    wall_ms: int
    damaged: list[Base]


async def _load_newest(
    search: BackupSearch, bases: Bases, cluster: Cluster, target: Destination, log: Callable[[str], None]
) -> _Loaded:
    """Load the newest sound base into a draft folder."""
    damaged: list[Base] = []
    ring = Ring.decode(cluster.key)
    untried = _UntriedBases(search, bases, target.executor)
    while True:
        base = await untried.take_best()
        folder = await target.executor.run(
            RestoredFolder, target.disk, target.draft, ring.cluster, open_tables, target.engine
        )
        if base is None:
            return _Loaded(folder, None, 0, damaged)
        try:
            if isinstance(base, Base):
                await target.executor.run(folder.copy_member, base.disk, base.folder)
                return _Loaded(folder, base, folder.wall_ms, damaged)
            return _Loaded(folder, None, await _load_backup(search, base, ring, folder, target), damaged)
        except (ValueError, StoreCorrupt, StorageCorrupt, NotFound) as error:
            why = str(error) if isinstance(error, BadBackup) else f"is damaged: {error}"
            if isinstance(base, Base):
                log(f"the metadata on {base.path} {why}")
                damaged.append(base)
            else:
                log(f"the backup of the metadata from {_when(base.file.created_ms)} {why}")
            await target.executor.run(folder.close)
        except Exception:
            await target.executor.run(folder.close)
            raise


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


def _log_goes_on(folder: RestoredFolder, disk: IDisk, path: str) -> bool:
    """Whether the log of the stopped member at ``path`` can be replayed onto the loaded tables."""
    member = read_member(disk, path)
    if member is not None and have_parted(folder.lineage, member.logged):
        return False
    return can_replay(disk, f"{path}/raft", folder.mark)


def _apply_log(folder: RestoredFolder, member: Base) -> bool:
    """Apply this member's log to the loaded tables, if it goes on from them.  Returns whether it did."""
    try:
        if not _log_goes_on(folder, member.disk, member.folder):
            return False
    except (StorageCorrupt, NotFound):  # the log is damaged too, which must not hold up the recovery
        return False
    folder.apply_log(member.disk, member.folder)
    return True


def _leave_to_the_log(folder: RestoredFolder, target: Destination, unasked_at: float | None = None) -> bool:
    """Give the existing member the backup's tables, if its log can be replayed onto them.  Returns whether it did.

    :param unasked_at: the wall time, if no person has asked for this.
    """
    if not _log_goes_on(folder, target.disk, target.folder):
        return False
    folder.close()
    if unasked_at is not None:
        note_replay(target.disk, target.folder, unasked_at)
    take_tables(target.disk, target.folder, target.draft)
    return True


def _feed(reader: BackupReader, sink: ISnapshotSink, chunk: bytes) -> None:
    for block in reader.receive(chunk):
        sink.write(block)


def _write_progress(target: Destination, progress: Progress) -> None:
    with closing(target.disk.open(f"{target.draft}/{UNFINISHED}", create=True)) as file:
        file.pwrite([json.dumps(asdict(progress)).encode()], 0)
        file.sync()
    target.disk.sync_folder(target.draft)


def install(target: Destination) -> None:
    """Step 2: rename the prepared folder into the member's place, durably.  Blocks; raises DiskError."""
    target.disk.rename(target.draft, target.folder)
    target.disk.sync_folder(dirname(target.folder))


def is_unfinished(target: Destination) -> bool:
    """Whether the restored member still needs :func:`finish`.  Blocks; raises DiskError."""
    return bool(target.disk.exists(f"{target.folder}/{UNFINISHED}"))


def _read_progress(target: Destination) -> Progress:
    path = f"{target.folder}/{UNFINISHED}"
    with closing(target.disk.open(path, writable=False)) as file:
        content = file.pread(file.size(), 0)
    try:
        return Progress(**json.loads(content))
    except (ValueError, TypeError) as error:
        hint = "delete that file and start again; `dfs status` then says how newer files are added"
        raise CommandFailed(f"{NOT_FINISHED}: {path} is damaged", hint) from error


def _end_progress(target: Destination) -> None:
    target.disk.unlink(f"{target.folder}/{UNFINISHED}")
    target.disk.sync_folder(target.folder)


async def finish(
    runtime: Runtime,
    cluster: Cluster,
    target: Destination,
    meta: tuple[str, ...],
    client: Client,
    log: Callable[[str], None],
) -> str:
    """Step 3: add the files that are newer than the base, once the member and the chunk servers run.  Returns what may
    be missing.  Raises CommandFailed.

    :param client: logged in as admin.
    :param log: gets a message for each file that did not come back.
    """
    gone = 0

    def show_gone(file: RecordedFile) -> None:
        nonlocal gone
        if file.info.file_id <= progress.last_id:
            gone += 1
            log(f"the chunks of {file.info.name!r} are gone{' (it was deleted or replaced)' if file.is_past else ''}")

    try:
        progress = await target.executor.run(_read_progress, target)
        addresses = tuple(dict.fromkeys((*cluster.chunk_servers, *progress.chunk_servers)))
        is_of_member = bool(progress.path)
        settings = Settings(cluster.key, meta, addresses, False, True, REQUEST_TIMEOUT, may_find_none=is_of_member)
        rebuild = Rebuild(runtime, settings, findings_logger(log), log, show_gone)
        ending = _ENDING.decode(bytes.fromhex(progress.ending)) if progress.ending else NO_FORKS
        report = await rebuild.run(progress.known_below, range(*progress.unknown), ending)
        silent = [each for each in report.absent if each in cluster.chunk_servers]
        if silent and not is_of_member:
            raise _not_finished(f"the chunk server at {silent[0]} does not answer")
        has_apart = bool([info async for info in client.list(f"{LOST}/", limit=1)])
        await target.executor.run(_end_progress, target)
    except DFSError as error:
        raise _not_finished(error.message) from error
    except (DiskError, ValueError) as error:
        raise _not_finished(str(error)) from error
    absent = [*cluster.shown([*progress.absent, *report.absent]), *cluster.awaiting_rename]
    return _outcome(evolve(progress, lost=cluster.shown(progress.lost)), absent, gone, has_apart)


def _not_finished(reason: str) -> CommandFailed:
    """The error of step 3.  The new member is in place by then, so the owner must not take the recovery for undone."""
    hint = (
        "nothing was deleted, and the next start of `dfs serve` goes on with it. "
        "First free space, or leave out a broken disk; if that has the recovered metadata, use --recover again"
    )
    return CommandFailed(f"{NOT_FINISHED}: {reason}", hint)


def _when(wall_ms: int) -> str:
    return f"{datetime.fromtimestamp(wall_ms / 1000, UTC).astimezone():%Y-%m-%d %H:%M:%S %Z}"


def findings_logger(log: Callable[[str], None]) -> Callable[[Finding], None]:
    """Return a callback for a rebuild that logs a message for each file that did not come back."""

    def show(finding: Finding) -> None:
        if finding.verdict is Verdict.INCOMPLETE:
            log(f"{finding.name!r} is not complete on the disks, and is left out: {finding.sentence}")
        elif finding.verdict is Verdict.REFUSED:
            log(f"{finding.name!r} is left out: {finding.sentence}")

    return show


def not_asked(absent: Sequence[str]) -> str:
    if not absent:
        return ""
    then = "If one returns, serve it too; `dfs status` then says how its files are added."
    return f"These disks were not asked: {', '.join(absent)}. {then}"


def _origin(progress: Progress) -> str:
    later = (
        "Other changes from then on may be missing: renames, deletes, empty files, users and keys, locks, snapshots "
        "and settings. Revoke again any key that was revoked since."
    )
    trash = "What is in the trash now stays until `dfs trash empty`, with the files that newer ones have replaced."
    if progress.path:
        without = f", without that on {', '.join(progress.lost)}" * bool(progress.lost)
        wrote = f" dfs last wrote there at {_when(progress.wall_ms)}." * bool(progress.wall_ms)
        rest = f"Later files are added from the disks in use. {later}"
        if progress.has_every_change:
            rest = "It has every change, unless the cluster has gone on without this disk since then."
        return f"the cluster goes on from the metadata on {progress.path}{without}.{wrote} {rest} {trash}"
    if progress.wall_ms:
        return (
            f"the metadata is restored from its backup of {_when(progress.wall_ms)}, and the files that were stored "
            f"later are added. {later} {trash}"
        )
    return (
        "no backup of the metadata could be used, so the files are rebuilt under the names of their uploads. "
        "Renames, deletes, empty files, users, locks, snapshots and settings are lost."
    )


def _outcome(progress: Progress, absent: Sequence[str], gone: int, has_apart: bool) -> str:
    said = [_origin(progress)]
    if gone:
        said.append(f"Files whose chunks are gone: {gone}. They were deleted since, or lie on a disk that is missing.")
    if has_apart:
        said.append(f"Files whose name another one has are under {LOST}/.")
    if progress.expiring:
        said.append(f"The expiry rules of {', '.join(progress.expiring)} are turned off; set them again.")
    if progress.mirrors:
        names = ", ".join(progress.mirrors)
        said.append(f"Mirrors that wait for `dfs mirror confirm`, because their targets may have newer files: {names}.")
    if progress.multiparts:
        said.append(f"Multipart uploads that were open, and now stay until they are aborted: {progress.multiparts}.")
    return " ".join([*said, not_asked(absent)]).strip()
