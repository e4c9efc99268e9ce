"""Decides which branch of a cluster's history a machine follows after a fork (doc/adr/lineage.md).  Pure.

Problem: disks are restored, cloned and recovered elsewhere, and then two states of one cluster meet.  Each has members
that elect a leader among themselves, which makes it a *branch*.  Only the owner knows which one is wanted.

Design: a machine leaves its branch only if that loses nothing, or if the owner has said so.  Otherwise both branches go
on, and each shows the fork.  No clock and no age decides.  A recovery names its branch by a new *epoch*.  Members that
were put back keep their epoch, so two branches can have the same one.

Invariants, which the tests search exhaustively:

- a machine leaves a branch that it has served only for one that contains it, for one that the owner has chosen over
  it, or for the one that a majority of its own members has elected;
- if it then loses that leader, it goes back only for a change that the new branch lacks, after a restart, or to
  members that wait for it and have every change of the new branch;
- two machines that see the same never swap their branches, and no choices lead round in a circle.
"""

import enum
from collections.abc import Collection, Iterable, Mapping

from attrs import evolve, frozen

from dfs.metaserver.lineage_file import MemberLineage
from dfs.protocol.lineage import Lineage, Order, compare, contains, is_too_old
from dfs.protocol.messages import Fork
from dfs.raft.survivor import epoch_of


@frozen
class Branch:
    """A branch of the cluster's history, as one machine knows it: a set of members that elect a leader among
    themselves.

    :ivar members: their addresses, by name.
    :ivar lineages: its leader's; without a leader, those of its members and what the machine has last served of it.
    :ivar has_majority: enough of its members are there to elect a leader.
    :ivar followers: the members that have answered and are in its leader's run.
    :ivar overruled: the epochs that the owner has left for this branch.
    :ivar given_up: the forks that the owner has ended in favour of this branch.
    :ivar is_newly_followed: the machine has gone over to its leader, and has not served it yet.
    """

    epoch: int
    members: Mapping[str, str]
    lineages: tuple[MemberLineage, ...] = ()
    has_leader: bool = False
    has_majority: bool = False
    followers: frozenset[str] = frozenset()
    overruled: Collection[int] = ()
    given_up: tuple[Fork, ...] = ()
    is_newly_followed: bool = False

    @property
    def can_serve(self) -> bool:
        return self.has_leader or self.has_majority

    def has_changes_of(self, lineage: Lineage) -> bool:
        return any(contains(own.logged, lineage) for own in self.lineages)

    def changes_missing_in(self, other: Branch) -> list[Lineage]:
        """Return this branch's lineages that have changes which the other branch lacks.  Those that are too old to
        compare count only while this branch can serve them.
        """
        missing = [own.logged for own in self.lineages if not other.has_changes_of(own.logged)]
        if self.can_serve:
            return missing
        return [own for own in missing if not any(is_too_old(theirs.logged, own) for theirs in other.lineages)]


class Choice(enum.Enum):
    """Whether a machine leaves our branch for theirs, and why."""

    CHOSEN_BY_OWNER = "follow: the owner has chosen theirs"
    ELECTED_BY_OUR_MEMBERS = "follow: most of our members have elected their leader"
    AHEAD = "follow: theirs has all our changes, and more"
    ONLY_ONE_WITH_LEADER = "follow: theirs has all our changes, and only theirs can serve"
    OLDER_EQUAL = "follow: both serve the same changes, and theirs was there first"
    LAST_SERVED = "follow: this machine has served theirs last"
    BEST_AT_START = "follow: this machine has served neither, and theirs is more complete"

    KEPT_BY_OWNER = "stay: the owner has chosen ours"
    CANNOT_SERVE = "stay: theirs cannot serve"
    LACKS_OUR_CHANGES = "stay: theirs lacks changes of ours"
    NO_BETTER = "stay: theirs has nothing that speaks for it"

    @property
    def follows(self) -> bool:
        return self in _FOLLOWING


