"""Scans the tables for chunks that need a copy, a page at a time, on behalf of the planner.

Of the chunks that lack copies only a window is held in memory (dfs.metaserver.healing.backlog).  A scan of the replicas
of a node that died goes to its end all the same, for the most urgent chunks must be known first.  Of those that
do not fit into the window only the first place of each scan is kept, for each urgency; once the window can take the
most urgent of these, the scan is repeated from there, a page at a time, as long as they fit.  So the work is in
proportion to what lacks copies, and the memory is not.

A node that holds many of the last copies may be slow, so these have only a part of the window, and their own places in
the scans: a *queue* is an urgency or, negative, such a node.  Pure, for one leadership.
"""

from collections import OrderedDict
from collections.abc import Callable, Mapping

from attrs import define, field

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.healing.backlog import BacklogEntry
from dfs.metaserver.healing.debt import Tally
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.placement.replication import LEAVING, Need
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.queries import ChunkCopies, Key
from dfs.metaserver.tables.schema import place
from dfs.protocol.values import NodeState

SHORT_SCAN = 0  # a scan of the table of short chunks; other scans are named by their node
SWEEP = -1  # of all chunks; see dfs.metaserver.healing.sweeps
SURPLUS = -2  # a sweep of the table of over-replicated chunks
SWEEPS = (SWEEP, SURPLUS)
PAGE = 200  # chunks examined by one request, and as many by its scan


@record
class Request:
    """What the planner wants read: a page of one scan, and single chunks.  ``again`` is the queue for which the scan is
    repeated, if it is.
    """

    scan: int | None  # SHORT_SCAN, one of SWEEPS, a node number, or None
    after: bytes
    chunks: tuple[Key, ...]
    again: int | None = None


@record
class Reply:
    """
    The chunks that were read for a Request.  ``after`` is where the scan goes on, None when it ended; ``listed`` are
    the chunks of the scan; ``at`` is the log index as of which all this was read.
    """

    request: Request
    after: bytes | None
    found: tuple[tuple[Key, ChunkCopies | None], ...]
    listed: frozenset[Key] = frozenset()
    at: int = 0


def answer(store: IKeyValueStore, request: Request) -> Reply:
    """Read what the planner has requested.  Runs on the thread of the tables."""
    keys = list(request.chunks)
    after = None
    page: list[Key] = []
    if request.scan is not None:
        page = _page(store, request.scan, request.after)
        keys += page
        after = schema.place(*page[-1]) if len(page) == PAGE else None
    found = tuple((key, queries.copies(store, *key)) for key in dict.fromkeys(keys))
    head = queries.head(store)
    return Reply(request, after, found, frozenset(page), head.index if head is not None else 0)


def _page(store: IKeyValueStore, scan: int, after: bytes) -> list[Key]:
    if scan == SHORT_SCAN:
        return queries.short_page(store, after, PAGE)
    if scan == SWEEP:
        return queries.all_chunks_page(store, after, PAGE)
    if scan == SURPLUS:
        return [schema.place_of(key) for key, _ in schema.OVER_REPLICATED.scan(store, PAGE, after=after)]
    return [(file_id, index) for file_id, index, _ in queries.replicas_page(store, scan, after, PAGE)]


WIDTH = 12  # bytes of a place


def just_before(key: Key) -> bytes:
    """The scan position right before a chunk, so that a scan from there finds it first. b"" for the first chunk of
    all."""
    number = int.from_bytes(place(*key), "big")
    return (number - 1).to_bytes(WIDTH, "big") if number else b""


def _is_scanned(view: NodeView) -> bool:
    return view.state is NodeState.DEAD or view.state in LEAVING


