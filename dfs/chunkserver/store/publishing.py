"""Publishes a group of replica files: makes each durable under its final name, with syncs that they share.

Each step is done for all files before the next begins:

1. the footers are written, and the markers created, if the saved index needs them;
2. fdatasync: bytes and footers are durable;
3. fsync of the markers' folder;
4. the files get their final names.  So a file that has its name is whole after any crash;
5. fsync of their folders: the names are durable.

Only then may anybody hear that a replica exists.  A file that fails drops out alone.  A failed sync fails them all.

In steps 2 and 5 one sync goes first.  On ext4 and XFS it commits the journal for the whole group, and the others cost
next to nothing.  Those run side by side, so that ZFS and btrfs can merge them.  Each is a call of its own, so that a
large group does not make a slow disk seem to hang.
"""

from collections.abc import Callable, Sequence
from typing import Any

from twisted.internet.defer import Deferred, DeferredList
from twisted.internet.interfaces import IReactorTime

from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.writer import ChunkWriter, NewFile
from dfs.chunkserver.store.disk import StoreDisk
from dfs.disk.errors import DiskError, SyncFailed
from dfs.disk.interfaces import IDisk, ISharedSync
from dfs.protocol.errors import DFSError
from dfs.runtime.locks import Semaphore

MAX_SYNCS = 4  # at once.  The other threads stay free for reads

MIN_SYNCFS_FILES = 9
"""Healed files from which a group uses syncfs.  That also writes the file system's metadata in place, and commits the
journal once more, which costs a spinning disk as long as writing 15 MiB."""

type Errors = dict[NewFile, DiskError]


class Publisher:
    """Publishes the groups of one disk, one at a time.  Used on the reactor thread.

    :param is_durable: False skips every sync.
    :param timed: is told for each group the seconds of its renames and their first sync.  These do not grow with the
        bytes of the group.
    """

    def __init__(self, clock: IReactorTime, disk: StoreDisk, is_durable: bool, timed: Callable[[float], None]) -> None:
        self._clock = clock
        self._disk = disk
        self._is_durable = is_durable
        self._timed = timed
        self._syncs = Semaphore(MAX_SYNCS)

    async def publish(self, group: Sequence[NewFile]) -> dict[NewFile, DFSError]:
        """Make the files durable under their names, and return the error of each that failed alone.

        Raises DFSError if they all fail.  No thread uses any of the files by then.
        """
        disk = self._disk
        # syncfs also waits for what other programs have written, which no client should have to.
        may_share = self._is_durable and len(group) >= MIN_SYNCFS_FILES and ISharedSync.providedBy(disk.files)
        shared = ISharedSync(disk.files) if may_share and not any(each.writer.is_upload for each in group) else None

        disk.check_writable()
        errors, unsynced = await disk.run(_seal_all, group, shared)
        failed = self._translated(errors)
        failed |= await self._sync_each(ChunkWriter.sync, unsynced)

        disk.check_writable()
        whole = [each for each in group if each not in failed]
        has_markers = self._is_durable and any(each.marker for each in whole)
        began = self._clock.seconds()
        errors, unsynced = await disk.with_files(_rename_all, whole, has_markers, shared)
        if whole:
            self._timed(self._clock.seconds() - began)
        failed |= self._translated(errors)
        failed |= await self._sync_each(ChunkWriter.sync_name, unsynced)

        disk.check_writable()  # a sync that failed beside ours may have been ours: errors are told once
        return failed

    def _translated(self, errors: Errors) -> dict[NewFile, DFSError]:
        return {file: self._disk.translate(error) for file, error in errors.items()}

    async def _sync_each(self, sync: Callable[[ChunkWriter], None], files: list[NewFile]) -> dict[NewFile, DFSError]:
        """Call ``sync`` for each file on a thread, wait for all, and return their errors."""

        def begin(file: NewFile) -> Deferred[None]:
            self._disk.check_writable()
            return self._disk.run(sync, file.writer)

        outcomes: list[tuple[bool, Any]]
        outcomes = await DeferredList([self._syncs.run(begin, file) for file in files], consumeErrors=True)
        failed = {}
        for file, (is_synced, failure) in zip(files, outcomes, strict=True):
            if not is_synced:
                failure.trap(DFSError)
                failed[file] = failure.value
        return failed


def _seal_all(group: Sequence[NewFile], shared: ISharedSync | None) -> tuple[Errors, list[NewFile]]:
    """Seal the files and make the first sync.  Blocks.  Returns the errors, and the files that still need a sync."""
    errors: Errors = {}
    sealed = _each(group, lambda each: each.writer.seal(each.sha256, each.number, each.marker), errors)
    if len(sealed) > 1:
        if shared is not None and shared.sync_together([each.writer.file for each in sealed]):
            return errors, []
        sealed = _each(sealed, lambda each: each.writer.begin_sync(), errors)
    _each(sealed[-1:], lambda each: each.writer.sync(), errors)  # the last, whose footer follows the others to the disk
    return errors, sealed[:-1]


def _rename_all(
    disk: IDisk, layout: Layout, group: Sequence[NewFile], has_markers: bool, shared: ISharedSync | None
) -> tuple[Errors, list[NewFile]]:
    """Name files whose bytes are durable, and make the first sync of their folders.  Blocks.  Returns the errors, and
    the files whose names still need a sync.
    """
    if has_markers:
        disk.sync_folder(layout.changed)
    errors: Errors = {}
    named = _each(group, lambda each: each.writer.rename(), errors)
    if len(named) > 2 and shared is not None and shared.sync_folders_together([each.writer.folder for each in named]):
        _each(named, lambda each: each.writer.sync_name(is_synced=True), errors)
        return errors, []
    _each(named[:1], lambda each: each.writer.sync_name(), errors)
    return errors, named[1:]


def _each(files: Sequence[NewFile], step: Callable[[NewFile], None], errors: Errors) -> list[NewFile]:
    """Do a step for each file, and return those for which it worked.  Adds the others to ``errors``.  Raises
    SyncFailed.
    """
    for file in files:
        try:
            step(file)
        except SyncFailed:
            raise
        except DiskError as error:
            errors[file] = error
    return [file for file in files if file not in errors]