_FOLLOWING = frozenset(
    (
        Choice.CHOSEN_BY_OWNER,
        Choice.ELECTED_BY_OUR_MEMBERS,
        Choice.AHEAD,
        Choice.ONLY_ONE_WITH_LEADER,
        Choice.OLDER_EQUAL,
        Choice.LAST_SERVED,
        Choice.BEST_AT_START,
    )
)


def best_branch(ours: Branch, others: Iterable[Branch], last_served: int | None) -> Branch:
    """Return the branch that a machine follows next.  That is ``ours`` itself if it stays.

    :param last_served: the epoch that the machine remembers, or None.
    """
    best = ours
    for theirs in _candidates(ours, list(others), last_served):
        if choose(best, theirs, last_served).follows:
            best = theirs
    return best


def _candidates(ours: Branch, others: list[Branch], last_served: int | None) -> list[Branch]:
    """Return the other branches that the machine may go over to.  At a start, these are only the one that it has last
    served, and those for which it would leave that one.  Otherwise it could go from there to one that is ahead, on to a
    third, and back again.
    """
    served = next((each for each in (ours, *others) if each.epoch == last_served), None)
    if served is None or any(each.has_leader for each in (ours, *others)):
        return others
    return [each for each in others if each is served or choose(served, each, last_served).follows]


def choose(ours: Branch, theirs: Branch, last_served: int | None) -> Choice:
    """Decide between the branch that a machine follows and another one.  The first rule that applies wins."""
    if ours.has_leader and not theirs.can_serve:
        return Choice.CANNOT_SERVE
    if _is_chosen_over(theirs, ours):
        return Choice.CHOSEN_BY_OWNER
    if _is_chosen_over(ours, theirs):
        return Choice.KEPT_BY_OWNER
    if _has_taken_our_majority(theirs, ours):
        return Choice.ELECTED_BY_OUR_MEMBERS
    if is_ahead(theirs, ours):
        return Choice.AHEAD

    if not ours.has_leader and not theirs.has_leader:
        return _choose_at_start(ours, theirs, last_served)
    if not _contains(theirs, ours):
        return Choice.LACKS_OUR_CHANGES

    # Both have the same changes, so neither choice loses one.
    if not ours.can_serve:
        return Choice.ONLY_ONE_WITH_LEADER
    if ours.has_leader and theirs.has_leader and _seniority(theirs) > _seniority(ours):
        return Choice.OLDER_EQUAL
    return Choice.NO_BETTER


def is_ahead(one: Branch, other: Branch) -> bool:
    """Whether ``one`` has all changes of ``other``, and a committed one that ``other`` lacks."""
    has_more = any(not other.has_changes_of(own.committed) for own in one.lineages)
    return bool(other.lineages) and has_more and _contains(one, other)


def _contains(one: Branch, other: Branch) -> bool:
    """Whether ``one`` has every change that ``other`` may have acknowledged.

    That includes the ends of its logs, because a power cut takes the latest marks of what is committed."""
    return not other.changes_missing_in(one)


def _seniority(branch: Branch) -> tuple[int, int, list[str]]:
    """A sort key that breaks the tie between branches with the same changes, and is the same on every machine.  The
    older epoch wins, so a recovery that has changed nothing loses to the cluster that it came from.
    """
    return -branch.epoch, len(branch.members), sorted(branch.members)


def _has_taken_our_majority(theirs: Branch, ours: Branch) -> bool:
    """Whether most of our members were restored to an older state and have elected their leader without us.  Our branch
    can never elect a leader again then, and its clients reach theirs at the same addresses.
    """
    if ours.has_leader or not theirs.has_leader or theirs.epoch != ours.epoch:
        return False
    if theirs.members.keys() == ours.members.keys():
        return True
    return 2 * len(theirs.followers & ours.members.keys()) > len(ours.members)


# ---- the owner's choice


