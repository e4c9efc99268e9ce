"""Removes surplus replicas, one step after the other.  Pure, for one leadership.

For each chunk one step after the other, none of which does harm if it is the last that happens::

    verify the survivors --> retire (through Raft) --> order the node --> its report --> trimmed (through Raft)

- every survivor is read whole on its node and compared with the committed SHA-256, in this leadership;
- the state machine takes the replica off the record only while the survivors are recorded under the numbers that were
  read, so of two leaders that chose different replicas one is refused;
- only a replica that was taken off the record is removed; the order names number, survivors, term and log entry;
- a replica that was retired but not reported as removed is found again by a scan of the retired ones, by this leader or
  the next; then the survivors are read again first.

Each step has a deadline.  A chunk whose trim fails, or cannot begin yet, is read again within RETRY_SECONDS.  MAX_WORK
chunks are worked on at a time, and MAX_WAITING wait; others are found by a sweep (dfs.metaserver.healing.sweeps).
"""

import enum
from collections import OrderedDict
from collections.abc import Callable, Collection, Mapping

from attrs import define, evolve, field, frozen

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.chunks.trims import KEEP_MS
from dfs.metaserver.apply.commands import MAX_MOVES, Retirement, Trimmed
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.placement.replication import has_too_many, staying, surplus
from dfs.metaserver.tables import queries
from dfs.metaserver.tables.queries import ChunkCopies, Key
from dfs.metaserver.tables.records import RetiredRecord
from dfs.protocol.messages import DurableReplica
from dfs.protocol.values import NodeNumber, NodeState

MAX_WORK = 64
MAX_WAITING = 10_000
PAGE = 64  # retired replicas read at once
STEP_TIMEOUT = 120.0
RETRY_SECONDS = 20.0
SCAN_SECONDS = 60.0  # between two scans of the retired replicas


@frozen
class Request:
    """What the trimmer wants read: these chunks, and a page of retired replicas after ``after`` (16 bytes: node, file
    id, index; None: not now).
    """

    chunks: tuple[Key, ...]
    after: bytes | None


@frozen
class Row:
    """A chunk as the trimmer needs it: its copies, the numbers of its recorded replicas by node, and its retired
    replicas.
    """

    key: Key
    copies: ChunkCopies | None
    numbers: Mapping[int, int]
    retired: Mapping[int, RetiredRecord]


@frozen
class Reply:
    request: Request
    rows: tuple[Row, ...]
    orphans: tuple[Trimmed, ...]  # retired, of chunks that are gone; and reported long ago
    after: bytes | None
    replaced: tuple[tuple[int, Key], ...] = ()  # node and piece: retired by a change of scheme, and not reported gone


def answer(store: IKeyValueStore, request: Request) -> Reply:
    """Read what the trimmer has requested.  Runs on the thread of the tables."""
    keys = list(request.chunks)
    page: list[tuple[int, Key, RetiredRecord]] = []
    if request.after is not None:
        page = queries.retired_page(store, request.after, PAGE)
        keys += [key for _, key, record in page if not record.gone_ms]
    rows = tuple(_row(store, key) for key in dict.fromkeys(keys))

    # A piece without a record whose chunk is in force was retired by a change of scheme.
    recoded = {row.key for row in rows if row.copies is None and queries.in_force(store, *row.key) is not None}
    living = recoded | {row.key for row in rows if row.copies is not None}
    replaced = tuple((node, key) for node, key, record in page if key in recoded and not record.gone_ms)

    head = queries.head(store)
    now_ms = head.time_ms if head is not None else 0

    def is_orphan(key: Key, record: RetiredRecord) -> bool:
        if record.gone_ms:
            return now_ms - record.gone_ms >= KEEP_MS
        return key not in living

    orphans = tuple(Trimmed(node, *key, record.number) for node, key, record in page if is_orphan(key, record))
    after = queries.retired_place(page[-1][0], page[-1][1]) if len(page) == PAGE else None
    return Reply(request, rows, orphans, after, replaced)


def _row(store: IKeyValueStore, key: Key) -> Row:
    copies = queries.copies(store, *key)
    if copies is None:
        return Row(key, None, {}, {})
    numbers = {node: queries.replica(store, node, *key) for node in copies.nodes}
    retired = {node: queries.retired(store, node, *key) for node in copies.retired}
    return Row(
        key,
        copies,
        {node: record.number for node, record in numbers.items() if record is not None},
        {node: record for node, record in retired.items() if record is not None},
    )


class Step(enum.Enum):
    VERIFYING = "verifying"
    RETIRING = "retiring"
    ORDERED = "ordered"


@define
class Trim:
    """The removal of one surplus replica: the one with this ``number`` on the node ``goes``.  ``evidence`` is the log
    index that retired it, or 0 before that.
    """

    copies: ChunkCopies
    goes: int
    number: int
    survivors: tuple[DurableReplica, ...]
    evidence: int
    deadline: float
    step: Step = Step.VERIFYING
    is_offered_again: bool = False
    jobs: dict[int, int] = field(factory=dict)  # job -> node
    read: set[int] = field(factory=set)

    @property
    def key(self) -> Key:
        return self.copies.file_id, self.copies.index


