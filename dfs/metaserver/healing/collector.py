"""Plans garbage collection: which replicas of deleted files to remove, and the commands that then drop their records.

Incremental and pure, for one leadership.  For each ended file, a page of chunk records at a time, each node that may
hold bytes (recorded replicas, and targets of uncommitted generations) is ordered to delete the chunk's generations up
to the last one issued, with the log index that ended the file as evidence.  When it reports that nothing is left there,
CollectGarbage takes it off the record.  A dead node's part stays recorded; a sweep over the garbage finds it when the
node is back.  Orders have deadlines; what failed is ordered again by a later sweep.
"""

from collections import OrderedDict
from collections.abc import Collection, Container
from itertools import islice

from attrs import define, field

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.commands import CollectGarbage, Freed
from dfs.metaserver.tables import queries
from dfs.protocol.limits import MAX_COMMITS

PAGE = 64  # chunks of a file worked on at a time
MAX_FILES = 512  # worked on at a time
MAX_READ = 64  # pages of files read by one request
MAX_WAITING = 10_000  # files that are known to wait; more are found by a sweep that begins at once
ORDERS_PER_NODE = 128
ORDER_TIMEOUT = 30.0
SWEEP_SECONDS = 60.0
SOON_SECONDS = 5.0  # from the end of a sweep to the next one, where a node can be given orders that could not
NOBODY = 0  # in place of a node: a chunk that no node holds needs no order


@record
class Request:
    """What the collector wants read: the garbage files with ids above ``after`` (None: not now), and pages of chunks,
    each as (file id, first index).
    """

    after: int | None
    pages: tuple[tuple[int, int], ...]


@record
class Page:
    """A page of a deleted file's chunks, each as (index, nodes that may hold bytes).  ``evidence`` is the log index
    that ended the file, or 0 if the file is not garbage (any more).
    """

    file_id: int
    evidence: int
    chunks: tuple[tuple[int, tuple[int, ...]], ...]
    bound: int  # the last generation issued by now: none of the file is above, for none is issued to it any more
    after: int | None  # the index where the next page begins, None at the end
    was_committed: bool = True


@record
class Reply:
    request: Request
    files: tuple[int, ...]
    pages: tuple[Page, ...]


def answer(store: IKeyValueStore, request: Request) -> Reply:
    """Read what the collector has requested.  Runs on the thread of the tables."""
    files: tuple[int, ...] = ()
    if request.after is not None:
        files = tuple(file_id for file_id, _ in queries.garbage_page(store, request.after, MAX_FILES))
    return Reply(request, files, tuple(_page(store, *page) for page in request.pages))


def _page(store: IKeyValueStore, file_id: int, first: int) -> Page:
    record = queries.garbage(store, file_id)
    if record is None:
        return Page(file_id, 0, (), 0, None)
    rows = queries.chunks_page(store, file_id, first, PAGE)
    chunks = tuple((index, chunk.nodes + chunk.tried) for index, chunk in rows)
    head = queries.head(store)
    bound = head.generation if head is not None else 0
    after = rows[-1][0] + 1 if len(rows) == PAGE else None
    return Page(file_id, record.ended, chunks, bound, after, record.was_committed)


@record
class Delete:
    """An order to ``node`` to delete a chunk's generations up to ``bound``.  The grant carries ``bound`` and
    ``evidence``.
    """

    job: int
    node: int
    file_id: int
    index: int
    bound: int
    evidence: int
    was_committed: bool = True


@define
class _Work:
    """The progress of garbage collection on one page of one file."""

    first: int = 0
    evidence: int = 0
    bound: int = 0
    was_committed: bool = True
    is_read: bool = False
    after: int | None = None
    to_order: list[tuple[int, int]] = field(factory=list)  # (index, node)
    ordered: int = 0
    freed: list[Freed] = field(factory=list)
    proposed: int = 0  # CollectGarbage commands that are out
    is_empty: bool = False  # no chunk record: one command without items ends the file


