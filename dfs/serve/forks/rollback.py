"""Decides which members may start when some were rolled back to an older state, as by restoring a snapshot of their
disks.  Pure.

Raft assumes that no member forgets.  A member that was put back catches up like any other, but a majority of them would
elect one of themselves and make the past the present.  So such members start only while they stay a minority.
"""

from collections.abc import Iterable, Mapping

from dfs.metaserver.lineage_file import MemberLineage
from dfs.protocol.lineage import Lineage, is_prefix, parting


def lacks(lineage: Lineage, served: Lineage) -> bool:
    """Whether a state lacks a change that this machine has served.

    Without a common run the counts decide, because what the machine remembers may be older than all runs that a member
    lists."""
    shared = parting(lineage, served).changes
    return (shared or lineage.changes) < served.changes


def is_behind(member: MemberLineage, served: Lineage, others: Iterable[MemberLineage]) -> bool:
    """Whether a member's log lacks something that is known to be committed.  Raft never lets a majority be so."""
    return lacks(member.logged, served) or any(_goes_on_from(other.committed, member.logged) for other in others)


def _goes_on_from(later: Lineage, earlier: Lineage) -> bool:
    """Whether ``later`` has the same log, and a further change or run."""
    if not is_prefix(earlier, later):
        return False
    return earlier.changes != later.changes or earlier.runs[-1] != later.runs[-1]


def held_back(behind: Mapping[str, MemberLineage], running: Mapping[str, MemberLineage]) -> set[str]:
    """Return the rolled-back members that must not start, because together they could elect one of themselves as
    leader.

    :param behind: the members that wait, in the order in which they are let in.  Those with empty logs come last.
    :param running: further members that are behind, and have been started.
    """
    started = dict(running)
    held = set()
    for name, member in sorted(behind.items(), key=lambda each: not each[1].has_entries):
        if _can_elect(started | {name: member}):
            held.add(name)
        else:
            started[name] = member
    return held


def in_the_way(behind: Mapping[str, MemberLineage], running: Mapping[str, MemberLineage]) -> set[str]:
    """Return the running members with empty logs, if a member with entries is held back only because of them.

    The others refuse the vote of a member that has lost its folder.  So they may need the waiting member's vote.
    """
    with_entries = {name: member for name, member in running.items() if member.has_entries}
    freed = held_back(behind, running) - held_back(behind, with_entries)
    return running.keys() - with_entries.keys() if any(behind[name].has_entries for name in freed) else set()


def _can_elect(group: Mapping[str, MemberLineage]) -> bool:
    """Whether these members could elect a leader among themselves.  Each counts votes by the configuration in its own
    log."""
    for name, member in group.items():
        if member.end is None:
            continue
        configuration = member.end.configuration
        votes = group.keys() & configuration.voters
        if name in configuration.voters and len(votes) >= configuration.quorum:
            return True
    return False