@frozen
class Verify:
    """An order to ``node`` to read its replica and compare it with the committed checksum."""

    job: int
    node: int
    copies: ChunkCopies


@frozen
class Order:
    """An order to remove the surplus replica of a trim from its node."""

    job: int
    trim: Trim


class Trimmer:
    """
    Plans the removal of surplus replicas during one leadership.

    :param first_job: above every job number of former leaderships, and apart from those of other kinds.
    """

    def __init__(self, first_job: int) -> None:
        self._next_job = first_job
        self._waiting: OrderedDict[Key, None] = OrderedDict()
        self._postponed: dict[Key, None] = {}
        self._next_retry = 0.0
        self._reading = 0
        self._work: dict[Key, Trim] = {}
        self._jobs: dict[int, Key] = {}
        self._trimmed: list[Trimmed] = []
        self._scan: bytes | None = b""
        self._next_scan = 0.0
        self.has_missed = False  # some chunk did not fit into the queue

    def offer(self, key: Key) -> None:
        """Queue a chunk that has more replicas than it wants."""
        if key in self._work:
            self._work[key].is_offered_again = True
        elif len(self._waiting) < MAX_WAITING:
            self._waiting[key] = None
        else:
            self.has_missed = True

    def busy(self) -> int:
        """How many chunks are being trimmed, or are known to wait."""
        return len(self._work) + len(self._waiting)

    def unfinished(self) -> int:
        """How many chunks are not done: those of :meth:`busy`, and those being read or waiting for a retry."""
        return self.busy() + self._reading + len(self._postponed)

    # ---- reading

    def request(self, now: float) -> Request | None:
        """What to read from the tables next, or None if nothing is due.  At most one request is out at a time."""
        if self._scan is None and now >= self._next_scan:
            self._scan = b""
        if not self._postponed:
            self._next_retry = now + RETRY_SECONDS
        elif now >= self._next_retry and not self._waiting:
            self._waiting = OrderedDict(self._postponed)
            self._postponed = {}
            self._next_retry = now + RETRY_SECONDS

        free_slots = MAX_WORK - len(self._work)
        keys = [self._waiting.popitem(last=False)[0] for _ in range(min(free_slots, len(self._waiting)))]
        self._reading = len(keys)
        after = self._scan if free_slots >= MAX_WORK // 2 else None
        return Request(tuple(keys), after) if keys or after is not None else None

    def receive(
        self, reply: Reply, views: Mapping[int, NodeView], may_delete: Callable[[int], bool], now: float
    ) -> None:
        """Take in the reply to the last request, and begin a trim for each chunk that allows one."""
        self._reading = 0
        if reply.request.after is not None:
            self._scan = reply.after
            if reply.after is None:
                self._next_scan = now + SCAN_SECONDS
            self._trimmed += reply.orphans

        views = dict(views)
        for each in self._work.values():
            _count_as_gone(views, each)
        for row in reply.rows:
            if row.copies is not None and row.key not in self._work:
                trim = _again(row, row.copies, views, may_delete, now) or _new(row, row.copies, views, may_delete, now)
                if trim is not None:
                    self._work[row.key] = trim
                    _count_as_gone(views, trim)
                elif has_too_many(row.copies.nodes, row.copies.wanted, views):
                    self._postpone(row.key)

    # ---- going on

    def verifications(self) -> list[Verify]:
        """Return the orders to verify the surviving replicas of new trims, which is their first step."""
        orders = []
        for trim in self._work.values():
            if trim.step is Step.VERIFYING and not trim.jobs:
                for survivor in trim.survivors:
                    trim.jobs[self._next_job] = survivor.node
                    orders.append(Verify(self._next_job, survivor.node, trim.copies))
                    self._jobs[self._next_job] = trim.key
                    self._next_job += 1
        return orders

    def verified(self, job: int, succeeded: bool) -> bool:
        """Handle the result of a verification, and return whether the job was the trimmer's.  If a surviving replica
        fails, the trim is dropped.
        """
        key = self._jobs.pop(job, None)
        trim = self._work.get(key) if key is not None else None
        if key is None or trim is None:
            return key is not None
        if not succeeded:
            self._drop(key)
            return True
        trim.read.add(trim.jobs[job])
        if trim.step is Step.VERIFYING and trim.read == {survivor.node for survivor in trim.survivors}:
            trim.step = Step.ORDERED if trim.evidence else Step.RETIRING
        return True

    def retirements(self) -> list[Trim]:
        """The trims whose replicas can be taken off the record now.  The caller reports the outcome to
        :meth:`retired`."""
        return [trim for trim in self._work.values() if trim.step is Step.RETIRING][:MAX_MOVES]

    def retired(self, trims: list[Trim], taken: Collection[int], index: int) -> None:
        """Handle the answer to RetireReplicas, which was applied at ``index``.  ``taken`` are the positions in
        ``trims`` of the replicas that it took off the record.
        """
        for place, trim in enumerate(trims):
            if self._work.get(trim.key) is not trim:
                continue
            if place in taken:
                trim.evidence = index
                trim.step = Step.ORDERED
            else:
                self._drop(trim.key)

    def orders(self) -> list[Order]:
        """Return the orders to remove the replicas that were taken off the record."""
        found = []
        for trim in self._work.values():
            if trim.step is Step.ORDERED and not any(node == trim.goes for node in trim.jobs.values()):
                trim.jobs[self._next_job] = trim.goes
                self._jobs[self._next_job] = trim.key
                found.append(Order(self._next_job, trim))
                self._next_job += 1
        return found

    def trimmed(self, job: int, succeeded: bool) -> Trim | None:
        """
        Handle a node's report on an order, and return the completed Trim, if any.  A node that refuses is asked again
        later.
        """
        key = self._jobs.pop(job, None)
        trim = self._work.get(key) if key is not None else None
        if key is None or trim is None or trim.step is not Step.ORDERED:
            return None
        self._drop(key, has_failed=not succeeded)
        if not succeeded:
            return None
        if len(trim.survivors) > trim.copies.wanted:  # one replica goes at a time
            self.offer(key)
        self._trimmed.append(Trimmed(trim.goes, *key, trim.number))
        return trim

    def reports(self) -> tuple[Trimmed, ...]:
        """Take the next removed replicas, for the caller to record.  Each is returned once; a scan finds again what was
        not recorded.
        """
        found = tuple(self._trimmed[:MAX_MOVES])
        self._trimmed = self._trimmed[MAX_MOVES:]
        return found

    def expire(self, now: float) -> None:
        """Drop the trims whose deadline has passed."""
        for key in [key for key, trim in self._work.items() if trim.deadline <= now]:
            self._drop(key)

    def node_died(self, node: int) -> None:
        """Drop the trims that involve a dead node."""
        for key, trim in list(self._work.items()):
            if node == trim.goes or any(node == survivor.node for survivor in trim.survivors):
                self._drop(key)

    def _postpone(self, key: Key) -> None:
        if len(self._postponed) < MAX_WAITING:
            self._postponed[key] = None

    def _drop(self, key: Key, has_failed: bool = True) -> None:
        trim = self._work.pop(key, None)
        if trim is not None:
            for job in trim.jobs:
                self._jobs.pop(job, None)
            if trim.is_offered_again:
                self.offer(key)
            elif has_failed:
                self._postpone(key)