class Collector:
    """
    Plans the garbage collection of chunks during one leadership.

    :param first_job: above every job number of former leaderships, and apart from the planner's.
    """

    def __init__(self, first_job: int) -> None:
        self._next_job = first_job
        self._waiting: OrderedDict[int, None] = OrderedDict()
        self._work: OrderedDict[int, _Work] = OrderedDict()
        self._orders: dict[int, tuple[Delete, float]] = {}
        self._busy: dict[int, int] = {}
        self._sweep: int | None = 0
        self._swept = 0.0  # when the last sweep ended
        self._reachable: Collection[int] | None = None  # the last time that orders were given
        self._missed = False  # a node has become reachable since the last sweep began
        self._has_overflowed = False  # an ended file may not have been queued since the last sweep began
        self._is_catching_up = False  # the present sweep looks for such files
        self._has_kept = False  # records that could have gone

    def ended(self, file_id: int) -> None:
        """Queue a file that has ended for garbage collection."""
        if file_id in self._work or file_id in self._waiting:
            return
        if len(self._waiting) < MAX_WAITING:
            self._waiting[file_id] = None
        else:
            self.events_missed()

    def events_missed(self) -> None:
        """Note that files may have ended without being queued.  A sweep looks for them at once."""
        self._has_overflowed = True

    def request(self, now: float) -> Request | None:
        """What to read from the tables next, or None if nothing is due.  At most one request is out at a time."""
        is_due = self._has_overflowed or now >= self._swept + (SOON_SECONDS if self._missed else SWEEP_SECONDS)
        if self._sweep is None and is_due:
            self._sweep = 0
            self._missed = False
            self._is_catching_up = self._has_overflowed
            self._has_overflowed = False
        while self._waiting and len(self._work) < MAX_FILES:
            file_id, _ = self._waiting.popitem(last=False)
            self._work.setdefault(file_id, _Work())

        unread = ((file_id, work.first) for file_id, work in self._work.items() if not work.is_read)
        pages = tuple(islice(unread, MAX_READ))
        after = self._sweep if len(self._waiting) < MAX_WAITING - MAX_FILES else None
        if after is None and not pages:
            return None
        return Request(after, pages)

    def receive(self, reply: Reply, now: float, has_all_inventories: bool = False) -> None:
        """Take in the reply to the last request.

        :param has_all_inventories: every node has told what it holds, so chunks that are recorded nowhere are gone.
        """
        if reply.request.after is not None:
            for file_id in reply.files:
                self.ended(file_id)
            self._sweep = reply.files[-1] if len(reply.files) == MAX_FILES else None
            if self._sweep is None:
                self._swept = now
                self._is_catching_up = False

        for page in reply.pages:
            work = self._work.get(page.file_id)
            if work is None or work.is_read:
                continue
            if page.evidence == 0:
                del self._work[page.file_id]
                continue
            work.is_read = True
            work.evidence = page.evidence
            work.after = page.after
            work.bound = page.bound
            work.was_committed = page.was_committed
            work.to_order = [(index, node) for index, nodes in page.chunks for node in nodes]
            work.is_empty = not page.chunks and work.first == 0
            if has_all_inventories:
                work.freed = [Freed(index, NOBODY) for index, nodes in page.chunks if not nodes]

    def plan(
        self, now: float, reachable: Collection[int], limit: int = 1024, held: Container[int] = ()
    ) -> list[Delete]:
        """Return new orders to delete, for the nodes in ``reachable``.  The replicas on other nodes stay recorded.

        :param held: files that wait, because shards of them are still being written.
        """
        if self._reachable is not None and any(node not in self._reachable for node in reachable):
            self._missed = True
        self._reachable = reachable

        for order, deadline in list(self._orders.values()):
            if deadline <= now:
                self.result(order.job, False)

        orders: list[Delete] = []
        for file_id, work in list(self._work.items()):
            kept: list[tuple[int, int]] = []
            for index, node in work.to_order:
                if node not in reachable:
                    continue
                if file_id in held or len(orders) >= limit or self._busy.get(node, 0) >= ORDERS_PER_NODE:
                    kept.append((index, node))
                    continue
                order = Delete(self._next_job, node, file_id, index, work.bound, work.evidence, work.was_committed)
                orders.append(self._order(work, order, now))
            work.to_order = kept
            self._advance(file_id, work)
        return orders

    def forget_gone(self, known: Collection[int]) -> None:
        """Count the chunks on nodes that are no longer ``known`` as freed."""
        for work in self._work.values():
            gone = [(index, node) for index, node in work.to_order if node not in known]
            if gone:
                work.to_order = [each for each in work.to_order if each[1] in known]
                work.freed += [Freed(index, node) for index, node in gone]

    def _order(self, work: _Work, order: Delete, now: float) -> Delete:
        self._next_job += 1
        self._orders[order.job] = (order, now + ORDER_TIMEOUT)
        self._busy[order.node] = self._busy.get(order.node, 0) + 1
        work.ordered += 1
        return order

    def result(self, job: int, succeeded: bool) -> None:
        """Handle the result of an order to delete.  A node that had nothing to delete has succeeded too.  Unknown jobs
        belong to an earlier leadership.
        """
        order, _ = self._orders.pop(job, (None, 0.0))
        if order is None:
            return
        self._busy[order.node] -= 1
        work = self._work[order.file_id]
        work.ordered -= 1
        if succeeded:
            work.freed.append(Freed(order.index, order.node))
        self._advance(order.file_id, work)

    def commands(self, limit: int, held: Container[int] = ()) -> list[CollectGarbage]:
        """Return about ``limit`` commands to propose now, and expect a call of :meth:`collected` for each.  A file
        waits until all nodes with orders have answered, so that one command drops all their records.

        :param held: files that keep their records, because a copy of them is under way.
        """
        found: list[CollectGarbage] = []
        for file_id, work in self._work.items():
            if len(found) >= limit:
                break
            waits_for_nodes = (work.to_order or work.ordered) and len(work.freed) < MAX_COMMITS
            if file_id in held or waits_for_nodes:
                continue
            if work.is_read and work.is_empty:
                work.is_empty = False
                work.proposed += 1
                found.append(CollectGarbage(file_id, ()))
            while work.freed:
                found.append(CollectGarbage(file_id, tuple(work.freed[:MAX_COMMITS])))
                del work.freed[:MAX_COMMITS]
                work.proposed += 1
        return found

    def keep_records(self, keeps: bool) -> None:
        """Set whether the records of deleted replicas must stay.  Deleting then goes on without commands.  Once they
        may go, a sweep drops them soon.
        """
        if not keeps:
            self._missed = self._missed or self._has_kept
            self._has_kept = False
            return
        for file_id, work in list(self._work.items()):
            if work.is_read and not work.to_order and not work.ordered:
                work.freed = []
                work.is_empty = False
                self._has_kept = True
                self._advance(file_id, work)

    def collected(self, file_id: int, finished: bool) -> None:
        """Note that a command for a file was answered.  ``finished`` is False if records are left or the command
        failed; a later sweep does the rest.
        """
        work = self._work.get(file_id)
        if work is None:
            return
        work.proposed -= 1
        if finished:
            work.after = None
        self._advance(file_id, work)

    def _advance(self, file_id: int, work: _Work) -> None:
        """If a file's page is done, go on to its next page, or drop the file for now."""
        has_open_orders = work.to_order or work.ordered
        has_open_commands = work.freed or work.proposed or work.is_empty
        if not work.is_read or has_open_orders or has_open_commands:
            return
        if work.after is None:
            del self._work[file_id]
        else:
            self._work[file_id] = _Work(first=work.after)

    def has_missed(self) -> bool:
        """Whether the last sweep may have missed something, so that the next one comes soon."""
        return self._missed

    def busy(self) -> int:
        """How many files are being collected, or are known to wait.  All that were not queued count as
        one, so a writer on full disks waits for their space too.
        """
        return len(self._work) + len(self._waiting) + (self._has_overflowed or self._is_catching_up)
