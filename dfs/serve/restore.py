"""Brings the metadata back when no member is left (doc/adr/metadata-backup.md).

1. :func:`prepare` reads the newest backup from the chunk servers into a new member's folder, beside the usual one.
2. The caller records that member on its disk, and calls :func:`install`.  Then the member can run.
3. :func:`finish` adds the files that are newer than the backup, and names those whose chunks are gone.

A kill before the end of step 2 leaves no member, so the next recovery begins again.  After it the file UNFINISHED says
that step 3 is due, which may be repeated.

If a member has lost only its tables, and its log reaches back to the backup, step 1 gives it the tables of the backup.
Raft then replays the log, so the history stays the same and no further step is needed.  :func:`replay` does only that.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from datetime import UTC, datetime
from posixpath import dirname

from attrs import asdict, frozen

from dfs.client.admin.rebuild import Rebuild, Settings
from dfs.client.admin.recovery import Candidate, Finding, Verdict
from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.kv.engines import AUTO
from dfs.kv.errors import StoreError
from dfs.metaserver.config import open_tables
from dfs.metaserver.damaged_tables import MOST_REPLAYS, note_replay, recent_replays, take_tables
from dfs.metaserver.restored_folder import Held, Restored, RestoredFolder
from dfs.protocol.backup_file import BackupHead, BackupReader, BadBackup, backup_key
from dfs.protocol.security.ring import Ring
from dfs.protocol.values import LOST
from dfs.raft.errors import RaftError
from dfs.raft.interfaces import ISnapshotSink
from dfs.raft.survivor import can_replay
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import ILane, Runtime

UNFINISHED = "restore.json"
PATIENCE = 30.0
AGAIN = "nothing was deleted; run this command again, without any disk that is broken"


@frozen
class Place:
    """The folder of a member, and the lane on which its disk is touched.

    :ivar has_log: a member without tables lies there, and its log may be replayed.
    """

    disk: IDisk
    lane: ILane
    folder: str
    engine: str = AUTO
    has_log: bool = False

    @property
    def draft(self) -> str:
        return f"{self.folder}.restoring"


@frozen
class Cluster:
    """:ivar chunk_servers: the addresses of those that must answer.  Those that only the backup knows may be away."""

    key: bytes
    chunk_servers: tuple[str, ...]
    has_other_machines: bool = False


@frozen
class Progress:
    """What step 3 needs of step 1.  ``wall_ms`` is the time of the backup, 0 without one."""

    wall_ms: int
    chunk_servers: Sequence[str]
    absent: Sequence[str]
    known_below: int
    unknown: Sequence[int]
    last_id: int
    multiparts: int
    expiring: Sequence[str]
    mirrors: Sequence[str]


async def prepare(
    runtime: Runtime, cluster: Cluster, place: Place, member: str, epoch: int, tell: Callable[[str], None]
) -> int | None:
    """Step 1.  Returns the epoch of the new history, or None if the log goes on.  Raises CommandFailed."""
    search = Rebuild(runtime, Settings(cluster.key, (), cluster.chunk_servers, True, False, PATIENCE), lambda _: None)
    try:
        folder, wall_ms = await _load_newest(search, await search.find_backups(), cluster, place, tell)
        if not wall_ms and cluster.has_other_machines:
            await place.lane.run(folder.close)
            hint = "mount their disks on this machine too, and name them in this command"
            raise CommandFailed("these disks hold no usable backup of the metadata, but other machines may", hint, 3)
        try:
            if place.has_log and await place.lane.run(_leave_to_the_log, folder, place):
                return None
            known = await place.lane.run(folder.chunk_servers)
            absent = [name for name in known if name not in search.report.servers]
            more = [known[name] for name in absent if await search.answers(name, known[name])]
            if not more:
                held = Held(search.founding, *search.highest, search.copies)
                done: Restored = await place.lane.run(folder.finish, member, held, epoch, runtime.entropy)
        finally:
            await place.lane.run(folder.close)
        if more:  # they may have a newer backup, and higher ids
            wider = Cluster(cluster.key, (*cluster.chunk_servers, *more))
            return await prepare(runtime, wider, place, member, epoch, tell)
        progress = Progress(
            wall_ms, cluster.chunk_servers, absent, done.known_below, done.unknown, done.last_id, done.multiparts,
            done.expiring, done.mirrors,
        )  # fmt: skip
        await place.lane.run(_write_progress, place, progress)
    except DFSError as error:
        raise CommandFailed(f"the recovery failed: {error.message}", AGAIN) from error
    except (DiskError, StoreError, RaftError) as error:
        raise CommandFailed(f"the recovery failed: {error}", f"check the disk; {AGAIN}") from error
    finally:
        await search.close()
    return done.epoch


async def replay(runtime: Runtime, cluster: Cluster, place: Place, tell: Callable[[str], None]) -> None:
    """Step 1 only where the log goes on, so that nobody has to decide.  Chunk servers may be away, because any backup
    that the log reaches back to gives the same tables.  Raises CommandFailed."""
    search = Rebuild(runtime, Settings(cluster.key, (), cluster.chunk_servers, True, True, PATIENCE), lambda _: None)
    try:
        if len(await place.lane.run(recent_replays, place.disk, place.folder, runtime.wall_time())) >= MOST_REPLAYS:
            raise CommandFailed(f"they were made anew {MOST_REPLAYS} times in a week, so the disk or the memory fails")
        folder, wall_ms = await _load_newest(search, await search.find_backups(), cluster, place, tell)
        if not await place.lane.run(_replay, folder, place, runtime.wall_time()):
            outrun = f"the log does not reach back to their backup of {_when(wall_ms)}"
            raise CommandFailed(outrun if wall_ms else "no backup of them can be read")
    except (CommandFailed, DFSError, DiskError, StoreError, RaftError) as error:
        await search.close()
        with suppress(DiskError):  # the first error says more, and the next try removes the draft
            await place.lane.run(place.disk.remove_tree, place.draft)
        raise CommandFailed(error.message if isinstance(error, CommandFailed | DFSError) else str(error)) from error
    await search.close()


def _replay(folder: RestoredFolder, place: Place, now: float) -> bool:
    with closing(folder):
        return _leave_to_the_log(folder, place, now)


async def _load_newest(
    search: Rebuild, backups: Sequence[Candidate], cluster: Cluster, place: Place, tell: Callable[[str], None]
) -> tuple[RestoredFolder, int]:
    """The folder with the newest backup that is sound, and its time; or else empty, and 0."""
    ring = Ring.decode(cluster.key)
    folder = await place.lane.run(RestoredFolder, place.disk, place.draft, ring.cluster, open_tables, place.engine)

    def key_of(head: BackupHead) -> bytes:
        for key in ring.keys:
            if key.number == head.key_number:
                return backup_key(key.secret, head.salt)
        raise BadBackup("needs a key of the cluster that was retired")

    try:
        for backup in reversed(backups):
            reader, sink = BackupReader(key_of), await place.lane.run(folder.receive)
            try:
                if not backup.whole:
                    raise BadBackup("is not complete on these disks")
                async for chunk in search.read(backup):
                    await place.lane.run(_feed, reader, sink, chunk)
                await place.lane.run(sink.commit)
            except ValueError as error:
                await place.lane.run(sink.abort)
                why = str(error) if isinstance(error, BadBackup) else f"is damaged: {error}"
                tell(f"the backup of the metadata from {_when(backup.created_ms)} {why}")
            else:
                assert reader.head is not None
                return folder, reader.head.wall_ms
    except Exception:
        await place.lane.run(folder.close)
        raise
    return folder, 0


def _leave_to_the_log(folder: RestoredFolder, place: Place, unasked_at: float | None = None) -> bool:
    """Whether the log can go on from the backup.  The member then has its tables.

    :param unasked_at: the wall time, if no person has asked for this.
    """
    if not can_replay(place.disk, f"{place.folder}/raft", folder.mark):
        return False
    folder.close()
    if unasked_at is not None:
        note_replay(place.disk, place.folder, unasked_at)
    take_tables(place.disk, place.folder, place.draft)
    return True


def _feed(reader: BackupReader, sink: ISnapshotSink, chunk: bytes) -> None:
    for block in reader.receive(chunk):
        sink.write(block)


def _write_progress(place: Place, progress: Progress) -> None:
    with closing(place.disk.open(f"{place.draft}/{UNFINISHED}", create=True)) as file:
        file.pwrite([json.dumps(asdict(progress)).encode()], 0)
        file.sync()
    place.disk.sync_folder(place.draft)


def install(place: Place) -> None:
    """Step 2.  Blocks; raises DiskError."""
    place.disk.rename(place.draft, place.folder)
    place.disk.sync_folder(dirname(place.folder))


def is_unfinished(place: Place) -> bool:
    """Whether step 3 is due.  Blocks; raises DiskError."""
    return bool(place.disk.exists(f"{place.folder}/{UNFINISHED}"))


def _read_progress(place: Place) -> Progress:
    with closing(place.disk.open(f"{place.folder}/{UNFINISHED}", writable=False)) as file:
        return Progress(**json.loads(file.pread(file.size(), 0)))


def _end_progress(place: Place) -> None:
    place.disk.unlink(f"{place.folder}/{UNFINISHED}")
    place.disk.sync_folder(place.folder)


async def finish(
    runtime: Runtime, cluster: Cluster, place: Place, meta: tuple[str, ...], client: Client, tell: Callable[[str], None]
) -> str:
    """Step 3, once the member and the chunk servers run.  Returns what may be missing.  Raises CommandFailed.

    :param client: logged in as admin.
    :param tell: gets a sentence for each file that did not come back.
    """

    def show(finding: Finding) -> None:
        if finding.verdict is Verdict.INCOMPLETE:
            tell(f"{finding.name!r} is not complete on the disks, and is left out: {finding.sentence}")
        elif finding.verdict is Verdict.REFUSED:
            tell(f"{finding.name!r} is left out: {finding.sentence}")

    try:
        progress = await place.lane.run(_read_progress, place)
        addresses = tuple(dict.fromkeys((*cluster.chunk_servers, *progress.chunk_servers)))
        rebuild = Rebuild(runtime, Settings(cluster.key, meta, addresses, False, True, PATIENCE), show)
        report = await rebuild.run(progress.known_below, range(*progress.unknown))
        if silent := [address for address in report.absent if address in cluster.chunk_servers]:
            raise CommandFailed(f"the recovery failed: the chunk server at {silent[0]} does not answer", AGAIN)
        gone = 0
        async for part in client.survey():
            info = part.info
            if part.last and info.count and info.file_id <= progress.last_id and info.file_id not in rebuild.whole:
                gone += 1
                tell(f"the chunks of {info.name!r} are gone{' (it was deleted or replaced)' if part.is_past else ''}")
        has_apart = bool([info async for info in client.list(f"{LOST}/", limit=1)])
        await place.lane.run(_end_progress, place)
    except DFSError as error:
        raise CommandFailed(f"the recovery failed: {error.message}", AGAIN) from error
    except (DiskError, ValueError) as error:
        raise CommandFailed(f"the recovery failed: {error}", f"check the disk; {AGAIN}") from error
    return _outcome(progress, [*progress.absent, *report.absent], gone, has_apart)


def _when(wall_ms: int) -> str:
    return f"{datetime.fromtimestamp(wall_ms / 1000, UTC).astimezone():%Y-%m-%d %H:%M:%S %Z}"


def _outcome(progress: Progress, absent: Sequence[str], gone: int, has_apart: bool) -> str:
    if progress.wall_ms:
        said = [
            f"the metadata is restored from its backup of {_when(progress.wall_ms)}, and the files that were stored "
            "later are added. Other changes from then on may be missing: renames, deletes, empty files, users and "
            "keys, locks, snapshots and settings. Revoke again any key that was revoked since. What is in the trash "
            "now stays until `dfs trash empty`, with the files that newer ones have replaced."
        ]
    else:
        said = [
            "no backup of the metadata could be used, so the files are rebuilt under the names of their uploads. "
            "Renames, deletes, empty files, users, locks, snapshots and settings are lost."
        ]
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
    if absent:
        said.append(f"These disks were not asked: {', '.join(absent)}.")
        said.append("If one returns, serve it too, and `dfs rebuild --dir DISK` adds its files.")
    return " ".join(said)
