"""Request batching: calls that come while a request is in flight are sent together in the next one.

The calls of one turn of the reactor are sent at its end, if fewer than ``at_once`` requests are in flight; else when
one of these ends.  So a single caller never waits, and a hundred callers share.

Callers that come one by one to a quick server would still travel alone.  That is dear where the batch stays together
through later steps.  So a batch may be told to gather until it has half as many parts as are in those steps.
"""

from collections import deque
from collections.abc import Callable, Coroutine, Hashable, Sequence
from typing import Any

from attrs import define
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.python.failure import Failure

from dfs.client.errors import PermissionDenied, Unavailable
from dfs.protocol.errors import Busy

MAX_WAITING = 10_000
"""Parts that may wait.  A further one raises Busy."""

LINGER_SECONDS = 0.02
"""Seconds for which a batch gathers at most: the parts ahead of it may be waiting for a disk that hangs."""


@define(eq=False)
class _Waiting[Part, Outcome]:
    part: Part
    done: Deferred[Outcome]
    after: int  # how many batches had left when it came


class Coalescer[Part, Outcome]:
    """Gathers the parts that many callers add into batches, and gives each caller the outcome of its part.

    :param send: sends a batch, and returns an outcome for each part in order.  Its error goes to every caller.
    :param key: parts travel together where their keys are equal.
    :param weigh: bytes of a part, of which ``max_weight`` fit in one batch, and ``max_parts`` parts.
    :param ahead: how many parts are in later steps.  Call :meth:`schedule_flush` when they become fewer.
    :param linger: seconds for which a batch gathers at most.
    """

    def __init__(
        self,
        reactor: Any,
        send: Callable[[Sequence[Part]], Coroutine[Deferred[Any], Any, Sequence[Outcome]]],
        key: Callable[[Part], Hashable],
        weigh: Callable[[Part], int],
        max_parts: int,
        max_weight: int,
        at_once: int = 1,
        ahead: Callable[[], int] = lambda: 0,
        linger: float = LINGER_SECONDS,
    ) -> None:
        self._reactor = reactor
        self._send = send
        self._key = key
        self._weigh = weigh
        self._max_parts = max_parts
        self._max_weight = max_weight
        self._at_once = at_once
        self._waiting: deque[_Waiting[Part, Outcome]] = deque()
        self._due = False
        self._ahead = ahead
        self._linger = linger
        self._gathering: IDelayedCall | None = None
        self._running: dict[int, Deferred[None]] = {}
        self._last = 0
        self.batches = 0
        """Requests made so far."""

    def add(self, part: Part) -> Deferred[Outcome]:
        """
        Queue a part for the next batch, and return its outcome.  Raises Busy.  Cancelling forgets it; a request that
        was sent already is not stopped.
        """
        if len(self._waiting) >= MAX_WAITING:
            raise Busy("too many small files wait to be sent")
        waiting: _Waiting[Part, Outcome] = _Waiting(part, Deferred(lambda _: self._leave(waiting)), self._last)
        self._waiting.append(waiting)
        self.schedule_flush()
        return waiting.done

    def schedule_flush(self) -> None:
        """Send the waiting parts at the end of this turn of the reactor, if another request may be in flight."""
        if not self._due and self._waiting and len(self._running) < self._at_once:
            self._due = True
            self._reactor.callLater(0, self._flush)

    def _leave(self, waiting: _Waiting[Part, Outcome]) -> None:
        if waiting in self._waiting:
            self._waiting.remove(waiting)

    def _flush(self) -> None:
        self._due = False
        while self._waiting and len(self._running) < self._at_once and not self._gathers():
            self._last += 1
            self.batches += 1
            number = self._last
            running = Deferred.fromCoroutine(self._run(self._next(), number))
            self._running[number] = running
            running.addBoth(self._ended, number)  # type: ignore[unused-awaitable]

    def _ended(self, _: object, number: int) -> None:
        del self._running[number]
        self.schedule_flush()

    def _gathers(self) -> bool:
        """Whether the next batch waits for more parts."""
        is_short = len(self._waiting) < min(self._ahead() / 2, self._max_parts)
        if is_short and 2 * sum(self._weigh(each.part) for each in self._waiting) <= self._max_weight:
            self._gathering = self._gathering or self._reactor.callLater(self._linger, self.schedule_flush)
            if self._gathering.active():
                return True
        timer = self._gathering
        self._gathering = None
        if timer is not None and timer.active():
            timer.cancel()
        return False

    def _next(self) -> list[_Waiting[Part, Outcome]]:
        """Take the next batch off the queue: the oldest part, and later ones with the same key as far as they fit."""
        key = self._key(self._waiting[0].part)
        taken: list[_Waiting[Part, Outcome]] = []
        left: deque[_Waiting[Part, Outcome]] = deque()
        weight = 0
        while self._waiting and len(taken) < self._max_parts:
            each = self._waiting.popleft()
            weight += self._weigh(each.part)
            if taken and (weight > self._max_weight or self._key(each.part) != key):
                weight -= self._weigh(each.part)
                left.append(each)
            else:
                taken.append(each)
        self._waiting.extendleft(reversed(left))
        return taken

    def _take_older(self, number: int) -> list[_Waiting[Part, Outcome]]:
        """Take the parts off the queue that came before batch ``number`` was sent.  They have waited as long, and fail
        with it.
        """
        found = [each for each in self._waiting if each.after < number]
        self._waiting = deque(each for each in self._waiting if each.after >= number)
        return found

    async def _run(self, batch: list[_Waiting[Part, Outcome]], number: int) -> None:
        try:
            outcomes = await self._send([each.part for each in batch])
        except (Exception, CancelledError) as error:  # noqa: BLE001 - whatever it is, each caller is told
            if isinstance(error, PermissionDenied) and len(batch) > 1:  # refused whole, perhaps for one part's sake
                for each in batch:
                    if not each.done.called:
                        await self._run([each], number)
                return
            if self._at_once == 1 and isinstance(error, Unavailable):
                batch += self._take_older(number)
            for each in batch:
                if not each.done.called:
                    each.done.errback(Failure(error))
            return
        for each, outcome in zip(batch, outcomes, strict=True):
            if not each.done.called:  # else its caller gave up
                each.done.callback(outcome)
