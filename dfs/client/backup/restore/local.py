"""Restores one file or folder of a mirror's copy into a folder of this machine.  This needs no cluster.

It writes as a download does: no name leads out of the folder, and a file gets its name only when its bytes are verified
and durable.  Links come back as links, so nothing is written through any link below the folder.  Small files share
their syncs.
"""

import os
import posixpath
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, closing, suppress
from functools import partial

from dfs.client.backup.options import Setup
from dfs.client.backup.restore.address import Placement, listing_of, open_copy, placement
from dfs.client.backup.restore.folder import (
    Fetched,
    Inventory,
    Recovered,
    is_torn,
    name_is_taken,
    outcome,
    state_of_part,
    written_ms,
)
from dfs.client.backup.restore.local_properties import LocalProperties, has_unix_properties, link_in
from dfs.client.backup.restore.pieces import GROUP_FILES, grouped
from dfs.client.backup.restore.snapshot import Readable
from dfs.client.backup.target.locations import OpenFile, directory_of
from dfs.client.backup.target.marker import properties_in
from dfs.client.backup.target.state import OWN_FILES, State
from dfs.client.download.download import (
    check_replaceable,
    final_properties,
    lock_partial,
    partial_path,
    restore_properties,
    sync_folder,
    unwritable,
)
from dfs.client.errors import DFSError, LocalFileError, Unavailable
from dfs.client.folders import under
from dfs.client.many_files.many import Ended
from dfs.client.many_files.trees import LocalFolder
from dfs.client.progress import Meter
from dfs.client.small.coalesce import Coalescer
from dfs.client.small.write_files import GROUP_SECONDS, MAX_GROUP, Write, write_files
from dfs.client.sync.compare import Entry
from dfs.client.sync.route import READ_LENGTH
from dfs.disk.errors import DiskError
from dfs.disk.file_systems import is_within
from dfs.disk.interfaces import FileStat, IDisk, IDiskFile
from dfs.disk.real import translated
from dfs.protocol.security.backup_keys import BackupKey
from dfs.protocol.values import Properties
from dfs.runtime.concurrency import batches, for_each
from dfs.runtime.errors import UsageError
from dfs.runtime.locks import Lock, Semaphore

MAX_WAITING_FOLDERS = 10_000

MAX_IN_GROUP = 256 << 10
"""Bytes of a file that waits in memory for others to share its sync."""

MAX_GROUP_BYTES = 8 << 20


async def restore_locally(
    setup: Setup,
    copy: str,
    disk: IDisk,
    folder: str,
    force: bool = False,
    at: str | None = None,
    key: BackupKey | None = None,
) -> Recovered:
    """Fetch the copy of a bucket, or one file or folder of it, into the absolute path ``folder``.  It can be repeated,
    and deletes nothing.  What fails for single names is only told to the observer.  Raises DFSError, CommandFailed,
    UsageError.

    :param force: replace files that differ from the copy.
    :param at: take the copy as it was at this time, or in this snapshot.
    :param key: opens an encrypted copy.
    """
    async with open_copy(setup, copy, at, key) as found:
        directory = directory_of(found.present)
        if directory and is_within(os.path.realpath(folder), os.path.realpath(directory.url)):
            raise UsageError(f"{folder} lies within the backup", "name a folder elsewhere")
        state = await state_of_part(found)
        work = _LocalRestore(found.location, placement(found.path, under(folder)), disk, force)
        return outcome(found, state, await work.run(state))


