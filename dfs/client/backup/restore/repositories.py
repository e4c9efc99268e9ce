"""Opens the repository that an address lies in, and chooses the snapshot that a restore reads.

Without a time that is the newest whole snapshot.  A partial one is read only if there is no other, or by its label
UNFINISHED.  A time is compared with the moments that the snapshots show.

An intruder may have deleted or overwritten any file.  So with a time, the versions of a bucket count too: a snapshot is
also looked for among them, and a blob that is gone is read from the bucket as it was when the snapshot was written.

Nothing here writes, or takes a lock.
"""

from collections.abc import AsyncIterator, Iterable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from datetime import UTC, datetime
from operator import attrgetter
from typing import NamedTuple

from attrs import evolve

from dfs.client.backup.repository.backend import CONFIG, SNAPSHOTS, id_of, path_of
from dfs.client.backup.repository.crypto import Inauthentic, MasterKey
from dfs.client.backup.repository.errors import Damaged, WrongKey
from dfs.client.backup.repository.keys import master_key
from dfs.client.backup.repository.manifest import Manifest, load_manifest
from dfs.client.backup.repository.opening import Found, backend_of, find_repository
from dfs.client.backup.repository.snapshots import Snapshot
from dfs.client.backup.repository.store import Repository, open_repository
from dfs.client.backup.repository.trees import TreeReader
from dfs.client.backup.restore.pieces import TRY_EARLIER, Blobs
from dfs.client.backup.restore.snapshot import SnapshotLocation
from dfs.client.backup.target.catalog import title_of
from dfs.client.backup.target.keys import key_in_cluster
from dfs.client.backup.target.locations import BucketLocation, Location, directory_of
from dfs.client.backup.target.past import TIMES
from dfs.client.backup.target.state import State, StateDamaged, StateEncrypted, wrong_key
from dfs.client.base import BaseClient
from dfs.client.errors import BadRequest, BadTime, FileNotFound, HistoryGone, PermissionDenied
from dfs.client.past.times import parse_time, show_time
from dfs.client.sync.bucket import Refused
from dfs.health.words import count
from dfs.protocol.security.backup_keys import BackupKey

UNFINISHED = "unfinished"
"""The value of ``at`` for the newest snapshot, if its round did not finish."""

MAX_SNAPSHOT_FILE = 1 << 20

_NO_VERSIONS = PermissionDenied, Refused, BadRequest
"""The errors of a listing of versions that the keys or the service do not allow."""


class Written(NamedTuple):
    """The first version of a snapshot's file in a bucket.  Its time is by the bucket's clock."""

    time_ms: int
    path: str
    version: str


@asynccontextmanager
async def open_backup(
    location: Location, key: BackupKey | None, client: BaseClient | None = None, looks_back: bool = False
) -> AsyncIterator[Backup | None]:
    """Open the repository that a location lies in.  Gives None if there is none.  Raises DFSError, CommandFailed.

    :param client: without a key, this cluster is asked whether one of its mirrors has the repository's.
    :param looks_back: the versions of a bucket count too.
    """
    setup = location.setup
    mirror_key = key.mirror_key if key else setup.key
    if not isinstance(location, BucketLocation) or (setup.stored and not setup.stored.is_repository):
        yield None
        return

    looks_back = looks_back and not directory_of(location)
    found = await _find(location, looks_back and mirror_key is not None)
    if found is None:
        yield None
        return
    if mirror_key is None and client is not None:
        mirror_key = await key_in_cluster(client, found.key_id)
    if mirror_key is None:
        raise StateEncrypted(found.location.title, found.key_id, True)

    async with AsyncExitStack() as stack:
        backup = Backup(found.location, master_key(mirror_key), stack)
        await backup.open(looks_back, has_right_key=mirror_key.id == found.key_id)
        yield backup


