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

import json
from collections.abc import Callable, Iterable, Sequence
from contextlib import closing, suppress
from posixpath import dirname

from attrs import asdict, evolve, frozen

from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.client.rebuild.comparison import RecordedFile
from dfs.client.rebuild.metadata_backup_search import BackupSearch
from dfs.client.rebuild.rebuild import NO_FORKS, Rebuild, Settings
from dfs.client.rebuild.recovery import Finding, Verdict
from dfs.client.rebuild.replica_lists import ProgressLog, ReplicaLists
from dfs.codec.compile import Codec
from dfs.disk.errors import DiskError
from dfs.kv.errors import StoreError
from dfs.metaserver.damaged_tables import MAX_REPLAYS, note_replay, recent_replays, take_tables
from dfs.metaserver.restored_folder import Choice, Held, Restored, RestoredFolder
from dfs.protocol.lineage import Lineage, supersedes
from dfs.protocol.messages import EndForks
from dfs.protocol.values import LOST
from dfs.raft.errors import RaftError
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import Runtime
from dfs.serve.recovery.drafts import Base, Bases, Destination, Loader, log_goes_on, when

UNFINISHED = "restore.json"
REQUEST_TIMEOUT = 30.0
AGAIN = "nothing was deleted; run this command again, without any disk that is broken"
NOT_FINISHED = "the recovery is not finished"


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
        folder, base, wall_ms, with_log = await Loader(search, bases, cluster.key, target, log).load_best()
        try:
            if target.has_log and not base and await target.executor.run(_leave_to_the_log, folder, target):
                return None
            if with_log is not None:
                await target.executor.run(folder.apply_log, with_log.disk, with_log.folder)
                base = with_log
                wall_ms = folder.wall_ms
            if not base and (bases.is_named or not wall_ms):
                _refuse_nothing(cluster, bases)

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
    return Choice.NONE if all(supersedes(lineage, fork.lineage) for fork in bases.ending.forks) else Choice.FORCED


async def replay(
    runtime: Runtime, cluster: Cluster, member: Base, target: Destination, log: Callable[[str], None]
) -> None:
    """Give a member the tables of a backup that its log reaches back to.  That loses no change, so the owner is not
    asked.  Chunk servers may be away, because any backup that the log reaches back to gives the same tables.  Raises
    CommandFailed.

    :param member: the one that lies at ``target``.
    """
    lists = ReplicaLists(runtime, cluster.key, REQUEST_TIMEOUT)
    try:
        replays = await target.executor.run(recent_replays, target.disk, target.folder, runtime.wall_time())
        if len(replays) >= MAX_REPLAYS:
            raise CommandFailed(f"the damage came {MAX_REPLAYS} times in a week, so the disk or the memory fails")
        await lists.reach(cluster.chunk_servers, (), may_find_none=False)
        search = BackupSearch(runtime, lists, await lists.outline(), ProgressLog(runtime, log))
        folder, _, wall_ms, _ = await Loader(search, Bases(), cluster.key, target, log).load_best([member])
        if not await target.executor.run(_replay, folder, target, runtime.wall_time()):
            outrun = f"the log of changes does not reach back to the backup of {when(wall_ms)}"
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


def _leave_to_the_log(folder: RestoredFolder, target: Destination, unasked_at: float | None = None) -> bool:
    """Give the existing member the backup's tables, if its log can be replayed onto them.  Returns whether it did.

    :param unasked_at: the wall time, if no person has asked for this.
    """
    if not log_goes_on(folder, target.disk, target.folder):
        return False
    folder.close()
    if unasked_at is not None:
        note_replay(target.disk, target.folder, unasked_at)
    take_tables(target.disk, target.folder, target.draft)
    return True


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
        wrote = f" dfs last wrote there at {when(progress.wall_ms)}." * bool(progress.wall_ms)
        rest = f"Later files are added from the disks in use. {later}"
        if progress.has_every_change:
            rest = "It has every change, unless the cluster has gone on without this disk since then."
        return f"the cluster goes on from the metadata on {progress.path}{without}.{wrote} {rest} {trash}"
    if progress.wall_ms:
        return (
            f"the metadata is restored from its backup of {when(progress.wall_ms)}, and the files that were stored "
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
