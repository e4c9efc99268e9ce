"""Keeps the cluster in step with this machine's disks.

The steward is an ordinary client that is logged in as admin. In each round it compares what the cluster says with what
the disks say, and makes the requests that an operator would make. Each of them may be repeated, so it keeps no plan
and a crash loses nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from attrs import evolve, frozen
from twisted.internet.defer import Deferred

from dfs.client.admin.members import NoSuchMember
from dfs.client.admin.status import ask
from dfs.client.api import Client, connect
from dfs.client.errors import BadRequest, DFSError, Unavailable
from dfs.client.health import Health
from dfs.protocol.messages import Backups, GetStatus, Members, NodeChange, NodeInfo, RebalanceAction, Status
from dfs.protocol.redundancy import DEFAULT_COPIES, Scheme
from dfs.protocol.values import NodeState
from dfs.runtime.address import Address, parse_address
from dfs.runtime.errors import DeadlineExceeded
from dfs.runtime.interfaces import Runtime
from dfs.runtime.local_cluster import disk_of, is_metadata_disk
from dfs.runtime.timeout import deadline
from dfs.serve import labels, witnesses
from dfs.serve import members as plan
from dfs.serve.backups import BackupSchedule
from dfs.serve.copies import is_too_strict, next_scheme
from dfs.serve.disk import Disk
from dfs.serve.machine import Machine
from dfs.serve.metadata_disk import MetadataDisks, host_of_member
from dfs.serve.servers import Servers
from dfs.serve.sides import Sides
from dfs.serve.strays import Strays

PATIENCE, LAST_LOOK = 3.0, 0.5
BALANCE = 50
"""Per mille by which a disk may be fuller than the mean before its data spreads to a new one."""

MOST_UNAPPLIED = 2000
"""Entries of its log that a learner may still have to apply when it is promoted."""

LEAVING = (NodeState.DRAINING, NodeState.DRAINED)


@frozen
class View:
    """What the leader said in one round.

    :ivar is_adding: new disks of this machine have not registered yet, so the scheme may still change.
    :ivar is_settled: this machine had nothing left to do.
    """

    nodes: Mapping[str, NodeInfo]
    members: Members
    scheme: Scheme
    is_adding: bool
    is_settled: bool


def host_of(address: str) -> str:
    return parse_address(address).host


def _still_applying(status: dict[str, Any] | None) -> set[str]:
    """The members whose tables are far behind.  Raft knows only their logs, but as the leader they would serve nothing
    until they have applied those."""
    applied = {each["name"]: each["applied"] or 0 for each in status["meta"]} if status else {}
    goal = applied.get(status["leader"], 0) if status else 0
    return {name for name, index in applied.items() if index + MOST_UNAPPLIED < goal}


class Steward:
    """:param dead_after: seconds of silence after which a member counts as lost.

    :ivar status: the status document of the latest round, None if no member answered.
    :ivar view: of the latest round, None if there was no leader.
    """

    def __init__(
        self, machine: Machine, servers: Servers, runtime: Runtime, dead_after: float, tell: Callable[[str], None]
    ) -> None:
        self.status: dict[str, Any] | None = None
        self.view: View | None = None
        self._machine, self._servers, self._runtime, self._tell = machine, servers, runtime, tell
        self._dead_after = dead_after
        self._too_large: Scheme | None = None
        self._client: Client | None = None
        self._silent_since: dict[str, float] = {}
        self._alive_since: dict[str, float] = {}  # of disks that are absent here
        self._hinted: dict[str, str] = {}
        self._epoch = 0  # of the leader that this round works with
        self._pair: tuple[int, frozenset[str]] = 0, frozenset()  # an epoch and its only two members, if both are here
        self._led_at = runtime.reactor.seconds()
        self._has_grown = False
        self.sides = Sides(machine, servers, runtime, dead_after)
        self._strays = Strays(machine, runtime)
        self._backups = BackupSchedule(runtime, tell)
        self._metadata = MetadataDisks(machine, runtime.reactor.seconds, dead_after, tell)

    async def round(self) -> None:
        """Raises DFSError, after which the next round goes on."""
        machine = self._machine
        machine.find_address()
        self._hinted |= {name: host_of(address) for name, address in machine.peer_members.items()}
        members = {name: machine.peer_members.get(name, address) for name, address in machine.notes.members.items()}
        machine.note(members=machine.with_local_addresses(members))
        try:
            client = await self._connect()
            self.status = None
            self.status = status = await client.monitor.status()
            if status["leader"] is None:
                await self._follow_hints()
            self._epoch = machine.notes.epoch
            if await self.sides.meet(client, status):
                self._follow_members(status)
            else:
                status["leader"] = None  # that of another side
                await self.close()
            if status["leader"] is None or client is not await self._connect():
                self.view = None
                return
            if not self.has_pair or len(_able(status)) != 1:  # a member on a hanging disk keeps its leader in office
                self.wait_for_leader()
            self.view = await self._work(client, status)
        except DFSError:
            self.view, machine.is_led = None, False
            raise

    def lone_survivor(self) -> str:
        """The member that may go on alone without anybody's decision, or "".

        The cluster had just two members when it was last seen with a leader, both on this machine, and no change of
        members was under way.  So each has every acknowledged change, and the other can do nothing without this one.
        A new start cannot know that: the other may have gone on alone meanwhile."""
        if self.status is None or not self.has_pair:
            return ""
        answering = _able(self.status)
        return answering[0] if self.is_leaderless and len(answering) == 1 and answering[0] in self._pair[1] else ""

    @property
    def is_leaderless(self) -> bool:
        """Whether no leader was seen for so long that its members count as lost."""
        return bool(self._runtime.reactor.seconds() - self._led_at > self._dead_after)

    @property
    def too_old(self) -> list[str]:
        """The members that the others refuse because of their version, as of the latest round."""
        return [each["name"] for each in self.status["meta"] if each.get("too_old")] if self.status else []

    def wait_for_leader(self) -> None:
        """Begin the time anew for which the cluster must be without one."""
        self._led_at = self._runtime.reactor.seconds()

    @property
    def has_pair(self) -> bool:
        """Whether :meth:`lone_survivor` may name a member."""
        return bool(self._pair[1]) and self._pair[0] == self._machine.notes.epoch

    async def finish(self) -> None:
        """Before the members stop: remember how far the cluster has come."""
        reactor = self._runtime.reactor
        if self._client is not None and self.sides.served is not None:
            with suppress(DFSError, DeadlineExceeded):
                asking = Deferred.fromCoroutine(self._client.monitor.lineage())
                self.sides.served = await deadline(asking, LAST_LOOK, reactor)
        with suppress(DeadlineExceeded):  # the home folder may lie on a disk that hangs
            await deadline(Deferred.fromCoroutine(self.sides.remember(at_once=True)), PATIENCE, reactor)

    async def health(self, replication: int | None) -> Health:
        """Raises DFSError."""
        return await (await self._connect()).monitor.health(replication=replication)

    async def _connect(self) -> Client:
        login = self._machine.login
        if self._client is not None and self._client.login != login:
            await self.close()
        if self._client is None:
            self._client = connect(login.meta, runtime=self._runtime, patience=PATIENCE, login=login)
        return self._client

    async def close(self) -> None:
        client, self._client = self._client, None
        if client is not None:
            await client.close()

    # ---- where the members are

    async def _follow_hints(self) -> None:
        """When all machines have moved at once, only the user or the peers can say where the others are."""
        for address in self._machine.options.hints:
            with suppress(DFSError):
                member = (await ask(self._runtime, address, GetStatus(), Status, self._machine.login)).node
                self._hinted[member] = host_of(address)

    def _follow_members(self, status: dict[str, Any]) -> None:
        """A member is where the chunk server of its disk has registered with this leader.  An older registration may be
        of another machine, to which the disk was lent."""
        machine, former = self._machine, self._machine.notes.members
        listed = _addresses(status) if status["leader"] else former
        heard = (each for each in status["chunk_servers"] if each["free"] or each["disk"])
        hosts = {each["name"]: host_of(each["address"]) for each in heard if each["state"] == "alive"}
        members = {}
        for name, address in listed.items():
            registered = hosts.get(disk_of(name)) if status["leader"] else None
            if status["leader"] and is_metadata_disk(disk_of(name)):
                registered = host_of_member(name, self._hinted.get(name) or host_of(former.get(name, address)), hosts)
            if registered == self._hinted.get(name):
                self._hinted.pop(name, None)
            host = self._hinted.get(name) or registered or host_of(former.get(name, address))
            members[name] = str(Address(host, parse_address(address).port))
        members = machine.with_local_addresses(members)
        machine.note(members=members, is_founding=machine.notes.is_founding and status["leader"] is None)
        if status["leader"]:
            answering = {each["name"] for each in status["meta"] if each["role"] != "unreachable"}
            self._servers.follow_members(address for name, address in members.items() if name in answering)

    # ---- with a leader

    async def _work(self, client: Client, status: dict[str, Any]) -> View:
        machine = self._machine
        if (served := self.sides.served) is not None:
            await witnesses.report(machine, client, served)
            await self.sides.remember()
        listed, members = await client.operator.nodes(), await client.membership.members()
        nodes = {node.name: node for node in sorted(listed, key=lambda node: node.state is not NodeState.DEAD)}
        is_adding = bool(machine.new_disks())
        is_busy = is_adding
        while new := machine.new_disks():
            machine.adopt(new[0], nodes)
            self._has_grown |= new[0].path != machine.options.metadata
        for disk, record in machine.in_use():
            if not record.has_chunks:
                is_busy |= disk.saved is None and not disk.problem
                continue
            node = nodes.get(record.name)
            is_serving = node is not None and node.state is not NodeState.DEAD and _has_reported(node)
            is_here = node is not None and node.address == str(Address(machine.host, record.port))
            is_adding |= node is None and not disk.problem and not self._servers.last_words(record.name)
            is_busy |= not (is_serving and is_here) and not disk.problem and not self._servers.last_words(record.name)
        elsewhere = [node for node in nodes.values() if host_of(node.address) != machine.host]
        is_busy |= any(node.state is NodeState.ALIVE and not _has_reported(node) for node in elsewhere)
        self._metadata.check_room(status["files"], sum(node.chunks for node in listed))
        kept, twins = witnesses.kept(machine, served), witnesses.kept_twins(machine, served)
        report = labels.report(machine, self._metadata.too_small, kept, twins, self._servers.shortage)
        await client.monitor.report_disks(evolve(report, stray=await self._strays.find(nodes)))
        is_counted = not any(_may_be_gone(node, machine) for node in nodes.values())
        backups = None
        try:
            await self._forget_disks(client, listed, nodes)
            backups = await client.backups.state()
            scheme = await self._choose_scheme(client, nodes, backups, may_change=is_counted and not is_adding)
        except Unavailable:  # the metadata may be read-only, which ends when its members have moved to disks with room
            scheme, is_busy = await self._choose_scheme(client, nodes, backups, may_change=False), True
        if members.leader == members.node and not is_adding:
            is_busy |= await self._move_members(client, nodes, members)
        in_use = machine.in_use()  # a folder that is being set aside may be deleted in the next round
        is_busy |= any(disk.saved and disk.saved.member != own.member and not disk.problem for disk, own in in_use)
        if self._has_grown and not is_busy:
            await self._spread(client, nodes)
        if backups is not None and machine.is_local(members.leader or "") and not is_adding:
            self._backups.tend(machine.login, backups)
        return View(nodes, members, scheme, is_adding, not is_busy)

    def has_joined(self) -> None:
        self._has_grown = True

    async def _forget_disks(self, client: Client, listed: list[NodeInfo], nodes: Mapping[str, NodeInfo]) -> None:
        """The cluster forgets a replaced disk once all that it held has its copies elsewhere."""
        machine = self._machine
        absent, now = machine.absent(), self._runtime.reactor.seconds()
        alive = [name for name in absent if name in nodes and nodes[name].state is NodeState.ALIVE]
        self._alive_since = {name: self._alive_since.get(name, now) for name in alive}
        for name in absent:
            is_on_another_machine = now - self._alive_since.get(name, now) > self._dead_after
            if (name not in nodes and not is_metadata_disk(name)) or is_on_another_machine:
                machine.forget(name)
        for node in listed:
            is_replaced = node.name in absent and absent[node.name].is_replaced
            was_emptied = node.name in machine.notes.disks and nodes[node.name] is not node
            if (is_replaced or was_emptied) and node.state is NodeState.DEAD and not node.removing:
                await client.operator.change(f"{node.name}/{node.node}", NodeChange.REMOVE)

    async def _choose_scheme(
        self, client: Client, nodes: Mapping[str, NodeInfo], backups: Backups | None, may_change: bool
    ) -> Scheme:
        """Returns the cluster's default."""
        coding = await client.folders.coding()
        policy = next((each.policy for each in coding.policies if not each.folder), None)
        # Backups of the metadata are not files, and restored files are at no node yet.
        is_empty = not (backups.has_files if backups else any(node.chunks for node in nodes.values()))
        is_whole = all(node.state is NodeState.ALIVE for node in nodes.values())
        for each in coding.policies if may_change and is_whole else ():
            if each.policy and not each.policy.automatic and is_too_strict(each.policy, coding.machines):
                await client.folders.set_redundancy(each.folder, each.policy.scheme)
        scheme = next_scheme(policy, coding.machines, is_empty, is_whole) if may_change else None
        if policy is not None and scheme is not None and scheme.overhead > policy.scheme.overhead:
            scheme = await self._set_most_that_fits(client, policy.scheme, scheme)
        elif scheme is not None:
            await client.folders.set_redundancy("", scheme, automatic=True)
        if scheme is None:
            return policy.scheme if policy else Scheme.copies(DEFAULT_COPIES)
        if policy is not None and scheme != policy.scheme:
            self._tell(f"files now get {scheme} instead of {policy.scheme}, those that are stored too")
        return scheme

    async def _set_most_that_fits(self, client: Client, present: Scheme, wanted: Scheme) -> Scheme | None:
        """``wanted`` if the leader finds room for it, or else fewer copies that are still more than now."""
        for scheme in (wanted, *map(Scheme.copies, range(wanted.parity, present.parity + 1, -1))):
            with suppress(BadRequest):
                await client.folders.set_redundancy("", scheme, automatic=True)
                return scheme
        if self._too_large != wanted:
            self._too_large = wanted
            self._tell(f"files keep {present}, because the disks have too little room for {wanted}; add a disk")
        return None

    async def _spread(self, client: Client, nodes: Mapping[str, NodeInfo]) -> None:
        """Let stored data move to a new disk. Rebalancing yields to clients and to healing."""
        state = await client.operator.rebalance(RebalanceAction.LOOK)
        if not (state.running or state.paused) and any(node.chunks for node in nodes.values()):
            await client.operator.rebalance(RebalanceAction.START, BALANCE)
        self._has_grown = False

    async def _move_members(self, client: Client, nodes: Mapping[str, NodeInfo], members: Members) -> bool:
        """Take the next step if it is this machine's. Returns whether there is one."""
        machine, now = self._machine, self._runtime.reactor.seconds()
        silent = [member.name for member in members.members if not member.alive]
        too_old = self.too_old  # such a member runs, and counts again once it is upgraded
        self._silent_since = {name: now if name in too_old else self._silent_since.get(name, now) for name in silent}
        applying = _still_applying(self.status)
        seats = [
            plan.Seat(
                each.name, each.voter, each.caught_up and each.name not in applying,
                None if each.alive else now - self._silent_since[each.name],
            )
            for each in members.members
        ]  # fmt: skip
        places = {name: _place(node) for name, node in nodes.items()}
        for _, own in machine.in_use():  # a disk that could not register is not one that was forgotten
            if own.has_chunks:
                places.setdefault(own.name, plan.Place(machine.host, is_alive=False))
        places |= self._metadata.places(places, members)
        prepared = {own.name for _, own in machine.in_use() if own.member and own.member_epoch == self._epoch}
        step = plan.next_step(places, seats, self._dead_after, prepared) or self._without_a_folder(seats)
        names = frozenset(member.name for member in members.members)
        is_pair = step is None and [seat.is_voter and machine.is_local(seat.name) for seat in seats] == [True, True]
        self._pair = self._epoch, names if is_pair else frozenset()
        for disk in machine.disks:
            if self._epoch != machine.notes.epoch:  # the machine has followed another side during this round
                return True
            if (record := disk.record) is None or record.is_retired:
                continue
            if record.member in self._servers.dismissed:
                self._set_aside(disk, record.member)
            elif record.member in names and machine.is_of_our_side(record):
                disk.record = evolve(record, member_epoch=self._epoch)
            elif step == plan.Add(record.name) and (not record.member or record.member_epoch == self._epoch):
                await self._add_member(client, disk)
            elif record.member and self.sides.may_drop(disk, record):
                await self._drop_member(client, disk, record.member)
        if self._epoch == machine.notes.epoch:
            self._metadata.let_go(members)
        if isinstance(step, plan.Promote) and machine.is_local(members.node):
            await client.membership.promote(step.member)
        elif isinstance(step, plan.Remove):
            knows_best = is_metadata_disk(disk_of(step.member)) and machine.is_local(step.member)
            knows_best |= step == self._without_a_folder(seats)
            if machine.is_local(members.node) or knows_best:
                await client.membership.remove(step.member)
                self._tell(f"the metadata member on {disk_of(step.member)} is no longer needed")
        elif step is None and await self._metadata.lead(client, members):
            return True
        return step is not None or not self._servers.dismissed.isdisjoint(each.member for _, each in machine.in_use())

    def _without_a_folder(self, seats: list[plan.Seat]) -> plan.Remove | None:
        """A member whose disk is here without it, as after that disk was put back, will never answer."""
        here = {record.name: record.member for disk, record in self._machine.in_use() if disk.is_present}
        lost = (seat.name for seat in seats if (seat.silent_for or 0) > self._dead_after)
        return next((plan.Remove(name) for name in lost if here.get(disk_of(name), name) != name), None)

    async def _add_member(self, client: Client, disk: Disk) -> None:
        assert disk.record is not None
        record = disk.record
        if not record.member:
            if disk.saved is not None and not disk.saved.member:  # or the new one would get the former one's folder
                self._machine.add_member(disk)
                self._metadata.note_new_member(record.name)
        elif disk.saved is not None and disk.saved.member == record.member:
            try:
                await client.membership.let_in(record.member, str(Address(self._machine.host, record.member_port)))
            except BadRequest:  # the name was used before, or the address is another member's
                await self._drop_member(client, disk, record.member)
                if disk.record.member_number % 10 == 0:
                    raise

    async def _drop_member(self, client: Client, disk: Disk, name: str) -> None:
        """Its folder is set aside only after the cluster has confirmed that it is no member."""
        with suppress(NoSuchMember):
            await client.membership.remove(name)
        if self._epoch == self._machine.notes.epoch:
            self._servers.dismissed.add(name)
            self._set_aside(disk, name)

    def _set_aside(self, disk: Disk, name: str) -> None:
        """It closes its tables first."""
        if self._servers.has_ended(name):
            self._servers.dismissed.discard(name)
            if disk.record is not None and disk.record.member == name:
                self._machine.drop_member(disk)


