"""Restores one file or folder of a mirror's copy into a folder of this machine.  This needs no cluster.

It writes as a download does: no name leads out of the folder, and a file gets its name only when its bytes are verified
and durable.
"""

import os
import posixpath
from collections.abc import AsyncIterator
from contextlib import closing, suppress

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
from dfs.client.backup.target.locations import Location, OpenFile, directory_of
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
from dfs.client.errors import DFSError, Unavailable
from dfs.client.folders import under
from dfs.client.many_files.many import Ended
from dfs.client.many_files.trees import LocalFolder
from dfs.client.progress import Meter
from dfs.client.sync.compare import Entry
from dfs.client.sync.route import READ_LENGTH
from dfs.disk.errors import DiskError
from dfs.disk.file_systems import is_within
from dfs.disk.interfaces import FileStat, IDisk
from dfs.protocol.security.backup_keys import BackupKey
from dfs.runtime.concurrency import for_each
from dfs.runtime.errors import UsageError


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
    def __init__(self, copy: Location, place: Placement, disk: IDisk, force: bool) -> None:
        self._copy = copy
        self._location = copy.within(place.base)
        self._place = place
        self._disk = disk
        self._force = force
        self._setup = setup = copy.setup
        self._run = setup.runtime.threads.run
        self._out = LocalFolder(disk, setup.runtime.threads, os.path.normpath(place.prefix), "", os.path.realpath)
        self._meter = Meter(setup.runtime.reactor.seconds, None, setup.observer.progress)
        self._failures = self._newest_ms = 0

    async def run(self, state: State) -> Fetched:
        if state.marker:  # its mode guards the files while they come
            await self._out.path_of("", is_folder=True, mode=properties_in(state.marker).mode)
        inventory = Inventory(state)
        await for_each(self._setup.runtime.reactor, self._files(inventory), self._fetch, self._setup.transfer.at_once)
        return Fetched(self._failures, inventory.missing(), 0, await is_torn(self._copy, state, self._newest_ms))

    async def _files(self, inventory: Inventory) -> AsyncIterator[tuple[str, Entry, str]]:
        """Make the folders, and give each file with its local path."""
        async for path, entry in inventory.count(listing_of(self._location, self._place.only)):
            if self._place.base + path in OWN_FILES:
                continue
            try:
                if entry.size or (path and not path.endswith("/")):
                    yield path, entry, await self._out.path_of(path)
                else:
                    async with self._location.opened(path, entry) as marker:
                        await self._out.path_of(path, is_folder=True, mode=marker.properties.mode)
            except Unavailable:
                raise
            except DFSError as error:
                self._fail(self._place.prefix + path, error)

    def _fail(self, local: str, error: DFSError) -> None:
        self._failures += 1
        self._setup.observer.ended(Ended(local, "", 0, False, error))

    async def _fetch(self, listed: tuple[str, Entry, str]) -> None:
        path, entry, local = listed
        try:
            async with self._location.opened(path, entry) as file:
                former = await self._run(self._former, local)
                is_kept = former is not None and not self._force
                if not is_kept:
                    await self._write(file, local, former)
                elif former.length != file.size or not await self._has_same_bytes(file, local):
                    raise name_is_taken()
        except Unavailable:
            raise
        except DiskError as error:
            return self._fail(local, unwritable(local, error))
        except DFSError as error:
            return self._fail(local, error)
        self._newest_ms = max(self._newest_ms, written_ms(entry))
        self._setup.observer.ended(Ended(local, "", file.size, is_kept, None))

    def _former(self, local: str) -> FileStat | None:
        """The file that has this name now, if there is one.  Blocks; raises OutputExists for a folder or a device."""
        return check_replaceable(self._disk, local) if self._disk.exists(local) else None

    async def _has_same_bytes(self, file: OpenFile, local: str) -> bool:
        with closing(await self._run(lambda: self._disk.open(local, writable=False))) as present:
            for offset in range(0, file.size, READ_LENGTH):
                if await file.read(READ_LENGTH) != await self._run(present.pread, READ_LENGTH, offset):
                    return False
        return True

    async def _write(self, file: OpenFile, local: str, former: FileStat | None) -> None:
        disk = self._disk
        properties = final_properties(file.properties, former)
        partial = partial_path(local, 0)
        lock = await self._run(lock_partial, disk, partial, bool(properties.mode))
        try:
            with closing(await self._run(disk.open, partial, True)) as out:
                await self._run(out.truncate, file.size)
                for offset in range(0, max(file.size, 1), READ_LENGTH):  # the last read verifies an empty file too
                    piece = await file.read(READ_LENGTH)
                    await self._run(out.pwrite, [piece], offset)
                    self._meter.advance(len(piece))
                await self._run(out.sync)
            await self._run(restore_properties, disk, partial, properties)
            await self._run(disk.rename, partial, local)
        except DFSError, DiskError:
            with suppress(DiskError):  # the first error says more
                await self._run(disk.unlink, partial)
            raise
        finally:
            lock.release()
        await self._run(sync_folder, disk, posixpath.dirname(local))
