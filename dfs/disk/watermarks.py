"""The free-space watermarks of a disk: what gives way, and in which order, as it fills (doc/adr/disk-space.md).

Pure.  A watermark is a number of free bytes.  Chunk servers, metadata members and the leader all take theirs from
:func:`watermarks_of`, so a member that shares a disk with a chunk server always keeps its part.
"""

import enum
from collections.abc import Callable
from functools import lru_cache

from attrs import frozen

MIB = 1 << 20

LOG_SEGMENT = 8 * MIB
"""The Raft log grows by so much at a time."""

MAX_BACKLOG = 1024 * MIB
"""At most so much log is kept for a member that is away, or for the newest backup."""

LOG_WATERMARK = 8 * MIB
"""The tables cannot wait for space, and the log can.  So it leaves this much to the entries that it holds already."""

LAST_PART = 4 * MIB
"""When the members can write only so much more, the leader takes no changes.  Elections and reads still work."""


class Fullness(enum.IntEnum):
    """How full a disk is, by the lowest watermark that its free space has fallen below.  Each value includes those
    before it.
    """

    ROOMY = 0
    NEARLY_FULL = 1  # the owner is warned
    YIELDING = 2  # the quarantine ends early, and then the trash
    FULL = 3  # uploads are refused
    NO_HEALING = 4  # healing, conversions, drains and rebalancing stop
    OVERFULL = 5  # half of the metadata member's part is gone, which its own log does not take


@frozen
class Watermarks:
    """The amounts of free space at which a disk's behaviour changes, from the highest to the lowest.

    :ivar warning: the owner is warned.
    :ivar quarantine: replicas in the quarantine are deleted early, and segments are compacted sooner.
    :ivar trash: deleted files end early.
    :ivar uploads: the chunk server takes no more bytes from clients.
    :ivar healing: it takes none from other chunk servers either.
    :ivar member: the rest belongs to the metadata member, for its log and its tables.  The member holds as much again
        as its reserve, for the day on which another program fills the disk.
    :ivar log: the Raft log waits.
    :ivar step: the most that a chunk server or a store of tables should need for a moment to give space back.  It is
        the length of a segment of small replicas.
    """

    warning: int
    quarantine: int
    trash: int
    uploads: int
    healing: int
    member: int
    log: int
    step: int

    @property
    def log_reserve(self) -> int:
        """The part of the metadata member's reserve that is preallocated behind the end of the Raft log."""
        return LAST_PART + self.step

    @property
    def tables_reserve(self) -> int:
        """The part of the metadata member's reserve that is preallocated behind the end of the tables."""
        return LAST_PART + self.step + self.log

    @property
    def ballast(self) -> int:
        """The rest of the metadata member's reserve: the size of a file that is given up when the disk is full."""
        return self.member - self.log_reserve - self.tables_reserve

    def fullness(self, free: int) -> Fullness:
        watermarks = self.warning, self.quarantine, self.uploads, self.healing, self.member // 2
        return Fullness(sum(free < mark for mark in watermarks))

    def backlog(self, free: int, tables: int) -> int:
        """How many bytes of Raft log may be kept for a member that is away.  It gives way before anything else does,
        and a log that is longer than the tables is slower than their snapshot.
        """
        return max(0, min(MAX_BACKLOG, tables, (free - self.warning) // 2))

    def scratch(self, free: int) -> int:
        """How many of the free bytes may be used temporarily by work that then frees more, such as compaction.  Such
        work is the way out of a full disk, so it may borrow from the member.
        """
        return max(free - self.log, free // 2)


type WatermarksOf = Callable[[int, int], Watermarks]


@lru_cache(256)
def watermarks_of(total: int, tables: int = 0) -> Watermarks:
    """The watermarks of a file system of ``total`` bytes, in a cluster whose metadata tables take ``tables`` bytes.

    They are the same whether or not the disk has a member now, because it may get one at any time.
    """
    step = _between(4 * MIB, total // 64, 64 * MIB)
    member = LOG_WATERMARK + 2 * LOG_SEGMENT + 3 * step + min(2 * tables, total // 4)  # tables grow, and are rewritten
    healing = member + step
    uploads = healing + _between(24 * MIB, total // 256, 512 * MIB)
    warning, quarantine, trash = (uploads + total // part for part in (10, 14, 20))
    return Watermarks(warning, quarantine, trash, uploads, healing, member, LOG_WATERMARK, step)


def _between(low: int, value: int, high: int) -> int:
    return max(low, min(value, high))
