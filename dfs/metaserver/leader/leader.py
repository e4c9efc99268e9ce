"""The state of one leadership.  It ends with the leadership: the next leader knows only the tables.

The leader holds state and knows none of its periodic jobs (dfs.metaserver.background), which find here what they share
with each other and with the requests (dfs.metaserver.requests).
"""

import itertools
from collections import deque
from collections.abc import Iterable, Sequence

from attrs import evolve
from twisted.logger import Logger

from dfs.disk.probe import DiskState
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.cluster import events as eventlog
from dfs.metaserver.apply.cluster.rebuild import last_id
from dfs.metaserver.apply.commands import AdvanceTime, Command
from dfs.metaserver.cluster.clock import MAX_LAG_MS
from dfs.metaserver.cluster.disk_space import ClusterDiskSpace
from dfs.metaserver.cluster.feature_level import FeatureLevel
from dfs.metaserver.cluster.roster import Opinions
from dfs.metaserver.cluster.state_check import StateCheck
from dfs.metaserver.database import Cached
from dfs.metaserver.healing.balance import Balance, Load
from dfs.metaserver.healing.choice import LOST
from dfs.metaserver.healing.collector import Collector
from dfs.metaserver.healing.planner import Planner
from dfs.metaserver.healing.rate_limit import RateLimit
from dfs.metaserver.healing.removals import Inspection, Objection, Removals, objection
from dfs.metaserver.healing.salvage import Salvage
from dfs.metaserver.healing.stale import StaleReplicas
from dfs.metaserver.healing.streams import MAX_COPY_STREAMS, first_streams
from dfs.metaserver.healing.trimmer import Trimmer
from dfs.metaserver.healing.verifications import Verifications
from dfs.metaserver.leader.activity import Activity
from dfs.metaserver.leader.agenda import Agenda
from dfs.metaserver.leader.allocation import Allocation
from dfs.metaserver.leader.census import CensusTaker
from dfs.metaserver.leader.claims import ClaimTable
from dfs.metaserver.leader.closed_drafts import ClosedDrafts
from dfs.metaserver.leader.conversions import Conversions
from dfs.metaserver.leader.grants import Grants
from dfs.metaserver.leader.inventories import InventoryTurns
from dfs.metaserver.leader.jobs import Jobs, first_job
from dfs.metaserver.leader.leases import LeaseTable
from dfs.metaserver.leader.liveness import Liveness
from dfs.metaserver.leader.mirror_machines import MirrorMachines
from dfs.metaserver.leader.pace import Pace
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.leader.reserved_ids import ReservedIds
from dfs.metaserver.leader.space import ReturningSpace
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.services import Services
from dfs.metaserver.tables import conversions, expiry, import_notes, queries, schema, walks
from dfs.metaserver.tables.records import Head, NodeAdminRecord
from dfs.protocol.digests import FAST_TAG
from dfs.protocol.errors import NotReady, Unavailable
from dfs.protocol.messages import FolderPolicy, Fork, Job, JobKind, NotifyTarget, PieceOrder, ReportDisks, ReportWitness
from dfs.protocol.messages.chunks import MAX_PIECES
from dfs.protocol.messages.forks import is_news
from dfs.protocol.messages.policies import MAX_POLICIES
from dfs.protocol.messages.trends import SPACE_HOURS, SpaceSample
from dfs.protocol.redundancy import Policy, chunk_of, is_shard, limit_with_space
from dfs.protocol.security.keys import Spread
from dfs.protocol.values import GrantKind, NodeState
from dfs.runtime.periodic import Periodic
from dfs.runtime.rest import Rest

_log = Logger()

MAX_DOUBLINGS = 4  # of the time until a node that came back counts as settled
MAX_DRAFTS = 8  # that one round closes
MAX_LISTS = 64  # lists of extents that are taken apart in one round


class PresentHead:
    """Reads the head record of the tables with the present cluster time, as the next entry would set it.  So due times
    pass on an idle cluster too.
    """

    def __init__(self, services: Services) -> None:
        self._clock = services.clock
        self._cached = Cached(services.database, queries.head)

    async def read_stale(self) -> Head | None:
        head = await self._cached.read_stale()
        return None if head is None else evolve(head, time_ms=self._clock.now_ms())