async def _find(location: BucketLocation, looks_back: bool) -> Found | None:
    found = await find_repository(location)
    if found is not None or not looks_back:
        return found
    prefix = location.bucket.prefix
    for end in reversed([0, *(at + 1 for at, each in enumerate(prefix) if each == "/")]):
        with suppress(*_NO_VERSIONS):
            configs = [each async for each in evolve(location.bucket, prefix=prefix[:end]).versions(CONFIG)]
            if configs and (found := await find_repository(_until(location, configs[-1].modified_ns // 10**6))):
                return found._replace(location=_until(found.location, None))
    return None


def _until(location: BucketLocation, time_ms: int | None) -> BucketLocation:
    return evolve(location, bucket=evolve(location.bucket, until_ms=time_ms))


class Backup:
    """A repository that is open for reading.  Only :func:`open_backup` makes it.

    :ivar place: its top.
    :ivar present: None if only the versions of the bucket are left of it.
    :ivar snapshots: those that it has now, oldest first.
    """

    def __init__(self, place: BucketLocation, key: MasterKey, stack: AsyncExitStack) -> None:
        self.place = place
        self.present: Repository | None = None
        self.snapshots: list[Snapshot] = []
        self._key = key
        self._stack = stack
        self._runtime = place.setup.runtime
        self._written: dict[str, Written] = {}  # by path
        self._latest: SnapshotLocation | None = None  # that was asked for

    async def open(self, looks_back: bool, has_right_key: bool) -> None:
        """:param has_right_key: the label says so."""
        title = self.place.title
        failure: Exception | None = None
        try:
            self.present = await self._stack.enter_async_context(self._view(None))
        except WrongKey, FileNotFound:
            damaged = StateDamaged(f"{title}{CONFIG} is damaged or missing", TRY_EARLIER, 6)
            failure = damaged if has_right_key else wrong_key(title)
        await self.list_snapshots()

        if looks_back:
            folder = evolve(self.place.bucket, prefix=f"{self.place.bucket.prefix}{SNAPSHOTS}/")
            with suppress(*_NO_VERSIONS):
                async for name, entry in folder.first_versions():
                    path = f"{SNAPSHOTS}/{name}"
                    self._written[path] = Written(entry.modified_ns // 10**6, path, entry.version)
        if failure and not await self._has_opened_once():
            raise failure

    async def _has_opened_once(self) -> bool:
        """Whether the key opens the bucket as it was at its first or its last snapshot."""
        times = sorted(each.time_ms for each in self._written.values())
        for time_ms in times[:1] + times[-1:]:
            with suppress(WrongKey, FileNotFound):
                async with self._view(time_ms):
                    return True
        return False

    def _view(self, until_ms: int | None) -> AbstractAsyncContextManager[Repository]:
        return open_repository(backend_of(_until(self.place, until_ms)), self._key, self._runtime)

    async def list_snapshots(self) -> None:
        self.snapshots = await self.present.snapshots() if self.present else []

    @property
    def unfinished(self) -> Snapshot | None:
        """The newest snapshot, if that is partial."""
        return self.snapshots[-1] if self.snapshots and self.snapshots[-1].is_partial else None

    # ---- choosing a snapshot

    async def as_of(self, at: str | None) -> SnapshotLocation:
        """The snapshot for a time as people type it, or the newest.  Raises DFSError, CommandFailed."""
        title = self.place.title
        whole = [each for each in self.snapshots if not each.is_partial]
        if at is None:
            if not self.snapshots:
                raise FileNotFound(f"{title} holds no backup", f"the first copy may have just begun. {TIMES}")
            return await self.location_of((whole or self.snapshots)[-1])
        if at == UNFINISHED:
            if self.unfinished is None:
                raise HistoryGone(f"the last round of {title} has finished", "leave --at out")
            return await self.location_of(self.unfinished)

        until_ms = self._parsed(at)
        earlier = [each for each in whole if each.time_ms <= until_ms] + await self._deleted_around(until_ms)
        # A wrong clock may have dated a snapshot too early or too late, so the newest is known by its number.
        order = attrgetter("number", "time_ms") if at == "now" else attrgetter("time_ms", "number")
        for snapshot in sorted(earlier, key=order, reverse=True):
            try:
                return await self.location_of(snapshot)
            except StateDamaged as error:
                self.place.setup.observer.warn(f"{error.message}, so an earlier one is tried")
        raise HistoryGone(f"{title} keeps no copy from {at if at == 'now' else show_time(until_ms)}", TIMES)

    async def named_by(self, location: Location, at: str | None) -> SnapshotLocation:
        """The snapshot or the bucket in it that a location names.  This warns of what other snapshots have."""
        assert isinstance(location, BucketLocation)
        bucket, slash, _ = location.bucket.prefix.removeprefix(self.place.bucket.prefix).partition("/")
        top = await self.as_of(at)
        chosen = top.below(bucket + slash) if slash else top
        self._name_others(chosen, at)
        return chosen

    def _parsed(self, at: str) -> int:
        """The time that ``at`` names, in ms.  The source's clock may have been ahead of this machine's."""
        now = datetime.fromtimestamp(self._runtime.wall_time(), UTC)
        times = [each.time_ms for each in self.snapshots] + [each.time_ms for each in self._written.values()]
        latest_ms = max(round(now.timestamp() * 1000), max(times, default=0) + 999)
        if at == "now":
            return latest_ms
        time = parse_time(at, now)
        if (time_ms := round(time.timestamp() * 1000)) > latest_ms:
            raise BadTime(f"{time.isoformat()} lies in the future", "check the date and the time zone")
        return time_ms

    def at_of(self, time_ms: int) -> str:
        """The ``at`` for the snapshot of this moment.  It has whole seconds, unless that would name another."""
        rounded_ms = (time_ms + 999) // 1000 * 1000
        if any(time_ms < each.time_ms <= rounded_ms for each in self.snapshots if not each.is_partial):
            return datetime.fromtimestamp(time_ms / 1000, UTC).astimezone().isoformat(timespec="milliseconds")
        return show_time(rounded_ms)

    async def location_of(self, snapshot: Snapshot) -> SnapshotLocation:
        """Raises StateDamaged if the snapshot's manifest cannot be read."""
        if self._latest is None or self._latest.snapshot != snapshot:
            blobs = await self._blobs_of(snapshot)
            manifest = await self._load(blobs, snapshot)
            tree = TreeReader(blobs, self._runtime.threads, snapshot.tree)
            self._latest = SnapshotLocation(self.place, self.place.title, snapshot, manifest, blobs, tree)
        return self._latest

    async def top_state_of(self, snapshot: Snapshot) -> State | None:
        """The state of a snapshot that the repository has whole.  None if only the bucket's versions may have it, since
        each view of those costs a whole index.  Raises StateDamaged.
        """
        try:
            views = [self.present] if self.present and snapshot in self.snapshots else []
            return (await self._load(Blobs(self._runtime, views), snapshot)).top_state()
        except StateDamaged:
            if path_of(SNAPSHOTS, snapshot.id) in self._written:
                return None
            raise

    async def _blobs_of(self, snapshot: Snapshot) -> Blobs:
        views = [self.present] if self.present else []
        if written := self._written.get(path_of(SNAPSHOTS, snapshot.id)):
            with suppress(WrongKey, FileNotFound, PermissionDenied):  # the versions have expired, or may not be read
                views.append(await self._stack.enter_async_context(self._view(written.time_ms)))
        return Blobs(self._runtime, views)

    async def _load(self, blobs: Blobs, snapshot: Snapshot) -> Manifest:
        try:
            return await load_manifest(blobs, self._runtime.threads, snapshot.tree)
        except Damaged:
            message = f"the backup of {show_time(snapshot.time_ms)} in {self.place.title} is damaged"
            raise StateDamaged(message, TRY_EARLIER, 6) from None

    # ---- the snapshots that only the versions of a bucket have

    def deleted_files(self) -> list[Written]:
        """The files of the snapshots that were deleted or overwritten, oldest first."""
        present = {path_of(SNAPSHOTS, each.id) for each in self.snapshots}
        return sorted(each for each in self._written.values() if each.path not in present)

    async def read_deleted(self, file: Written) -> Snapshot | None:
        """The whole snapshot of dfs in such a file, if it holds one."""
        with suppress(FileNotFound, PermissionDenied, Inauthentic):
            content, _ = await self.place.bucket.read(file.path, file.version, MAX_SNAPSHOT_FILE)
            snapshot = Snapshot.of_document(id_of(content), self._key.unseal_document(content))
            if snapshot.number and not snapshot.is_partial and path_of(SNAPSHOTS, snapshot.id) == file.path:
                return snapshot
        return None

    async def _deleted_around(self, until_ms: int) -> list[Snapshot]:
        """The deleted snapshots that may be the newest of a time.  A file is written after the moment that it shows."""
        files = self.deleted_files()
        found = []
        async for snapshot in self._read_all(each for each in files if each.time_ms > until_ms):
            if snapshot.time_ms > until_ms:
                break
            found.append(snapshot)
        async for snapshot in self._read_all(each for each in reversed(files) if each.time_ms <= until_ms):
            if snapshot.time_ms <= until_ms:
                return [*found, snapshot]
        return found

    async def _read_all(self, files: Iterable[Written]) -> AsyncIterator[Snapshot]:
        for file in files:
            if snapshot := await self.read_deleted(file):
                yield snapshot

    # ---- what a restore leaves out

    def _name_others(self, chosen: SnapshotLocation, at: str | None) -> None:
        """Warn of the files that other snapshots have, and that the owner may expect of this one."""
        warn = self.place.setup.observer.warn
        if self.present and (damaged := len(self.present.damaged_snapshots)):
            warn(f"{self.place.title} has {count(damaged, 'snapshot')} that cannot be read, and may be newer")
        if at is None and self.unfinished not in (None, chosen.snapshot):
            message = "a later round has not finished, and the files that it has copied so far are left out"
            warn(message, f"to add them, restore again with --at {UNFINISHED}")
        for folder, bucket in chosen.manifest.buckets.items():
            for hold in bucket.holds if chosen.folder in (None, folder) else ():
                lost = f"{title_of(folder)} had lost {count(hold.files, 'file')} before this backup"
                warn(f"{lost}, and nobody has confirmed that", f"--at {self.at_of(hold.time_ms)} brings them back")
