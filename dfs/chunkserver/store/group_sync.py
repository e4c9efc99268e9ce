"""Group sync: work that arrives during a sync is made durable together by the next one.

A single piece of work does not wait; a thousand at once need one sync for as many as fit into GROUP.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Generic, TypeVar

from twisted.internet.defer import Deferred

from dfs.chunkserver.files.segment_format import BODY
from dfs.chunkserver.files.segment_writer import Exclusive, Mark, NewRecord, Outcome, Record, Work
from dfs.chunkserver.files.writer import NewFile
from dfs.disk.errors import DiskError
from dfs.protocol.errors import Busy, DFSError

GROUP = 4 << 20
"""Bytes made durable by one sync, about."""

WAITING = 64 << 20
"""Bytes that may wait for their turn; above it Busy."""

_Work = TypeVar("_Work", bound=Work | NewFile)


def weight(work: Work | NewFile) -> int:
    """Bytes of memory that a piece of work holds, about."""
    match work:
        case NewRecord():
            return BODY + len(work.put.content)
        case Record():
            return BODY + len(work.body)
        case Mark() | Exclusive() | NewFile():
            return BODY


class GroupSync(Generic[_Work]):
    """Hands work to a thread, one group at a time.

    :param run: calls ``perform`` with a group on a thread, for one outcome each; its Deferred fails where the whole
        group failed.
    :ivar syncs: groups so far.
    """

    def __init__(
        self, run: Callable[[Sequence[_Work]], Deferred[Any]], told: Callable[[DiskError], DFSError]
    ) -> None:
        self.syncs = 0
        self._run, self._told = run, told
        self._waiting: deque[tuple[_Work, Deferred[Any]]] = deque()
        self._bytes = 0
        self._working = False
        self._gathering = 0
        self._task: Deferred[None] | None = None

    def add(self, work: _Work) -> Deferred[Any]:
        """
        Queue work for the next sync.  The Deferred fires with its outcome once it is durable, or fails with a DFSError.
        Raises Busy.
        """
        return self.add_all((work,))[0]

    def add_all(self, work: Sequence[_Work]) -> list[Deferred[Any]]:
        """As :meth:`add` for pieces that wait for one another; Busy is raised for all or none."""
        if self._bytes > WAITING:
            raise Busy("too many small chunks are waiting for the disk")
        added: list[tuple[_Work, Deferred[Any]]] = [(each, Deferred()) for each in work]
        self._waiting += added
        self._bytes += sum(map(weight, work))
        self._kick()
        return [done for _, done in added]

    @contextmanager
    def together(self) -> Iterator[None]:
        """Work that is added within goes into one group."""
        self._gathering += 1
        try:
            yield
        finally:
            self._gathering -= 1
            self._kick()

    def _kick(self) -> None:
        if self._waiting and not self._working and not self._gathering:
            self._working = True
            self._task = Deferred.fromCoroutine(self._work())

    async def _work(self) -> None:
        try:
            while self._waiting:
                group = self._next()
                self.syncs += 1
                try:
                    outcomes: Sequence[Outcome] = await self._run([work for work, _ in group])
                except Exception as error:  # noqa: BLE001 - each of the group hears it
                    for _, done in group:
                        done.errback(error)
                    continue
                for (_, done), outcome in zip(group, outcomes, strict=True):
                    if isinstance(outcome, DiskError):
                        done.errback(self._told(outcome))
                    elif isinstance(outcome, DFSError):
                        done.errback(outcome)
                    else:
                        done.callback(outcome)
        finally:
            self._working = False

    def _next(self) -> list[tuple[_Work, Deferred[Any]]]:
        group: list[tuple[_Work, Deferred[Any]]] = []
        length = 0
        while self._waiting and length < GROUP:
            group.append(self._waiting.popleft())
            length += weight(group[-1][0])
        self._bytes -= length
        return group
