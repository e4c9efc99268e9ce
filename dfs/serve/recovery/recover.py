"""`dfs serve --recover`: whether the cluster needs a recovery, and from which states it may go on.

A recovery may lose the latest changes, so it is refused while the members can go on as they are, or while a better one
may be left somewhere.  :mod:`dfs.serve.recovery.bases` chooses among the states, and
:mod:`dfs.serve.recovery.new_member` makes a member from that one.  With --from the owner chooses; see
:mod:`dfs.serve.recovery.owner_choice`.
"""

import shlex
from collections.abc import Callable, Mapping
from contextlib import suppress

from attrs import evolve

from dfs.client.admin.status import ask_all, leader_of
from dfs.client.errors import DFSError
from dfs.disk.errors import Locked, NotFound
from dfs.metaserver.lineage_file import MemberLineage
from dfs.protocol.lineage import Lineage, Order, compare, have_parted
from dfs.protocol.messages import EndForks, LineageReport, ProblemKind, Status
from dfs.raft.errors import StorageCorrupt
from dfs.raft.survivor import epoch_of
from dfs.runtime.concurrency import pause
from dfs.runtime.disk_names import METADATA, disk_of
from dfs.runtime.errors import CommandFailed, DeadlineExceeded
from dfs.runtime.interfaces import Runtime
from dfs.runtime.timeout import deadline
from dfs.serve.disk import HANGS_AFTER, Disk
from dfs.serve.forks import fork_evidence, leaders, local_branches
from dfs.serve.forks.branch_search import ask_widely
from dfs.serve.forks.rollback import held_back, is_behind, lacks
from dfs.serve.machine import Machine
from dfs.serve.recovery import new_member, owner_choice, survivors
from dfs.serve.recovery.drafts import Base, Bases
from dfs.serve.recovery.survivors import POLL_INTERVAL, Survivor
from dfs.serve.servers import Servers

NOT_NEEDED = "nothing was changed; leave out --recover"
CANNOT_FINISH = "an earlier recovery can be finished only when its metadata server answers"

START_TIMEOUT = 30.0
"""Seconds in which the member of an unfinished recovery should begin to serve."""


async def go_on(
    machine: Machine, servers: Servers, runtime: Runtime, log: Callable[[str], None], base: str = ""
) -> str:
    """Recover the cluster for `dfs serve --recover`, unless it needs no recovery.  Returns the message for the owner.
    Raises CommandFailed.

    :param base: the real path of --from, or "" for the newest base.
    """
    outcome = await _finish_earlier(machine, servers, runtime, log, base)
    if base:
        return await owner_choice.choose(machine, servers, runtime, log, base)
    if outcome:
        return outcome

    await _read_stopped_members(machine, servers, runtime)
    reports = await ask_widely(machine, runtime)
    views = await _views_unless_served(machine, runtime, reports)
    await _refuse_to_leave_out(machine, runtime)

    elsewhere = [view for view in views if not machine.is_local(view.node)]
    async with survivors.members_stopped(servers, runtime):
        outcome = await _make_member(machine, elsewhere, list(reports.values()), runtime, log)
    if outcome:
        return outcome
    servers.restart_others()
    return await new_member.finish(machine, servers, runtime, log)


async def _finish_earlier(
    machine: Machine, servers: Servers, runtime: Runtime, log: Callable[[str], None], base: str
) -> str:
    """Finish a recovery that was interrupted, and return its message.  Raises CommandFailed.

    Returns "" if there is none, or if its member does not serve.  That member is then judged like any other.
    """
    if not [disk for disk in machine.disks if await new_member.is_unfinished(machine, disk, runtime)]:
        return ""

    servers.has_members = True
    if await lone_member_stays_down(machine, runtime, START_TIMEOUT):
        log(CANNOT_FINISH)
        return ""

    try:
        return await new_member.finish(machine, servers, runtime, log)
    except CommandFailed as failure:
        if not base:
            raise
        reason = f"--from was not used, because an earlier --recover comes first, and {failure.message}"
        raise CommandFailed(reason, failure.hint) from failure


