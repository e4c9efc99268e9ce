"""What `dfs serve` logs when its cluster has no leader: the cause, and what the owner can do."""

from __future__ import annotations

import shlex

from attrs import evolve, frozen

from dfs.raft.survivor import epoch_of
from dfs.runtime.address import parse_address
from dfs.runtime.local_cluster import METADATA, disk_of, machine_of
from dfs.serve import local_branches
from dfs.serve.disk import Disk
from dfs.serve.lost_tables import LostTables
from dfs.serve.machine import Machine
from dfs.serve.reconciler import Reconciler
from dfs.serve.servers import Servers


@frozen
class Outage:
    """:ivar may_pass: the message only asks for patience.  Another one may follow it.
    :ivar is_fork: the owner has to choose between two branches.
    """

    message: str
    may_pass: bool = False
    is_fork: bool = False


class Diagnosis:
    """Finds the cause in the state of one moment.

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
        self._answering = reconciler.status.answering if reconciler.status else set()

    def outage(self) -> Outage:
        """That of the first cause which holds."""
        causes = (
            self._full_disks,
            self._too_old,
            self._interrupted_recovery,
            self._rolled_back,
            self._foreign_branch,
            self._parted,
            self._irreplaceable_tables,
            self._metadata_left_out,
            self._half_of_a_pair,
            self._still_opening,
            self._tables_being_replaced,
            self._no_tables,
        )
        for cause in causes:
            if (found := cause()) is not None:
                return found

        if not self._missing:
            return Outage("the metadata members find no leader: check the free space of their disks, and the firewall")
        advice = f"Bring the members back; or, if they are lost for good, go on without them: {self._recover()}"
        return self._too_few(advice)

    # ---- what the causes share

    @property
    def _silent_disks(self) -> list[Disk]:
        """Those here whose member does not answer."""
        in_use = self._machine.in_use()
        return [disk for disk, record in in_use if record.member and record.member not in self._answering]

    @property
    def _missing(self) -> list[str]:
        """The members that do not answer, as the owner knows them."""
        config = self._machine.config
        found = []
        for name, address in config.members.items():
            if name not in self._answering:
                known = config.disks.get(disk_of(name))
                found.append(f"{known.path} here" if known else f"{disk_of(name)} at {address}")
        return found

    def _would_be_a_majority(self, disks: list[Disk]) -> bool:
        return bool(disks) and 2 * (len(self._answering) + len(disks)) > len(self._machine.config.members)

    def _recover(self, *flags: str) -> str:
        return shlex.join(["dfs", "serve", "--recover", *flags, *self._machine.options.words])

    def _with_preview(self, cause: str, advice: str) -> Outage:
        """The message offers --read-only too, if a member is here."""
        preview = ""
        if any(record.member for _, record in self._machine.in_use()):
            command = shlex.join(["dfs", "serve", "--read-only", *self._machine.options.words])
            preview = f"`{command}` shows the files meanwhile, and changes nothing. "
        return Outage(f"nothing is served, because {cause}. {preview}{advice}")

    def _too_few(self, advice: str) -> Outage:
        return self._with_preview(f"too few metadata members answer. Missing: {', '.join(self._missing)}", advice)

    # ---- the causes

    def _full_disks(self) -> Outage | None:
        full = [disk for disk in self._silent_disks if disk.contents and disk.contents.is_full]
        if not self._would_be_a_majority(full) or self._servers.held_back:
            return None
        paths = ", ".join(disk.path for disk in full)
        return Outage(
            f"nothing is served, because the metadata cannot be written on a full disk: {paths}. "
            "Remove what other programs have stored there, and the service goes on by itself"
        )

    def _too_old(self) -> Outage | None:
        status = self._reconciler.status
        if status is None or not status.too_old:
            return None
        where = ", ".join(dict.fromkeys(machine_of(disk_of(name)) for name in status.too_old))
        return Outage(f"nothing is served, because dfs is too old on {where}: stop it there, upgrade it, and start it")

    def _interrupted_recovery(self) -> Outage | None:
        """Only 0.4.0 has left a disk so."""
        for disk, record in self._machine.in_use():
            if record.recovery and record.recovery.continues is None:
                return self._with_preview(
                    f"a recovery on {disk.path} was interrupted, and the other members may have gone on since",
                    f"Bring the members back; or, if they are lost for good, run it again: {self._recover()}",
                )
        return None

    def _rolled_back(self) -> Outage | None:
        if not self._servers.held_back:
            return None
        absent = ", ".join(known.path for known in self._machine.absent().values()) or "its other disks"
        return self._with_preview(
            "the cluster has gone on without these disks, and they hold an old state",
            f"Mount {absent}; or, if that is lost for good, go back to the old state: {self._recover()}",
        )

    def _foreign_branch(self) -> Outage | None:
        machine = self._machine
        leaders = self._reconciler.branches.foreign_leaders
        recovered = [address for address, leader in leaders.items() if epoch_of(leader.term) != machine.config.epoch]
        if not recovered:
            return None

        host = parse_address(recovered[0]).host
        advice = f"To keep what {host} serves, type what `dfs status` prints there."
        with_state = [disk for disk, _ in local_branches.our_members(machine) if _has_applied(disk)]
        for disk in with_state[:1]:
            command = self._recover("--from", f"{disk.path}/{METADATA}")
            advice += f" To go on from this machine's state instead: {command}"
        cause = f"the cluster's history has forked: {host} serves a state that lacks changes which this machine has"
        return evolve(self._with_preview(cause, advice), is_fork=True)

    def _parted(self) -> Outage | None:
        if not self._reconciler.branches.have_parted:
            return None
        return self._with_preview(
            "disks were put back to an older state, and the metadata members cannot go on together",
            f"Bring missing members back; or go on from the newest state: {self._recover()}",
        )

    def _irreplaceable_tables(self) -> Outage | None:
        if not (obstacle := self._lost_tables.obstacle):
            return None
        return Outage(
            f"nothing is served, because the tables of all members are damaged and cannot be replaced: {obstacle}. "
            f"To go on, perhaps without the latest changes: {self._recover()}"
        )

    def _metadata_left_out(self) -> Outage | None:
        if not (left_out := self._machine.left_out()):
            return None
        flag = shlex.join(["--metadata", left_out[0]])
        return self._too_few(f"Start with {flag} again; or go on without it: {self._recover()}")

    def _half_of_a_pair(self) -> Outage | None:
        if len(self._missing) != 1 or not self._answering or not self._reconciler.has_pair:
            return None
        (missing,) = self._missing
        return Outage(f"nothing is served, because {missing} does not answer; the cluster will soon go on without it")

    def _still_opening(self) -> Outage | None:
        opening = [
            disk
            for disk in self._silent_disks
            if disk.is_present and disk.record and not self._servers.has_ended(disk.record.member)
        ]
        if not self._is_starting or not self._would_be_a_majority(opening):
            return None
        paths = ", ".join(disk.path for disk in opening)
        return Outage(
            f"nothing is served yet, because the metadata on {paths} is still being opened. "
            "After an upgrade that can take minutes; if it takes longer, check whether a disk hangs",
            may_pass=True,
        )

    def _tables_being_replaced(self) -> Outage | None:
        if not self._lost_tables.is_at_work:
            return None
        return Outage("nothing is served yet, because damaged tables are being checked or replaced", may_pass=True)

    def _no_tables(self) -> Outage | None:
        status = self._reconciler.status
        if self._missing or status is None or status.applied or not status.term:
            return None
        return Outage(
            f"nothing is served, because the tables of all members are damaged. Load their backup: {self._recover()}"
        )


def _has_applied(disk: Disk) -> bool:
    """Whether a recovery could go on from its member.  One whose folder was lost starts empty."""
    return disk.member_lineage is not None and disk.member_lineage.logged.has_runs
