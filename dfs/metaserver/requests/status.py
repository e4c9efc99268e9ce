"""The status of the cluster, answered at once by any member, also during an election or with a slow disk.

The tables are read in every second in which something was applied, and the result is kept; a request asks for a fresh
one but waits only a moment for it.  The roster, the members' identities and the disks' watermarks are updated from it.
"""

from collections.abc import Callable

from attrs import frozen
from twisted.internet.defer import Deferred

from dfs import __version__
from dfs.disk.watermarks import MIB
from dfs.kv.errors import StoreError
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.cluster.bad_paths import review_paths
from dfs.metaserver.cluster.identity import members
from dfs.metaserver.cluster.slow_disks import SlowDisks, is_own_disk_slow, review_disks
from dfs.metaserver.healing.debt import Debt
from dfs.metaserver.leader import reboots
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.requests.members import role_of
from dfs.metaserver.services import Services
from dfs.metaserver.tables import queries
from dfs.metaserver.tables.records import Head, NodeRecord
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.limits import MAX_CHECKPOINTS, MAX_CHUNK_SERVERS
from dfs.protocol.messages import (
    MAX_OUTAGES,
    Checkpoint,
    Checkpoints,
    ChunkServerInfo,
    DiskLabel,
    Done,
    GatewayInfo,
    GetCheckpoints,
    GetStatus,
    MetaMember,
    ProblemKind,
    ReportOutage,
    ReportStop,
    Right,
    ServeOutage,
    Status,
)
from dfs.protocol.rights.evaluation import Principal
from dfs.raft.errors import RaftError
from dfs.raft.interfaces import RaftStatus
from dfs.runtime.cleanup import Afterwards
from dfs.runtime.periodic import Ticker

REFRESH_INTERVAL = 1.0
FRESH_SECONDS = 0.2
"""Seconds that a view counts as fresh."""
REREAD_INTERVAL = 10.0
"""Seconds after which the tables are read even if nothing was applied, so that a failure of theirs is noticed."""
FRESH_VIEW_TIMEOUT = 0.1
"""Seconds that a request waits for a fresh view at most."""

NO_LEADER_ALARM_AFTER = 15.0
"""Seconds without a leader until that is an alarm."""

OUTAGE_LIFETIME = 30.0
"""Seconds for which a machine's report of an outage counts."""

NO_DEBT = Debt(chunks=0, bytes=0, single=0, lost=0, unplaceable=0, scanning=False)


@frozen
class View:
    """What the status needs from the tables, read at one log index."""

    head: Head
    state_hash: bytes
    nodes: tuple[tuple[int, NodeRecord], ...]
    pins: dict[str, bytes]
    length: int  # of the tables
    labels: tuple[DiskLabel, ...]


