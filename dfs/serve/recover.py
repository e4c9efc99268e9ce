"""`dfs serve --recover`: which state the cluster goes on from when it cannot go on as it is, or has forked.

This only chooses the base.  :mod:`dfs.serve.new_member` makes a member from it.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable, Mapping
from contextlib import suppress

from attrs import evolve

from dfs.client.admin.rebuild import Rebuild, Settings
from dfs.client.admin.recovery import Verdict
from dfs.client.admin.status import ask, ask_all, leader_of
from dfs.client.api import connect
from dfs.client.concurrency import pause
from dfs.client.errors import DFSError
from dfs.disk.errors import NotFound
from dfs.protocol.lineage import Order, compare, contains, have_parted
from dfs.protocol.messages import EndForks, GetLineage, LineageReport, Status
from dfs.protocol.messages.forks import MAX_FORKS
from dfs.protocol.values import LOST, NodeState
from dfs.raft.errors import StorageCorrupt
from dfs.raft.survivor import epoch_of
from dfs.runtime.errors import CommandFailed, DeadlineExceeded
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import METADATA, disk_of
from dfs.runtime.timeout import deadline
from dfs.serve import new_member, restore, survivors, witnesses
from dfs.serve.disk import HANGS_AFTER, Disk
from dfs.serve.machine import Machine
from dfs.serve.precedence import held_back, is_behind, is_stale, lacks
from dfs.serve.restore import Base, Bases
from dfs.serve.servers import Servers
from dfs.serve.sides import local_side, side_of
from dfs.serve.survivors import POLL, Survivor

NOT_NEEDED = "nothing was changed; leave out --recover"
LEADER_WAIT = 20.0  # seconds for which --from waits for the served side to elect its leader


async def go_on(
    machine: Machine, servers: Servers, runtime: Runtime, tell: Callable[[str], None], base: str = ""
) -> str:
    """Returns what to tell the owner.  Raises CommandFailed.

    :param base: the real path of --from, or "" for the newest base.
    """
    if (outcome := await new_member.finish(machine, servers, runtime, tell)) and not base:
        return outcome
    if base:
        return await _choose(machine, servers, runtime, tell, base)
    views, ours = await _views(machine, runtime), local_side(machine, machine.notes.epoch)
    reports = await _reports(machine, runtime, [view for view in views if not machine.is_local(view.node)])
    stale = {each.node for each in reports if each.led_ms is not None and is_stale(side_of(each), ours)}
    views = [view for view in views if view.node not in stale]
    if any(view.role == "leader" and epoch_of(view.term) != machine.notes.epoch for view in views):
        raise CommandFailed("another machine has recovered the cluster already", NOT_NEEDED, 2)
    views = [view for view in views if epoch_of(view.term) == machine.notes.epoch]
    if leader := _serving_leader(views):
        raise CommandFailed(f"the cluster needs no recovery: {leader} leads it", NOT_NEEDED, 2)
    await _refuse_to_leave_out(machine, runtime)
    async with survivors.members_stopped(servers, runtime):
        others = [view for view in views if not machine.is_local(view.node)]
        outcome = await _go_on(machine, others, reports, runtime, tell)
    return outcome or await _finish(machine, servers, runtime, tell)


async def _finish(machine: Machine, servers: Servers, runtime: Runtime, tell: Callable[[str], None]) -> str:
    servers.restart_others()
    return await new_member.finish(machine, servers, runtime, tell)


async def _views(machine: Machine, runtime: Runtime) -> list[Status]:
    with suppress(DFSError):
        return await ask_all(runtime, list(machine.addresses), via=machine.login)
    return []


async def _reports(machine: Machine, runtime: Runtime, views: list[Status]) -> list[LineageReport]:
    """Of those that can tell; 0.4.0 cannot."""
    addresses, found = {each.name: each.address for view in views for each in view.members}, []
    for address in filter(None, (addresses.get(view.node) for view in views)):
        with suppress(DFSError):
            found.append(await ask(runtime, address, GetLineage(False), LineageReport, machine.login))
    return found


def _serving_leader(views: list[Status]) -> str | None:
    """A member without tables leads only to hand its log over."""
    leader = leader_of(views) if views else None
    return leader if any(view.node == leader and view.applied for view in views) else None


async def _refuse_to_leave_out(machine: Machine, runtime: Runtime) -> None:
    """Raises CommandFailed if --metadata was only forgotten, and its member may have changes that would be lost.  The
    other one of two members has them all."""
    if len(machine.notes.members) == 2 and any(machine.has_current_member(record) for _, record in machine.in_use()):
        return
    for path in machine.left_out():
        with suppress(DeadlineExceeded):  # a disk that hangs is lost
            if (await deadline(machine.look_at(path), HANGS_AFTER, runtime.reactor)).has_metadata:
                hint = f"add `--metadata {shlex.quote(path)}`; to go on without it, unmount or rename it first"
                raise CommandFailed(f"{path} has a metadata member too", hint, 2)


# ---- the newest base


async def _go_on(
    machine: Machine, others: list[Status], reports: list[LineageReport], runtime: Runtime, tell: Callable[[str], None]
) -> str:
    """Returns "" if it has made a member, which is still to be finished."""
    found, errors = await survivors.find(machine, runtime)
    others = _without_parted(_current(machine, found), others, reports)
    found, others = _without_stale_tables(machine, found, others)
    current, served = _current(machine, found), machine.memory.position
    whole = [each for each in current if each.has_tables]
    elsewhere = [_base(machine, each.disk) for each in found if each.has_tables and each not in whole]
    aside = [
        _base(machine, disk, name) for disk, _ in machine.in_use() for name in sorted(disk.lineages)
        if name != METADATA and disk.lineages[name] is not None and disk.is_present and not disk.problem
    ]  # fmt: skip
    if not (whole or elsewhere or any(each.lineage and not lacks(each.lineage, served) for each in aside)):
        _refuse_restore(machine, others, errors)
    for each in whole:
        if len(there := _there(machine, each, current, others)) >= each.end.configuration.quorum:
            count = f"{len(there)} of {len(each.end.configuration.voters)}"
            hint = f"{NOT_NEEDED}, or if they never elect a leader, add `--from {shlex.quote(each.disk.path)}`"
            raise CommandFailed(f"the cluster needs no recovery: {count} members are there", hint, 2)
    for view in others:
        if view.applied > (whole[0].end.index if whole else 0):
            raise _knows_more(view)
    present = [witnesses.folder_witness(machine, each.disk, METADATA, None) for each in current]
    bases = Bases(
        [_base(machine, each.disk, survivor=each) for each in whole],
        sorted([*elsewhere, *aside], key=lambda each: -each.lineage.changed_at if each.lineage else 0),
        served,
        EndForks(tuple(filter(None, present))),
    )
    return await new_member.make(machine, runtime, tell, bases, None if whole else _with_log(machine, current, others))


def _without_parted(current: list[Survivor], others: list[Status], reports: list[LineageReport]) -> list[Status]:
    """The members elsewhere that ours could go on with.  Raises CommandFailed if one of the rest is ahead of ours."""
    if (own := next((each.lineage for each in current if each.has_tables), None)) is None:
        return others
    parted = {each.node: each.lineage for each in reports if have_parted(own.committed, each.lineage)}
    for view in others:
        if view.node in parted and compare(own.logged, parted[view.node]) is Order.AHEAD:
            raise _knows_more(view)
    return [view for view in others if view.node not in parted]


def _knows_more(view: Status) -> CommandFailed:
    return CommandFailed(f"the member on {disk_of(view.node)} knows more", "run this command on its machine", 2)


def _base(machine: Machine, disk: Disk, name: str = METADATA, survivor: Survivor | None = None) -> Base:
    assert disk.contents is not None and disk.contents.folder is not None
    folder, member = disk.contents.folder, disk.lineages.get(name)
    path, lineage = disk.path if name == METADATA else f"{disk.path}/{name}", member.logged if member else None
    base = Base(path, folder.files, f"{folder.root}/{name}", lineage)
    if survivor is None:
        return base
    voters, is_old = survivor.end.configuration.voters, lineage is not None and lacks(lineage, machine.memory.position)
    lost = tuple(disk_of(each) for each in voters if disk_of(each) != disk_of(survivor.name))
    return evolve(base, lost=lost, has_every_change=survivor.name in voters and len(voters) <= 2 and not is_old)


def _current(machine: Machine, found: list[Survivor]) -> list[Survivor]:
    """Those of the side that this machine follows, the longest log first."""
    current = (each for each in found if each.disk.record and machine.has_current_member(each.disk.record))
    return sorted(current, key=lambda each: (each.end.term, each.end.index), reverse=True)


def _there(machine: Machine, best: Survivor, current: list[Survivor], others: list[Status]) -> set[str]:
    """The voters in the log of ``best`` that could go on with it.  None can, if it lacks what was served.  Nor can one
    whose longer log has other voters."""
    known = {each.name: each.lineage for each in current if each.lineage is not None}
    served, own = machine.memory.position, known.get(best.name)
    if own is not None and is_behind(own, served, ()):
        return set()
    barred = held_back({name: each for name, each in known.items() if is_behind(each, served, known.values())}, {})
    barred |= {name for name, each in known.items() if own and have_parted(own.committed, each.committed)}
    longer = (each for each in current if (each.end.term, each.end.index) > (best.end.term, best.end.index))
    barred |= {each.name for each in longer if each.end.configuration.voters != best.end.configuration.voters}
    able = {*(each.name for each in current), *(view.node for view in others)} - barred
    return set() if best.name in barred else able.intersection(best.end.configuration.voters)


def _refuse_restore(machine: Machine, others: list[Status], errors: Mapping[str, Exception]) -> None:
    """Raises CommandFailed if a member may be left somewhere."""
    answering = [disk_of(view.node) for view in others if view.applied]
    may_open = {path: error for path, error in errors.items() if not isinstance(error, NotFound | StorageCorrupt)}
    reasons = [f"run this on the machine of {name}, whose member answers" for name in answering]
    reasons += survivors.unusable(may_open)
    if doubts := new_member.doubts(machine):
        reasons += [*doubts, "to restore a backup instead, stop `dfs serve` and run this without those folders"]
    if reasons:
        raise CommandFailed("no metadata member has survived on these disks", "; ".join(reasons), 3)


# ---- the side that the owner names


async def _choose(machine: Machine, servers: Servers, runtime: Runtime, tell: Callable[[str], None], path: str) -> str:
    disk, name = await _folder_at(machine, runtime, path)
    if name == METADATA and disk.record and (machine.is_of_our_side(disk.record) or not disk.record.member):
        servers.has_members = True
        served, own = await _served(machine, runtime), disk.member_lineage
        if served is not None and (own is None or contains(served.lineage, own.committed)):
            return await _keep(machine, runtime, tell, served)
    async with survivors.members_stopped(servers, runtime):
        _, errors = await survivors.find(machine, runtime)
        if not (disk.is_present and disk.contents and name in (*disk.lineages, *disk.contents.set_aside, METADATA)):
            raise CommandFailed(f"{path} has gone just now", "mount it, then run this command again")
        if name == METADATA and not disk.contents.has_metadata:
            hint = "name a folder that `dfs status` shows, or leave out --from"
            raise CommandFailed(f"{path} has no metadata to go on from", hint, 3)
        if name == METADATA and disk.path in errors:
            raise CommandFailed(survivors.unusable({disk.path: errors[disk.path]})[0], "nothing was changed", 3)
        ending = EndForks(tuple(witnesses.folders(machine))[:MAX_FORKS], machine.notes.epoch)
        await new_member.make(machine, runtime, tell, Bases([_base(machine, disk, name)], ending=ending), None)
    return await _finish(machine, servers, runtime, tell)


async def _folder_at(machine: Machine, runtime: Runtime, path: str) -> tuple[Disk, str]:
    """The disk and the name of the metadata that --from means.  A twin of a disk in use takes its place."""
    named = {each.contents.path: each for each in machine.disks if each.contents and each.contents.record}
    root, name = (path, "") if path in named else os.path.split(path)
    disk, choices = named.get(root), "name a folder that `dfs status` shows"
    if disk is None or disk.contents is None or name not in ("", METADATA, *disk.contents.set_aside):
        raise CommandFailed(f"{path} is no metadata on a disk that `dfs serve` was started with", choices, 2)
    if not name and disk.contents.set_aside:
        folders = " or ".join(f"{root}/{each}" for each in (METADATA, *disk.contents.set_aside))
        raise CommandFailed(f"{path} holds several states", f"name one of them: {folders}", 2)
    machine.chosen, end = path, runtime.reactor.seconds() + HANGS_AFTER
    while not disk.is_present and runtime.reactor.seconds() < end:
        await pause(runtime.reactor, POLL)
    if not disk.is_present:
        raise CommandFailed(f"{root} {machine.complaint(disk) or 'is not served'}", "nothing was changed", 2)
    return disk, name or METADATA


async def _served(machine: Machine, runtime: Runtime) -> LineageReport | None:
    """None if the side that this machine follows finds no leader."""
    end = runtime.reactor.seconds() + LEADER_WAIT
    while runtime.reactor.seconds() < end and len(machine.held_back) < len(machine.notes.members):
        with suppress(DFSError):
            async with connect(machine.own_side, runtime=runtime, login=machine.login, patience=2.0) as client:
                if epoch_of((served := await client.monitor.lineage()).term) == machine.notes.epoch:
                    return served
        await pause(runtime.reactor, POLL)
    return None


async def _keep(machine: Machine, runtime: Runtime, tell: Callable[[str], None], served: LineageReport) -> str:
    """The served side stays as it is, and gets the files that only the other sides have.

    Every disk must answer unless it is dead, because it may hold those files, and erasing goes on afterwards."""
    try:
        async with connect(machine.own_side, runtime=runtime, login=machine.login) as client:
            await witnesses.report(machine, client, served)
            if not (await client.monitor.lineage()).open_forks:
                return "the cluster serves that state already, and no fork is open"
            known = await client.operator.nodes()
        nodes = [node for node in known if node.state is not NodeState.DEAD]
        here = {record.name for disk, record in machine.in_use() if disk.is_present and not disk.problem}
        elsewhere, living = (node.address for node in nodes if node.name not in here), {node.address for node in nodes}
        addresses = tuple(dict.fromkeys((*new_member.cluster_of(machine).chunk_servers, *elsewhere)))
        settings = Settings(machine.key, machine.own_side, addresses, False, True, restore.PATIENCE, True, living)
        report = await Rebuild(runtime, settings, restore.teller(tell)).run()
    except DFSError as error:
        hint = "run this again; if a disk is away, first mount it, or serve without --recover until it counts as dead"
        raise CommandFailed(f"the fork is still open: {error.message}", hint) from error
    absent = [*report.absent, *sorted({node.name for node in known} - {*report.servers})]
    added, apart = report.verdicts[Verdict.RECOVERED], report.verdicts[Verdict.LOST_AND_FOUND]
    return (
        f"the cluster keeps the state that it serves, and the fork has ended. Files of the other side that were added: "
        f"{added} under their names, and {apart} under {LOST}/. Its other changes are left out: renames, deletes, "
        f"empty files, users and keys, locks, snapshots and settings. {restore.not_asked(absent)}"
    ).strip()


# ---- members that lack only their tables


async def replay_by_itself(
    machine: Machine, servers: Servers, runtime: Runtime, elsewhere: tuple[str, ...], tell: Callable[[str], None]
) -> str:
    """If no member with tables can lead, give one those of the backup.  Its log and vote stay, so no change is lost.

    Returns what to tell the owner, or "" if tables are not what the cluster lacks.  Raises CommandFailed.

    :param elsewhere: addresses of the chunk servers of other machines.
    """
    views = await _views(machine, runtime)
    if _serving_leader(views):
        return ""
    others = [view for view in views if not machine.is_local(view.node) and epoch_of(view.term) == machine.notes.epoch]
    failures = []
    async with survivors.members_stopped(servers, runtime):
        found, _ = await survivors.find(machine, runtime)
        for each in _replayable(machine, *_without_stale_tables(machine, found, others)):
            tell("no metadata member has sound tables; looking for their backup on the chunk servers")
            try:
                return await new_member.replay(machine, runtime, tell, each.disk, elsewhere)
            except CommandFailed as failure:
                failures.append(failure)
    if failures:
        raise failures[0]
    return ""


def _replayable(machine: Machine, found: list[Survivor], others: list[Status]) -> list[Survivor]:
    """The voter with the longest log, and then those that can get the rest of it.

    A minority gets no tables, because a restore would find files that its log lacks.  One of two has every change."""
    current = _current(machine, found)
    if not current or any(each.has_tables for each in current) or any(view.applied for view in others):
        return []
    if len(current[0].end.configuration.voters) > 2 and _with_log(machine, current, others) is None:
        return []
    return _near(current)


def _near(current: list[Survivor]) -> list[Survivor]:
    """The voters that can get the rest of the longest log."""
    end = current[0].end
    near = (each for each in current if each.end.term == end.term and each.end.index >= end.base)
    return [each for each in near if each.name in end.configuration.voters]


def _without_stale_tables(
    machine: Machine, found: list[Survivor], others: list[Status]
) -> tuple[list[Survivor], list[Status]]:
    """The same members.  If they are a majority but none with tables can ever lead, they count as having no tables.

    A learner cannot lead, nor can a voter that needs entries which the others have compacted away."""
    current = _current(machine, found)
    if _with_log(machine, current, others) is None:
        return found, others
    base = min((each.end.base for each in _near(current)), default=0)
    reach = {each.name: each.end.index for each in current if each.has_tables}
    reach |= {view.node: view.applied for view in others if view.applied}
    if any(index >= base for name, index in reach.items() if name in current[0].end.configuration.voters):
        return found, others
    lacking = [evolve(each, has_tables=False) if each.name in reach else each for each in found]
    return lacking, [evolve(view, applied=0) for view in others]


def _with_log(machine: Machine, current: list[Survivor], others: list[Status]) -> Disk | None:
    """That of the longest log, if the members could go on as they are once it has tables."""
    if not current:
        return None
    best = current[0]
    there = _there(machine, best, current, others)
    return best.disk if best.name in there and len(there) >= best.end.configuration.quorum else None
