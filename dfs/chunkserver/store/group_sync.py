"""Group commit for segments: work that arrives during a sync is made durable together by the next one.

A single piece of work does not wait; a thousand at once need one sync for as many as fit into MAX_GROUP_BYTES.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from attrs import define
from twisted.internet.defer import Deferred, fail
from twisted.python.failure import Failure

from dfs.chunkserver.files.segment_format import BODY
from dfs.chunkserver.files.segment_writer import Exclusive, Mark, NewRecord, Outcome, Record, Work
from dfs.disk.errors import DiskError
from dfs.protocol.errors import Busy, DFSError

MAX_GROUP_BYTES = 4 << 20
"""Bytes after which a group takes no further batch."""

MAX_WAITING_BYTES = 64 << 20
"""Bytes that may wait for their turn; above it Busy."""


def weight(work: Work) -> int:
    """Estimate the bytes of memory that a piece of work holds."""
    match work:
        case NewRecord():
            return BODY + len(work.put.content)
        case Record():
            return BODY + len(work.body)
        case Mark() | Exclusive():
            return BODY


@define
class _Batch:
    """Pieces of work that were added together, and share a sync."""

    work: Sequence[Work]
    weight: int
    done: Deferred[list[Any]]


class GroupSync:
    """Batches writes so that they share a sync (group commit).  One group at a time runs on a thread.

    :param run: calls ``perform`` with a group on a thread, for one outcome each; its Deferred fails where the whole
        group failed.
    :ivar syncs: groups so far.
    """

    def __init__(
        self, run: Callable[[Sequence[Work]], Deferred[Any]], translate: Callable[[DiskError], DFSError]
    ) -> None:
        self.syncs = 0
        self._run = run
        self._translate = translate
        self._waiting: deque[_Batch] = deque()
        self._bytes = 0
        self._working = False
        self._gathering = 0

    def add(self, work: Work) -> Deferred[Any]:
        """
        Queue work for the next sync.  The Deferred fires with its outcome once it is durable, or fails with a DFSError.
        Raises Busy.
        """
        return self.add_all((work,)).addCallback(_only_outcome)

    def add_all(self, work: Sequence[Work]) -> Deferred[list[Any]]:
        """
        Queue a batch for the next sync.  The Deferred fires with an outcome or a DFSError for each piece, and fails
        where the whole group has failed.  Raises Busy.
        """
        if self._bytes > MAX_WAITING_BYTES:
            raise Busy("too many small chunks are waiting for the disk")
        batch = _Batch(work, sum(map(weight, work)), Deferred())
        self._waiting.append(batch)
        self._bytes += batch.weight
        self._kick()
        return batch.done

    @contextmanager
    def together(self) -> Iterator[None]:
        """A context that holds back the next group, so that all work added within it shares one sync."""
        self._gathering += 1
        try:
            yield
        finally:
            self._gathering -= 1
            self._kick()

    def _kick(self) -> None:
        if self._waiting and not self._working and not self._gathering:
            self._start_group()

    def _start_group(self) -> None:
        group: list[_Batch] = []
        work: list[Work] = []
        length = 0
        while self._waiting and length < MAX_GROUP_BYTES:
            batch = self._waiting.popleft()
            group.append(batch)
            work += batch.work
            length += batch.weight
        self._bytes -= length

        self._working = True
        self.syncs += 1
        try:
            running = self._run(work)
        except Exception:  # noqa: BLE001 - each of the group hears it
            running = fail()
        running.addBoth(self._group_ended, group)  # type: ignore[unused-awaitable]

    def _group_ended(self, result: Sequence[Outcome] | Failure, group: Sequence[_Batch]) -> None:
        """Deliver a finished group's outcomes to its batches, and start the next group.  What their callers add
        meanwhile goes into the next group.
        """
        if isinstance(result, Failure):
            for batch in group:
                batch.done.errback(result)
        else:
            outcomes = [self._translate(each) if isinstance(each, DiskError) else each for each in result]
            start = 0
            for batch in group:
                end = start + len(batch.work)
                batch.done.callback(outcomes[start:end])
                start = end

        self._working = False
        if self._waiting:
            self._start_group()


def _only_outcome(outcomes: Sequence[Outcome]) -> Outcome:
    """The outcome of a batch of one piece.  Raises it, if it is an error."""
    (outcome,) = outcomes
    if isinstance(outcome, DFSError):
        raise outcome
    return outcome
