"""Lets this machine's members start, after their folders have been compared by :mod:`dfs.serve.forks.rollback`."""

from collections.abc import Collection

from attrs import evolve

from dfs.metaserver.lineage_file import MemberLineage
from dfs.runtime.disk_names import METADATA
from dfs.serve.disk import Disk
from dfs.serve.forks import local_branches
from dfs.serve.forks.rollback import held_back, in_the_way, is_behind, lacks
from dfs.serve.machine import Machine
from dfs.serve.servers import Servers
from dfs.serve.stopwatches import Stopwatches

MOUNT_TIMEOUT = 10.0  # seconds for which a start waits for each further disk
AWAITS_MOUNTS = "waiting a moment for the missing disks, because the others hold another state than was last served"


class MemberStarts:
    """Decides which of this machine's members may start, and keeps that in ``Servers.cleared`` and
    ``Servers.held_back``.
    """

    def __init__(self, machine: Machine, servers: Servers) -> None:
        self._machine = machine
        self._servers = servers
        self._started_behind: dict[str, MemberLineage] = {}
        self._to_read: set[str] | None = None
        self._mounted = Stopwatches()

    def awaits_mounts(self, now: float) -> bool:
        """Whether the members must wait, because only the disks speak for another epoch than this machine has served
        last, and some disks are missing.  Those may have changes that the machine's memory had not noted yet.
        """
        machine = self._machine
        present = (disk.path for disk in machine.disks if disk.is_present)
        mounted_for = self._mounted.read(present, now)
        if machine.last_served.epoch in (None, machine.config.epoch) or machine.followed is not None:
            return False

        lineages = [disk.member_lineage for disk, _ in local_branches.our_members(machine)]
        if all(each is not None and lacks(each.logged, machine.last_served.position) for each in lineages):
            return False  # these are held back anyway, and the owner is told why

        is_one_missing = len(mounted_for) < len(machine.disks)
        return is_one_missing and any(seconds < MOUNT_TIMEOUT for seconds in mounted_for.values())

    def read_own_logs(self) -> bool:
        """Stop our members once, and have their logs read before they start again.  Returns whether that is done."""
        if self._to_read is None:
            self._to_read = {record.member for _, record in local_branches.our_members(self._machine)}
            self._servers.cleared -= self._to_read
        return not self._to_read

    def read_logs(self) -> bool:
        """Have the logs of the stopped members read, if the disks show several branches.  The file of a member's
        lineage is not exact enough to choose between those.  Returns False while that is worth a wait."""
        servers = self._servers
        if not local_branches.other_members(self._machine):
            return True

        servers.cleared &= {record.member for _, record in local_branches.our_members(self._machine)}
        stopped = [
            disk
            for disk, record in local_branches.all_members(self._machine)
            if servers.has_ended(record.member) and record.member not in servers.cleared
        ]
        unread = [disk for disk in stopped if not disk.read_log()]
        return not unread

    def clear(self, has_leader: bool) -> bool:
        """Allow the members to start, except those that were restored to an older state and could elect a leader with
        it.

        Returns False while it waits for a log to be read.
        """
        machine = self._machine
        servers = self._servers
        servers.has_leader = has_leader
        members = local_branches.our_members(machine)
        servers.cleared &= {record.member for _, record in members}
        self._started_behind = {
            name: lineage
            for name, lineage in self._started_behind.items()
            if name in servers.cleared or not servers.has_ended(name)
            if not has_leader and not servers.is_removed(name)
        }

        # A member that the config lists goes before one that may have been removed.
        waiting = [(disk, record) for disk, record in members if record.member not in servers.cleared]
        waiting.sort(key=lambda each: each[1].member not in machine.config.members)
        behind, unread = self._find_behind(members, waiting)

        servers.held_back = held_back(behind, self._started_behind)
        self._stop(members, in_the_way(behind, self._started_behind))
        for _, record in waiting:
            name = record.member
            may_start = name not in servers.held_back and name not in unread and record.recovery is None
            if may_start:
                servers.cleared.add(name)
                if name in behind:
                    self._started_behind[name] = behind[name]

        self._forget_logs_of_running(members, has_leader)
        return not unread

    def _stop(self, members: local_branches.Members, names: Collection[str]) -> None:
        """Stop these members, which were started although they are behind.  They then wait like any that is behind."""
        for disk, record in members:
            if record.member in names:
                self._servers.cleared.discard(record.member)
                disk.lineages.setdefault(METADATA, self._started_behind[record.member])  # its folder may be new

    def _find_behind(
        self, members: local_branches.Members, waiting: local_branches.Members
    ) -> tuple[dict[str, MemberLineage], set[str]]:
        """Return the waiting members that lack committed changes, and the members whose logs are still to be read."""
        known = [disk.member_lineage for disk, _ in members if disk.member_lineage is not None]
        if self._to_read:
            self._to_read &= {record.member for disk, record in members if not self._is_read(disk, record.member)}
        unread = set(self._to_read or ())

        behind = {}
        for disk, record in waiting:
            lineage = disk.member_lineage
            if record.member in unread or lineage is None:
                continue
            if not is_behind(lineage, self._machine.last_served.position, known):
                continue
            if self._is_read(disk, record.member):
                behind[record.member] = lineage
            else:
                unread.add(record.member)  # its log may have more than its file says
        return behind, unread

    def _forget_logs_of_running(self, members: local_branches.Members, has_leader: bool) -> None:
        """Mark what was read from the logs of the running members as out of date."""
        for disk, record in members:
            if self._servers.has_ended(record.member):
                continue
            disk.is_log_read = False
            read = disk.lineages.get(METADATA)
            if has_leader and read and read.logged != read.committed:
                disk.lineages[METADATA] = evolve(read, logged=read.committed)  # the leader may have dropped the end

    def _is_read(self, disk: Disk, member: str) -> bool:
        """Whether the member's log was read, or cannot be.  This asks for it once the member has stopped."""
        return disk.hangs or (self._servers.has_ended(member) and disk.read_log())