class _LocalRestore:
    def __init__(self, copy: Readable, place: Placement, disk: IDisk, force: bool) -> None:
        self._copy = copy
        self._location = copy.within(place.base)
        self._place = place
        self._disk = disk
        self._force = force
        self._setup = setup = copy.setup
        self._run = setup.runtime.threads.run
        self._top = os.path.normpath(place.prefix)
        self._out = LocalFolder(disk, setup.runtime.threads, self._top, "", self._real_path)
        self._naming = Lock()  # no link appears between the check of a folder's path and its creation
        self._properties = LocalProperties()
        self._waiting_folders: list[tuple[str, Properties]] = []
        self._unwritten: set[str] = set()  # the local paths of the files that are under way
        self._meter = Meter(setup.runtime.reactor.seconds, None, setup.observer.progress)
        self._failures = self._newest_ms = 0
        self._turns = Semaphore(setup.transfer.at_once)
        self._reading = 0  # files that have a turn, or wait for one
        self._writes: Coalescer[Write, bool | DFSError] = Coalescer(
            setup.runtime.reactor,
            self._write_group,
            lambda write: None,
            lambda write: len(write.content),
            MAX_GROUP,
            MAX_GROUP_BYTES,
            ahead=lambda: 2 * MAX_GROUP if self._reading else 0,
            linger=GROUP_SECONDS,
        )

    async def run(self, state: State) -> Fetched:
        if state.marker:  # its mode guards the files while they come
            await self._make_folder("", properties_in(state.marker))
        inventory = Inventory(state)
        workers = self._setup.transfer.at_once + 2 * MAX_GROUP  # one group gathers while another is synced
        await for_each(self._setup.runtime.reactor, self._files(inventory), self._fetch, workers)
        await self._finish_folders()
        for warning in sorted(self._properties.refusals):
            self._setup.observer.warn(*warning)
        return Fetched(self._failures, inventory.missing(), 0, await is_torn(self._copy, state, self._newest_ms))

    async def _files(self, inventory: Inventory) -> AsyncIterator[tuple[str, Entry, str]]:
        """Make the folders, and give each file with its local path."""
        async for batch in batches(inventory.count(listing_of(self._location, self._place.only)), GROUP_FILES):
            for (path, _), entry in zip(batch, grouped(entry for _, entry in batch), strict=True):
                if self._place.base + path not in OWN_FILES and (local := await self._prepare(path, entry)):
                    self._unwritten.add(local)
                    yield path, entry, local

    async def _prepare(self, path: str, entry: Entry) -> str:
        """Make the folder of a file, and return its local path.  That is "" for a marker, and after a failure."""
        try:
            if entry.size or (path and not path.endswith("/")):
                async with self._naming:
                    return await self._out.path_of(path)
            async with self._location.opened(path, entry) as marker:
                await self._make_folder(path, marker.properties)
        except Unavailable:
            raise
        except DFSError as error:
            self._fail(self._place.prefix + path, error)
        return ""

    def _real_path(self, path: str) -> str:
        """Resolve the links that lead to the top folder.  Blocks; raises LocalFileError for any link below that."""
        real = os.path.realpath(path)
        if real != os.path.normpath(os.path.join(os.path.realpath(self._top), os.path.relpath(path, self._top))):
            raise LocalFileError(f"the path {path} leads through a symbolic link", "restore this into another folder")
        return real

    async def _make_folder(self, path: str, properties: Properties) -> None:
        """Make the folder of a marker.  The top folder stays as it is if it was there before."""
        is_foreign = not path and await self._run(self._disk.exists, self._top)
        async with self._naming:
            local = await self._out.path_of(path, is_folder=True, mode=properties.mode)
        if len(self._waiting_folders) >= MAX_WAITING_FOLDERS:
            await self._finish_folders(but_around=[local, *self._unwritten])
        if not is_foreign:
            self._waiting_folders.append((local, properties))

    async def _finish_folders(self, but_around: Sequence[str] = ()) -> None:
        """Give folders their times, owners and attributes, the deepest first.  That comes late, because the owner
        of a folder could put a link into it while root writes there.
        """
        waiting, self._waiting_folders = self._waiting_folders, []
        for local, properties in reversed(waiting):
            prefix = under(local)
            if any(path.startswith(prefix) for path in but_around):
                self._waiting_folders.insert(0, (local, properties))
            else:
                await self._run(self._finish_folder, local, properties)

    def _finish_folder(self, local: str, properties: Properties) -> None:
        restore_properties(self._disk, local, Properties(properties.modified_ns))
        self._properties.give(local, properties)

    def _fail(self, local: str, error: DFSError) -> None:
        self._failures += 1
        self._setup.observer.ended(Ended(local, "", 0, False, error))

    async def _fetch(self, listed: tuple[str, Entry, str]) -> None:
        path, entry, local = listed
        try:
            async with self._turn(), self._location.opened(path, entry) as file:
                done = await self._keep_or_write(file, local)
            if isinstance(done, Write):
                await self._write_with_others(done)
        except Unavailable:
            raise
        except DiskError as error:
            return self._fail(local, unwritable(local, error))
        except DFSError as error:
            return self._fail(local, error)
        finally:
            self._unwritten.discard(local)
        self._newest_ms = max(self._newest_ms, written_ms(entry))
        self._setup.observer.ended(Ended(local, "", file.size, done is True, None))

    @asynccontextmanager
    async def _turn(self) -> AsyncIterator[None]:
        """Wait for a turn to read a file of the copy."""
        self._reading += 1
        try:
            async with self._turns:
                yield
        finally:
            self._reading -= 1
            if not self._reading:
                self._writes.schedule_flush()

    async def _keep_or_write(self, file: OpenFile, local: str) -> bool | Write:
        """Returns whether the file was there already, or for a small one the write that is still to do.  Raises
        FileExists if another file stays in its place.
        """
        link = link_in(file.properties)
        former_link, former = await self._run(self._former, local)
        if self._force or not (former_link or former):
            if link and await self._write_link(local, file.properties):
                return False
            if file.size <= MAX_IN_GROUP and not former_link:  # a group would look at what the link points to
                return await self._small_write(file, local)
            await self._write(file, local, former)
            return False

        if former is None:
            is_same = former_link == link
        else:
            is_same = former.length == file.size and await self._has_same_bytes(file, local)
        if not is_same:
            raise name_is_taken()
        return True

    def _former(self, local: str) -> tuple[str, FileStat | None]:
        """The target of the link that has this name now, or else the file.  Blocks; raises OutputExists for a folder or
        a device.
        """
        with suppress(OSError):  # it is no link
            return os.readlink(local), None
        return "", check_replaceable(self._disk, local) if self._disk.exists(local) else None

    async def _write_link(self, local: str, properties: Properties) -> bool:
        """Returns False if the file system has no links."""

        def make() -> bool:
            with translated(local):
                return self._properties.make_link(local, properties)

        async with self._naming:
            is_made: bool = await self._run(make)
        await self._run(sync_folder, self._disk, posixpath.dirname(local))
        return is_made

    async def _has_same_bytes(self, file: OpenFile, local: str) -> bool:
        with closing(await self._run(lambda: self._disk.open(local, writable=False))) as present:
            for offset in range(0, file.size, READ_LENGTH):
                if await file.read(READ_LENGTH) != await self._run(present.pread, READ_LENGTH, offset):
                    return False
        return True

    async def _small_write(self, file: OpenFile, local: str) -> Write:
        """Read a small file, which verifies it."""
        content = await file.read(READ_LENGTH)
        give = partial(self._properties.give, properties=file.properties)
        finish = give if has_unix_properties(file.properties) else None
        return Write(local, content, 0, self._force, False, file.properties, finish)

    async def _write_with_others(self, write: Write) -> None:
        if isinstance(failure := await self._writes.add(write), DFSError):
            raise failure
        self._meter.advance(len(write.content))

    async def _write_group(self, writes: Sequence[Write]) -> Sequence[bool | DFSError]:
        outcomes: list[bool | DFSError] = await self._run(write_files, self._disk, writes)
        return outcomes

    async def _write(self, file: OpenFile, local: str, former: FileStat | None) -> None:
        disk = self._disk
        properties = final_properties(file.properties, former)
        temporary = partial_path(local, 0)
        lock = await self._run(lock_partial, disk, temporary, bool(properties.mode))
        try:
            with closing(await self._run(disk.open, temporary, True)) as out:
                await self._run(_clear, out, file.size)
                for offset in range(0, max(file.size, 1), READ_LENGTH):  # the last read verifies an empty file too
                    piece = await file.read(READ_LENGTH)
                    await self._run(_write_unless_zeros, out, piece, offset)
                    self._meter.advance(len(piece))
                await self._run(out.sync)
            if has_unix_properties(properties):
                await self._run(self._properties.give, temporary, properties)
            await self._run(restore_properties, disk, temporary, properties)
            await self._run(disk.rename, temporary, local)
        except DFSError, DiskError:
            with suppress(DiskError):  # the first error says more
                await self._run(disk.unlink, temporary)
            raise
        finally:
            lock.release()
        await self._run(sync_folder, disk, posixpath.dirname(local))


def _clear(out: IDiskFile, size: int) -> None:
    """Make a file one hole of this size.  A killed restore may have left other bytes in it.  Blocks."""
    if out.size():
        out.truncate(0)
    out.truncate(size)


def _write_unless_zeros(out: IDiskFile, piece: bytes, offset: int) -> None:
    if piece != bytes(len(piece)):
        out.pwrite([piece], offset)
