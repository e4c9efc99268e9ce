"""Finds out why the cluster has no leader.  The message for each cause is in :mod:`dfs.health.outages`."""

from collections.abc import Iterable

from attrs import evolve

from dfs.protocol.lineage import supersedes
from dfs.protocol.messages import OutageCause as Cause
from dfs.protocol.messages import ServeOutage
from dfs.raft.survivor import epoch_of
from dfs.runtime.address import parse_address
from dfs.runtime.disk_names import METADATA, disk_of, machine_of
from dfs.serve import labels
from dfs.serve.disk import Disk
from dfs.serve.forks import local_branches
from dfs.serve.machine import Machine
from dfs.serve.reconciler import Reconciler
from dfs.serve.recovery.lost_tables import LostTables
from dfs.serve.servers import Servers


class Diagnosis:
    """Finds the cause of an outage from the present state of the disks, the servers and the members.

    :param is_starting: the machine has not served since its start.
    """

    def __init__(
        self, machine: Machine, servers: Servers, reconciler: Reconciler, lost_tables: LostTables, is_starting: bool
    ) -> None:
        self._machine = machine
        self._servers = servers
        self._reconciler = reconciler
        self._lost_tables = lost_tables
        self._is_starting = is_starting
        status = reconciler.status
        self._answering = status.answering if status else set()
        if status and reconciler.has_pair and len(status.working) == 1:
            self._answering = set(status.working)  # the other may still answer, from a disk that hangs
        self._silent = [name for name in machine.config.members if name not in self._answering]

    def outage(self) -> ServeOutage:
        """Try the possible causes in order, and describe the first one that holds."""
        causes = (
            self._full_disks,
            self._too_old,
            self._interrupted_recovery,
            self._old_state,
            self._foreign_branch,
            self._parted,
            self._irreplaceable_tables,
            self._metadata_left_out,
            self._half_of_a_pair,
            self._no_address,
            self._still_opening,
            self._tables_being_replaced,
            self._no_tables,
            self._failed_start,
        )
        for cause in causes:
            if (found := cause()) is not None:
                return found
        return self._outage(Cause.MISSING_MEMBERS if self._silent else Cause.NO_ELECTION)

    # ---- what the causes share

    def _outage(self, cause: Cause, places: Iterable[str] = (), needs_proof: bool = False) -> ServeOutage:
        """Describe an outage with this cause, the silent members, and a member from which a recovery could start.

        :param needs_proof: name as the base of a recovery only a member that is known to have applied something.
        """
        machine = self._machine
        is_base = _has_state if needs_proof else _may_have_state
        with_state = (disk for disk, _ in local_branches.our_members(machine) if is_base(disk))
        return evolve(
            labels.outage(machine, cause, places, self._exits()),
            missing=labels.texts(self._place_of(name) for name in self._silent if not self._is_replaced(name)),
            base=labels.text(next((f"{disk.path}/{METADATA}" for disk in with_state), "")),
            answering=len(machine.config.members) - len(self._silent),
            members=len(machine.config.members),
        )

    def _exits(self) -> list[str]:
        """Return a message for each member that has ended although its disk is present."""
        servers = self._servers
        return [
            f"The metadata server on {disk.path} has ended: {message}"
            for disk, record in self._machine.in_use()
            if disk.is_present and (message := servers.failure(record.member) or servers.exit_message(record.member))
        ]

    def _is_replaced(self, member: str) -> bool:
        """Whether a member's disk is here and has another member, as after a recovery.  Nobody can bring it back."""
        return any(
            record.name == disk_of(member) and disk.is_present and record.member not in ("", member)
            for disk, record in self._machine.in_use()
        )

    def _here(self, path: str) -> str:
        return f"{path} on {self._machine.name}"

    def _place_of(self, member: str) -> str:
        """Name a member's place for the owner: its disk, or its whole machine if no member there answers."""
        config = self._machine.config
        disk = disk_of(member)
        if disk in config.disks:
            return self._here(config.disks[disk].path)

        status = self._reconciler.status
        label = status.labels.get(disk) if status else None
        machine = (label and label.machine) or machine_of(disk)
        hosts = {name: parse_address(address).host for name, address in config.members.items()}
        if not any(hosts.get(name) == hosts[member] for name in self._answering):
            return f"the machine {machine} ({hosts[member]})"
        return f"{label.path if label else f'the disk {disk}'} on {machine}"

    def _away(self) -> tuple[str, ...]:
        """The disks here that are not in use, and the silent members of other machines."""
        machine = self._machine
        absent = (self._here(known.path) for known in machine.absent().values() if not known.is_replaced)
        elsewhere = (self._place_of(name) for name in self._silent if not machine.is_local(name))
        return labels.texts((*absent, *elsewhere))

    @property
    def _silent_disks(self) -> list[Disk]:
        """The disks of this machine whose member does not answer.  A former member does not count."""
        return [disk for disk, record in self._machine.in_use() if record.member in self._silent]

    @property
    def _failing_disks(self) -> list[Disk]:
        """The disks that are present, and whose member cannot start."""
        present = (disk for disk in self._silent_disks if disk.is_present)
        return [disk for disk in present if disk.record and self._servers.failure(disk.record.member)]

    def _would_be_a_majority(self, disks: list[Disk]) -> bool:
        return bool(disks) and 2 * (len(self._answering) + len(disks)) > len(self._machine.config.members)

    # ---- the causes

    def _full_disks(self) -> ServeOutage | None:
        full = [disk for disk in self._silent_disks if disk.contents and disk.contents.is_full]
        if not self._would_be_a_majority(full) or self._servers.held_back:
            return None
        return self._outage(Cause.FULL_DISKS, (self._here(disk.path) for disk in full))

    def _too_old(self) -> ServeOutage | None:
        status = self._reconciler.status
        if status is None or not status.too_old:
            return None
        return self._outage(Cause.TOO_OLD, (machine_of(disk_of(name)) for name in status.too_old))

    def _interrupted_recovery(self) -> ServeOutage | None:
        """Find a disk on which a --recover was interrupted.  Only release 0.4.0 left disks in that state."""
        for disk, record in self._machine.in_use():
            if record.recovery and record.recovery.continues is None:
                return evolve(self._outage(Cause.INTERRUPTED_RECOVERY, [self._here(disk.path)]), missing=self._away())
        return None

    def _old_state(self) -> ServeOutage | None:
        if not self._servers.held_back:
            return None
        return evolve(self._outage(Cause.OLD_STATE), missing=self._away())

    def _foreign_branch(self) -> ServeOutage | None:
        for address, leader in self._reconciler.branches.foreign_leaders.items():
            if epoch_of(leader.term) != self._machine.config.epoch:
                outage = self._outage(Cause.FORKED, [parse_address(address).host], needs_proof=True)
                aside = local_branches.served_aside(self._machine)
                if aside is None or supersedes(leader.lineage, aside.lineage):
                    return outage
                return evolve(outage, base=labels.text(f"{aside.disk.path}/{aside.name}"))
        return None

    def _parted(self) -> ServeOutage | None:
        if not self._reconciler.branches.have_parted:
            return None
        return evolve(self._outage(Cause.PARTED), missing=self._away())

    def _irreplaceable_tables(self) -> ServeOutage | None:
        if not (obstacle := self._lost_tables.obstacle):
            return None
        return evolve(self._outage(Cause.DAMAGED_TABLES), missing=self._away(), notes=labels.messages([obstacle]))

    def _metadata_left_out(self) -> ServeOutage | None:
        left_out = self._machine.left_out()
        return self._outage(Cause.METADATA_LEFT_OUT, left_out) if left_out else None

    def _half_of_a_pair(self) -> ServeOutage | None:
        if len(self._silent) != 1 or not any(map(self._reconciler.may_go_on_alone, self._answering)):
            return None
        for disk, record in self._machine.in_use():
            if record.member in self._answering and disk.problem and disk.contents and disk.contents.is_full:
                return self._outage(Cause.FULL_DISKS, [self._here(disk.path)])  # a failover must be saved there
        return self._outage(Cause.FAILOVER)

    def _no_address(self) -> ServeOutage | None:
        """Find that a lost address keeps this machine from a majority.  Without that of --address no server is reached.
        Without the advertised one, only those of other machines are not.
        """
        machine = self._machine
        elsewhere = {name for name in machine.config.members if not machine.is_local(name)}
        is_cut_off = elsewhere.isdisjoint(self._answering) and self._still_opening() is None
        would_serve = 2 * (len(self._answering) + len(elsewhere)) > len(machine.config.members)

        if not machine.lost_address:
            return None
        if machine.lost_address == machine.options.address:  # the disks are not missing, and a recovery cannot help
            return evolve(self._outage(Cause.NO_ADDRESS, [machine.lost_address]), missing=())
        return self._outage(Cause.NO_ADDRESS, [machine.lost_address]) if is_cut_off and would_serve else None

    def _still_opening(self) -> ServeOutage | None:
        opening = [
            disk
            for disk in self._silent_disks
            if disk.is_present and disk.record and not self._servers.has_ended(disk.record.member)
        ]
        opening = [disk for disk in opening if disk not in self._failing_disks]  # they are only being tried again
        if not self._is_starting or not self._would_be_a_majority(opening):
            return None
        return self._outage(Cause.OPENING, (disk.path for disk in opening))

    def _tables_being_replaced(self) -> ServeOutage | None:
        return self._outage(Cause.REPLACING_TABLES) if self._lost_tables.is_at_work else None

    def _no_tables(self) -> ServeOutage | None:
        status = self._reconciler.status
        if self._silent or status is None or status.applied or not status.term:
            return None
        return self._outage(Cause.DAMAGED_TABLES)

    def _failed_start(self) -> ServeOutage | None:
        if not (failing := self._failing_disks):
            return None
        cause = Cause.READ_ONLY_MOUNTS if all(disk.is_read_only for disk in failing) else Cause.FAILED_START
        outage = self._outage(cause, (self._here(disk.path) for disk in failing))
        members = {disk.record.member for disk in failing if disk.record}
        away = (name for name in self._silent if name not in members and not self._is_replaced(name))
        return evolve(outage, missing=labels.texts(map(self._place_of, away)))


def _has_state(disk: Disk) -> bool:
    """Whether the disk's member is known to hold state that a recovery could go on from.  One whose folder was lost
    starts empty.
    """
    return disk.is_present and disk.member_lineage is not None and disk.member_lineage.logged.has_runs


def _may_have_state(disk: Disk) -> bool:
    return _has_state(disk) or (disk.is_present and disk.member_lineage is None)
