"""Estimates how much of the trash must be purged for the disks to have space, and tracks whether space is about to
return.
"""

from collections.abc import Iterable
from copy import copy
from typing import NamedTuple

from attrs import define

from dfs.codec.record import record
from dfs.disk.watermarks import Watermarks
from dfs.metaserver.cluster.roster import Roster
from dfs.metaserver.healing.debt import Debt
from dfs.metaserver.placement.capacity import shortfall
from dfs.metaserver.placement.policy import NodeView
from dfs.protocol.redundancy import DEFAULT_COPIES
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


class Margins:
    """Computes how much of the trash to purge early.  Results are bytes over all disks, with copies.

    A disk is left out if its share of the whole trash would not be enough for it.  That share is an estimate: the trash
    is taken to have three copies, spread by the sizes of the disks.  No disk has two copies of a file.

    :param trash: the stored bytes that the end of the whole trash would free, each once.
    """

    def __init__(self, roster: Roster, views: Iterable[NodeView], trash: int = 0) -> None:
        alive = (roster.entry(view.number) for view in views if view.state is NodeState.ALIVE)
        entries = [entry for entry in alive if entry and entry.total]
        self.trash = trash
        total = sum(entry.total for entry in entries)

        def share(size: int) -> int:
            return trash if len(entries) <= DEFAULT_COPIES else min(trash, DEFAULT_COPIES * trash * size // total)

        self._disks = [_Disk(each.available, roster.watermarks(each), share(each.total), each.used) for each in entries]

    def without(self, length: int) -> Margins:
        """The margins as if uploads of ``length`` bytes had not been stored.  Each disk may hold a copy of them all."""
        margins = copy(self)
        margins._disks = [disk._replace(free=disk.free + length) for disk in self._disks]
        return margins

    def __len__(self) -> int:
        return len(self._disks)

    @property
    def is_any_short(self) -> bool:
        return any(free < watermarks.trash for free, watermarks, *_ in self._disks)

    def is_worth_the_trash(self, debt: Debt) -> bool:
        """Whether the trash should end for copies beyond the write quorum.

        It should if the present files may then get all their pieces, or if some chunk has no redundancy.  A disk that
        is too small for its share of the present files would be full again at once, so it costs no deleted file.  Each
        deleted file gives a short disk one copy at most, or takes one from the debt.
        """
        short = (disk for disk in self._disks if disk.free < disk.watermarks.trash)
        room = sum(max(0, disk.free + self.trash - disk.watermarks.healing) for disk in short)
        return bool(debt.single) or (not debt.scanning and debt.bytes <= room)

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
    :ivar open_ended: the bytes that uploads of unknown size held when the disks were last short of space.
    :ivar unfreeable: the bytes of the trash that its end would not free, as the last plan of a purge has found.  That
        is believed until ``planned_until``.
    """

    trash_waits_since: float | None = None
    open_ended: int = 0
    unfreeable: int = 0
    planned_until: float = 0.0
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