class StatusRequests:
    """
    Handles the requests for this member's status and checkpoints.

    :param raft: Raft's own view, from memory.
    :param leader: the present leadership of this server, or None.
    :param review_mounts: brings the alarms of mounts up to date.
    :ivar on_tick: called after each review of the roster, about once a second.
    """

    def __init__(
        self,
        services: Services,
        raft: Callable[[], RaftStatus],
        leader: Callable[[], Leader | None],
        gateways: Callable[[], tuple[GatewayInfo, ...]],
        review_mounts: Callable[[], None],
    ) -> None:
        self._review_mounts = review_mounts
        self._gateways = gateways
        self._services = services
        self._raft = raft
        self._leader = leader
        self._view: View | None = None
        self._read_at = self._tables_read_at = 0.0
        self._as_of = -1
        self._reading: Deferred[None] | None = None
        self._waiting: list[Deferred[None]] = []
        self._debt = NO_DEBT
        self._slow_disks = SlowDisks()
        self.on_tick: Callable[[], None] = lambda: None
        self._led_at: float | None = None
        self._stopped: dict[str, str] = {}  # why, by member
        self._expected: dict[str, float] = {}  # until when, by member that has stopped in order
        self._outages: dict[str, tuple[float, ServeOutage]] = {}  # by host, with the time of the report
        self.ticker = Ticker(services.runtime.reactor, REFRESH_INTERVAL, self._tick, "status")

    def start(self) -> None:
        self.ticker.start(now=True)

    def stop(self) -> None:
        """Stop the ticker.  Idempotent."""
        self.ticker.stop()

    @property
    def cluster_time_ms(self) -> int:
        """
        The cluster time last seen in the tables.  It is at least 1, because a session created at 0 would count as
        expired.
        """
        return max(1, self._view.head.time_ms) if self._view is not None else 1

    def _tick(self, _ticks: int) -> None:
        leader = self._leader()
        self._debt = leader.repair_planner.debt() if leader is not None else NO_DEBT
        raft = self._raft()
        self._update_behind_alarms(raft)
        self._update_no_leader_alarm(raft)
        self._update_stopped_alarms(raft)
        self._expire_outages(raft)
        self._gateways()
        self._review_mounts()
        review_paths(self._services.roster, self._services.alarms, self._services.seconds())
        services = self._services
        review_disks(
            self._slow_disks, services.roster, services.alarms, raft.node, services.own_disk, services.seconds()
        )
        self._refresh()
        self.on_tick()

    def _update_behind_alarms(self, raft: RaftStatus) -> None:
        """Raise an alarm for each member that needs a snapshot and does not get one.  Such members fall behind, or stop
        everything (S33).
        """
        now = {
            each.name: f"{each.name} is behind, and sending it the metadata keeps failing: {each.trouble}"
            for each in raft.progress
            if each.trouble
        }
        if raft.lacks_tables:
            now[raft.node] = f"{raft.node} has lost its metadata and needs a copy from the others"
        self._services.alarms.replace(ProblemKind.METADATA_BEHIND, now)

    def _update_no_leader_alarm(self, raft: RaftStatus) -> None:
        """Raise an alarm if there has been no leader for longer than an election takes.  The operator may be able to
        reach only this server.
        """
        now = self._services.seconds()
        if raft.leader is not None or self._led_at is None:
            self._led_at = now
            self._services.alarms.clear(ProblemKind.NO_LEADER, raft.node)
        elif now - self._led_at >= NO_LEADER_ALARM_AFTER and raft.members:
            self._services.alarms.set(
                ProblemKind.NO_LEADER,
                raft.node,
                f"{raft.node}: no metadata server leads, so nothing can be stored: check that a majority of "
                f"{', '.join(sorted(raft.members))} are running and can reach one another",
            )

    async def report_stop(self, peer: PeerInfo, report: ReportStop) -> Done:
        if report.is_planned:
            self._expected[peer.name] = self._services.seconds() + self._services.config.machine_wait
        else:
            self._stopped[peer.name] = report.sentence
        self._update_stopped_alarms(self._raft())
        return Done()

    async def report_outage(self, report: ReportOutage) -> Done:
        """Remember a machine's report of an outage, for the status.  Any member takes it, because there is no leader
        then.
        """
        host = report.outage.host
        if host in self._outages or len(self._outages) < MAX_OUTAGES:
            self._outages[host] = self._services.seconds(), report.outage
        return Done()

    def _expire_outages(self, raft: RaftStatus) -> None:
        if raft.leader is not None:
            self._outages.clear()
        for host, (reported_at, _) in list(self._outages.items()):
            if self._services.seconds() - reported_at > OUTAGE_LIFETIME:
                del self._outages[host]

    def member_connected(self, name: str) -> None:
        self._stopped.pop(name, None)
        self._expected.pop(name, None)

    def _update_stopped_alarms(self, raft: RaftStatus) -> None:
        """Keep an alarm for each member that stopped on an error, until it runs again or is removed."""
        self._stopped = {name: why for name, why in self._stopped.items() if name in (*raft.members, *raft.learners)}
        self._services.alarms.replace(ProblemKind.MEMBER, self._stopped)
        self._expected = {name: until for name, until in self._expected.items() if self._services.seconds() < until}

    def _refresh(self) -> None:
        if self._reading is None:
            reading = Deferred.fromCoroutine(self._read())
            self._reading = reading if not reading.called else None

    def _end_reading(self) -> None:
        self._reading = None
        waiting = self._waiting
        self._waiting = []
        for waiter in waiting:
            if not waiter.called:
                waiter.callback(None)

    async def _read(self) -> None:
        applied = self._services.database.applied
        now = self._services.seconds()
        with Afterwards(self._end_reading):
            try:
                if self._view is None or applied != self._as_of or now - self._tables_read_at >= REREAD_INTERVAL:
                    self._view = await self._services.database.read_stale(self._read_view)
                    self._as_of = applied
                    self._tables_read_at = now
            except RaftError, StoreError:
                return  # starting or stopping: the last view counts
        self._read_at = self._services.seconds()
        self._services.identities.read(self._view.pins)
        self._services.disk_space.tables = self._services.roster.tables = self._view.length
        for number, record in self._view.nodes:
            self._services.roster.recorded(number, record)
        if self._leader() is None:  # a leader follows its tables by itself
            self._services.roster.keep({number for number, _ in self._view.nodes})

    def _read_view(self, store: IKeyValueStore) -> View:
        """Read what the status needs from the tables.  Runs on their thread."""
        machine = self._services.machine
        length = store.length() // MIB * MIB
        nodes = queries.nodes_page(store, 0, MAX_CHUNK_SERVERS)
        labels = tuple(queries.labels(store).values())
        return View(machine.head, machine.state_hash(), tuple(nodes), members(store), length, labels)

    async def status(self, _: GetStatus, user: Principal) -> Status:
        """Return the cluster's status as this member sees it.  A gateway gets all alarms, because it sends the
        notifications.
        """
        if self._view is None or self._services.seconds() - self._read_at > FRESH_SECONDS:
            await self._wait_for_view()
        raft = self._raft()
        view = self._view
        services = self._services
        config = services.config
        head = view.head if view is not None else None
        alarms = services.alarms.present(services.roster, lambda top: user.gateway or user.may(Right.LIST, top))
        return Status(
            cluster_id=config.cluster_id,
            node=config.node,
            role=role_of(raft),
            leader=raft.leader,
            term=raft.term,
            applied=head.index if head is not None else raft.applied_index,
            state_hash=view.state_hash if view is not None else bytes(32),
            members=self._members(raft),
            chunk_servers=self._chunk_servers(),
            files=head.files if head is not None else 0,
            bytes=head.file_bytes if head is not None else 0,
            debt_chunks=self._debt.chunks,
            debt_bytes=self._debt.bytes,
            debt_single_copy=self._debt.single,
            gateways=self._gateways(),
            alarms=tuple(alarm.sentence for alarm in alarms),
            typed_alarms=alarms,
            labels=view.labels if view is not None else (),
            version=__version__,
            outages=tuple(outage for _, outage in self._outages.values()),
            site=config.site,
        )

    def _members(self, raft: RaftStatus) -> tuple[MetaMember, ...]:
        """List the members for the status.  A server that is joining and knows none yet lists those of its flags."""
        known = self._services.members
        belong = sorted((*raft.members, *raft.learners)) or list(known)
        leader = self._leader()
        disks = {**(leader.disk_space.disks if leader is not None else {}), raft.node: self._services.own_disk.info}
        is_slow = is_own_disk_slow(self._services.own_disk, self._services.roster)
        slow = raft.node if is_slow else None
        return tuple(
            MetaMember(name, known.get(name, ""), disks.get(name), name in self._expected, name == slow)
            for name in belong
        )

    async def checkpoints(self, _: GetCheckpoints) -> Checkpoints:
        """Return this member's latest state hashes, for the leader to compare."""
        found = await self._services.database.read_stale(
            lambda _: self._services.machine.latest_hashes(MAX_CHECKPOINTS)
        )
        return Checkpoints(tuple(Checkpoint(index, state_hash) for index, state_hash in found.items()))

    def _chunk_servers(self) -> tuple[ChunkServerInfo, ...]:
        leader = self._leader()
        roster = self._services.roster
        now = self._services.seconds()
        numbers = sorted(roster.numbers())
        if leader is None or not leader.loaded:
            return tuple(roster.info(number, roster.opinion(number, now)) for number in numbers)
        return tuple(roster.info(each, leader.state(each), reboots.repair_in_ms(leader, each)) for each in numbers)

    async def _wait_for_view(self) -> None:
        """Read the tables again, but wait at most FRESH_VIEW_TIMEOUT for that."""
        waiter: Deferred[None] = Deferred()
        self._waiting.append(waiter)
        self._refresh()

        def enough() -> None:
            if not waiter.called:
                waiter.callback(None)

        timer = self._services.runtime.reactor.callLater(FRESH_VIEW_TIMEOUT, enough)
        try:
            await waiter
        finally:
            if timer.active():
                timer.cancel()
