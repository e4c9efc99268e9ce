"""Keeps the cluster in step with this machine's disks.

The reconciler is an ordinary client that is logged in as admin.  Each round has three steps.  It observes what the
cluster and the disks say, has :mod:`dfs.serve.plan` decide, and has :mod:`dfs.serve.actions` carry that out.  Before
that, :mod:`dfs.serve.forks.branch_tracker` makes sure that the leader is of the branch that this machine follows.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from math import inf

from attrs import evolve, frozen
from twisted.internet.defer import Deferred

from dfs.client.admin.status import ask
from dfs.client.api import Client, connect
from dfs.client.errors import DFSError, Unavailable
from dfs.health import Health
from dfs.protocol.messages import Backups, GetStatus, LineageReport, Members, NodeInfo, Status
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import NodeState
from dfs.runtime.disk_names import disk_of
from dfs.runtime.errors import DeadlineExceeded
from dfs.runtime.interfaces import Runtime
from dfs.runtime.timeout import deadline
from dfs.serve import labels
from dfs.serve.actions import Actor
from dfs.serve.cluster_status import ClusterStatus, status_of
from dfs.serve.forks import fork_evidence, set_aside
from dfs.serve.forks.branch_tracker import BranchTracker
from dfs.serve.forks.split_brain import SplitBrainSearch
from dfs.serve.index_memory import IndexMemory
from dfs.serve.machine import Machine
from dfs.serve.member_addresses import hint_from_leader, locate
from dfs.serve.members import DiskView, MemberView
from dfs.serve.metadata_backups import BackupSchedule
from dfs.serve.metadata_disk import MetadataDisks, why_no_vote
from dfs.serve.plan import (
    AbsentDisk,
    LocalDisk,
    Namesake,
    Observation,
    data_disk_views,
    has_reported,
    host_of,
    make_plan,
    nodes_by_name,
)
from dfs.serve.servers import Servers
from dfs.serve.stopwatches import Stopwatches

REQUEST_TIMEOUT = 3.0
LAST_REQUEST_TIMEOUT = 0.5  # while `dfs serve` stops
CONFIRM_TIMEOUT = 0.5  # after which a round asks all members

SILENT_STATES = (NodeState.SUSPECT, NodeState.DEAD)

MAX_UNAPPLIED = 2000
"""Entries of its log that a learner may still have to apply when it is promoted."""

REMOVAL_TIMEOUT = 5.0
"""Seconds in which a removed member may apply its removal and end by itself.  Only then can its folder be deleted."""


@frozen
class View:
    """The state of the cluster after a round in which it had a leader.  See :class:`dfs.serve.plan.Plan` for the last
    two.
    """

    nodes: Mapping[str, NodeInfo]
    members: Members
    scheme: Scheme
    is_adding: bool
    is_settled: bool


@frozen
class Pair:
    """The members of a cluster that has only two, both on this machine, and when that was seen."""

    epoch: int
    members: frozenset[str]
    seen_at: float


class Reconciler:
    """Runs the rounds that keep the cluster's disks, members and redundancy in step with this machine.

    :param dead_after: seconds of silence after which a member counts as lost.

    :ivar status: of the latest round, None if no member answered.
    :ivar view: of the latest round, None if there was no leader.
    """

    def __init__(
        self, machine: Machine, servers: Servers, runtime: Runtime, dead_after: float, log: Callable[[str], None]
    ) -> None:
        self.status: ClusterStatus | None = None
        self.view: View | None = None
        self.branches = BranchTracker(machine, servers, runtime, dead_after)
        self._machine = machine
        self._servers = servers
        self._runtime = runtime
        self._dead_after = dead_after
        self._metadata = MetadataDisks(machine, runtime.reactor.seconds, dead_after, log)
        self._actor = Actor(machine, servers, self._metadata, log)
        self._split_brain = SplitBrainSearch(machine, runtime, self.branches.search.add_addresses)
        self._backups = BackupSchedule(runtime, log)
        self._index_memory = IndexMemory(machine.options.index_memory)

        self._client: Client | None = None
        self._hints: Mapping[str, str] = {}  # hosts, by member
        self._pair: Pair | None = None
        self._led_at = self._now()
        self._silent_members = Stopwatches()
        self._living_disks = Stopwatches()
        self._observed_term = 0
        self._unlisted_members = Stopwatches()
        self._absent_but_alive = Stopwatches()
        self._namesakes = Stopwatches()

    def _now(self) -> float:
        return float(self._runtime.reactor.seconds())

    async def round(self) -> None:
        """Observe, decide and act once.  Raises DFSError, after which the next round goes on."""
        try:
            self.view = await self._round()
        except DFSError:
            self.view = None
            self.branches.lose_leader()
            raise

    async def _round(self) -> View | None:
        await self._machine.look_up_members()
        self._follow_peers()
        client = await self._connect()
        self.status = None
        try:
            self.status = status = status_of(await client.monitor.look_at_members())
        except Unavailable:  # none of our members answers, but another branch may
            nobody = ClusterStatus.of_nobody(self._machine.config.epoch)
            if await self.branches.meet(client, nobody):
                self._follow_members(nobody)
            raise
        self._servers.note_serving((*status.answering, *status.gateways))
        if status.leader is None:
            await self._ask_hinted_members()

        if not await self.branches.meet(client, status):
            self.status = evolve(status, leader=None)  # it is that of another branch
            await self.close()
            return None
        self._follow_members(status)
        served = self.branches.served
        if status.leader is None or served is None or client is not await self._connect():
            return None

        # A member on a hanging disk keeps its leader in office, which must not keep the other from going on alone.
        if not self.has_pair or len(status.working) != 1:
            self.wait_for_leader()
        return await self._reconcile(client, status, served)

    async def _reconcile(self, client: Client, status: ClusterStatus, served: LineageReport) -> View:
        machine = self._machine
        begun = self._now()
        await fork_evidence.report_to_own_leader(machine, client, served)
        await self.branches.remember()
        set_aside.discard_removed_members(machine, served)

        seen = await self._observe(client, status)
        heard = (node for node in seen.listed if node.state not in SILENT_STATES and has_reported(node))
        self._servers.note_serving(node.name for node in heard)
        await self._report_disks(client, seen, served)
        plan = make_plan(seen)
        if plan.pair is not None:
            self._pair = Pair(seen.epoch, plan.pair, begun) if plan.pair else None
        is_complete = await self._actor.carry_out(plan.actions, seen, served, client)

        if seen.backups is not None and machine.is_local(seen.members.leader or "") and not plan.is_adding:
            self._backups.poll(machine.login, seen.backups)
        if any(record.has_chunks for _, record in machine.in_use()):
            with suppress(DFSError):  # a takeover is refused while the metadata is read-only; the next round asks again
                self._servers.mirrors.update(machine.name, await client.mirrors.claim(machine.name))
        scheme = self._actor.scheme or seen.scheme
        return View(seen.nodes, seen.members, scheme, plan.is_adding, plan.is_settled and is_complete)

    # ---- observing

    async def _observe(self, client: Client, status: ClusterStatus) -> Observation:
        listed = tuple(await client.operator.nodes())
        members = await client.membership.members()
        coding = await client.folders.coding()
        backups: Backups | None = None
        with suppress(Unavailable):  # the metadata may be read-only, which ends when its members have moved
            backups = await client.backups.state()

        machine = self._machine
        no_vote = why_no_vote(len({host_of(node.address) for node in listed}))
        self._metadata.check(status.files, sum(node.chunks for node in listed), no_vote)
        disks = self._observe_disks(members)
        data_disks = data_disk_views(listed, disks, machine.host)
        sites = {member.name: member.site for member in status.members}
        disk_views = data_disks | self._metadata.views(data_disks, members, sites)
        return Observation(
            host=machine.host,
            epoch=status.epoch,
            dead_after=self._dead_after,
            disks=disks,
            absent=self._observe_absent_disks(nodes_by_name(listed)),
            new_folders=tuple(disk.path for disk in machine.new_disks()),
            listed=listed,
            members=members,
            member_views=self._observe_members(members, status, disk_views),
            disk_views=disk_views,
            coding=coding,
            backups=backups,
            has_grown=self._actor.has_grown,
            may_ask_to_lead=self._metadata.may_ask_to_lead and not status.has_slow_metadata_disk,
            namesakes=self._observe_namesakes(),
        )

    def _observe_disks(self, members: Members) -> tuple[LocalDisk, ...]:
        machine = self._machine
        servers = self._servers
        own = {record.member for _, record in machine.in_use() if record.member}
        unlisted_for = self._unlisted_members.read(own - {member.name for member in members.members}, self._now())

        disks = []
        for disk, record in machine.in_use():
            is_on_our_branch = machine.is_on_our_branch(record)
            if is_on_our_branch:
                may_drop = servers.has_ended(record.member) or unlisted_for.get(record.member, 0.0) > REMOVAL_TIMEOUT
            else:
                may_drop = self.branches.may_drop(disk, record.member)
            disks.append(
                LocalDisk(
                    path=disk.path,
                    record=record,
                    saved=disk.saved,
                    is_present=disk.is_present,
                    has_problem=bool(disk.problem),
                    has_ended=bool(servers.exit_message(record.name)),
                    is_refused=servers.is_removed(record.name),
                    is_on_our_branch=is_on_our_branch,
                    is_dismissed=record.member in servers.dismissed,
                    may_drop_member=may_drop,
                    has_unusable_member=servers.has_unusable_folder(record.member),
                )
            )
        return tuple(disks)

    def _observe_absent_disks(self, nodes: Mapping[str, NodeInfo]) -> dict[str, AbsentDisk]:
        absent = self._machine.absent()
        alive = (name for name in absent if name in nodes and nodes[name].state is NodeState.ALIVE)
        alive_for = self._absent_but_alive.read(alive, self._now())
        return {
            name: AbsentDisk(known, self._machine.is_named(known.path), alive_for.get(name, 0.0))
            for name, known in absent.items()
        }

    def _observe_namesakes(self) -> tuple[Namesake, ...]:
        found = self._machine.namesakes()
        names = {disk.path: disk.contents.record.name for disk in found if disk.contents and disk.contents.record}
        unused_for = self._namesakes.read(names, self._now())
        return tuple(Namesake(path, name, unused_for[path]) for path, name in names.items())

    def _observe_members(
        self, members: Members, status: ClusterStatus, disks: Mapping[str, DiskView]
    ) -> tuple[MemberView, ...]:
        # A member that is too old runs, and counts again once it is upgraded.  So its silence never grows.
        silent = (member.name for member in members.members if not member.alive and member.name not in status.too_old)
        silent_for = self._silent_members.read(silent, self._now())

        # A new leader calls every disk alive at first, and nobody has watched the disks while there was none.
        if status.term != self._observed_term:
            self._observed_term = status.term
            self._living_disks = Stopwatches()

        # A member starts more slowly than the chunk server on its disk.  So its silence counts anew when that returns.
        alive_for = self._living_disks.read((name for name, disk in disks.items() if disk.is_alive), self._now())
        silent_for = {name: min(seconds, alive_for.get(disk_of(name), inf)) for name, seconds in silent_for.items()}

        # Raft knows only the logs.  As the leader, a member would serve nothing until it has applied its own.
        goal = status.applied.get(status.leader or "", 0)
        applying = {member.name for member in status.members if member.applied + MAX_UNAPPLIED < goal}
        return tuple(
            MemberView(
                member.name,
                is_voter=member.voter,
                is_caught_up=member.caught_up and member.name not in applying,
                silent_for=None if member.alive else silent_for.get(member.name, 0.0),
            )
            for member in members.members
        )

    async def _report_disks(self, client: Client, seen: Observation, served: LineageReport) -> None:
        kept = set_aside.kept_folders(self._machine, served)
        own = (seen.nodes[disk.record.name] for disk in seen.disks if disk.record.name in seen.nodes)
        shortage = self._servers.shortage or self._index_memory.warning(self._machine.name, own)
        report = labels.report(self._machine, self._metadata.unfit, kept, shortage)
        report = evolve(report, superseded=labels.superseded(self._machine, kept), unsafe=labels.unsafe(self._machine))
        report = evolve(report, failed=labels.failed_starts(self._machine, self._servers))
        report = evolve(report, lacks_address=await self._is_cut_off_by_lost_address(seen))
        await client.monitor.report_disks(evolve(report, stray=await self._split_brain.find(seen.nodes)))

    async def _is_cut_off_by_lost_address(self, seen: Observation) -> bool:
        """Whether no server of another machine answers, and this machine does not have its address."""
        machine = self._machine
        answers = [node.state not in SILENT_STATES for node in seen.listed if host_of(node.address) != machine.host]
        answers += [member.alive for member in seen.members.members if not machine.is_local(member.name)]
        if not answers or any(answers):
            return False
        await machine.check_address(has_others=True)
        return bool(machine.lost_address)

    # ---- where the members are

    def _follow_peers(self) -> None:
        machine = self._machine
        machine.find_address()
        self._hints = {**self._hints, **{name: host_of(address) for name, address in machine.peer_members.items()}}
        members = {name: machine.peer_members.get(name, address) for name, address in machine.config.members.items()}
        machine.update_config(members=machine.with_local_addresses(members))

    async def _ask_hinted_members(self) -> None:
        """Ask the addresses of --meta which members are there.  When all machines have moved at once, only the owner or
        the peers can say where the others are.
        """
        for address in self._machine.options.hints:
            with suppress(DFSError):  # that machine is down
                status = await ask(self._runtime, address, GetStatus(), Status, self._machine.login)
                self._hints = {**self._hints, status.node: host_of(address)}

    def _follow_members(self, status: ClusterStatus) -> None:
        machine = self._machine
        found_by_search = self.branches.served if status.leader is None else None
        if found_by_search is not None:
            self._hints = {**self._hints, **hint_from_leader(found_by_search, machine.config.members)}

        located = locate(status, machine.config.members, self._hints)
        self._hints = located.hints
        members = machine.with_local_addresses(located.members)
        machine.update_config(members=members, is_founding=machine.config.is_founding and status.leader is None)

    # ---- without a leader

    def lone_survivor(self) -> str:
        """Return the one working member of a pair, if it is time for it to go on alone (failover), or else ""."""
        if self.status is None or not self.is_leaderless:
            return ""
        working = self.status.working
        return working[0] if len(working) == 1 and self.may_go_on_alone(working[0]) else ""

    def may_go_on_alone(self, member: str) -> bool:
        """Whether this member may become the only one without the owner's decision.

        The cluster had just two members when it was last seen with a leader, both on this machine, and no change of
        members was under way.  So each had every acknowledged change, and the other can do nothing without this one.
        A new start cannot know that: the other may have gone on alone meanwhile.  And the member's disk must have been
        in use ever since, because one that was away may have returned from a snapshot.
        """
        pair = self._pair
        if pair is None or not self.has_pair or member not in pair.members:
            return False
        in_use = self._machine.in_use()
        return any(record.member == member and disk.in_use_since <= pair.seen_at for disk, record in in_use)

    @property
    def has_pair(self) -> bool:
        """Whether the cluster was last seen with just two members, both here, so that :meth:`lone_survivor` may name
        one.
        """
        return self._pair is not None and self._pair.epoch == self._machine.config.epoch

    def forget_pair(self) -> None:
        """Rule a failover out until the cluster is next seen with a leader."""
        self._pair = None

    @property
    def is_leaderless(self) -> bool:
        """Whether the cluster has been without a leader for longer than ``dead_after``."""
        return self._now() - self._led_at > self._dead_after

    def wait_for_leader(self) -> None:
        """Restart the timer after which the cluster counts as leaderless."""
        self._led_at = self._now()

    # ---- for the service

    def has_joined(self) -> None:
        """Note that this machine is new in the cluster, so that stored data is rebalanced onto its disks."""
        self._actor.has_grown = True

    async def confirm_leader(self) -> ClusterStatus | None:
        """Ask only the latest leader for its status, between two rounds.  Returns None unless it says at once that it
        still leads.
        """
        known = self.status
        if known is None or known.leader is None or self._client is None:
            return None
        asking = Deferred.fromCoroutine(self._client.monitor.look_at(known.addresses[known.leader]))
        try:
            status = status_of(await deadline(asking, CONFIRM_TIMEOUT, self._runtime.reactor))
        except DFSError, DeadlineExceeded:  # the round that follows finds out why
            return None
        return status if status.leader == known.leader else None

    def note_leader(self) -> None:
        """Note between two rounds that the latest leader still seems to lead, which restarts the timers for a lost
        leader.
        """
        self.wait_for_leader()
        self.branches.note_leader()

    async def served_now(self) -> LineageReport:
        """Ask the leader of the latest round for its present lineage and forks.  Raises DFSError."""
        known = self.branches.served
        if self.view is None or known is None:
            raise Unavailable("the cluster does not answer")
        client = await self._connect()
        served = await client.monitor.lineage()
        if served.term != known.term:  # a round has yet to check that it is of our branch
            raise Unavailable("the cluster has just changed its leader")
        return served

    async def health(self, replication: int | None) -> Health:
        """Ask the cluster for its health, as `dfs status` shows it.  Raises DFSError."""
        client = await self._connect()
        return await client.monitor.health(replication=replication)

    async def finish(self) -> None:
        """Save how far the cluster has come.  Call it before the members stop."""
        reactor = self._runtime.reactor
        if self._client is not None and self.branches.served is not None:
            with suppress(DFSError, DeadlineExceeded):  # the answer of the last round will do
                asking = Deferred.fromCoroutine(self.branches.ask_again(self._client))
                await deadline(asking, LAST_REQUEST_TIMEOUT, reactor)
        with suppress(DeadlineExceeded):  # the home folder may lie on a disk that hangs
            await deadline(Deferred.fromCoroutine(self.branches.remember(at_once=True)), REQUEST_TIMEOUT, reactor)

    async def _connect(self) -> Client:
        login = self._machine.login
        if self._client is not None and self._client.login != login:
            await self.close()
        if self._client is None:
            self._client = connect(login.meta, runtime=self._runtime, patience=REQUEST_TIMEOUT, login=login)
        return self._client

    async def close(self) -> None:
        client = self._client
        self._client = None
        if client is not None:
            await client.close()
