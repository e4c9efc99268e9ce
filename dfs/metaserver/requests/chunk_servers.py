"""Handles the registrations, heartbeats and stops of chunk servers.

A server registers on every new connection; only what is new becomes a command.  One folder run by two processes is
refused as soon as it can be recognized.  A process that names another address waits while the folder's process at
the recorded one was heard lately: a server that moved is admitted when the old process is silent; if that one is heard
again, both live, and the new one must stop.  A heartbeat of a process that another one has replaced also shows two.

A folder whose numbers are below what was recorded of it was put back to an older copy (S85).  It is told to count
on above them, so that its next inventory can take off the record what it lacks.

A folder whose node was forgotten is refused as removed only with the proof of dfs.metaserver.healing.removals.
Otherwise it is readmitted.

Every metadata server hears every heartbeat, but only the leader takes results and gives jobs.  Results are recorded
through Raft before the answer, because the chunk server forgets them once a leader has them.
"""

from collections.abc import Callable

from attrs import evolve

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.answers import Changed, NodeRegistered
from dfs.metaserver.apply.cluster import founding
from dfs.metaserver.apply.commands import NodeReturned, RegisterNode
from dfs.metaserver.healing import salvage
from dfs.metaserver.healing.removals import objection
from dfs.metaserver.leader import reboots
from dfs.metaserver.leader.jobs import make_job
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.liveness import Beat
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.requests import job_results
from dfs.metaserver.requests.at_rest import check_admitted
from dfs.metaserver.services import Services
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import NodeRecord, Standing
from dfs.protocol.errors import Forbidden, NodeRemoved, NotReady, Unavailable
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.limits import MAX_CHUNK_SERVERS
from dfs.protocol.lineage import Lineage, contains
from dfs.protocol.messages import Done, Fork, Heartbeat, HeartbeatAnswer, JobKind, ProblemKind, Register, Registered
from dfs.protocol.messages.health import ReportStopping
from dfs.protocol.messages.keys import GetProtection, Protection
from dfs.protocol.values import CHUNK_SIZE, NodeNumber, NodeState

BUSY_INTERVAL = 0.5  # seconds between heartbeats while something is to be healed
IDLE_BEATS = 3  # an idle follower gets one of so many heartbeats (doc/adr/idle-servers.md)
MAX_BEATS = 1_000  # heartbeats a second that are asked for, of all nodes together
MAX_NODE_CHECKS = 20_000  # at nodes, a second, by rounds of repair that heartbeats ask for