def _count_as_gone(views: dict[int, NodeView], trim: Trim) -> None:
    """
    Subtract a planned trim from its node's view.  Otherwise the fullest node would lose all replicas of a batch, and a
    rebalance would move them back and forth.
    """
    view = views.get(trim.goes)
    if view is not None and not trim.evidence:
        views[trim.goes] = evolve(view, held=max(0, view.held - trim.copies.length))


def _new(
    row: Row, copies: ChunkCopies, views: Mapping[int, NodeView], may_delete: Callable[[int], bool], now: float
) -> Trim | None:
    """Plan the trim of a chunk with more sound replicas than it wants.  None if no replica may go now."""
    parity = copies.scheme.parity if copies.coded else 0
    found = surplus(copies.nodes, copies.wanted, views, copies.others, parity)
    if found is None:
        return None

    goes, others = found
    if not may_delete(goes) or goes not in row.numbers:
        return None
    survivors = _survivors(row, others)
    return Trim(copies, goes, row.numbers[goes], survivors, 0, now + STEP_TIMEOUT)


def _again(
    row: Row, copies: ChunkCopies, views: Mapping[int, NodeView], may_delete: Callable[[int], bool], now: float
) -> Trim | None:
    """Resume the trim of a replica that was taken off the record, but not reported as removed.  None if there is none
    that may go now.
    """
    others = [node for node in staying(copies.nodes, views) if views[node].state is NodeState.ALIVE]
    if len(others) < copies.wanted:
        return None  # the planner has it served again

    for node, record in row.retired.items():
        is_reachable = node in views and views[node].state is not NodeState.DEAD
        if not record.gone_ms and is_reachable and may_delete(node):
            survivors = _survivors(row, others)
            return Trim(copies, node, record.number, survivors, record.evidence, now + STEP_TIMEOUT)
    return None


def _survivors(row: Row, nodes: Collection[int]) -> tuple[DurableReplica, ...]:
    return tuple(DurableReplica(NodeNumber(node), row.numbers[node]) for node in nodes if node in row.numbers)


def retirement(trim: Trim) -> Retirement:
    """The Retirement to propose for a trim."""
    chunk = trim.copies
    return Retirement(chunk.file_id, chunk.index, chunk.generation, trim.goes, trim.number, trim.survivors)
