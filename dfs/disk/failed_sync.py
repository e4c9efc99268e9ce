"""Marks a folder after a failed fsync, so that no server starts on it until the machine has rebooted.

After a failed fsync the kernel may call its dirty pages clean, so that a later fsync succeeds though nothing was
written (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020).  A process that started again on
the same kernel would find bytes and names that a power cut takes away, and vouch for them.  So a failed
sync leaves the file ``sync-failed.BOOT``, and a start that finds it refuses.

BOOT says which start of the machine it is of: the danger lasts as long as the kernel's memory does, so a start after
a reboot removes the mark.  It need not be synced: a power cut that takes it away took the danger too.  Where the
system does not tell its starts apart an operator removes it.  Everything here blocks.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from twisted.logger import Logger

from dfs.disk.errors import DiskError, SyncFailed
from dfs.disk.interfaces import IDisk

_log = Logger()

STEM = "sync-failed."
UNKNOWN = "unknown"
"""Instead of BOOT where the system does not tell its starts apart."""


def leave_mark(disk: IDisk, folder: str) -> None:
    """
    Mark a folder as having had a failed sync.  If even that fails, only the log says so; a start will hardly get its
    lock on such a disk.
    """
    try:
        disk.open(f"{folder}/{STEM}{disk.boot_id() or UNKNOWN}", create=True).close()
    except DiskError as error:
        _log.critical(
            "a sync failed and cannot be recorded ({error}): reboot the machine before you start this server again",
            error=error,
        )


@contextmanager
def marked(disk: IDisk, folder: str) -> Iterator[None]:
    """A context that marks ``folder`` if a sync fails within it, and re-raises the error."""
    try:
        yield
    except SyncFailed:
        leave_mark(disk, folder)
        raise


def reason_to_refuse(disk: IDisk, folder: str) -> str | None:
    """Return a message if a sync has failed in this folder since the machine booted, so that no server may start on it;
    else None.  Marks of earlier boots are removed.
    """
    now = disk.boot_id() or UNKNOWN
    for name in disk.list_folder(folder):
        if not name.startswith(STEM):
            continue
        if name.removeprefix(STEM) in (now, UNKNOWN):
            return (
                f"a sync failed on the disk of {folder}, so the kernel may show data that is not on the disk: check "
                "the disk, reboot the machine, and start again (if you remount the file system instead, remove "
                f"{folder}/{name} first)"
            )
        _log.warn("a sync failed on this disk before the machine was restarted: what is on the disk now is valid")
        disk.unlink(f"{folder}/{name}")
    return None