async def lone_member_stays_down(machine: Machine, runtime: Runtime, seconds: float) -> bool:
    """Whether the cluster has one member, and that member does not serve within this time.  It is asked at least once.

    The state of its process would not tell, because a member that keeps failing is started again and again.
    """
    end = runtime.reactor.seconds() + seconds
    while len(machine.config.members) == 1:
        own = [view for view in await _views(machine, runtime) if view.node in machine.config.members]
        if _serving_leader([view for view in own if epoch_of(view.term) == machine.config.epoch]):
            break
        if runtime.reactor.seconds() >= end:
            return True
        await pause(runtime.reactor, POLL_INTERVAL)
    return False


async def _read_stopped_members(machine: Machine, servers: Servers, runtime: Runtime) -> None:
    """Wait until the logs of this machine's stopped members have been read, so that their lineages are complete."""
    for disk, record in local_branches.our_members(machine):
        while servers.has_ended(record.member) and not disk.read_log():
            await pause(runtime.reactor, POLL_INTERVAL)


async def _views_unless_served(
    machine: Machine, runtime: Runtime, reports: Mapping[str, LineageReport]
) -> list[Status]:
    """Ask our branch's members for their status.  Raises CommandFailed if there is a leader that this machine would
    follow.
    """
    epoch = machine.config.epoch
    decision = leaders.decide(local_branches.observe(machine, reports, is_overdue=True))
    foreign = {reports[address].node for address in decision.foreign}
    views = [view for view in await _views(machine, runtime) if view.node not in foreign]

    leading = [view.term for view in views if view.role == "leader"]
    leading += [decision.leader.term] if decision.leader else []
    if any(epoch_of(term) != epoch for term in leading):
        raise CommandFailed("another machine has recovered the cluster already", NOT_NEEDED, 2)

    views = [view for view in views if epoch_of(view.term) == epoch]
    if _serving_leader(views):
        raise CommandFailed("the cluster needs no recovery: it is running", NOT_NEEDED, 2)
    return views


async def _views(machine: Machine, runtime: Runtime) -> list[Status]:
    addresses = dict.fromkeys(map(machine.unless_avoided, machine.known_addresses))
    with suppress(DFSError):
        return await ask_all(runtime, list(addresses), via=machine.login)
    return []


def _serving_leader(views: list[Status]) -> str | None:
    """Return the leader's name if it has tables, or else None.  A member without tables leads only to hand its log
    over.
    """
    leader = leader_of(views) if views else None
    return leader if any(view.node == leader and view.applied for view in views) else None


async def _refuse_to_leave_out(machine: Machine, runtime: Runtime) -> None:
    """Raise CommandFailed if --metadata was only forgotten, and the member there may have changes that would be lost.
    In a cluster of two members the other one has them all.
    """
    if len(machine.config.members) == 2 and any(machine.has_current_member(record) for _, record in machine.in_use()):
        return
    for path in machine.left_out():
        with suppress(DeadlineExceeded):  # a disk that hangs is lost
            if (await deadline(machine.read_unnamed_folder(path), HANGS_AFTER, runtime.reactor)).has_metadata:
                hint = f"add `--metadata {shlex.quote(path)}`; to go on without it, unmount or rename it first"
                raise CommandFailed(f"{path} has metadata too", hint, 2)


# ---- the newest base