def _addresses(status: dict[str, Any]) -> dict[str, str]:
    """A member that is catching up may name former members, whose address it lacks."""
    return {member["name"]: member["address"] for member in status["meta"] if member["address"]}


def _able(status: dict[str, Any]) -> list[str]:
    """The members that answer, and whose disks have not failed."""
    answering = [each for each in status["meta"] if each["role"] != "unreachable"]
    return [each["name"] for each in answering if not each["disk"] or each["disk"]["state"] != "failed"]


def _has_reported(node: NodeInfo) -> bool:
    """After a restart the leader calls every recorded disk alive, but knows its space only from its first heartbeat."""
    return node.total > 0


def _may_be_gone(node: NodeInfo, machine: Machine) -> bool:
    """The leader counts a disk until it is dead, for a while also beside its replacement."""
    if node.state is NodeState.ALIVE:
        return node.name in machine.absent()
    return node.state in (NodeState.SUSPECT, NodeState.MAINTENANCE)


def _place(node: NodeInfo) -> plan.Place:
    return plan.Place(
        host_of(node.address),
        is_alive=node.state in (NodeState.ALIVE, *LEAVING),
        is_leaving=node.removing or node.state in LEAVING,
        is_excused=node.state is NodeState.MAINTENANCE,
        fullness=node.fullness,
    )
