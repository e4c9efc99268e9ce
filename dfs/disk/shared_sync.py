"""Lets the files and folders of a group share their syncs, as far as their disk and file system allow that.

A download of a tree and a backup to a folder both write so.  Everything here blocks.
"""

import posixpath
from collections.abc import Sequence

from dfs.disk.interfaces import IDisk, IDiskFile, ISharedSync, IWriteBack

MIN_SWEEP = 8
"""Files for which it pays to write out the whole file system before each of them is synced."""

MIN_FOLDERS = 3
"""Folders for which a shared sync pays.  It takes two flushes of the disk."""


def sync_files_at_once(disk: IDisk, files: Sequence[IDiskFile]) -> bool:
    """Make the files durable with one sync, if that is safe.  After False the caller must sync each, which is then
    cheap.  Raises DiskError.
    """
    if len(files) < 2:
        return False
    if ISharedSync.providedBy(disk) and ISharedSync(disk).sync_together(files):
        return True

    if len(files) >= MIN_SWEEP and IWriteBack.providedBy(disk):
        IWriteBack(disk).write_back(posixpath.dirname(files[0].path))
    for file in files:  # so that the first sync commits the others too
        file.begin_writeback(file.size(), 0)
    return False


def sync_folders_at_once(disk: IDisk, folders: Sequence[str]) -> bool:
    """Make the names in the folders durable with one sync, if that is safe and pays.  After False the caller must sync
    each.  Raises DiskError.
    """
    can_share = len(folders) >= MIN_FOLDERS and ISharedSync.providedBy(disk)
    return can_share and ISharedSync(disk).sync_folders_together(folders)