async def _make_member(
    machine: Machine, others: list[Status], reports: list[LineageReport], runtime: Runtime, log: Callable[[str], None]
) -> str:
    """Collect the states that a recovery may start from, check that one is needed, and make the new member.  Returns ""
    if it has made one, which is still to be finished, or else the message for the owner.

    :param others: the views of our branch's members on other machines.
    """
    found, errors = await survivors.find(machine, runtime)
    others = _without_parted(_current(machine, found), others, reports)
    answering = others
    with_tables = {each.name for each in found if each.has_tables}
    found, others = _without_stale_tables(machine, found, others)
    stale = [new_member.base_at(each.disk) for each in found if each.name in with_tables and not each.has_tables]

    served = machine.last_served.position
    current = _current(machine, found)
    whole = [each for each in current if each.has_tables]
    of_other_branches = [new_member.base_at(each.disk) for each in found if each.has_tables and each not in whole]
    former = [*stale, *_set_aside(machine)]
    _refuse_if_locked(errors)
    _refuse_if_full(machine, found, errors)

    # Most of these folders are of members that fell behind or were replaced long ago.  The machine must vouch for one.
    vouched = [each for each in former if served.changes and each.lineage and not lacks(each.lineage, served)]
    has_member_as_base = whole or of_other_branches or vouched
    if not has_member_as_base:
        _refuse_restore(machine, others, errors)
    _refuse_if_majority(machine, current, others)
    own_index = whole[0].end.index if whole else 0
    for view in others:
        if view.applied > own_index:
            raise _knows_more(view)

    # The command gives up what the present members have beyond the base, but it does not choose a branch of a fork.
    # Nor does it choose against members that may return with the same changes: a fork then opens for them.
    forked = _forked(current)
    may_go_on = _may_go_on_elsewhere(machine, current, answering)
    given_up = [] if may_go_on else [each for each in current if each.name not in forked]
    evidence = (fork_evidence.of_folder(machine, each.disk, METADATA, None) for each in given_up)
    bases = Bases(
        current=[_base_of(each, served, each.name in forked) for each in whole],
        logs=[_base_of(each, served, each.name in forked) for each in current if each.name not in with_tables],
        others=sorted([*of_other_branches, *former], key=_last_change, reverse=True),
        served=served,
        ending=EndForks(tuple(evolve(each, where="") for each in evidence if each)),  # see Fork.is_left_by_recovery
    )
    with_log = None if whole else _with_log(machine, current, others)
    return await new_member.make(machine, runtime, log, bases, with_log)


def _may_go_on_elsewhere(machine: Machine, current: list[Survivor], others: list[Status]) -> bool:
    """Whether the branch of these members may still be served, by others that are away and may have sound tables.

    A majority of the voters needs no help.  One member on another machine is enough too, even a learner, because these
    disks may be clones, and because a recovery can go on from its tables.
    """
    if not current:
        return False
    configuration = current[0].end.configuration
    without_tables = {view.node for view in others if not view.applied}
    away = {*configuration.voters, *configuration.learners} - {each.name for each in current} - without_tables
    return len(away.intersection(configuration.voters)) >= configuration.quorum or not all(map(machine.is_local, away))


def _forked(members: list[Survivor]) -> set[str]:
    """The names of the members whose history has forked from that of another one."""
    lineages = {each.name: each.lineage for each in members if each.lineage is not None}
    return {name for name, own in lineages.items() if any(_have_forked(own, other) for other in lineages.values())}


def _have_forked(one: MemberLineage, other: MemberLineage) -> bool:
    """Whether each has changes that the other lacks.  Logs that differ only in their uncommitted ends are Raft's."""
    return have_parted(one.committed, other.committed) and compare(one.logged, other.logged) is Order.FORKED


def _set_aside(machine: Machine) -> list[Base]:
    found = []
    for disk, _ in machine.in_use():
        if disk.is_present and not disk.problem:
            names = (name for name, lineage in sorted(disk.lineages.items()) if name != METADATA and lineage)
            found += [new_member.base_at(disk, name) for name in names]
    return found


def _last_change(base: Base) -> int:
    return base.lineage.changed_at if base.lineage else 0


def _refuse_if_majority(machine: Machine, current: list[Survivor], others: list[Status]) -> None:
    """Refuse the recovery, by raising CommandFailed, if a member with tables has enough others to be elected."""
    for each in current:
        if not each.has_tables:
            continue
        configuration = each.end.configuration
        usable = _usable_voters(machine, each, current, others)
        if len(usable) >= configuration.quorum:
            count = f"{len(usable)} of {len(configuration.voters)}"
            folder = shlex.quote(f"{each.disk.path}/{METADATA}")
            hint = f"{NOT_NEEDED}, or if nothing is served after some minutes, add `--from {folder}`"
            raise CommandFailed(f"the cluster needs no recovery: {count} metadata servers are there", hint, 2)


def _without_parted(current: list[Survivor], others: list[Status], reports: list[LineageReport]) -> list[Status]:
    """Drop the members on other machines whose history has parted from ours.  Raises CommandFailed if a dropped one is
    ahead of ours.
    """
    own = next((each.lineage for each in current if each.has_tables), None)
    if own is None:
        return others
    parted = {each.node: each.lineage for each in reports if have_parted(own.committed, each.lineage)}
    for view in others:
        if view.node in parted and compare(own.logged, parted[view.node]) is Order.AHEAD:
            raise _knows_more(view)
    return [view for view in others if view.node not in parted]


