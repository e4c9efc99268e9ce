"""Healed replicas wait a moment for one another, so that many share each flush of the disk.

Nobody waits for a healed replica as a client waits for an upload, and they come in millions.  One that comes alone does
not wait: gathering begins when two overlap.

Large replicas go on as soon as their bytes are worth a flush.  The leader orders only a few copies for one disk at a
time, so the whole heal would stand still while they all waited for one more.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack
from typing import Any, TypeVar

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from dfs.chunkserver.store.group_sync import GroupSync

MAX_GROUP_SIZE = 32  # replicas that go on at once
MAX_GROUP_BYTES = 32 << 20  # a spinning disk takes several times as long to write these as to flush them
IDLE_TIMEOUT = 1.0  # seconds without another replica after which they go on
MAX_DELAY = 3.0  # seconds that the first of them waits at most
OVERLAP_WINDOW_SECONDS = 6.0  # seconds after the last overlap for which replicas are gathered

T = TypeVar("T")


class Gathering:
    """
    Delays healed replicas briefly, so that they share a sync.

    :param groups: where the replicas go when they have waited.
    """

    def __init__(self, clock: IReactorTime, groups: Sequence[GroupSync[Any]]) -> None:
        self._clock = clock
        self._groups = groups
        self._waiting: list[Deferred[None]] = []
        self._waiting_bytes = 0
        self._inside = 0
        self._first = self._until = float("-inf")
        self._timer: IDelayedCall | None = None
        self._is_stopped = False

    async def with_others(self, publish: Callable[[], Awaitable[T]], length: int = 0) -> T:
        """Wait briefly for other healed replicas, then call ``publish`` together with theirs, so that they share a
        sync.  ``length`` is that of the replica.
        """
        now = self._clock.seconds()
        if self._inside:
            self._until = now + OVERLAP_WINDOW_SECONDS
        self._inside += 1
        try:
            if now < self._until and not self._is_stopped:
                await self._turn(now, length)
            return await publish()
        finally:
            self._inside -= 1

    def stop(self) -> None:
        """Release all waiting replicas, and delay no more.  A waiting replica uses no thread, so a stopping server
        would take the disk for idle.
        """
        self._is_stopped = True
        if self._timer is not None:
            self._timer.cancel()
            self._go()

    def _turn(self, now: float, length: int) -> Deferred[None]:
        if self._timer is None:
            self._first = now
        else:
            self._timer.cancel()
        self._waiting.append(turn := Deferred[None]())
        self._waiting_bytes += length
        is_full = len(self._waiting) >= MAX_GROUP_SIZE or self._waiting_bytes >= MAX_GROUP_BYTES
        wait = 0.0 if is_full else max(0.0, min(IDLE_TIMEOUT, self._first + MAX_DELAY - now))
        self._timer = self._clock.callLater(wait, self._go)
        return turn

    def _go(self) -> None:
        waiting = self._waiting
        self._waiting = []
        self._waiting_bytes = 0
        self._timer = None
        with ExitStack() as stack:
            for groups in self._groups:
                stack.enter_context(groups.together())
            for turn in waiting:
                turn.callback(None)
