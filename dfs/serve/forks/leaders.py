"""Decides which of the leaders that answer this machine follows, and which it must avoid.  Pure.

Problem: an address does not say which branch answers there.  A recovery keeps its member's port, and a member that was
put back even keeps its name and epoch.

Design: the members' reports are sorted into branches by their lineages, and :mod:`dfs.serve.branches` decides between
those.  A branch that this machine does not follow is *foreign*.
"""

from collections.abc import Collection, Iterator, Mapping

from attrs import evolve, frozen

from dfs.metaserver.lineage_file import MemberLineage
from dfs.protocol.lineage import Lineage, have_parted
from dfs.protocol.messages import LineageReport
from dfs.raft.survivor import epoch_of
from dfs.runtime.address import parse_address
from dfs.serve.branches import Branch, best_branch, choose, may_return
from dfs.serve.forks.rollback import lacks


@frozen
class Observation:
    """The branches on a machine's disks and the answers of the members, from which :func:`decide` chooses a leader.

    :ivar local: the branch that it follows, as its disks show it.  ``other_local`` are the other branches on them.
    :ivar own_members: those of our branch on this machine, with the lineages of their folders where these are known.
    :ivar reports: by the address that was asked.
    :ivar last_epoch: of the state that it has last served, or None.  ``last_position`` is how far that had come.
    :ivar is_overdue: our branch has been without a leader for so long that it may never elect one.
    :ivar served_aside: the lineage of :func:`dfs.serve.forks.local_branches.served_aside`, or None.
    """

    local: Branch
    other_local: tuple[Branch, ...]
    own_members: Mapping[str, Lineage | None]
    reports: Mapping[str, LineageReport]
    last_epoch: int | None = None
    last_position: Lineage = Lineage()
    is_overdue: bool = False
    served_aside: Lineage | None = None


@frozen
class Decision:
    """The branch and the leader that a machine follows, and what it must do about the others.

    :ivar branch: the one that this machine follows from now on.
    :ivar is_new: the machine has to take that branch's epoch and members.
    :ivar leader: the report of that branch's leader, or None if it has none.
    :ivar dismissed: the members here that cannot go on under that leader.
    :ivar foreign_leaders: their reports, by address.
    :ivar foreign: the addresses at which members of those leaders have answered.
    :ivar to_ask: addresses at which members of another branch may answer.
    """

    branch: Branch
    is_new: bool
    leader: LineageReport | None
    dismissed: frozenset[str]
    foreign_leaders: Mapping[str, LineageReport]
    foreign: frozenset[str]
    to_ask: tuple[str, ...]


def decide(seen: Observation) -> Decision:
    """Sort the members' reports into branches, choose the one to follow, and mark the other leaders as foreign."""
    leaders = _one_leader_for_each_branch(seen.reports)
    led = {address: branch_of(leader, seen.reports.values()) for address, leader in leaders.items()}

    our_address = next((address for address, leader in leaders.items() if _is_ours(leader, seen)), None)
    ours = _without_leader(seen, leaders.values()) if our_address is None else led[our_address]
    others = [branch for address, branch in led.items() if address != our_address]
    if ours.has_leader:
        led_epochs = {branch.epoch for branch in others}
        others += [branch for branch in seen.other_local if branch.epoch not in led_epochs]
    else:  # the machine has compared its disks already
        others = _successors(seen, others)

    best = best_branch(ours, others, seen.last_epoch)
    if seen.is_overdue and not leaders:
        best = next((each for each in _waiting_branches(seen) if may_return(ours, each)), best)

    leader = next((leaders[address] for address, branch in led.items() if branch is best), None)
    foreign_leaders = {address: leaders[address] for address, branch in led.items() if branch is not best}
    foreign = [
        address
        for address, report in seen.reports.items()
        if any(_is_follower(report, foreign_leader) for foreign_leader in foreign_leaders.values())
    ]
    return Decision(
        branch=best,
        is_new=_is_new(best, ours, seen, foreign) or (leader is not None and _has_new_port(leader, seen)),
        leader=leader,
        dismissed=frozenset() if leader is None else _parted_from(leader, seen),
        foreign_leaders=foreign_leaders,
        foreign=frozenset(foreign),
        to_ask=_addresses_to_ask(seen, leaders.values()),
    )