def _knows_more(view: Status) -> CommandFailed:
    return CommandFailed(f"the disk {disk_of(view.node)} has newer metadata", "run this command on its machine", 2)


def _base_of(survivor: Survivor, served: Lineage, is_forked: bool) -> Base:
    base = new_member.base_at(survivor.disk)
    voters = survivor.end.configuration.voters
    lost = tuple(disk_of(each) for each in voters if disk_of(each) != disk_of(survivor.name))
    is_old = base.lineage is not None and lacks(base.lineage, served)
    is_needed_for_a_commit = survivor.name in voters and len(voters) <= 2
    return evolve(base, lost=lost, has_every_change=is_needed_for_a_commit and not (is_old or is_forked))


def _current(machine: Machine, found: list[Survivor]) -> list[Survivor]:
    """Return the survivors of the branch that this machine follows, the longest log first."""
    current = (each for each in found if each.disk.record and machine.has_current_member(each.disk.record))
    return sorted(current, key=lambda each: (each.end.term, each.end.index), reverse=True)


def _usable_voters(machine: Machine, best: Survivor, current: list[Survivor], others: list[Status]) -> set[str]:
    """Return the voters in the log of ``best`` that could form a majority with it.  There are none if ``best`` lacks
    changes that were served.  A voter whose longer log has other voters does not count.  Nor does another member that
    lacks its tables and is the only voter by its own log, because that one does not start.
    """
    served = machine.last_served.position
    known = {each.name: each.lineage for each in current if each.lineage is not None}
    own = known.get(best.name)
    if own is not None and is_behind(own, served, ()):
        return set()

    behind = {name: each for name, each in known.items() if is_behind(each, served, known.values())}
    parted = {name for name, each in known.items() if own and have_parted(own.committed, each.committed)}
    longer = (each for each in current if (each.end.term, each.end.index) > (best.end.term, best.end.index))
    reconfigured = {each.name for each in longer if each.end.configuration.voters != best.end.configuration.voters}
    alone = (each for each in current if each.end.configuration.voters == (each.name,))
    down = {each.name for each in alone if not each.has_tables and each is not best}
    barred = held_back(behind, {}) | parted | reconfigured | down  # these could not form a majority with it
    if best.name in barred:
        return set()

    present = {each.name for each in current} | {view.node for view in others if not _is_empty(view)}
    return (present - barred).intersection(best.end.configuration.voters)


def _is_empty(view: Status) -> bool:
    """Whether a member has neither tables nor a log that waits for them.  A voter is so only if it has lost its folder,
    and the others then refuse its vote.
    """
    alarms = {(alarm.kind, alarm.subject) for alarm in view.typed_alarms}
    return not view.applied and (ProblemKind.METADATA_BEHIND, view.node) not in alarms


def _refuse_if_locked(errors: Mapping[str, Exception]) -> None:
    """Refuse an older base, by raising CommandFailed, while a member's folder is in use.  That member may be sound."""
    for path, error in errors.items():
        if isinstance(error, Locked):
            hint = f"{NOT_NEEDED}. If that disk is broken, stop `dfs serve` and run this without it"
            raise CommandFailed(f"the metadata on {path} is still in use, perhaps by a server that is slow", hint, 3)


def _refuse_if_full(machine: Machine, found: list[Survivor], errors: Mapping[str, Exception]) -> None:
    """Refuse an older base, by raising CommandFailed, while a member's folder cannot be opened on a full disk."""
    opened = {each.name for each in found}
    for disk, record in local_branches.our_members(machine):
        is_full = disk.is_present and disk.contents is not None and disk.contents.is_full and disk.contents.has_metadata
        is_lost = isinstance(errors.get(disk.path), NotFound | StorageCorrupt)
        if is_full and record.member not in opened and not is_lost:
            hint = f"{NOT_NEEDED}, and free some space there. If you cannot, stop `dfs serve` and run this without it"
            raise CommandFailed(f"{disk.path} is too full to open its metadata, which may be the newest", hint, 3)


