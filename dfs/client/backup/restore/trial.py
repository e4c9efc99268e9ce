"""The trial of a restore: reads what a restore would need, from the target alone, and changes nothing.

It opens the users with the backup key, reads the state and the settings of every bucket, counts the files against what
the mirror has recorded, and reads a sample of them.  No source is asked, so a file is proved by what the target has of
it: its checksum, or the tags of its encryption.
"""

from collections import Counter

from dfs.client.backup.options import Setup
from dfs.client.backup.restore.dating import Dating, unfinished_round
from dfs.client.backup.restore.folder import Inventory
from dfs.client.backup.restore.moment import OneMoment, gone_since, mixed_with
from dfs.client.backup.restore.named import check_writer, for_copy
from dfs.client.backup.restore.repositories import open_backup
from dfs.client.backup.restore.snapshot import Readable, SnapshotLocation
from dfs.client.backup.source import exact_settings
from dfs.client.backup.target import census
from dfs.client.backup.target.catalog import Catalog, path_of, title_of
from dfs.client.backup.target.keys import load_with
from dfs.client.backup.target.locations import BucketLocation, open_location
from dfs.client.backup.target.past import Earlier
from dfs.client.backup.target.sample import Sample, length_to_read
from dfs.client.backup.target.state import State
from dfs.client.errors import ChunkUnreadable, DFSError, FileNotFound, Unavailable
from dfs.client.results import TrialResult
from dfs.client.sync.compare import Entry
from dfs.client.sync.route import READ_LENGTH
from dfs.health.words import count
from dfs.protocol.messages import ADMIN, ALL_BUCKETS
from dfs.protocol.security.backup_keys import BackupKey, SavedUsers
from dfs.runtime.errors import CommandFailed, UsageError

NO_ROUND = "the mirror has not finished its first copy, so files are missing"


async def try_restore(setup: Setup, copy: str, key: BackupKey | None) -> TrialResult:
    """Try a restore.  What is wrong with one bucket or file is told to the observer.  Raises DFSError, CommandFailed,
    UsageError.

    :param copy: the address of a copy, or the name of its mirror.
    """
    setup, address = await for_copy(setup, copy)
    async with open_location(setup, address) as opened, open_backup(opened, key) as backup:
        top: Readable
        if backup:
            top = await backup.named_by(opened, None)
            state = await top.load()
        else:
            top, state = await load_with(opened, key, None, lambda location: location.load())
        if state is None:
            raise FileNotFound(f"no mirror has written to {top.title}", "give the target of the mirror")
        check_writer(top, copy.partition("/")[0], state)
        return await _Trial(setup).run(top, state, key)


