"""Finds the branches of the cluster's history that this machine's own disks hold.

A disk with a member of another branch keeps that branch's config, and so the names and addresses of its members.
"""

from collections.abc import Mapping

from attrs import frozen

from dfs.metaserver.lineage_file import MemberLineage
from dfs.protocol.lineage import Lineage, Order, compare
from dfs.protocol.messages import LineageReport
from dfs.runtime.disk_names import METADATA
from dfs.serve.branches import Branch, newly_followed
from dfs.serve.disk import Disk
from dfs.serve.forks.leaders import Observation
from dfs.serve.machine import Machine
from dfs.serve.record import DiskRecord, MachineConfig

type Members = list[tuple[Disk, DiskRecord]]


@frozen
class AsideFolder:
    """A former member's folder that is set aside on a disk, and what that member had committed."""

    disk: Disk
    name: str
    lineage: Lineage


def all_members(machine: Machine) -> Members:
    """The disks in use that have a member."""
    return [(disk, record) for disk, record in machine.in_use() if record.member and disk.saved]


def our_members(machine: Machine) -> Members:
    return [(disk, record) for disk, record in all_members(machine) if machine.is_on_our_branch(record)]


def other_members(machine: Machine) -> Members:
    return [(disk, record) for disk, record in all_members(machine) if not machine.is_on_our_branch(record)]


def ours(machine: Machine) -> Branch:
    """Describe the branch that this machine follows, without asking any member."""
    on_disks = _branch(machine, machine.config, our_members(machine))
    if machine.followed is None or machine.last_served.epoch == on_disks.epoch:
        return on_disks
    return newly_followed(on_disks, machine.followed)


def others(machine: Machine) -> tuple[Branch, ...]:
    """Describe the other branches on this machine's disks.  There are none until the logs of their members have been
    read.
    """
    members = other_members(machine)
    if not all(disk.is_log_read for disk, _ in members):
        return ()

    found = []
    for epoch in sorted({record.member_epoch for _, record in members if record.config.epoch == record.member_epoch}):
        own = [(disk, record) for disk, record in members if record.member_epoch == epoch]
        configs = (record.config for _, record in own if record.config.epoch == epoch)
        found.append(_branch(machine, max(configs, key=lambda config: config.revision), own))
    return tuple(found)


def served_aside(machine: Machine) -> AsideFolder | None:
    """Return the furthest set-aside folder of the history that this machine has served last, if that was in another
    epoch and our members lack the folder's changes.

    When disks are put back to before a recovery, the folder that it went on from may be all that is left of it.
    """
    memory = machine.last_served
    if memory.epoch in (None, machine.config.epoch):
        return None

    folders = [
        AsideFolder(disk, name, member.committed)
        for disk, _ in machine.in_use()
        for name, member in disk.lineages.items()
        if name != METADATA and member is not None
    ]
    followed = ours(machine)
    served = (each for each in folders if compare(memory.position, each.lineage) is not Order.FORKED)
    lacking = (each for each in served if not followed.has_changes_of(each.lineage))
    return max(lacking, key=lambda each: each.lineage.changes, default=None)


def _branch(machine: Machine, config: MachineConfig, members: Members) -> Branch:
    lineages = [disk.member_lineage for disk, _ in members if disk.member_lineage is not None]
    if machine.last_served.epoch == config.epoch:
        position = machine.last_served.position
        lineages.append(MemberLineage(position, position))

    present = {record.member for disk, record in members if disk.is_present and record.recovery is None}
    has_majority = 2 * len(present & config.members.keys()) > len(config.members)
    return Branch(config.epoch, config.members, tuple(lineages), has_majority=has_majority)


def observe(machine: Machine, reports: Mapping[str, LineageReport], is_overdue: bool) -> Observation:
    """Combine the members' reports with the branches on the disks, for :func:`dfs.serve.forks.leaders.decide`."""
    own_members = {
        record.member: disk.member_lineage.committed if disk.member_lineage else None
        for disk, record in our_members(machine)
    }
    aside = served_aside(machine)
    return Observation(
        local=ours(machine),
        other_local=others(machine),
        own_members=own_members,
        reports=reports,
        last_epoch=machine.last_served.epoch,
        last_position=machine.last_served.position,
        is_overdue=is_overdue,
        served_aside=aside.lineage if aside else None,
    )