class Leader:
    """Holds all that a leader keeps in memory during one term, for its jobs and request handlers.

    :ivar active: it leads.
    :ivar loaded: it has read what it needs, and serves.
    :ivar is_backing_up: a client has read its tables for a backup, and has not had that kept yet.
    :ivar followed: the log entry up to which it has heard of every change of the tables; unless ``is_current``, some
        are missing.
    :ivar repair_planner, trims, stale, garbage: which copies to make, which surplus, outdated and deleted replicas to
        remove.
    :ivar conversions: chunks that are to get another scheme.
    :ivar verifications: replicas that nodes are asked to read again.
    :ivar salvage: lost chunks for whose stale replicas nodes are asked.
    :ivar machine_reports: by host, when its `dfs serve` last reported, and what.
    :ivar failed_targets: the targets of problems and heartbeats whose last attempt has failed, once the gateway that
        sends has told them.
    :ivar space_samples: those of the used space that are not in the tables yet.
    :ivar last_inherited_id: the file ids up to this one were issued or reserved before this leadership.
    :ivar max_files: with and without a name, while the tables have no space to grow.
    :ivar agenda: when which top folder needs upkeep.
    :ivar periodic: its periodic jobs by name.
    :ivar pace: slows them down while it is idle.
    """

    def __init__(self, services: Services, term: int) -> None:
        self.services = services
        self.term = term
        self.active = True
        self.loaded = False
        self.began = services.seconds()
        self.is_backing_up = False
        self.followed = 0
        self.is_current = True

        config = services.config
        roster = services.roster
        random = services.runtime.random.random
        services.clock.lead(term)
        self.liveness = Liveness(config.suspect_after, config.dead_after)
        self.leases = LeaseTable(int(config.upload_ttl * 1000), int(config.lease * 1000))
        self.reserved_ids = ReservedIds(self.leases.lease_ms)
        self.claims = ClaimTable(services.clock.running_ms())
        self.closed_drafts = ClosedDrafts()
        self.grants = Grants(services.keys, self.now_ms)
        self.allocation = Allocation(roster, self.view, random, config.write_quorum.of)
        self.jobs = Jobs(self._job_expired)
        self.activity = Activity()
        self.inventories = InventoryTurns()

        self.rate_limit = RateLimit(config.node_move_rate, config.move_rate)
        streams = first_streams(config.repair_streams)
        first = first_job(term, JobKind.COPY)
        extra = max(0, MAX_COPY_STREAMS - streams)
        self.repair_planner = Planner(random, first, streams, rate_limit=self.rate_limit, extra_streams=extra)
        self.trims = Trimmer(first_job(term, JobKind.TRIM))
        self.stale = StaleReplicas(first_job(term, JobKind.TRIM) + (1 << 29))  # the upper half of these numbers
        self.garbage = Collector(first_job(term, JobKind.DELETE))
        self.verifications = Verifications(first_job(term, JobKind.VERIFY))
        self.salvage = Salvage(first_job(term, JobKind.VERIFY) + (1 << 29))
        self.conversions = Conversions(first_job(term, JobKind.COPY) + (1 << 29))
        self.probe_numbers = itertools.count(first_job(term, JobKind.COPY) + (3 << 28))
        self.removals = Removals()

        self.census = CensusTaker(services, self.now_ms, lambda: not self.disk_space.is_read_only)
        self.space_samples: deque[SpaceSample] = deque(maxlen=SPACE_HOURS)
        self.machine_reports: dict[str, tuple[float, ReportDisks]] = {}
        self.failed_targets: set[NotifyTarget] | None = None
        self.mirror_machines = MirrorMachines(self.began)
        self.returning = ReturningSpace()
        self.max_files: int | None = None
        self.last_inherited_id = last_id(services.machine.head)
        self.repair_planner.on_surplus = self.trims.offer
        self.repair_planner.on_unplaceable = self._unplaceable
        self.repair_planner.on_lost = self._offer_for_salvage

        self.kept_walk = Cached(services.database, walks.read_conversions_walk)
        self.walk_rest = Rest()
        self.first_unfinished = Cached(services.database, walks.first_unfinished)
        self.agenda = Agenda(services)
        self.next_name_ms = Cached(services.database, expiry.next_name_ms)
        self.feed_progress = Cached(services.database, services.machine.feed_progress)
        self.trash_cut = Cached(services.database, schema.TRASH_CUT.get)
        self.ended_lists = Cached(services.database, lambda store: queries.ended_lists(store, MAX_LISTS))
        self.open_drafts = Cached(services.database, lambda store: queries.oldest_open_drafts(store, MAX_DRAFTS))
        self.half_moved = Cached(services.database, import_notes.half_moved)
        self.head = PresentHead(services)
        self.events_and_balance = Cached(services.database, eventlog.events_and_balance)

        database = services.database
        peers = services.peers
        members = services.members
        self.feature_level = FeatureLevel(services.identities, database, peers, members)
        self.disk_space = space = ClusterDiskSpace(services.disk_space, peers, members, services.alarms)
        database.check_level = self.feature_level.check
        database.check_space = self.disk_space.check
        services.clock.is_held = lambda: space.is_read_only  # it outlives the leader, so it must not hold `self`
        self.state_check = StateCheck(config.node, services.machine, database, peers, members, services.alarms)

        self.periodic: dict[PeriodicJob, Periodic] = {}
        self.pace = Pace(services.seconds)
        database.on_proposal = self.pace.note_activity
        self._states: dict[int, NodeState] = {}
        self._policies: tuple[int, list[FolderPolicy]] | None = None  # as of which change of a policy

    def check(self) -> None:
        """Raise NotReady if the leadership was lost.  Call this after each await."""
        if not self.active:
            raise NotReady("the leader changed during the request")

    def now_ms(self) -> int:
        """Cluster time."""
        return self.services.clock.now_ms()

    async def record_time(self) -> None:
        """Bring the time in the tables up to date, unless they are read-only.  Raises DFSError."""
        if self.services.clock.unrecorded_ms() >= MAX_LAG_MS and not self.disk_space.is_read_only:
            await self.services.database.propose(AdvanceTime(), Changed)

    # ---- forks

    @property
    def is_forked(self) -> bool:
        """Whether a fork of the history is open.  A job need not ask: Database.propose and Jobs.due hold back what
        would erase.
        """
        return self.services.database.is_forked

    async def note_evidence(self, evidence: Fork) -> None:
        """Open a fork if this evidence shows changes that the tables lack.  Raises DFSError."""
        machine = self.services.machine
        evidence = evolve(evidence, lineage=evidence.lineage.tail())
        forks = machine.lineage_record.forks
        if is_news(forks, machine.lineage, evidence):
            await self.services.database.propose(ReportWitness(evidence), Changed)
            self.check()
            self.wake(PeriodicJob.FORKS)

    # ---- periodic jobs

    def wake(self, job: PeriodicJob) -> None:
        """Begin the next round of a periodic job at once, because it has work."""
        self.pace.note_activity()
        self.periodic[job].wake()

    async def run(self, job: PeriodicJob) -> None:
        """Do a round of this periodic job now, and wait for its end.  Raises what the round raises."""
        self.check()  # the round of a former leader would leave alarms that nothing ends
        await self.periodic[job].run()
        self.check()

    def has_work(self) -> bool:
        """Whether a job is in the middle of something, and needs its next round soon."""
        is_healing = self.repair_planner.is_busy() or self.repair_planner.is_examining() or self.is_anyone_silent()
        is_removing = self.garbage.busy() or self.trims.unfinished() or self.stale.busy()
        is_reading = self.census.is_running or self.conversions.is_under_way()
        return bool(is_healing or is_removing or is_reading or len(self.jobs) or self.services.descent.parted)

    # ---- chunk servers

    def state(self, number: int) -> NodeState:
        """The state of a chunk server, as this leader sees it."""
        return self.services.roster.shown(number, self.liveness.state(number, self.services.seconds()))

    def states(self) -> Opinions:
        """The current states of all chunk servers."""
        now = self.services.seconds()
        roster = self.services.roster
        return roster.states(lambda number: roster.shown(number, self.liveness.state(number, now)))

    def is_alive(self, number: int) -> bool:
        """Whether a node is not dead, so that it can be given jobs.  It may be suspect or draining."""
        return self.state(number) is not NodeState.DEAD

    def is_anyone_silent(self) -> bool:
        """Whether some chunk server is suspect."""
        return NodeState.SUSPECT in self._states.values()

    def view(self, number: int) -> NodeView:
        """A chunk server as placement and healing see it.  A node that came back from the dead counts as settled only
        after a delay, which doubles with each recent return.
        """
        entry = self.services.roster.entry(number)
        life = entry.life if entry is not None else NodeAdminRecord()
        settle_ms = int(self.services.config.settle_after * 1000) << min(max(life.returns - 1, 0), MAX_DOUBLINGS)
        settled = not life.returned_ms or self.now_ms() - life.returned_ms >= settle_ms
        state = self.state(number)
        if state is NodeState.SUSPECT and self.liveness.has_stopped(number):
            state = NodeState.MAINTENANCE  # unlike a silent node, it is not even the last resort for new chunks
        return self.services.roster.view(number, state, settled)

    def views(self) -> tuple[NodeView, ...]:
        """The placement views of all chunk servers."""
        return tuple(self.view(number) for number in self.services.roster.numbers())

    def write_quorum(self, copies: int) -> int:
        """How many disks must store a new chunk before it is acknowledged.  Dead disks lower this, and so do those of
        a machine that is stopped or in maintenance.  A silent, slow, read-only or full disk does not.
        """
        config = self.services.config
        quorum = config.write_quorum.of(copies)
        if not config.lowers_quorum:
            return quorum
        return min(quorum, self.services.roster.survivors() or quorum)

    def attainable(self, policy: Policy) -> Policy:
        """The policy with a limit for one machine that the disks with free space can meet."""
        roster = self.services.roster
        if not roster.full or not policy.scheme.is_coded:
            return policy
        return evolve(policy, per_machine=limit_with_space(policy, roster.disks_with_space()))

    def is_freeing_space(self) -> bool:
        """Whether work is under way that gives space back, on some disks at least."""
        is_moving = self.repair_planner.is_busy() and not self.repair_planner.is_short()
        if self.garbage.busy() or self.trims.busy() or self.conversions.running or is_moving:
            return True
        roster = self.services.roster
        freeing = (number for number in roster.numbers() if (entry := roster.entry(number)) and entry.is_freeing)
        return any(self.state(number) is NodeState.ALIVE for number in freeing)

    def has_inventories(self) -> bool:
        """
        Whether the inventories of the live nodes have settled.  False for a while after a rebuild, when chunks only
        seem to lack their replicas.
        """
        alive = filter(self.is_alive, self.services.roster.numbers())
        return self.inventories.is_settled(alive, self.services.seconds())

    def owed_inventories(self) -> int:
        """Count the nodes that answer, and of which this leader does not know whether they hold unknown replicas."""
        roster = self.services.roster
        now = self.services.seconds()
        heard = (number for number in roster.numbers() if self.liveness.state(number, now) is NodeState.ALIVE)
        owing = (roster.entry(number) for number in heard if self.inventories.unknown(number) is None)
        return sum(entry is not None and entry.disk_state is not DiskState.FAILED for entry in owing)

    def may_delete(self, number: int) -> bool:
        """Whether a node may delete a replica: it is not dead, its inventory is known, and no fork is open."""
        return self.inventories.may_delete(number) and self.is_alive(number) and not self.is_forked

    def inspection(self, number: int) -> Inspection | None:
        """What the inventory of a node's present process has shown, or None if it has not sent one yet."""
        unknown = self.inventories.unknown(number)
        if unknown is None:
            return None
        boot = self.liveness.boot(number)
        return Inspection(boot, unknown, self.removals.may_discard(number, boot))

    def objection_to_removal(self, number: int) -> Objection | None:
        """Why a live node may not be removed yet, or None if it may.  Its position was compared with the lineage when
        it registered.
        """
        return objection(self.inspection(number), self.liveness.boot(number), self.is_forked, is_contained=True)

    def balance(self, threshold: int) -> Balance:
        """How evenly the nodes are filled now.

        :param threshold: see dfs.metaserver.healing.balance.
        """
        roster = self.services.roster
        entries = [(number, roster.entry(number)) for number in roster.numbers()]
        loads = (
            Load(number, entry.total, entry.record.bytes, entry.record.machine)
            for number, entry in entries
            if entry is not None and self.state(number) is NodeState.ALIVE
        )
        return Balance(loads, threshold)

    def pieces_to_read(self, held: Iterable[tuple[int, int, bytes]]) -> tuple[PieceOrder, ...]:
        """Build the list of sources for a RECODE job from (index, node, hash) triples."""
        found = ((index, self.services.roster.target(node), sha256) for index, node, sha256 in held)
        return tuple(PieceOrder(index, target, sha256) for index, target, sha256 in found if target)[:MAX_PIECES]

    def piece_to_write(
        self, file_id: int, generation: int, index: int, node: int, sha256: bytes | None, evidence: int = 0
    ) -> PieceOrder:
        """Build the order to write one piece in a RECODE job, with its grant.  Raises Unavailable if the node was
        removed.
        """
        if (target := self.services.roster.target(node)) is None:
            raise Unavailable(f"node {node} was removed")
        grant = self.grants.sign(GrantKind.COPY, file_id, index, generation, evidence, Spread((target,), 1))
        new = bytes(16) + FAST_TAG if is_shard(index) else bytes(32)
        return PieceOrder(index, target, sha256 or new, grant)

    async def policies(self) -> list[FolderPolicy]:
        """The first MAX_POLICIES redundancy policies, ordered by folder.

        `dfs serve` asks in each of its rounds, so the folders are read only after a policy has changed.
        """
        changed = self.services.machine.changes.policies  # before the read, as in Cached
        if self._policies is None or self._policies[0] != changed:
            found, after = await self.services.database.read_stale(conversions.policies, None)
            while after is not None and len(found) < MAX_POLICIES:
                more, after = await self.services.database.read_stale(conversions.policies, after)
                found += more
            self._policies = changed, found[:MAX_POLICIES]
        return self._policies[1]

    async def change_nodes(self, commands: Sequence[Command]) -> None:
        """Propose commands about chunk servers, and take their effects from the tables.  Raises DFSError."""
        for command in commands:
            await self.services.database.propose(command, Changed)
            self.check()
        if commands:
            await self.run(PeriodicJob.TABLE_CHANGES)

    def node_changed(self, number: int) -> None:
        """Pass a chunk server's present state on to everything that depends on it.  Call this whenever it may have
        changed.
        """
        entry = self.services.roster.entry(number)
        if entry is None:
            return
        state = self.state(number)
        former = self._states.get(number)
        self._states[number] = state
        self.services.roster.changed.add(number)
        for each in (number, *self.services.roster.machine_peers(number)):  # whose place it may have changed
            self.repair_planner.node(self.view(each))

        if state is not former:
            self.pace.note_activity()
            self.conversions.nodes_changed()
        if former is not None and state is not former:
            _log.info("{node} is now {state}", node=entry.record.name, state=state.name.lower())
        if state is NodeState.DEAD and former is not NodeState.DEAD:
            self._node_gone(number)
            self.wake(PeriodicJob.REPAIR)

    def node_removed(self, number: int) -> None:
        """Forget a chunk server that was removed from the cluster."""
        self._node_gone(number)
        self.repair_planner.forget(number)
        self.liveness.forget(number)
        self.removals.forget(number)
        self._states.pop(number, None)
        self.services.roster.forget(number)

    def _node_gone(self, number: int) -> None:
        """Drop all work that depends on a dead or removed node."""
        self.jobs.drop(number)
        self.trims.node_died(number)
        self.stale.forget(number)
        self.salvage.forget(number)
        self.repair_planner.links.forget(number)
        self.verifications.forget(number)

    def check_states(self) -> None:
        """Handle the nodes that have become suspect, or are heard again."""
        for number in self.services.roster.numbers():
            if self.state(number) is not self._states.get(number):
                self.node_changed(number)

    def _unplaceable(self, chunk: queries.ChunkCopies, reason: str) -> None:
        self.activity.unplaceable(chunk, reason)
        if reason == LOST:
            self.conversions.doubt((chunk.file_id, chunk_of(chunk.index)))

    def _offer_for_salvage(self, chunk: queries.ChunkCopies) -> None:
        for node in chunk.tried:
            is_restorable = node in chunk.retired  # the planner asks that node itself
            if not is_restorable and node in self.services.roster and self.is_alive(node):
                self.salvage.offer(node, chunk, self.services.seconds())

    def _job_expired(self, job: Job) -> None:
        """Report a job as failed to its planner, because no node took it, or its node restarted or died."""
        self.conversions.ended(job.job, None)
        match job.kind:
            case JobKind.COPY | JobKind.RESTORE | JobKind.RECODE:
                self.repair_planner.result(job.job, False, self.services.seconds())
            case JobKind.DELETE:
                self.garbage.result(job.job, False)
            case JobKind.VERIFY | JobKind.TRIM:
                self.stale.ended(job.job)
                self.trims.verified(job.job, False)
