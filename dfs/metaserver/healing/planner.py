"""The planner of copies: which chunk to copy next, from which node, to which node.

Pure, incremental, for one leadership.  Work follows what changed: a node's death begins a scan of *its* replicas, an
event makes the planner read *its* chunk; nothing ever scans all chunks for one change.
dfs.metaserver.background.repair drives it::

    request() --> scans.answer(store, request), on the thread of the tables --> receive(reply) --> plan() --> copies
         ^                                                                                                      |
         +---------------------------------------- result(job, ...) <-------------------------------------------+

Rules, and what they are for:

- strict priority: the chunk with the fewest live copies goes first, then what is on a node that is drained, then
  replicas that are too close together, then what is on an overfull node (dfs.metaserver.placement.replication); among
  equals the one that waited longest.  A chunk whose sources are all busy does not delay the others
  (dfs.metaserver.healing.backlog);
- a chunk that is lost or cannot be placed is *unplaceable*: it is kept apart with its reason and delays nothing,
  however many there are.  It is examined again when a node returns or gains free space, and now and then anyway
  (dfs.metaserver.healing.unplaceable);
- a chunk that can wait for a silent machine is kept there too, until that wait ends (dfs.metaserver.leader.reboots);
- a chunk is read from the tables before it is planned, and again after each result: nothing is planned for a file that
  has ended, and a chunk that lacks two copies with one possible target gets one now and one when a node joins;
- a shard is healed like a chunk that wants one replica, on a node that has no other shard of its chunk, or at need
  only a surplus one.  Only one shard of a chunk is worked on at a time, so two never choose the same node;
- a small chunk takes along the next ones that can go from its source to its target (dfs.metaserver.healing.runs);
- each copy has a deadline, each failure a delay: a chunk is in exactly one of backlog, pending, retries, unplaceable,
  and leaves each of them by time or by an event, so nothing waits for ever for what was forgotten;
- the copies and the bytes/s of a node are limited, as source and target together, and more so while clients use it;
- memory is limited: in a full backlog chunks with more copies make way for those with fewer, and scans are repeated
  once it has shrunk (dfs.metaserver.healing.scans);
- a call of plan ends when its time is over (``is_over``), because it blocks the reactor.
"""

from collections import OrderedDict
from collections.abc import Callable
from itertools import islice

from dfs.codec.record import record
from dfs.metaserver.healing.backlog import Backlog, BacklogEntry
from dfs.metaserver.healing.balance import Balance, Budget
from dfs.metaserver.healing.broken_links import BrokenLinks
from dfs.metaserver.healing.choice import AWAITS_MACHINE, ChunkNeeds, CopyChoice
from dfs.metaserver.healing.debt import NO_FREE_SPACE, Debt, Work, debt_of, live_copies
from dfs.metaserver.healing.drains import Drains, left_behind
from dfs.metaserver.healing.idle_nodes import IdleNodes
from dfs.metaserver.healing.pending import Copy, PendingCopies
from dfs.metaserver.healing.rate_limit import RateLimit
from dfs.metaserver.healing.retries import BUSY, Attempts, Retries
from dfs.metaserver.healing.runs import EXAMINED_PER_COPY, Run, is_small
from dfs.metaserver.healing.scans import PAGE, SHORT_SCAN, SWEEP, SWEEPS, Reply, Request, Scans, just_before
from dfs.metaserver.healing.streams import Streams
from dfs.metaserver.healing.sweeps import Sweeps
from dfs.metaserver.healing.unplaceable import Unplaceable
from dfs.metaserver.placement import policy as placement
from dfs.metaserver.placement.policy import takes
from dfs.metaserver.placement.replication import LEAVING, Need, counting, may_have_surplus
from dfs.metaserver.tables.queries import ChunkCopies, Key
from dfs.protocol.messages import Healing
from dfs.protocol.values import NodeState

MAX_BACKLOG = 32_768
MAX_TO_READ = 10_000
STREAMS_PER_NODE = 2
MAX_CANDIDATES = 1_000  # chunks of one urgency examined by one call of plan
RECOUNT_SECONDS = 3600.0  # between two counts of the lost chunks, of which files may have ended
REBALANCE_SECONDS = 5.0  # between two scans of overfull nodes


@record
class HealingState:
    """Says what the planner is doing about one chunk, for an explanation to the operator.

    :ivar parts: a message in parts; the numbers in it are nodes.
    :ivar seconds: until the planner acts again; 0 where it waits for an event.
    """

    healing: Healing
    parts: tuple[str | int, ...]
    seconds: float = 0.0


