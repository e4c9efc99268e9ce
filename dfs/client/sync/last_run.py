"""Remembers when a local folder and a folder of the cluster were last found to be equal.

A program may change a file and keep its size and time, as VeraCrypt does.  Only the time of the last change (the ctime)
shows that, and it moves for other reasons too.  With this note such a file is read once, and not by every run.  The
note is kept on this machine, because a change of the stored file would be an event, and work for each mirror.
"""

import hashlib
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from attrs import frozen

CLOCK_STEP_NS = 2 * 10**9  # the coarsest times that a file system keeps
MAX_NOTES = 1000  # a job that syncs to a new folder each time leaves a note each time


@frozen
class Seen:
    """The times before which earlier runs have seen all changes of each side.  0 means that no run is known."""

    source_ns: int = 0
    target_ns: int = 0


@frozen
class LastRun:
    """The note of the last sync without a failure.  Its calls block.

    :ivar sync: tells this sync from others of the same local ``folder``.
    :ivar fetches: that folder is the target.  Each direction has a note of its own.
    """

    state_folder: str
    folder: str
    sync: str
    fetches: bool
    wall_time: Callable[[], float]

    def now_ns(self) -> int:
        return int(self.wall_time() * 10**9)

    def seen(self) -> Seen:
        """What need not be read again.  A run changes its target until it ends, and the source of the other direction
        is our target.
        """
        began_ns, ended_ns = self._times(self.fetches)
        other_began_ns, _ = self._times(not self.fetches)
        return Seen(began_ns, max(ended_ns, other_began_ns))

    def save(self, began_ns: int) -> None:
        """Note a run that ends now."""
        self._write(began_ns, self.now_ns())

    def distrust(self) -> None:
        """Have the next run compare all bytes, as if the last one had been in 1970."""
        self._write(1, 1)

    def _write(self, began_ns: int, ended_ns: int) -> None:
        with suppress(OSError):  # as where the home folder cannot be written
            path = self._path(self.fetches)
            os.makedirs(self.state_folder, 0o700, exist_ok=True)
            path.parent.mkdir(0o700, exist_ok=True)
            path.write_text(f"{began_ns} {ended_ns}", "ascii")
            for unused in sorted(path.parent.iterdir(), key=os.path.getmtime)[:-MAX_NOTES]:
                unused.unlink()

    def _times(self, fetches: bool) -> tuple[int, int]:
        """When the last run in this direction began and ended, or zeros."""
        try:
            began_ns, ended_ns = map(int, self._path(fetches).read_text("ascii").split())
        except OSError, ValueError:
            return 0, 0
        if not began_ns <= ended_ns <= self.now_ns():  # the clock was set back
            return 0, 0
        return began_ns - CLOCK_STEP_NS, ended_ns

    def _path(self, fetches: bool) -> Path:
        disk = os.statvfs(self.folder).f_fsid  # disks may take turns at one mount point
        key = ascii((disk, self.folder, self.sync, fetches))
        return Path(self.state_folder, "synced", hashlib.sha256(key.encode()).hexdigest())
