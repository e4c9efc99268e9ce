"""Which of several states of a cluster goes on (doc/adr/lineage.md).  Pure.

A *side* is a group of members that elect a leader among themselves.  Each recovery makes one, and names it by an epoch.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import TypeVar

from attrs import frozen

from dfs.metaserver.lineage_file import MemberLineage
from dfs.protocol.lineage import Lineage, Order, compare, contains, is_prefix, parting

T = TypeVar("T")

SAME_AGE_MS = 5_000
"""Two machines ask the leaders at different moments, and must come to the same result."""


@frozen
class Side:
    """:ivar members: their addresses, by name.
    :ivar lineage: None if no member tells it.
    :ivar is_able: it has a leader, or its members on this machine are a majority.
    :ivar led_ms: for how long its leader has led, in ``term``; None without one.
    :ivar overruled: the epochs that the owner has chosen it over.
    """

    epoch: int
    members: Mapping[str, str]
    lineage: MemberLineage | None
    is_able: bool
    led_ms: int | None = None
    term: int = 0
    overruled: Collection[int] = ()


def is_ahead(one: MemberLineage | None, other: MemberLineage | None) -> bool:
    """Whether ``one`` descends from ``other`` and has more changes, whatever becomes of the ends of their logs."""
    if one is None or other is None:
        return False
    return contains(one.logged, other.logged) and not contains(other.logged, one.committed)


def is_stale(theirs: Side, ours: Side) -> bool:
    """Whether their side is only an older state of ours, and no recovery that the owner has run since."""
    return theirs.epoch <= ours.epoch and ours.epoch not in theirs.overruled and is_ahead(ours.lineage, theirs.lineage)


def yields(ours: Side, theirs: Side, remembered: int | None) -> bool:
    """Whether a machine leaves our side for theirs.  Between two forks the one that serves goes on serving.

    :param remembered: the epoch that this machine has served last.
    """
    if theirs.led_ms is not None and not ours.is_able:
        has_our_majority = theirs.members.keys() == ours.members.keys()  # it has elected them, so we cannot go on
        return has_our_majority or not is_stale(theirs, ours)
    if ours.led_ms is not None and not theirs.is_able:
        return False
    if (ours.epoch in theirs.overruled) != (theirs.epoch in ours.overruled):
        return ours.epoch in theirs.overruled
    if is_ahead(theirs.lineage, ours.lineage) or is_ahead(ours.lineage, theirs.lineage):
        return is_ahead(theirs.lineage, ours.lineage)
    if ours.led_ms is None or theirs.led_ms is None:
        is_known = ours.lineage is not None and theirs.lineage is not None
        return _claim(theirs, remembered, is_known) > _claim(ours, remembered, is_known)
    if abs(theirs.led_ms - ours.led_ms) > SAME_AGE_MS:
        return theirs.led_ms > ours.led_ms
    return (theirs.term, sorted(theirs.members)) > (ours.term, sorted(ours.members))


def _claim(side: Side, remembered: int | None, is_known: bool) -> tuple[int, ...]:
    """Members that 0.4.0 has left tell no lineage.  That release let the higher epoch win."""
    merits = (side.is_able, side.lineage.logged.changes) if is_known and side.lineage else ()
    return side.led_ms is not None, side.epoch == remembered, *merits, side.epoch


def lacks(lineage: Lineage, served: Lineage) -> bool:
    """Whether it lacks a change that this machine has served.  Without a common run the counts decide, because the
    machine's memory may be older than all runs that a member lists."""
    shared = parting(lineage, served).changes
    return (shared or lineage.changes) < served.changes


def is_behind(member: MemberLineage, served: Lineage, others: Iterable[MemberLineage]) -> bool:
    """Whether its log lacks something that is known to be committed.  Raft never lets a majority be so."""
    own = member.logged
    return lacks(own, served) or any(
        is_prefix(own, other.committed) and (own.changes, own.runs[-1]) != (other.committed.changes, _last(other))
        for other in others
    )


def _last(member: MemberLineage) -> object:
    return member.committed.runs[-1]


def held_back(behind: Mapping[str, MemberLineage], running: Mapping[str, MemberLineage]) -> set[str]:
    """Those of the members that are behind which must not start, because they could elect one of themselves.

    :param running: further members that are behind.
    """
    group, held = dict(running), set()
    for name, member in behind.items():
        if _can_elect(group | {name: member}):
            held.add(name)
        else:
            group[name] = member
    return held


def _can_elect(group: Mapping[str, MemberLineage]) -> bool:
    """Each counts the votes by the members in its own log."""
    known = ((name, member.end.configuration) for name, member in group.items() if member.end)
    return any(name in each.voters and len(group.keys() & each.voters) >= each.quorum for name, each in known)


def newest(bases: Sequence[T], lineage_of: Callable[[T], Lineage | None], served: Lineage) -> T:
    """What a recovery goes on from: the first one that has all that this machine has served, or else the first one at
    all, unless another one descends from it."""
    known = [(base, lineage) for base in bases if (lineage := lineage_of(base)) is not None]
    best = next((base for base, lineage in known if served.changes and not lacks(lineage, served)), bases[0])
    for base, lineage in known:
        if (so_far := lineage_of(best)) is not None and compare(so_far, lineage) is Order.AHEAD:
            best = base
    return best