def addresses_to_avoid(
    decision: Decision, reports: Mapping[str, LineageReport], avoided: frozenset[str], own_host: str
) -> frozenset[str]:
    """Return the addresses at which this machine's clients and servers might reach a foreign branch.

    A member of another epoch is avoided even before its leader is found.  Once it has a leader, its machine may start
    further members at any port.  So all our addresses there are avoided, unless a member of our epoch answers.

    A member that has parted from our leader is avoided if it has a higher term.  Status would take our leader for
    deposed.

    :param avoided: the previous result.  Those addresses stay avoided while they are silent.
    """
    epochs = {at: epoch_of(report.term) for at, report in reports.items() if report.term}  # a new member has no term
    of_other_epochs = {at for at, epoch in epochs.items() if at and epoch != decision.branch.epoch}

    foreign_hosts = {parse_address(at).host for at in of_other_epochs & decision.foreign} - {own_host}
    unconfirmed = (at for at in decision.branch.members.values() if at not in epochs)
    beside_foreign = {at for at in unconfirmed if parse_address(at).host in foreign_hosts}

    leader = decision.leader
    outranking = {at for at, report in reports.items() if at and leader and _outranks(report, leader)}
    return avoided.difference(reports) | decision.foreign | of_other_epochs | beside_foreign | outranking


def _outranks(member: LineageReport, leader: LineageReport) -> bool:
    """Whether a member has a higher term than this leader, from an election in another history."""
    return member.term > leader.term and have_parted(member.lineage, leader.lineage)


def branch_of(leader: LineageReport, reports: Collection[LineageReport] = ()) -> Branch:
    return Branch(
        epoch=epoch_of(leader.term),
        members={member.name: member.address for member in leader.members},
        lineages=(MemberLineage(leader.lineage, leader.lineage),),
        has_leader=True,
        followers=frozenset(report.node for report in reports if _is_follower(report, leader)),
        overruled=leader.overruled,
        given_up=tuple(fork for fork in leader.forks if fork.is_given_up),
    )


def _one_leader_for_each_branch(reports: Mapping[str, LineageReport]) -> dict[str, LineageReport]:
    """Return each branch's leader with the highest term, by address, the highest first.  A leader that was deposed may
    not know it yet.
    """
    claiming = [(address, report) for address, report in reports.items() if report.is_leader]
    found: dict[str, LineageReport] = {}
    for address, report in sorted(claiming, key=lambda each: -each[1].term):
        if not any(_can_go_on_together(report, leader) for leader in found.values()):
            found[address] = report
    return found


def _can_go_on_together(one: LineageReport, other: LineageReport) -> bool:
    return epoch_of(one.term) == epoch_of(other.term) and not have_parted(one.lineage, other.lineage)


def _is_follower(report: LineageReport, leader: LineageReport) -> bool:
    """Whether a member has applied entries of this leader's run.  One that is further behind may fit two branches."""
    return _can_go_on_together(report, leader) and report.lineage.runs[-1:] == leader.lineage.runs[-1:]


def _is_ours(leader: LineageReport, seen: Observation) -> bool:
    """Whether a leader goes on from what this machine has served, and from what a member here holds."""
    if epoch_of(leader.term) != seen.local.epoch or lacks(leader.lineage, seen.last_position):
        return False
    if {member.name for member in leader.members} == seen.local.members.keys():
        return True  # a majority of our own members has elected it

    own = [lineage for lineage in _own_lineages(seen).values() if lineage.has_runs]
    return not own or not all(have_parted(lineage, leader.lineage) for lineage in own)


def _own_lineages(seen: Observation) -> dict[str, Lineage]:
    """Return the lineages of this machine's members, by name.  What a member answers is newer than what was read from
    its folder.
    """
    lineages = {name: lineage for name, lineage in seen.own_members.items() if lineage is not None}
    for report in seen.reports.values():
        if report.node in seen.own_members and epoch_of(report.term) == seen.local.epoch:
            lineages[report.node] = report.lineage
    return lineages


def _without_leader(seen: Observation, leaders: Collection[LineageReport]) -> Branch:
    """Describe our branch while it has no leader, from this machine's disks and from what its members have answered."""
    local = seen.local
    rolled_back = [leader for leader in leaders if epoch_of(leader.term) == local.epoch]
    answering = {
        report.node: report.lineage
        for report in seen.reports.values()
        if report.node in local.members and epoch_of(report.term) == local.epoch
        if all(have_parted(report.lineage, leader.lineage) for leader in rolled_back)
    }

    has_answering_majority = 2 * len(answering) > len(local.members)
    has_local_majority = local.has_majority and not rolled_back
    return evolve(
        local,
        lineages=(*local.lineages, *(MemberLineage(lineage, lineage) for lineage in answering.values())),
        has_majority=(has_answering_majority or has_local_majority) and not seen.is_overdue,
    )