class _Trial:
    def __init__(self, setup: Setup) -> None:
        self._setup = setup
        self._sample: Sample[tuple[Readable, str, str, Entry]] = Sample(setup.runtime.entropy(16))
        self._counts: Counter[str] = Counter()

    async def run(self, top: Readable, state: State, key: BackupKey | None) -> TrialResult:
        is_encrypted = isinstance(top, SnapshotLocation) or (isinstance(top, BucketLocation) and bool(top.encryption))
        saved: SavedUsers | None = None
        time_ms = state.position_ms if state.position else None
        lagging = {}
        if state.folder == ALL_BUCKETS:
            catalog = Catalog.of(state, top.title)
            if key is not None:
                saved = await self._setup.runtime.threads.run(key.open, catalog.sealed_users)
            moment = await OneMoment.of(top, state, catalog)
            dating = moment.dating(state, catalog, is_past=False)
            for folder in catalog.buckets:
                await self._try_bucket(top.below(path_of(folder)), folder, catalog, moment, dating)
            dating.name_lagging(self._setup.observer)
            time_ms = dating.oldest_ms
            lagging = dating.lagging
        elif key is not None and not is_encrypted:
            raise UsageError(f"{top.title} is the copy of one bucket, which has no backup key", "leave the key out")
        else:
            await self._count_files(top, state)

        for location, folder, path, entry in self._sample.drawn():
            await self._try_file(location, folder, path, entry)

        counts = self._counts
        return TrialResult(
            target=top.title,
            folder=state.folder,
            time_ms=time_ms,
            is_encrypted=is_encrypted,
            buckets=counts["buckets"],
            files=self._sample.offered,
            bytes=counts["bytes"],
            users=None if saved is None else sum(each.user != ADMIN for each in saved.accounts),
            read_files=counts["read_files"],
            read_bytes=counts["read_bytes"],
            read_in_part=counts["read_in_part"],
            missing=counts["missing"],
            failed=counts["failed"],
            lagging=lagging,
        )

    def _fail(self, name: str, error: DFSError) -> None:
        self._counts["failed"] += 1
        self._setup.observer.failed(name, error)

    async def _try_bucket(
        self, location: Readable, folder: str, catalog: Catalog, moment: OneMoment, dating: Dating
    ) -> None:
        try:
            state = await location.load()
            if state is None or state.folder != folder:
                raise CommandFailed("the mirror has not copied it, or its record at the target is gone")
            catalog.check_is_recent(state)
            if state.settings:  # else it was deleted, and a restore passes over it
                exact_settings.stored_in(state.settings)
                dating.add(state)
                await self._count_files(location, state)
            if earlier := await moment.copy_of(location, state):
                await self._count_gone_files(earlier, location)
        except Unavailable:
            raise
        except DFSError as error:
            self._fail(title_of(folder), error)
        except CommandFailed as error:
            self._fail(title_of(folder), DFSError(error.message, error.hint))

    async def _count_files(self, location: Readable, state: State) -> None:
        """Compare the names of one bucket's copy with the mirror's record, and offer its files to the sample."""
        inventory = Inventory(state)
        async for path, entry in inventory.count(location.listing()):
            if census.is_file(path):
                self._sample.offer((location, state.folder, path, entry), entry.size)
                self._counts["bytes"] += entry.size
                self._setup.observer.compared(self._sample.offered)

        title = title_of(state.folder)
        self._counts["buckets"] += bool(state.folder)
        if not state.position:
            self._fail(title, DFSError(NO_ROUND, "try again when `dfs mirror list` says that it is current"))
        elif state.is_torn:
            self._fail(title, unfinished_round(location))
        if missing := inventory.missing():
            self._counts["missing"] += missing
            hint = "unless a round is deleting files just now, `dfs mirror check NAME --repair` copies them again"
            self._setup.observer.warn(f"the copy of {title} lacks at least {count(missing, 'file')}", hint)

    async def _count_gone_files(self, earlier: Earlier, location: Readable) -> None:
        """Offer the files that a restore would add from the moment of all buckets."""
        files = 0
        async for path, entry in gone_since(earlier, location):
            self._sample.offer((earlier.location, earlier.state.folder, path, entry), entry.size)
            self._counts["bytes"] += entry.size
            files += 1
        if files:
            raise mixed_with(files)

    async def _try_file(self, location: Readable, folder: str, path: str, listed: Entry) -> None:
        wanted = length_to_read(listed.size)
        try:
            await _read(location, path, listed, wanted)
        except Unavailable:
            raise
        except DFSError as error:
            present = listed if location.is_past else await location.lookup(path)
            is_replaced = present is None or _version_of(present) != _version_of(listed)
            if not is_replaced or (present and present.size < 0):  # else a running mirror has changed it meanwhile
                self._fail(folder + path, error)
            return
        self._counts.update(read_files=1, read_bytes=wanted, read_in_part=wanted < listed.size)


def _version_of(entry: Entry) -> object:
    return entry.info.file_id if entry.info else entry.etag


async def _read(location: Readable, path: str, listed: Entry, wanted: int) -> None:
    """Read so many bytes of a file.  The location verifies them.  Raises DFSError."""
    async with location.reading(path, listed) as read:
        for offset in range(0, wanted, READ_LENGTH):
            length = min(READ_LENGTH, wanted - offset)
            if len(await read(length)) != length:
                raise ChunkUnreadable("its copy is shorter than the target lists it")