class ChunkServerRequests:
    """
    Handles the registrations and heartbeats of chunk servers.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    :param leader: the same, or None.
    :param cluster_time_ms: as last seen applied here.
    :param is_quiescent: whether all members run in this process, and have nothing to do.
    """

    def __init__(
        self,
        services: Services,
        leading: Callable[[], Leader],
        leader: Callable[[], Leader | None],
        cluster_time_ms: Callable[[], int],
        is_quiescent: Callable[[], bool],
    ) -> None:
        self._services = services
        self._leading = leading
        self._leader = leader
        self._cluster_time_ms = cluster_time_ms
        self._is_quiescent = is_quiescent

    # ---- registration

    async def register(self, peer: PeerInfo, request: Register) -> Registered:
        """Register a chunk server.  Raises Forbidden, Unavailable."""
        leader = self._leading()
        services = self._services
        if (peer.name, peer.incarnation) != (request.name, request.incarnation):
            raise Forbidden("a node must register with the name and folder that it gave in Hello")
        check_admitted(services, request)
        if request.position is not None:  # before it gets any order
            await leader.note_evidence(Fork(request.position, request.name))

        known = await services.database.read_stale(_known, request.incarnation)
        leader.check()
        if known is None:
            self._refuse_removed(leader, peer, request)
            if (namesake := services.roster.find(request.name)) is not None:  # its folder was replaced
                await leader.change_nodes(reboots.as_for_one_disk(leader, namesake))
        else:
            self._refuse_clone(leader, known, request)

        highest = known.record.highest if known is not None and request.number < known.record.highest else 0
        if known is None or known.record.rack != request.rack:
            _check_rack(request)
        number = known.number if known is not None else 0
        if known is None or not _is_recorded(known.record, request):
            number = await self._record(leader, request)
        check_admitted(services, request)  # again: the promise may have been made meanwhile

        self._registered(leader, number, request)
        if highest:  # also for a process that is not new: its machine may have been put back with its memory
            leader.inventories.wanted(number)
        interval_ms = int(services.config.heartbeat_interval * 1000)
        return Registered(NodeNumber(number), interval_ms, leader.now_ms(), inventory=False, highest=highest)

    def _refuse_removed(self, leader: Leader, peer: PeerInfo, request: Register) -> None:
        """Raise NodeRemoved if this leader has removed the registering folder's node, and knows that the folder may
        be erased.
        """
        inspection = leader.removals.last_inspection(request.incarnation)
        is_contained = request.position is None or contains(self._services.machine.lineage, request.position)
        if objection(inspection, request.boot, leader.is_forked, is_contained) is None:
            refusal = NodeRemoved if peer.level >= LEVEL_11 else Forbidden  # 0.8.0 knows it by these words
            raise refusal(
                f"the folder of {quoted(request.name)} belongs to a node that was removed",
                hint="to use the disk again, give `dfs serve` or the chunk server an empty folder on it",
            )

    def _refuse_clone(self, leader: Leader, known: _Known, request: Register) -> None:
        """
        Refuse a second process with a live node's identity.  Raises Unavailable while the node may merely have moved,
        and Forbidden once the clone is proven.
        """
        number = known.number
        services = self._services
        has_moved = request.address != known.record.address
        is_same_process = leader.liveness.boot(number) == request.boot
        if not has_moved or is_same_process or leader.state(number) is not NodeState.ALIVE:
            return

        since = leader.liveness.claim(number, request.boot, services.seconds())
        former = known.record.address
        entry = services.roster.entry(number)
        was_heard = entry is not None and entry.heard is not None
        if not was_heard and services.seconds() - since >= services.config.heartbeat_interval:
            return  # this member has never heard the old process: all were started again, at a new address
        if entry is None or entry.heard is None or entry.heard <= since:
            message = f"{request.name} is at {request.address} now, and the cluster still knows it at {former}"
            raise Unavailable(message, hint="a node that moved is accepted once its old process has stopped")
        message = f"the folder of {request.name} is in use at {former} and was also started at {request.address}"
        services.alarms.set(ProblemKind.CLONE, request.name, message, server=number)
        raise Forbidden(message, hint="stop one of the two, and give each node a folder of its own")

    async def _record(self, leader: Leader, request: Register) -> int:
        roster = self._services.roster
        database = self._services.database
        if len(roster.numbers()) >= MAX_CHUNK_SERVERS:
            raise Forbidden(f"the limit of {MAX_CHUNK_SERVERS} chunk servers is reached")
        command = RegisterNode(request.name, request.incarnation, request.address, request.rack)
        registered = await database.propose(command, NodeRegistered)
        record = await database.read_stale(queries.node, registered.node)
        leader.check()
        assert record is not None  # the command was applied here
        roster.recorded(registered.node, record)
        return registered.node

    def _registered(self, leader: Leader, number: int, request: Register) -> None:
        now = self._services.seconds()
        is_new_process = leader.liveness.boot(number) != request.boot
        leader.liveness.registered(number, request.boot, now)
        self._services.roster.registered(number, request, now)
        self._services.alarms.clear(ProblemKind.CLONE, request.name)
        leader.inventories.registered(number, is_new_process)
        if is_new_process:
            leader.jobs.restarted(number)
            leader.salvage.restarted(number)
            leader.repair_planner.links.forget(number)
        leader.node_changed(number)
        if number in self._services.roster.stopped:
            leader.wake(PeriodicJob.FAILURE_DETECTOR)

    # ---- stops

    async def report_stopping(self, peer: PeerInfo, report: ReportStopping) -> Done:
        """Take a chunk server out of placement at once.  If its whole machine stops, that is in the log before the
        answer, because this leader may be on that machine.  Raises DFSError.
        """
        leader = self._leading()
        roster = self._services.roster
        roster.check_speaker(peer, report.node, report.incarnation)
        if report.node in roster:
            leader.liveness.stops(report.node, report.boot, self._services.seconds())
            leader.node_changed(report.node)
            await leader.change_nodes(reboots.after_stop(leader, report.node))
        return Done()

    # ---- heartbeats

    async def heartbeat(self, peer: PeerInfo, beat: Heartbeat) -> HeartbeatAnswer:
        """Answer a chunk server's heartbeat.  Raises DFSError."""
        answer = await self._heartbeat(peer, beat)
        position = self._position() if answer.leads else None
        protection = self._protection(answer.cluster_time_ms)
        is_forked = answer.leads and self._services.database.is_forked
        return evolve(answer, protection=protection, position=position, is_forked=is_forked)

    def _position(self) -> Lineage | None:
        lineage = self._services.machine.lineage
        return lineage.position() if lineage.has_runs else None

    async def protection(self, request: GetProtection) -> Protection:
        """Say whether the cluster is protected.  Any member answers, once it has caught up."""
        await self._services.clock.follow()
        head = await self._services.database.read(queries.head)
        if head is None or not await self._services.database.read_stale(founding.is_begun):  # so long it looks open
            raise NotReady("the cluster is still being created")
        return self._protection(self._services.clock.now_ms())

    def _protection(self, time_ms: int) -> Protection:
        accounts = self._services.machine.accounts
        return Protection(accounts.protected, accounts.revoked, self._services.keys.version, time_ms)

    async def _heartbeat(self, peer: PeerInfo, beat: Heartbeat) -> HeartbeatAnswer:
        self._services.roster.check_speaker(peer, beat.node, beat.incarnation)
        self._services.roster.locate(beat.node, peer)
        leader = self._leader()
        if leader is not None and leader.loaded:
            return await self._lead(leader, peer, beat)
        return self._follow(beat)

    def _follow(self, beat: Heartbeat) -> HeartbeatAnswer:
        """Answer a heartbeat as a follower.  An idle follower asks for fewer heartbeats, but for one within the timeout
        that it would apply as leader.
        """
        config = self._services.config
        pause = min(IDLE_BEATS * config.heartbeat_interval, config.suspect_after) if self._is_quiescent() else 0.0
        self._services.roster.beat(beat, self._services.seconds(), pause)
        return HeartbeatAnswer(
            leads=False,
            term=0,
            cluster_time_ms=self._cluster_time_ms(),
            register=False,
            inventory=False,
            jobs=(),
            next_ms=int(1000 * pause),
        )

    async def _lead(self, leader: Leader, peer: PeerInfo, beat: Heartbeat) -> HeartbeatAnswer:
        """Answer a heartbeat as the leader: record the results of the node's jobs, and give it new ones."""
        services = self._services
        node = beat.node
        heard = leader.liveness.heard(node, beat.boot, services.seconds())
        if heard is Beat.REGISTER or node not in services.roster:
            return self._answer(leader, register=True)
        if heard is Beat.CONFLICT:
            message = f"the folder of {peer.name} is used by two processes at once, one of them at {peer.address}"
            services.alarms.set(ProblemKind.CLONE, peer.name, message, server=node)
            raise Forbidden(message, hint="stop one of the two immediately")
        if heard is Beat.RETURNED:
            try:
                await services.database.propose(NodeReturned(node), Changed)
            except Forbidden:  # another folder took its name meanwhile, and a registration gets it back once it is free
                return self._answer(leader, register=True)
            leader.check()
            leader.liveness.known(node, False, services.seconds())

        services.roster.beat(beat, services.seconds())
        leader.node_changed(node)
        await job_results.record(leader, beat)
        leader.jobs.heard(node, beat.running, [result.job for result in beat.results], services.seconds())
        if beat.results and self._may_repair(leader):
            await leader.run(PeriodicJob.REPAIR)  # so that the node has its next jobs in this very answer
        _order_salvage(leader, node)
        return self._answer(leader, beat)

    def _may_repair(self, leader: Leader) -> bool:
        """Whether to plan repairs for this heartbeat.  Each round visits every node, so a large cluster plans less
        often and relies on jobs given in advance.
        """
        nodes = len(self._services.roster.numbers())
        return self._services.seconds() - leader.repair_planner.planned >= nodes / MAX_NODE_CHECKS

    def _answer(self, leader: Leader, beat: Heartbeat | None = None, register: bool = False) -> HeartbeatAnswer:
        now = self._services.seconds()
        limit = self._services.config.jobs_per_answer
        jobs = () if beat is None else leader.jobs.due(beat.node, limit, now, leader.is_forked)
        return HeartbeatAnswer(
            leads=True,
            term=leader.term,
            cluster_time_ms=leader.now_ms(),
            register=register,
            inventory=beat is not None and leader.inventories.ask(beat.node, now, beat.number),
            jobs=jobs,
            next_ms=int(1000 * self._interval(leader, beat)),
            tables=self._services.roster.tables,
        )

    def _interval(self, leader: Leader, beat: Heartbeat | None) -> float:
        """The seconds until a node's next heartbeat.  They are few while any node is silent or something is to be
        healed or deleted, so that jobs reach their nodes within a second.  A full disk reports as often, so that
        uploads soon see its freed space.
        """
        usual = self._services.config.heartbeat_interval
        is_busy = leader.repair_planner.is_busy() or leader.garbage.busy() or leader.conversions.running
        is_full = beat is not None and (beat.is_freeing or beat.free < CHUNK_SIZE)
        if not (is_busy or is_full or leader.is_anyone_silent()):
            return usual
        return min(usual, max(BUSY_INTERVAL, len(self._services.roster.numbers()) / MAX_BEATS))