def _refuse_restore(machine: Machine, others: list[Status], errors: Mapping[str, Exception]) -> None:
    """Refuse to restore a backup, by raising CommandFailed, if a member with newer metadata may be left somewhere."""
    answering = [disk_of(view.node) for view in others if view.applied]
    may_open = {path: error for path, error in errors.items() if not isinstance(error, NotFound | StorageCorrupt)}
    reasons = [f"run this on the machine of {name}, whose metadata server answers" for name in answering]
    reasons += survivors.unusable(may_open)
    if doubts := new_member.doubts(machine):
        reasons += [*doubts, "to restore a backup instead, stop `dfs serve` and run this without those folders"]
    if reasons:
        raise CommandFailed("no metadata has survived on these disks", "; ".join(reasons), 3)


# ---- members that lack only their tables


async def replay_by_itself(
    machine: Machine, servers: Servers, runtime: Runtime, elsewhere: tuple[str, ...], log: Callable[[str], None]
) -> str:
    """If no member with tables can lead, give one member the tables of the backup, onto which it replays its log.  Its
    log and vote stay, so no change is lost.

    Returns the message for the owner, or "" if tables are not what the cluster lacks.  Raises CommandFailed.

    :param elsewhere: addresses of the chunk servers of other machines.
    """
    views = await _views(machine, runtime)
    if _serving_leader(views):
        return ""
    others = [view for view in views if not machine.is_local(view.node) and epoch_of(view.term) == machine.config.epoch]
    failures = []
    async with survivors.members_stopped(servers, runtime):
        found, _ = await survivors.find(machine, runtime)
        for each in _replayable(machine, *_without_stale_tables(machine, found, others)):
            log("every copy of the metadata is damaged; looking for its backup among the stored data")
            try:
                return await new_member.replay(machine, runtime, log, each.disk, elsewhere)
            except CommandFailed as failure:
                failures.append(failure)
    if failures:
        raise failures[0]
    return ""


def _replayable(machine: Machine, found: list[Survivor], others: list[Status]) -> list[Survivor]:
    """Return the members whose tables may be replaced with the backup: the voter with the longest log, and then those
    that can catch up from it.

    A minority gets no tables, because a restore would find files that its log lacks.  One of two has every change.
    """
    current = _current(machine, found)
    if not current or any(each.has_tables for each in current) or any(view.applied for view in others):
        return []
    if len(current[0].end.configuration.voters) > 2 and _with_log(machine, current, others) is None:
        return []
    return _voters_within_reach(current)


def _voters_within_reach(current: list[Survivor]) -> list[Survivor]:
    """Return the voter with the longest log, and those that can catch up from it because it still has the entries that
    they lack.
    """
    voters = _voters(current)
    return [each for each in voters if each.end.term == voters[0].end.term and each.end.index >= voters[0].end.base]


def _voters(current: list[Survivor]) -> list[Survivor]:
    """Return the members that vote by the newest configuration, the longest log first.  A learner's log may be as long
    as any of theirs, or longer.
    """
    return [each for each in current if each.name in current[0].end.configuration.voters]


def _without_stale_tables(
    machine: Machine, found: list[Survivor], others: list[Status]
) -> tuple[list[Survivor], list[Status]]:
    """Return the same members, but marked as having no tables if they are a majority and none with tables can ever
    lead.

    A learner cannot lead, nor can a voter that needs entries which the others have compacted away.
    """
    current = _current(machine, found)
    if _with_log(machine, current, others) is None:
        return found, others
    base = min((each.end.base for each in _voters_within_reach(current)), default=0)
    reach = {each.name: each.end.index for each in current if each.has_tables}
    reach |= {view.node: view.applied for view in others if view.applied}
    if any(index >= base for name, index in reach.items() if name in current[0].end.configuration.voters):
        return found, others
    lacking = [evolve(each, has_tables=False) if each.name in reach else each for each in found]
    return lacking, [evolve(view, applied=0) for view in others]


def _with_log(machine: Machine, current: list[Survivor], others: list[Status]) -> Disk | None:
    """Return the disk of the voter with the longest log, if the members could go on as they are once it has tables.
    Otherwise None.
    """
    voters = _voters(current)
    if not voters:
        return None
    best = voters[0]
    there = _usable_voters(machine, best, current, others)
    return best.disk if best.name in there and len(there) >= best.end.configuration.quorum else None