@define
class Scans:
    """
    The scans that feed the repair planner.

    :ivar open: scans that did not end yet, by name, and where they go on; they take turns.
    """

    open: OrderedDict[int, bytes] = field(factory=OrderedDict)
    _again: dict[int, dict[int, bytes]] = field(factory=dict)  # by queue, then by scan
    _beyond: dict[int, Tally] = field(factory=dict)
    _filling: set[int] = field(factory=set)  # queues
    _latest: dict[int, int] = field(factory=dict)  # nodes in the order in which they died or began to leave

    def begin(self, node: int) -> None:
        """Start a scan of a node's replicas, because the node has died or is being drained."""
        self.open[node] = b""
        self._latest[node] = max(self._latest.values(), default=0) + 1

    def home(self, chunk: ChunkCopies, nodes: Mapping[int, NodeView]) -> int:
        """Choose the one scan that counts an unplaceable chunk.  Of the scans that find it this is the latest, because
        that node's death or drain is why the chunk is lost or has no place.
        """
        scans = [node for node in chunk.nodes if node in nodes and _is_scanned(nodes[node])]
        return max(scans, key=lambda node: self._latest.get(node, 0), default=SHORT_SCAN)

    def missed(self, waits: BacklogEntry, nodes: Mapping[int, NodeView], queue: int) -> None:
        """Note that a chunk did not fit into the backlog, so that the scans of its nodes are repeated from there.  A
        chunk that is only badly placed is left to the sweep.
        """
        chunk = waits.chunk
        if waits.urgency > Need.LEAVING:
            return
        scans = [node for node in chunk.nodes if node in nodes and _is_scanned(nodes[node])]
        if len(chunk.nodes) < chunk.wanted:
            scans.append(SHORT_SCAN)
        places = self._again.setdefault(queue, {})
        here = just_before((chunk.file_id, chunk.index))
        for scan in scans:
            places[scan] = min(here, places.get(scan, here))
        self._beyond.setdefault(queue, Tally()).count(chunk, waits.live)
        self._settle(queue)

    def found(self, queues: tuple[int, ...], chunk: ChunkCopies, live: int) -> None:
        """Stop counting a chunk as missed, because a repeated scan has found it again.  It was in one of these
        queues."""
        for queue in queues:
            tally = self._beyond.get(queue)
            if tally is not None and tally.chunks > 0:
                tally.count(chunk, live, -1)
                return

    def ended(self, scan: int) -> None:
        """End a scan, because its node is alive again or was removed.  Idempotent."""
        self.open.pop(scan, None)
        self._latest.pop(scan, None)
        for queue in list(self._again):
            self._again[queue].pop(scan, None)
            self._settle(queue)

    def _settle(self, queue: int) -> None:
        if not self._again[queue]:
            del self._again[queue]
            self._filling.discard(queue)
            self._beyond.pop(queue, None)  # it is wrong by what was found twice

    def again(self) -> int | None:
        """The urgency of the most urgent chunks that did not fit into the backlog, or None if there are none.  Last
        copies that wait because their node's share is full do not count.
        """
        return min((queue for queue in self._again if queue >= 0), default=None)

    def next(self, chunks: tuple[Key, ...], free_slots: Callable[[int], tuple[int, int]]) -> Request | None:
        """Build the next request: a page of the scan whose turn it is, and ``chunks``.  None if there is nothing to
        read.

        :param free_slots: how many chunks of a queue the window can take, and how many if it were empty.
        """
        scan = next(iter(self.open), None)
        if scan is not None:
            return Request(scan, self.open[scan], chunks)
        urgency = self.again()
        for queue in self._again:
            if (queue == urgency or queue < 0) and self._should_refill(queue, *free_slots(queue)):
                scan, after = next(iter(self._again[queue].items()))
                return Request(scan, after, chunks, queue)
        return Request(None, b"", chunks) if chunks else None

    def _should_refill(self, queue: int, free_slots: int, capacity: int) -> bool:
        """Whether a queue should be refilled.  That starts when it is half empty, and goes on while a page fits."""
        least = min(PAGE, capacity // 2) if queue in self._filling else capacity // 2
        should_refill = free_slots > 0 and free_slots >= least
        if should_refill:
            self._filling.add(queue)
        else:
            self._filling.discard(queue)
        return should_refill

    def turned(self, request: Request, after: bytes | None) -> bool:
        """Advance a scan past the page that was read, to ``after``; None ends it.  Returns False, and changes nothing,
        if the scan has moved since the request.
        """
        scan = request.scan
        queue = request.again
        places = self.open if queue is None else self._again.get(queue, {})
        if scan is None or places.get(scan) != request.after:
            return False
        del places[scan]
        if after is not None:
            places[scan] = after  # at the end of the queue: scans take turns
        if queue is not None:
            self._settle(queue)
        return True

    def beyond(self) -> list[Tally]:
        """The sums of the chunks that did not fit into the backlog.  They are somewhat high where several scans find a
        chunk.
        """
        return list(self._beyond.values())

    def is_over(self) -> bool:
        """Whether all scans have ended, and none has to be repeated."""
        return not (self.open or self._again)

    def is_counting(self) -> bool:
        """Whether a scan is open that may find chunks which lack copies."""
        return any(scan not in SWEEPS for scan in self.open)