def _is_chosen_over(one: Branch, other: Branch) -> bool:
    """Whether the owner has chosen ``one`` over ``other``, and has not chosen otherwise since.

    A recovery from a named folder overrules the epoch that was served.  It is a new branch, so it comes after any
    choice that the old one has recorded."""
    if (other.epoch in one.overruled) != (one.epoch in other.overruled):
        return other.epoch in one.overruled

    against_other = _forks_against(one, other)
    if not _forks_against(other, one) and not _has_given_up_source(other, one):
        return bool(against_other)
    # The owner has kept each of them.  A choice is a change, so only the later one knows all of the other branch.
    return any(all(contains(fork.lineage, own.committed) for own in other.lineages) for fork in against_other)


def _has_given_up_source(one: Branch, other: Branch) -> bool:
    """Whether the owner has kept ``one`` over a state from which ``other`` was recovered later.  ``other`` has
    inherited the choices of that state, and they may have been overruled.
    """
    missing = other.changes_missing_in(one)
    choices = (fork for fork in one.given_up if fork.has_member and not fork.is_left_by_recovery)
    return any(_is_in_line(fork, missing) for fork in choices)


def _is_in_line(fork: Fork, lineages: Iterable[Lineage]) -> bool:
    """Whether one of these lineages is an earlier or a later state of the fork's history."""
    return any(compare(fork.lineage, each) is not Order.FORKED for each in lineages)


def _forks_against(one: Branch, other: Branch) -> list[Fork]:
    """Return the forks recorded in ``one`` by which the owner has given up the changes of ``other``.

    ``one`` shows no fork for changes that were given up.  So a branch with no others has to follow it, unless it is
    a later recovery that shows the fork itself.
    """
    missing = other.changes_missing_in(one)

    # A machine that has just left the other branch sees it only on its disks.  They may show a majority that elects
    # no leader, as when the members are held back.
    can_show_fork = other.has_leader or (other.has_majority and not one.is_newly_followed)

    def is_of_other(fork: Fork) -> bool:
        is_all_given_up = bool(missing) and all(contains(fork.lineage, each) for each in missing)
        if fork.is_left_by_recovery:
            return is_all_given_up

        # A position names no epoch, and any recovery gives up those that it finds.  Within one epoch, none has run.
        epoch = epoch_of(fork.lineage.term) if fork.has_member else one.epoch
        if epoch == other.epoch:
            return _is_in_line(fork, missing)

        # The owner may have given up a recovery that was made from the other branch.
        is_recovered_since = other.epoch > epoch and can_show_fork
        return fork.has_member and is_all_given_up and not is_recovered_since

    return [fork for fork in one.given_up if is_of_other(fork)]


# ---- two branches that one machine knows, while neither has a leader


def newly_followed(on_disks: Branch, led: Branch) -> Branch:
    """Describe a branch that a machine has gone over to, and whose leader it has lost before serving anything.

    Its disks know nothing of that branch yet.  By them alone it would go back at once, or on to any other leader.

    :param led: that branch, as its leader had reported it.
    """
    lineages = (*on_disks.lineages, *led.lineages)
    return evolve(on_disks, lineages=lineages, overruled=led.overruled, given_up=led.given_up, is_newly_followed=True)


def may_return(followed: Branch, former: Branch) -> bool:
    """Whether a machine may go back to its former branch, because the newly followed one has lost its leader.

    Two machines that each saw only the other's leader have swapped, and both have stopped the members that those need.
    """
    return followed.is_newly_followed and _contains(former, followed) and not _is_chosen_over(followed, former)


def _choose_at_start(ours: Branch, theirs: Branch, last_served: int | None) -> Choice:
    if is_ahead(ours, theirs):
        return Choice.LACKS_OUR_CHANGES
    if ours.epoch == last_served or (ours.is_newly_followed and _contains(ours, theirs)):
        return Choice.NO_BETTER
    if theirs.epoch == last_served:
        return Choice.LAST_SERVED

    if ours.lineages and theirs.lineages:
        is_better = _completeness(theirs) > _completeness(ours)
    else:
        is_better = theirs.epoch > ours.epoch  # folders of 0.4.0 tell no lineage, and that release chose so
    return Choice.BEST_AT_START if is_better else Choice.NO_BETTER


def _completeness(branch: Branch) -> tuple[bool, int, int]:
    return branch.has_majority, max(own.logged.changes for own in branch.lineages), branch.epoch
