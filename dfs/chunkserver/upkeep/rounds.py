"""Periodic background work: a tick begins the next round if the last one has ended."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger

from dfs.protocol.errors import DFSError
from dfs.runtime.interfaces import Runtime
from dfs.runtime.ticker import Ticker

_log = Logger()

Work = Callable[[], Coroutine[Deferred[Any], Any, Any]]


class Rounds:
    """Rounds of ``work``, one at a time.  One that fails with a DFSError is tried again at the next tick.

    :param interval: seconds between two ticks.
    :param name: of the work, for the log.
    :ivar stopped: the present round is to begin no further step.
    """

    def __init__(self, runtime: Runtime, interval: float, work: Work, name: str) -> None:
        self.stopped = self._is_extra = self._is_due = False
        self._work = work
        self._name = name
        self._ticker = Ticker(runtime.reactor, interval, self._tick, name)
        self._round: Deferred[None] | None = None

    def start(self) -> None:
        self._ticker.start()

    async def stop(self) -> None:
        """Stop the rounds, and wait for the step in progress."""
        self.stopped = True
        self._ticker.stop()
        if self._round is not None:
            await self._round

    def _tick(self, ticks: int) -> None:
        self._is_due = self._round is not None and self._is_extra
        self._begin(self._work, False)

    def extra(self, work: Work) -> None:
        """Do this other work now, unless a round is under way.  A tick that comes meanwhile follows it."""
        self._begin(work, True)

    def _begin(self, work: Work, is_extra: bool) -> None:
        if self._round is None and not self.stopped:
            self._is_extra = is_extra
            self._round = Deferred.fromCoroutine(self._run(work))
            if self._round.called:
                self._round = None

    async def _run(self, work: Work) -> None:
        try:
            await work()
            if self._is_due and not self.stopped:
                self._is_due = self._is_extra = False
                await self._work()
        except DFSError as error:
            _log.info("the {name} was interrupted and will continue later: {error}", name=self._name, error=error)
        except Exception as error:  # noqa: BLE001 - a defect in one round must not end the next ones
            if not (self.stopped and isinstance(error, CancelledError)):  # a stop gives up on a disk that hangs
                _log.failure("a round of the {name} failed", name=self._name)
        finally:
            self._round = None
