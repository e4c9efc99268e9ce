"""Decides which disks are slow, by comparing the sync times in their heartbeats (doc/adr/slow-disks.md).

Every metadata server decides by itself, so a new leader knows the slow disks from its first moment.
"""

import math
from collections.abc import Mapping, Sequence

from attrs import define

from dfs.disk.probe import DiskState
from dfs.disk.speed import LONG_SYNC
from dfs.metaserver.cluster.alarms import Alarms
from dfs.metaserver.cluster.own_disk import OwnDisk
from dfs.metaserver.cluster.roster import Roster
from dfs.protocol.messages import ProblemKind
from dfs.protocol.values import NodeState
from dfs.runtime.disk_names import disk_of, is_metadata_disk
from dfs.runtime.units import format_sync_time

SLOW_RATIO = 10
"""A disk is slow if its syncs are long, and take so many times as long as those of the others."""

CONFIRM_AFTER = 2.0
"""Seconds for which a disk must stand out.  If all disks slow down together, the others report that meanwhile."""

PROBATION = 60.0
"""Seconds for which a slow disk must be fast before it is taken back.  Each relapse doubles them."""

MAX_PROBATION = 16 * PROBATION

FORGET_AFTER = 3600.0
"""Seconds after which a disk that was taken back begins with the shortest probation again."""

ALARM_AFTER = 180.0
"""Seconds for which a disk is slow until the owner is told."""


OWN_DISK = 0
"""Stands for this metadata server's disk, if no chunk server reports on it.  No node has this number."""


def usual_time(times: Sequence[float], own: float) -> float:
    """The median of the ascending ``times``, without one that is ``own``.  It is infinite if there is no other.

    Of two in the middle it is the longer one.  So at most half of the disks can stand out.
    """
    if len(times) < 2:
        return math.inf
    middle = (len(times) - 1) // 2
    return times[middle + 1] if own <= times[middle] else times[middle]


def stands_out(own: float, usual: float) -> bool:
    """Whether a disk's sync time is that of a slow disk, beside the usual time of the others."""
    return own >= LONG_SYNC and own >= SLOW_RATIO * usual


@define
class _Case:
    """A disk that stands out, or did so within FORGET_AFTER.

    :ivar since: when it began to stand out, or None if it does not now and is not on probation.
    :ivar seen_at: when it last stood out.
    :ivar told: its sync time and the usual one, as the alarm has them.
    """

    since: float | None
    seen_at: float
    is_slow: bool = False
    probation: float = 0.0
    told: tuple[float, float] | None = None


class SlowDisks:
    """Follows the sync times of all disks, and says which are slow.  Pure."""

    def __init__(self) -> None:
        self._cases: dict[int, _Case] = {}

    @property
    def slow(self) -> frozenset[int]:
        return frozenset([node for node, case in self._cases.items() if case.is_slow])

    @property
    def lasting(self) -> dict[int, tuple[float, float]]:
        """The disks of which the owner is to be told, each with its sync time and the usual one."""
        return {node: case.told for node, case in self._cases.items() if case.told}

    def review(self, times: Mapping[int, float], busy: set[int], now: float) -> None:
        """Take the present sync times of the working disks, by node.  A ``busy`` disk does not become slow."""
        ascending = sorted(times.values())
        for node, own in times.items():
            if own >= LONG_SYNC or node in self._cases:
                self._review_one(node, own, usual_time(ascending, own), node in busy, now)

        for node, case in list(self._cases.items()):
            if now - case.seen_at > FORGET_AFTER:
                del self._cases[node]
            elif node not in times and now - case.seen_at >= PROBATION:  # a slow disk may seem to hang now and then
                self._take_back(case)

        if 2 * len(slow := self.slow) > len(times):  # uploads cannot avoid so many, so the probations end early
            for node in slow:
                if times.get(node, math.inf) < LONG_SYNC / 2:
                    self._take_back(self._cases[node])

    def _review_one(self, node: int, own: float, usual: float, is_busy: bool, now: float) -> None:
        case = self._cases.get(node)
        if case is not None and case.is_slow:
            self._review_slow(case, own, usual, now)
        elif stands_out(own, usual) and not is_busy:
            case = self._cases.setdefault(node, _Case(now, now))
            case.seen_at = now
            if case.since is None:
                case.since = now
            if now - case.since >= CONFIRM_AFTER:
                case.is_slow = True
                case.probation = min(2 * case.probation or PROBATION, MAX_PROBATION)
        elif case is not None:
            case.since = None

    def _review_slow(self, case: _Case, own: float, usual: float, now: float) -> None:
        """Keep a slow disk, or take it back.  Half of what made it slow keeps it slow."""
        assert case.since is not None
        if stands_out(2 * own, usual):
            case.seen_at = now
            # The figures of an alarm change only by much, because each change is logged.
            is_outdated = case.told is None or not case.told[0] / 2 < own < case.told[0] * 2
            if now - case.since >= ALARM_AFTER and is_outdated and stands_out(own, usual):
                case.told = own, usual
        elif own >= LONG_SYNC or now - case.seen_at >= case.probation:  # the others are no better, or it has recovered
            self._take_back(case)

    def _take_back(self, case: _Case) -> None:
        case.is_slow = False
        case.since = case.told = None


def last_sync_times(roster: Roster) -> dict[int, float]:
    """The sync times that sound disks have told last, however long ago, in seconds by node."""
    return {
        number: entry.sync_us / 1e6
        for number in roster.numbers()
        if (entry := roster.entry(number)) and entry.sync_us and entry.disk_state is DiskState.SOUND
    }


def sync_times(roster: Roster, now: float) -> dict[int, float]:
    """The sync times of the disks that work and have told theirs, in seconds by node."""
    silent = NodeState.SUSPECT, NodeState.DEAD
    return {node: time for node, time in last_sync_times(roster).items() if roster.opinion(node, now) not in silent}


def is_own_disk_slow(own_disk: OwnDisk, roster: Roster) -> bool:
    """Whether this metadata server's disk stands out beside the chunk servers' disks.

    The member may share its disk with one of them, so the longest of their times is left out.  Silent disks count too,
    because heartbeats wait for a slow leader.  With nothing to compare, a long sync time is enough.
    """
    sync_time = own_disk.sync_time()
    if sync_time < LONG_SYNC:
        return False
    usual = usual_time(sorted(last_sync_times(roster).values()), math.inf)
    return usual == math.inf or stands_out(sync_time, usual)


def review_disks(disks: SlowDisks, roster: Roster, alarms: Alarms, member: str, own_disk: OwnDisk, now: float) -> None:
    """Update the set of slow disks that uploads and reads avoid, and the alarms about them.

    :param member: the name of this metadata server.
    """
    times = sync_times(roster, now)
    if is_metadata_disk(disk_of(member)) and (own := own_disk.sync_time()):
        times[OWN_DISK] = own
    disks.review(times, {number for number in times if (entry := roster.entry(number)) and entry.is_busy}, now)
    slow = disks.slow - {OWN_DISK}
    roster.changed |= slow ^ roster.slow_disks
    roster.slow_disks = slow

    messages = {}
    for node, (own, usual) in disks.lasting.items():
        name = member if node == OWN_DISK else roster.name(node)
        figures = (
            f"it takes {format_sync_time(own)} to sync a write, and the other disks take {format_sync_time(usual)}"
        )
        messages[name] = f"the disk of {name} is slow: {figures}"
    alarms.replace(ProblemKind.SLOW_DISK, messages)
