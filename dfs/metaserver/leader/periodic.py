"""A periodic job of a leader: one coroutine, again and again, as long as the leadership lasts.

Rounds never overlap, a failed round does not end the job, and the loss of leadership cancels what a round waits
for.  What a round proposes is checked when it is applied, so a round that comes too late does no harm.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from dfs.protocol.errors import DFSError
from dfs.raft.errors import RaftError
from dfs.runtime.locks import Lock
from dfs.runtime.ticker import until_next

_log = Logger()


class Periodic:
    """:param round: does what is due; returns True where more is waiting: then the next round begins at once.
    :param interval: seconds between rounds; after one that came out of turn the next may follow sooner.
    """

    def __init__(
        self, clock: IReactorTime, name: str, interval: float, round: Callable[[], Coroutine[Any, Any, bool]]
    ) -> None:
        self.name = name
        self._clock = clock
        self._usual_interval = self._interval = interval
        self._round = round
        self._turn = Lock()
        self._loop: Deferred[None] | None = None
        self._pause: Deferred[None] | None = None
        self._timer: IDelayedCall | None = None  # of the pause
        self._is_woken = False
        self._running = False

    def start(self) -> None:
        self._running = True
        self._loop = Deferred.fromCoroutine(self._run()).addErrback(self._ended)

    def stop(self) -> None:
        """Stop the loop, and cancel the round in progress.  Idempotent."""
        self._running = False
        loop = self._loop
        self._loop = None
        if loop is not None:
            loop.cancel()

    def wake(self) -> None:
        """Something is due: do not wait for the interval to end."""
        self._is_woken = True
        pause = self._pause
        self._pause = None
        if pause is not None:
            pause.callback(None)

    def slow_down(self, interval: float) -> None:
        """From the next round on, leave at least so many seconds between rounds."""
        self._interval = max(self._usual_interval, interval)

    def speed_up(self) -> None:
        """Return to the usual interval, also for the present pause."""
        if self._interval == self._usual_interval:
            return
        self._interval = self._usual_interval
        timer = self._timer
        if timer is not None and timer.active():
            timer.reset(max(0.0, min(self._pause_length(), timer.getTime() - self._clock.seconds())))

    async def run(self) -> bool:
        """Run one round, after any round in progress.  Raises what the round raises."""
        async with self._turn:
            return await self._round()

    async def _run(self) -> None:
        while self._running:
            self._is_woken = False
            try:
                more = await self.run()
            except (DFSError, RaftError) as error:
                more = False
                _log.debug("{job}: {error}; it will be retried soon", job=self.name, error=error)
            except CancelledError:
                more = False  # by our stop: then the loop ends; by somebody else: then it goes on
            except Exception:  # noqa: BLE001 - a defect in one round must not end the job
                more = False
                _log.failure("{job}: one round failed; the next will run as scheduled", job=self.name)
            if self._running:
                await self._wait(0.0 if more or self._is_woken else self._pause_length())

    def _pause_length(self) -> float:
        return until_next(self._clock.seconds(), self._interval)

    async def _wait(self, seconds: float) -> None:
        self._pause = pause = Deferred[None]()
        self._timer = timer = self._clock.callLater(seconds, pause.callback, None)
        try:
            await pause
        finally:
            self._pause = self._timer = None
            if timer.active():
                timer.cancel()

    def _ended(self, failure: Any) -> None:
        if not failure.check(CancelledError):
            _log.failure("{job} ended", failure, job=self.name)