@record
class _Known:
    number: int
    record: NodeRecord


def _order_salvage(leader: Leader, node: int) -> None:
    """Ask a node for stale replicas of the next lost chunks."""
    now = leader.services.seconds()
    for number, chunk in leader.salvage.orders(node, now):
        where = chunk.file_id, chunk.index, chunk.generation
        job = make_job(number, JobKind.SALVAGE, *where, chunk.length, chunk.sha256)
        leader.jobs.put(node, job, now + salvage.ORDER_TIMEOUT)


def _known(store: IKeyValueStore, incarnation: bytes) -> _Known | None:
    raw = store.get(schema.INCARNATIONS.key(incarnation))
    if raw is None:
        return None
    number = schema.INCARNATIONS.codec.decode(raw).number
    record = queries.node(store, number)
    return None if record is None else _Known(number, record)


def _check_rack(request: Register) -> None:
    """
    Raises Forbidden for a rack name with control characters.  Only a label that is new is checked: no server is shut
    out for one that was accepted before.
    """
    if not request.rack.isprintable():
        raise Forbidden(
            f"{request.rack!r} is not a valid rack name", hint="give twistd a --rack that has no control characters"
        )


def _is_recorded(record: NodeRecord, request: Register) -> bool:
    """Whether the tables already record this node as not dead, with the same name, address and rack."""
    same = (record.name, record.address, record.rack) == (request.name, request.address, request.rack)
    return same and record.standing != Standing.DEAD
