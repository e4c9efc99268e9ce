"""Collects this machine's evidence that the cluster's history has forked, and reports it to the leaders.

Evidence is a lineage with changes that a leader may lack: that of a member's folder, or the position that the machine
has last served.  A leader that lacks it records a fork.  It then erases nothing, and tells the owner.
"""

from collections.abc import Iterator
from contextlib import suppress

from attrs import evolve

from dfs.client.admin.status import ask
from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.protocol.lineage import Lineage
from dfs.protocol.messages import Done, Fork, LineageReport, ReportWitness
from dfs.protocol.messages.forks import MAX_WHERE, is_news
from dfs.raft.survivor import EPOCH
from dfs.runtime.disk_names import METADATA
from dfs.runtime.interfaces import Runtime
from dfs.serve.branches import Branch, is_ahead
from dfs.serve.disk import Disk
from dfs.serve.forks import local_branches
from dfs.serve.forks.leaders import branch_of
from dfs.serve.machine import Machine


def of_folder(machine: Machine, disk: Disk, name: str, served: Lineage | None) -> Fork | None:
    """Return the fork evidence of the member's folder with this name: its lineage and where it lies.  None if its
    lineage is not known.

    :param served: the lineage of the leader that it is compared with; None for a recovery, which has none yet.
    """
    member = disk.lineages.get(name)
    if member is None:
        return None
    return _at(machine, disk, name, member.logged if served is None else member.acknowledged(served))


def _at(machine: Machine, disk: Disk, name: str, lineage: Lineage) -> Fork | None:
    if disk.contents is None:
        return None
    where = f"{machine.shown_host}:{disk.contents.path}/{name}".encode(errors="backslashreplace")[:MAX_WHERE]
    return Fork(lineage.tail(), where.decode(errors="ignore"), has_member=True)


def of_all_folders(machine: Machine) -> Iterator[Fork]:
    """Yield the fork evidence of every member's folder on this machine, for a recovery."""
    in_use = [disk for disk, _ in machine.in_use()]
    for disk in (*in_use, *machine.unused_clones()):
        yield from filter(None, (of_folder(machine, disk, name, None) for name in disk.lineages))


def _is_news(evidence: Fork, leader: LineageReport) -> bool:
    return is_news(leader.forks, leader.lineage, evidence)


# ---- for the leader that this machine follows


async def report_to_own_leader(machine: Machine, client: Client, served: LineageReport) -> None:
    """Report to our leader each state on this machine that has changes which the leader lacks."""
    for evidence in list(filter(None, _of_other_states(machine, served.lineage))):
        if _is_news(evidence, served):
            with suppress(DFSError):  # it is reported again, and the reconciler may have to replace a member first
                await client.monitor.report_witness(evidence)


def _of_other_states(machine: Machine, served: Lineage) -> Iterator[Fork | None]:
    for disk, record in machine.in_use():
        for name in sorted(disk.lineages.keys() - {METADATA}):
            yield of_folder(machine, disk, name, served)
        if record.member and not machine.is_on_our_branch(record):
            evidence = of_folder(machine, disk, METADATA, served)
            yield evidence and evolve(evidence, has_member=False)  # its folder is about to get another name

    namesakes = machine.namesakes()  # their members' folders are about to get another name too
    for disk in machine.unused_clones():
        evidence = of_folder(machine, disk, METADATA, served)
        yield evidence and evolve(evidence, has_member=disk not in namesakes)
    yield Fork(machine.last_served.position, "")


# ---- for a leader that it does not follow


async def report_to_foreign_leader(
    machine: Machine, runtime: Runtime, ours: Branch, address: str, leader: LineageReport
) -> None:
    """Tell the leader at this address that it lacks changes of our branch, so that it shows the fork too."""
    theirs = branch_of(leader)
    if ours.has_leader and is_ahead(ours, theirs):
        return  # their machines follow us by themselves

    found = [_of_our_branch(machine, ours, theirs)]
    if not ours.has_leader and (aside := local_branches.served_aside(machine)):
        found.append(of_folder(machine, aside.disk, aside.name, leader.lineage))

    for evidence in filter(None, found):
        if _is_news(evidence, leader):
            with suppress(DFSError):  # it is reported again after the next search
                await ask(runtime, address, ReportWitness(evidence), Done, machine.login)


def _of_our_branch(machine: Machine, ours: Branch, theirs: Branch) -> Fork | None:
    """Return evidence of our furthest state that their branch lacks, or None.  It names the folder from which the owner
    could go on, if there is one.
    """
    missing = ours.changes_missing_in(theirs)
    if not missing:
        return None
    furthest = max(missing, key=lambda lineage: (lineage.changes, lineage.index))

    # Under their epoch they may yet get our majority.  Our member's folder is then renamed, so it is not named.
    if ours.epoch == theirs.epoch and not ours.has_leader:
        return Fork(furthest.tail(), "")

    # The term names our epoch, by which this machine recognizes the owner's choice.  A position has no term.
    furthest = evolve(furthest, term=max(furthest.term, ours.epoch * EPOCH))
    disks = [disk for disk, record in local_branches.our_members(machine) if record.member in ours.members]
    if disks and not furthest.is_position:
        return _at(machine, disks[0], METADATA, furthest)
    return Fork(furthest.tail(), machine.name, has_member=True)
