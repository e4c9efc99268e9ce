"""Estimates how much of the trash must be purged for the disks to have space, and tracks whether space is about to
return.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from attrs import define

from dfs.codec.record import record
from dfs.disk.watermarks import Watermarks
from dfs.metaserver.cluster.roster import Roster
from dfs.metaserver.placement.capacity import shortfall
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.tables.records import Head
from dfs.protocol.redundancy import DEFAULT_COPIES, are_outgrown
from dfs.protocol.values import CHUNK_SIZE, MAX_CHUNK_SIZE, NodeState

SETTLE_SECONDS = 3.0
"""Seconds from the end of work that frees space until the heartbeats have certainly told of it."""

NEED_LIFETIME = 10.0
"""Seconds for which the need of a writer that waits is remembered.  It asks again sooner."""


PADDING = 4096
"""About what a replica takes of its disk beyond its bytes."""


@record
class Need:
    """A need for ``size`` free bytes on each of ``disks`` disks."""

    disks: int
    size: int = CHUNK_SIZE


class _Disk(NamedTuple):
    free: int
    watermarks: Watermarks
    trash: int
    used: int

    @property
    def size(self) -> int:
        return self.used + max(0, self.free - self.watermarks.uploads)


class Margins:
    """Computes how much of the trash to purge early.  Results are bytes over all disks, with copies.

    A disk is left out if its share of the whole trash would not be enough for it.  That share is an estimate: the trash
    is taken to have three copies, spread by the sizes of the disks.
    """

    def __init__(self, roster: Roster, views: Iterable[NodeView], head: Head | None) -> None:
        alive = (roster.entry(view.number) for view in views if view.state is NodeState.ALIVE)
        entries = [entry for entry in alive if entry and entry.total]
        trash = 0 if head is None else head.waiting_bytes + PADDING * head.waiting
        total = sum(entry.total for entry in entries)
        copies = DEFAULT_COPIES * trash
        self._disks = [
            _Disk(each.available, roster.watermarks(each), min(trash, copies * each.total // total), each.used)
            for each in entries
        ]

    def __len__(self) -> int:
        return len(self._disks)

    @property
    def is_any_short(self) -> bool:
        return any(free < watermarks.trash for free, watermarks, *_ in self._disks)

    @property
    def are_short_disks_outgrown(self) -> bool:
        """Whether only small disks are short of space, so that what the trash frees there would be taken at once."""
        short = [disk.size for disk in self._disks if disk.free < disk.watermarks.trash]
        return are_outgrown(short, [disk.size for disk in self._disks if disk.free >= disk.watermarks.trash])

    def for_writer(self, need: Need) -> int:
        """The bytes to free for a writer that was refused, or 0 if the trash cannot help."""
        margins = self._helped(need.size)
        return shortfall(margins, need.disks) if len(margins) >= need.disks else 0

    def for_uploads(self, copies: int, quorum: int) -> int:
        """The bytes to free so that as many disks as a new file needs are above the trash threshold."""
        margins = self._helped(CHUNK_SIZE)
        return shortfall(margins, copies) if len(margins) >= min(quorum, copies) else 0

    def for_healing(self) -> int:
        """The bytes to free so that each disk too full for repairs is above the trash threshold."""
        full = (disk for disk in self._disks if disk.free < disk.watermarks.healing + MAX_CHUNK_SIZE)
        return sum(
            max(0, watermarks.trash - free) for free, watermarks, trash, _ in full if free + trash > watermarks.healing
        )

    def could_help(self, length: int, stored: int, disks: int) -> bool:
        """
        Whether at least ``disks`` disks would take uploads once ``length`` of the ``stored`` bytes are freed.  Each
        disk is taken to get back the same part of what it holds.  Holes count as stored, and take no space.
        """
        part = length / max(1, min(stored, sum(disk.used for disk in self._disks)))
        usable_by_disk = (
            free + min(length, used * part) - watermarks.uploads for free, watermarks, _, used in self._disks
        )
        return sum(usable >= CHUNK_SIZE for usable in usable_by_disk) >= disks

    def has_free_space(self, disks: int) -> bool:
        """Whether at least ``disks`` disks still take uploads."""
        return self.could_help(0, 0, disks)

    def _helped(self, size: int) -> list[int]:
        return [
            free - max(watermarks.trash, watermarks.uploads + size)
            for free, watermarks, trash, _ in self._disks
            if free + trash >= watermarks.uploads + size
        ]


@define
class ReturningSpace:
    """Tracks whether disk space is about to be freed, and what a waiting writer needs.  Times are monotonic seconds.

    :ivar trash_waits_since: since when the trash waits for other space to come back first.
    """

    trash_waits_since: float | None = None
    _until: float = 0.0
    _needed: tuple[Need, float] = Need(0), 0.0

    def expect(self, now: float) -> None:
        """Note that space will soon be freed by a deletion."""
        self._until = now + SETTLE_SECONDS

    def is_expected(self, now: float) -> bool:
        return now < self._until

    def need(self, need: Need, now: float) -> None:
        """Remember for a while that a writer waits for this much free space, unless a greater need is known."""
        former = self.needed(now)
        if (need.disks, need.size) >= (former.disks, former.size):
            self._needed = need, now + NEED_LIFETIME

    def needed(self, now: float) -> Need:
        need, until = self._needed
        return need if now < until else Need(0)
