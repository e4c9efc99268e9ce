"""Tracks how much of a chunk server's disk new writes may still use.  Used on any thread.

The server enforces its watermarks itself, whatever the leader believes.
"""

from collections import deque
from contextlib import suppress
from typing import Protocol

from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk, Space
from dfs.disk.watermarks import Watermarks, WatermarksOf

MAX_ABANDONED = 1024
"""Temporary files remembered for a later removal.  Further ones stay until the next start."""


class Writer(Protocol):
    @property
    def missing(self) -> int:
        """How many more bytes the writer's file will take."""


class FreeSpace:
    """Measures a disk's free space, and subtracts its watermarks and what the writes in progress will take.

    :param folder: one within the data folder.  Without its disk, the mount point would be another disk's.

    :ivar tables: the length of the cluster's metadata tables, as the leader last told it.
    :ivar writers: those that began.  The file system does not know what they will still take.
    :ivar abandoned: temporary files that could not be removed, as while the disk was read-only or not mounted.
    :ivar space: as it was last measured; None before.
    :ivar has_refused: a write did not fit.  Whoever tells the leader resets it.
    """

    def __init__(self, disk: IDisk, folder: str, watermarks_of: WatermarksOf) -> None:
        self._disk = disk
        self._folder = folder
        self._watermarks_of = watermarks_of
        self.tables = 0
        self.writers: set[Writer] = set()
        self.abandoned = deque[str](maxlen=MAX_ABANDONED)
        self.space: Space | None = None
        self.has_refused = False

    @property
    def watermarks(self) -> Watermarks:
        return self._watermarks_of(0 if self.space is None else self.space.total, self.tables)

    def measure(self) -> Space:
        """Measure the disk's space.  Blocks.  Raises DiskError."""
        self.space = space = self._disk.space(self._folder)
        if self.abandoned:
            self._remove_abandoned()
        return space

    def _remove_abandoned(self) -> None:
        with suppress(IndexError):  # none is left; other threads take them too
            while path := self.abandoned.popleft():
                try:
                    self._disk.unlink(path)
                except NotFound:
                    continue
                except DiskError:
                    self.abandoned.append(path)
                    return

    def left(self, is_upload: bool) -> int:
        """Measure the disk, and return the bytes that a new write may use: those above the watermark for uploads (or
        for healing) that no write in progress needs.  Blocks.  Raises DiskError.
        """
        self.measure()
        return self.left_when_measured(is_upload)

    def left_when_measured(self, is_upload: bool) -> int:
        """The bytes that a new write may use, like :meth:`left`, but from the last measurement.  It does not block."""
        space = self.space
        watermarks = self.watermarks
        left = (0 if space is None else space.free) - (watermarks.uploads if is_upload else watermarks.healing)
        for writer in list(self.writers):  # the set changes on other threads
            left -= writer.missing
        return left