class Planner:
    """Plans re-replication: queues the chunks that need a copy, and chooses which are copied next.

    :param draw: numbers in [0, 1), for placement.
    :param first_job: above every job number of earlier leaderships.
    :param extra_streams: see dfs.metaserver.healing.streams.
    :ivar on_surplus: called with each chunk of which more replicas stay than are wanted.
    :ivar on_unplaceable: called once with each chunk for which there is no place, and why.
    :ivar on_lost: called whenever a chunk is found to have no live copy.
    :ivar balance: how full the nodes are, while rebalancing is on.
    :ivar has_more: the last call of plan ended before it had tried everything, and the next one may begin something.
    :ivar planned: when that was.
    """

    def __init__(
        self,
        draw: Callable[[], float],
        first_job: int,
        streams: int = STREAMS_PER_NODE,
        max_backlog: int = MAX_BACKLOG,
        max_to_read: int = MAX_TO_READ,
        rate_limit: RateLimit | None = None,
        extra_streams: int = 0,
    ) -> None:
        self._draw = draw
        self._next_job = first_job
        self._streams = Streams(streams, rate_limit if rate_limit is not None else RateLimit(), extra_streams)
        self._max_backlog = max_backlog
        self._max_to_read = max_to_read
        self._nodes: dict[int, placement.NodeView] = {}
        self._idle = IdleNodes(self._streams)
        self._scans = Scans()
        self._open_scans = self._scans.open
        self._needs = ChunkNeeds(self._nodes, self._idle)
        self._to_read: OrderedDict[Key, None] = OrderedDict()
        self._backlog = Backlog(max_backlog)
        self._pending = PendingCopies()
        self._retries = Retries()
        self._unplaceable = Unplaceable(max_to_read)
        self._attempts = Attempts()
        self._scan_again = False
        self._now = self.planned = self._next_rebalance = 0.0
        self._request: Request | None = None
        self.sweeps = Sweeps()
        self._next_recount = 0.0
        self.drains = Drains()
        self.links = BrokenLinks()
        self.balance: Balance | None = None
        self._budget = Budget({}, {})
        self.has_more = False
        self.on_surplus: Callable[[Key], None] = lambda key: None
        self.on_unplaceable: Callable[[ChunkCopies, str], None] = lambda chunk, reason: None
        self.on_lost: Callable[[ChunkCopies], None] = lambda chunk: None

    # ---- what happened

    def start(self, nodes: tuple[placement.NodeView, ...]) -> None:
        """Schedule scans for all chunks that may lack copies.  Call this when a leadership begins, or events were
        missed.  A scan that is under way finishes first.
        """
        scans = [SHORT_SCAN]
        self.sweeps.has_missed_surplus = True
        for node in nodes:
            self._nodes[node.number] = node
            self._idle.changed(node.number, node)
            if node.state is NodeState.DRAINING:
                self.drains.begin(node.number)
            self._needs.changed(None, node)
            if node.state is NodeState.DEAD or node.state in LEAVING:
                scans.append(node.number)
        for scan in scans:
            self._scan_again |= self._open_scans.setdefault(scan, b"") != b""

    def node(self, view: placement.NodeView) -> None:
        """Update the view of a node.  Called at each change of state and at heartbeats."""
        former = self._nodes.get(view.number)
        self._nodes[view.number] = view
        self._idle.changed(view.number, view)
        self._needs.changed(former, view)

        was_dead = former is not None and former.state is NodeState.DEAD
        was_leaving = former is not None and former.state in LEAVING
        if was_dead and view.state is not NodeState.DEAD:
            self._node_returned(view.number)
        elif former is None or takes(former) < takes(view):
            self._unplaceable.wake(has_returned=False)
        if view.state is NodeState.DEAD and not was_dead:
            self._scans.begin(view.number)
            self._node_died(view.number)
        elif view.state is NodeState.DEAD and former is not None and former.is_awaited and not view.is_awaited:
            self._scans.begin(view.number)

        if view.state is NodeState.DRAINING:
            self.drains.begin(view.number)
        else:
            self.drains.end(view.number)
        if view.state in LEAVING and not was_leaving:
            self._scans.begin(view.number)
        if former is not None and (former.rack != view.rack or may_have_surplus(former, view)):
            self._open_scans.setdefault(view.number, b"")

    def forget(self, number: int) -> None:
        """Forget a node that was removed from the cluster."""
        self._nodes.pop(number, None)
        self._idle.changed(number, None)
        for copy in self._pending.at(number):
            self._pending.doubt((copy.chunk.file_id, copy.chunk.index))
        self._scans.ended(number)
        self._unplaceable.node_back(number)
        self.drains.end(number)
        self._needs.changed(None, None)

    def _node_died(self, number: int) -> None:
        for copy in self._pending.at(number):
            self._pending.end(copy.job)
            self._streams.end(copy)
            self.short(copy.chunk.file_id, copy.chunk.index)

    def _node_returned(self, number: int) -> None:
        """Handle a node's return.  Its replicas count again, so only unplaceable chunks are worth a scan."""
        self._scans.ended(number)
        if self._unplaceable.node_back(number):
            self._open_scans[number] = b""
        self._unplaceable.wake(has_returned=True)

    def short(self, file_id: int, index: int) -> None:
        """Queue a chunk to be read from the tables, because it may lack copies."""
        key = (file_id, index)
        if self._pending.doubt(key):
            return
        self._to_read[key] = None
        if len(self._to_read) > self._max_to_read:
            self._to_read.popitem(last=False)
            self._scan_again = True

    def recheck_unplaceable(self) -> None:
        """Read the lost and unplaceable chunks again soon, because an inventory has shown further replicas."""
        self._unplaceable.wake(has_returned=True)

    def result(
        self, job: int, succeeded: bool, now: float, is_recorded: bool = False, is_unreachable: bool = False
    ) -> Copy | None:
        """Handle the end of a copy job, and return its Copy.  Returns None for an unknown job, which belongs to an
        earlier leadership.

        :param is_recorded: the tables certainly have its replica now; otherwise the chunk is read.
        :param is_unreachable: its source found no connection to its target.
        """
        pending = self._pending.end(job)
        if pending is None:
            return None
        copy = pending.copy
        self._streams.end(copy, now if succeeded else None)
        key = (copy.chunk.file_id, copy.chunk.index)
        self._reread_siblings(copy.chunk)

        if succeeded:
            self._retries.forgive(key)
            self.links.succeeded(copy.source, copy.target)
            is_sure = is_recorded and not pending.is_doubtful and self.balance is None
            if not (is_sure and self._needs.is_whole_with(copy)):
                self._to_read[key] = None
            for node in copy.chunk.nodes:
                self.drains.copied(node, copy.chunk.length)
        else:
            if copy.run in (0, copy.job):  # a run is one try of its link
                self.links.failed(copy.source, copy.target, now, is_unreachable)
            self._retries.failed(key, now, self._max_backlog, copy)
        return copy

    # ---- reading

    def request(self) -> Request | None:
        """What to read from the tables next, or None if nothing is due.  Until the reply comes, asking again gives the
        same.
        """
        if self._request is not None:
            return self._request
        for scan in self._unplaceable.begin(self._now, self._open_scans):
            self._open_scans.setdefault(scan, b"")

        chunks = tuple(islice(self._to_read, PAGE))
        for key in chunks:
            del self._to_read[key]
        chunks += tuple(self._unplaceable.due(PAGE - len(chunks)))

        if self._scan_again and not self._open_scans:
            self._scan_again = False
            self.start(tuple(self._nodes.values()))
        self._request = self._scans.next(chunks, self._backlog.free_slots)
        return self._request

    def receive(self, reply: Reply, now: float) -> None:
        """Take in the reply to the last request, and classify its chunks."""
        self._request = None
        self._now = now
        request = reply.request
        scan = reply.request.scan
        is_current = self._scans.turned(request, reply.after if scan not in SWEEPS else None)
        is_last_page = reply.after is None
        # Only the first pass of a scan counts chunks.  A sweep or a repeated scan would count them twice.
        is_counted = scan not in SWEEPS and is_current and request.again is None
        counted_scan = scan if is_counted else None

        if counted_scan is not None and not request.after:
            self._unplaceable.scan_began(counted_scan)
        if scan in SWEEPS and is_current:
            self.sweeps.read(reply, now)
            if is_last_page and scan == SWEEP:
                self._unplaceable.recount()

        for key, copies in reply.found:
            self._classify(key, copies, now, request if key in reply.listed else None)

        if counted_scan is None:
            return
        if is_last_page:
            self._unplaceable.scan_ended(counted_scan)
        if counted_scan in self.drains:
            left = left_behind(reply, self._nodes)
            self.drains.scanned(counted_scan, reply.at, request.after == b"", left, is_last_page, now)

    def _classify(self, key: Key, copies: ChunkCopies | None, now: float, scan: Request | None = None) -> None:
        """Put a chunk that was just read into the backlog or among the unplaceable ones, or drop it if it needs no
        copy.

        :param scan: the request whose scan found it; None: the chunk itself was asked for.
        """
        if self._pending.doubt(key):
            return
        is_known = self._forget(key) or key in self._retries.times
        urgency = Need.NOTHING if copies is None else self._urgency(key, copies)
        if copies is None or urgency == Need.NOTHING:
            self._retries.forgive(key)
            self._unplaceable.forgive(key)
            return

        holders = counting(copies.nodes, self._nodes)
        live = live_copies(copies, self._nodes)
        # A last copy waits in the queue of its node, which is named by the negative node number.
        queue = -holders[0] if urgency == 1 and holders else urgency
        if scan is not None and not holders:  # the other lost shards of its chunk have become more urgent
            self._reread_siblings(copies)
        if scan is not None and scan.again is not None and not is_known:
            self._scans.found((queue, urgency), copies, live)

        if not live:
            self.on_lost(copies)
        if reason := self._needs.obstacle(copies, live, urgency):
            self._put_unplaceable(copies, reason, now, scan)
        elif self._retries.holds(key, live):
            return
        elif queue < 0 and self._backlog.free_slots(queue)[0] <= 0:
            self._scans.missed(BacklogEntry(copies, live, urgency), self._nodes, queue)
        else:
            missed = self._backlog.put(key, copies, live, urgency)
            if missed is not None:
                self._scans.missed(missed, self._nodes, missed.urgency)

    def _reread_siblings(self, shard: ChunkCopies) -> None:
        """Queue the other waiting shards of the same chunk to be read again, because their urgency may have changed."""
        for key in ((shard.file_id, index) for index in shard.siblings):
            if self._backlog.drop(key) or key in self._unplaceable.held:
                self._to_read[key] = None

    def _urgency(self, key: Key, copies: ChunkCopies) -> int:
        """How urgently a chunk needs a copy (dfs.metaserver.placement.replication).  Also reports a chunk with surplus
        replicas.
        """
        urgency = self._needs.urgency(copies, self.balance)
        if urgency == Need.NOTHING and self._needs.has_surplus(copies):
            self.sweeps.has_met_surplus = True
            self.on_surplus(key)
        return urgency

    def _forget(self, key: Key) -> bool:
        """Drop a chunk from the backlog and the unplaceable set.  Returns whether it was in either."""
        return self._backlog.drop(key) | self._unplaceable.drop(key)

    def _put_unplaceable(self, copies: ChunkCopies, reason: str, now: float, scan: Request | None = None) -> None:
        key = (copies.file_id, copies.index)
        live = live_copies(copies, self._nodes)
        at = self._scans.home(copies, self._nodes)
        met_by = None
        if scan is not None:
            met_by = scan.scan if scan.again is None else SWEEP  # a repeated scan counts nothing, like a sweep
        self._unplaceable.put(key, copies, live, reason, at, met_by, now)
        if reason != AWAITS_MACHINE and self._unplaceable.is_news(key):
            self.on_unplaceable(copies, reason)

    # ---- planning

    def plan(self, now: float, is_over: Callable[[], bool] = lambda: False) -> list[Copy]:
        """Return the copies to order now, the most urgent first.  Planning stops once ``is_over`` returns True."""
        self._now = self.planned = now
        for job in self._pending.late(now):
            self.result(job, False, now)
        for key in self._retries.due(now):
            self._to_read[key] = None

        for node in self.drains.due(now, not (self._backlog or self._pending or self._retries.times)):
            self._open_scans.setdefault(node, b"")
        if not self._open_scans and len(self._backlog) <= self._max_backlog // 2:
            self._open_scans.update(self.sweeps.due(now))

        if now >= self._next_recount:
            if self._next_recount and len(self._unplaceable):
                self._unplaceable.recount()
            self._next_recount = now + RECOUNT_SECONDS
        return self._begin(now, is_over)

    def _begin(self, now: float, is_over: Callable[[], bool]) -> list[Copy]:
        idle = self._idle
        copies = list[Copy]()
        self._streams.yield_to_clients(not self._backlog.has_last_copies, idle.living)
        idle.refresh(now)
        self.has_more = False

        upto = self._scans.again()  # not all chunks of this urgency are in memory yet: nothing less urgent goes first
        for key, chunk, counted in self._backlog.candidates(idle.nodes, self._draw, MAX_CANDIDATES, upto):
            if is_over():
                self.has_more = self._attempts.vain < len(self._backlog)
                break
            if not self._streams.is_open(now):
                break
            if self._urgency(key, chunk) != counted:  # nodes changed since it was read
                self._classify(key, chunk, now)
                continue
            copy = self._try(key, chunk, counted, now)
            self._attempts.tried(now, copy is not None)
            if copy is None:
                self._backlog.postpone(key)
            else:
                copies += self._begin_run(copy, now) if self._may_lead_run(copy) else [self._begin_copy(copy, now)]
                idle.refresh(now)

        # If only chunks on busy nodes are in memory, they make way for those that a scan has yet to bring.
        goes_on = bool(copies) or upto is None or not idle.nodes or self.has_more
        if self._attempts.is_over(now, goes_on) and upto is not None:
            for waits in self._backlog.stuck(idle.nodes, upto, MAX_CANDIDATES):
                self._forget((waits.chunk.file_id, waits.chunk.index))
                self._put_unplaceable(waits.chunk, BUSY, now)
        return copies

    def _try(self, key: Key, chunk: ChunkCopies, urgency: int, now: float) -> Copy | None:
        """Choose the next copy of a chunk.  Returns None if it must wait.  A chunk that no node could take even if idle
        becomes unplaceable.
        """
        if self._has_pending_sibling(chunk):
            return None
        choice = CopyChoice(chunk, urgency, self._idle, self.balance)
        may_restore = chunk.retired and (key not in self._retries.refused or not live_copies(chunk, self._nodes))
        restored = choice.restorable() if may_restore else None
        if restored is not None:
            return Copy(self._next_job, restored, restored, chunk, urgency)

        target, reason = choice.choose(self._draw)

        if reason:
            self._forget(key)
            if urgency <= Need.LEAVING:
                self._put_unplaceable(chunk, reason, now)
        if target is None:
            return None

        source = choice.source(target, self._streams, self.links, now)
        if source is None:
            return None
        return Copy(self._next_job, source, target, chunk, urgency)

    def _has_pending_sibling(self, chunk: ChunkCopies) -> bool:
        return any((chunk.file_id, index) in self._pending for index in chunk.siblings)

    def _may_lead_run(self, copy: Copy) -> bool:
        return is_small(copy.chunk) and not copy.is_restore

    def _begin_run(self, first: Copy, now: float) -> list[Copy]:
        """Begin a copy, and those of the small chunks of the same urgency that can go the same way."""
        views = self._nodes[first.source], self._nodes[first.target]
        run = Run(first, any(map(self._streams.yields_at, views)))
        self._begin_copy(run.add(first.job, first.chunk), now)

        for key, chunk in self._backlog.first_at(first.source, first.urgency, EXAMINED_PER_COPY * run.max_copies):
            if run.is_full or not self._streams.has_rate(views, now):
                break
            if self._may_join(key, chunk, first):
                self._begin_copy(run.add(self._next_job, chunk), now)
        return run.copies

    def _may_join(self, key: Key, chunk: ChunkCopies, first: Copy) -> bool:
        """Whether a waiting chunk may join the run of ``first``.  One with a retired replica is rather restored."""
        is_taken = first.target in chunk.nodes or self._has_pending_sibling(chunk)
        if is_taken or not is_small(chunk) or chunk.retired or self._urgency(key, chunk) != first.urgency:
            return False
        return CopyChoice(chunk, first.urgency, self._idle, self.balance).allows(first.source, first.target)

    def _begin_copy(self, copy: Copy, now: float) -> Copy:
        key = (copy.chunk.file_id, copy.chunk.index)
        self._forget(key)
        self._next_job += 1
        self.sweeps.has_repaired |= copy.urgency <= Need.LEAVING
        if copy.urgency == Need.BALANCE and self.balance is not None:
            self.balance.charge(copy.chunk, copy.target)
        self._pending.begin(key, copy, now)
        self._streams.begin(copy, now, self._idle.living)
        return copy

    def rebalance(self, balance: Balance | None, now: float) -> None:
        """Set the balance by which chunks move off overfull nodes.  Those nodes are scanned now and then, while nothing
        else waits.

        :param balance: as it is now; None: rebalancing is off.
        """
        self.balance = balance
        if balance is None:
            return
        is_due = now >= self._next_rebalance
        if is_due:
            self._next_rebalance = now + REBALANCE_SECONDS
        begins_scan = is_due and self._scans.is_over() and not (self._backlog or self._pending)

        has_other_nodes = balance.budget.to_give.keys() != self._budget.to_give.keys()
        if begins_scan or has_other_nodes:
            self._budget = balance.budget
        balance.budget = self._budget
        if begins_scan:
            for node in balance.targets:
                self._open_scans[node] = b""

    # ---- for status

    def is_busy(self) -> bool:
        """Whether any chunk waits for a copy in the backlog, or is being copied."""
        return bool(self._backlog or self._pending)

    def files(self) -> set[int]:
        """The files of which a chunk is being copied."""
        return self._pending.files()

    def is_examining(self) -> bool:
        """Whether chunks that may lack copies, or have too many, are still to be read and classified."""
        is_reading = self._request is not None and bool(self._request.chunks)
        return is_reading or bool(self._to_read) or self._scans.is_counting() or self._scan_again

    def swept_to(self, since: bytes) -> bytes | None:
        """The position at which the next leader would have to resume a sweep that has come from ``since``.  That is
        before the first chunk that still waits for a better place.  None if the sweep has ended and no chunk waits.
        """
        keys = (*self._backlog.keys(Need.RACK), *self._pending.keys(), *self._retries.times)
        first = min(keys, default=None)
        places = [self.sweeps.after[SWEEP]] if SWEEP in self.sweeps.after else []
        places += [] if first is None else [max(since, just_before(first))]
        return min(places, default=None)

    def is_short(self) -> bool:
        """Whether some chunk lacks copies and could get one.  Less urgent work does not begin meanwhile."""
        known = (self._backlog.most_urgent(), self._scans.again())
        return min((urgency for urgency in known if urgency is not None), default=Need.NOTHING) < Need.LEAVING

    def debt(self) -> Debt:
        """Sum up the chunks that lack copies, each as it was last read.  Chunks that running scans have not reached are
        not counted yet.
        """
        known = (self._backlog.tally, self._pending.tally(self._nodes), self._retries.tally(self._nodes))
        tallies = (*known, *self._unplaceable.tallies(), *self._scans.beyond())
        return debt_of(tallies, len(self._unplaceable), self._scans.is_counting() or bool(self._to_read))

    def lacks_free_space(self) -> bool:
        """Whether some chunk cannot be repaired until a node has more free space."""
        return any(held.reason == NO_FREE_SPACE for held in self._unplaceable.held.values())

    def unplaceable_singles(self) -> int:
        """How many chunks have no redundancy, and no node that can take another piece."""
        return sum(tally.single for tally in self._unplaceable.tallies())

    def may_have_lost_chunks(self) -> bool:
        """Whether some chunk had no live copy when it was last read, or a scan may yet find one."""
        return self._scans.is_counting() or any(tally.lost for tally in self._unplaceable.tallies())

    def work(self) -> Work:
        """How many chunks wait, and for what."""
        return Work(len(self._backlog), len(self._pending), len(self._retries.times), *self._unplaceable.summary())

    def state_of(self, key: Key, now: float, chunk: ChunkCopies | None = None) -> HealingState:
        """Say what the planner is doing about a chunk, and when it acts next.

        :param chunk: as it was just read: most unplaceable chunks are not kept by name, and are only recognized by it.
        """
        if pending := self._pending.of(key):
            copying = ("a copy from ", pending.copy.source, " to ", pending.copy.target, " is under way")
            return HealingState(Healing.COPYING, copying, pending.deadline - now)
        if key in self._retries.times:
            failed = (f"{self._retries.failures.get(key, 0)} attempts in a row have failed",)
            return HealingState(Healing.BACKING_OFF, failed, self._retries.times[key] - now)

        is_waiting = key in self._backlog
        is_due = key in self._to_read
        held = self._unplaceable.held.get(key)
        reason = ""
        if held:
            reason = held.reason
        elif chunk is not None and not is_waiting and not is_due:
            reason = self._needs.reason(chunk)
        if reason:
            return HealingState(Healing.ASIDE, (reason,), self._unplaceable.next() - now)
        if is_waiting:
            wait = "it is waiting until a source node and a target node are free"
            return HealingState(Healing.WAITING, (wait,))
        if is_due:
            return HealingState(Healing.LOOKING, ("it will be examined in the next round",))
        nothing = "nothing needs to be done" if self._scans.is_over() else "scans are still running and may yet find it"
        return HealingState(Healing.NOTHING, (nothing,))