def _successors(seen: Observation, led: Collection[Branch]) -> list[Branch]:
    """Return the branches with a leader that may take the place of our leaderless one, in the order of comparison.

    A leader of our own epoch comes first.  If our members have elected it, this machine's clients reach it already, and
    the others must have its changes too.  Then come the leaders that have what this machine has served, first the one
    of that epoch, because the machine's memory may be a minute behind.
    """

    def rank(theirs: Branch) -> tuple[bool, bool, bool]:
        lacks_served = not theirs.has_changes_of(seen.last_position)
        return theirs.epoch != seen.local.epoch, lacks_served, theirs.epoch != seen.last_epoch

    return sorted((theirs for theirs in led if not _would_hide_served_folder(theirs, seen)), key=rank)


def _would_hide_served_folder(theirs: Branch, seen: Observation) -> bool:
    """Whether a branch lacks changes that this machine has served and holds in a set-aside folder, and the owner has
    not chosen it.  A leader of our epoch, or of the one served last, may have been elected by members that were put
    back, so this rule does not apply to it.
    """
    if seen.served_aside is None or seen.last_epoch is None or theirs.epoch in (seen.local.epoch, seen.last_epoch):
        return False
    served = Branch(seen.last_epoch, {}, (MemberLineage(seen.served_aside, seen.served_aside),))
    return not choose(served, theirs, seen.last_epoch).follows


def _waiting_branches(seen: Observation) -> Iterator[Branch]:
    """Yield the other branches on this machine's disks whose members answer elsewhere, with the lineages of those."""
    for branch in seen.other_local:
        answering = [
            MemberLineage(report.lineage, report.lineage)
            for report in seen.reports.values()
            if report.node in branch.members and epoch_of(report.term) == branch.epoch
        ]
        if answering:
            yield evolve(branch, lineages=(*branch.lineages, *answering))


def _is_new(best: Branch, ours: Branch, seen: Observation, foreign: Collection[str]) -> bool:
    """Whether the machine must replace its list of members with that in the leader's report, because the ordinary
    status would not show them.
    """
    known = seen.local.members.keys()
    if best is not ours:
        return best.epoch != seen.local.epoch or best.members.keys() != known
    if not best.has_leader:
        return False

    # The machine can only avoid the address of a member that it knows.  Until then status shows the foreign branch.
    is_misled = any(address in foreign for name, address in best.members.items() if name not in known)
    knows_no_follower = best.followers.isdisjoint(known)
    return is_misled or knows_no_follower


def _has_new_port(leader: LineageReport, seen: Observation) -> bool:
    """Whether the leader listens on another port than the one at which this machine looks for it.  Its own machine
    gives it a new port if a disk that was put back has the old one.
    """
    if leader.node in seen.own_members:
        return False

    own_ports = _ports_of(leader.node, [leader])
    if leader.node in seen.local.members:
        known_ports = {parse_address(seen.local.members[leader.node]).port}
    else:  # status asks the addresses that the other members list
        known_ports = _ports_of(leader.node, [each for each in seen.reports.values() if each.node != leader.node])
    return bool(own_ports and known_ports) and own_ports.isdisjoint(known_ports)


def _ports_of(name: str, reports: Collection[LineageReport]) -> set[int]:
    """Return the ports that these reports list for a member."""
    return {parse_address(each.address).port for report in reports for each in report.members if each.name == name}


def _parted_from(leader: LineageReport, seen: Observation) -> frozenset[str]:
    """Return this machine's members that have applied other log entries than the leader."""
    if epoch_of(leader.term) != seen.local.epoch:
        return frozenset()  # members of another epoch stop anyway
    answered = (report.node for report in seen.reports.values() if have_parted(report.lineage, leader.lineage))
    parted = {*leader.parted, *answered} - {leader.node}
    return frozenset(parted & seen.own_members.keys())


def _addresses_to_ask(seen: Observation, leaders: Collection[LineageReport]) -> tuple[str, ...]:
    """Return the addresses at which another branch may answer: those that other machines have left with the members,
    and those that a foreign member lists.
    """
    addresses: list[str] = []
    for report in seen.reports.values():
        addresses += report.rivals
        has_other_epoch = report.term != 0 and epoch_of(report.term) != seen.local.epoch
        has_parted = any(have_parted(report.lineage, leader.lineage) for leader in leaders)
        is_foreign_leader = report.is_leader and not _is_ours(report, seen)
        if has_other_epoch or has_parted or is_foreign_leader:
            addresses += [member.address for member in report.members]
    return tuple(dict.fromkeys(addresses))
