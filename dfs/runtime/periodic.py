"""Periodic work: the timers of the servers, and the background jobs that run on them.

A bare ``LoopingCall`` stops silently and for good at the first exception, waits for a returned Deferred, and runs on
whatever clock is global.  Use one of these instead:

==================  =============================================================================================
:class:`Ticker`     calls a plain function.  It logs what that raises, and goes on.  This is the usual choice.
:class:`Rounds`     a Ticker that starts a coroutine, unless the last one still runs.  Stopping waits for it.
:class:`Periodic`   runs a coroutine whose rounds can be woken early, or follow at once.  Stopping cancels it.
:func:`call_every`  a watchdog for one transfer.  It is a bare timer, because a Ticker for each would cost too much.
==================  =============================================================================================

An idle process does little but wake for ticks, and waking costs more than most of them do.  So an idle job may lengthen
its interval, and the jobs fall due together, at whole seconds of the clock (doc/adr/idle-servers.md).  A
Periodic has a timer of its own for that: its rounds fall on the clock's multiples of an interval that changes, whereas
a Ticker counts fixed intervals from its start.
"""

import math
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import LoopingCall
from twisted.logger import Logger

from dfs.runtime.locks import Lock

_log = Logger()

ROUNDING = 1e-6
"""The fraction of an interval by which a timer may fire early and still count as due."""

IDLE_TEMPO = 3
"""In an idle process, jobs fall due at multiples of so many seconds, like the chunk servers' heartbeats."""

type Work = Callable[[], Coroutine[Deferred[Any], Any, Any]]
type Errors = tuple[type[Exception], ...]


def until_next(now: float, interval: float) -> float:
    """Seconds to the next whole multiple of the interval, at which the other timers of the process are due too."""
    return (int(now / interval + ROUNDING) + 1) * interval - now


class Ticker:
    """Calls ``body(ticks)`` every ``interval`` seconds.  The Service that owns it starts and stops it.

    An idle owner lengthens the interval by :meth:`rest`, and calls :meth:`poll` when something else woke the process.
    So no interval is lost, and fewer timers wake an idle process.

    :param body: takes the number of intervals since its last call: 1, or more after a stall or a rest.
    :param name: for the log.
    :ivar late: by how many seconds the present call came later than it was due.
    """

    def __init__(self, clock: IReactorTime, interval: float, body: Callable[[int], None], name: str = "ticker") -> None:
        self.name = name
        self.interval = interval
        self.errors = 0
        self.late = 0.0
        self._body = body
        self._clock = clock
        self._loop = LoopingCall(self._tick)
        self._loop.clock = clock
        self._ended: Deferred[LoopingCall | None] | None = None
        self._began = 0.0
        self._done = 0
        self._rest = 1
        self._set_for = 0
        """The interval at whose end the loop's next call is due."""

    @property
    def running(self) -> bool:
        return self._loop.running

    def start(self, now: bool = False) -> None:
        """Start ticking, unless it runs already.  The first call comes after one interval, or at once with ``now``.

        An interval of whole seconds counts from the last whole second of the clock.
        """
        if not self.running:
            began = self._clock.seconds()
            self._began = math.floor(began) if self.interval % 1 == 0 else began
            self._done = -1 if now else 0
            self._rest = 1
            self._ended = self._loop.start(self._until_next(), now=False).addErrback(self._loop_failed)
            self._count()

    def stop(self) -> None:
        """Stop ticking.  Idempotent."""
        if self.running:
            self._loop.stop()

    def rest(self, intervals: int) -> None:
        """From now on, tick every ``intervals`` intervals, counted from the last tick.

        A ticker that counts seconds ticks at the clock's multiples of ``intervals``, so its first rest may be shorter.
        """
        self._rest = intervals
        passed = int((self._clock.seconds() - self._began) / self.interval + ROUNDING)
        if self._loop.call is not None and max(self._end_of_rest(), passed + 1) < self._set_for:  # never later
            self._loop.interval = self._until_next()
            self._loop.reset()

    def poll(self) -> None:
        """Call the body now if an interval has gone by since its last call.  Where the loop's own call is due, it
        comes by itself, after what waits in sockets and from threads."""
        if self._clock.seconds() - self._began < self._set_for * self.interval:
            self._count()

    def _count(self) -> None:
        passed = int((self._clock.seconds() - self._began) / self.interval + ROUNDING)
        ticks = passed - self._done
        if ticks <= 0 or not self.running:
            return
        self._done = passed
        try:
            self._body(ticks)
        except Exception:  # noqa: BLE001 - that is what a ticker is for
            self.errors += 1
            _log.failure("{name}: one run failed; the next will run as scheduled", name=self.name)

    def _tick(self) -> None:
        """Handle a call of the LoopingCall: run the body if it is due, and set the interval to the next call."""
        self.late = max(0.0, self._clock.seconds() - self._began - self._set_for * self.interval)
        self._count()
        self.late = 0.0
        self._loop.interval = self._until_next()
        self._loop.starttime = self._clock.seconds()

    def _until_next(self) -> float:
        """Seconds to the end of the interval that the next call is for."""
        since = self._clock.seconds() - self._began
        self._set_for = max(self._end_of_rest(), int(since / self.interval + ROUNDING) + 1)
        return self._set_for * self.interval - since

    def _end_of_rest(self) -> int:
        """The number of the interval at whose end the next tick is due, given the present rest."""
        end = self._done + self._rest
        return end - int(self._began + end) % self._rest if self.interval == 1 else end

    def _loop_failed(self, failure: object) -> None:
        _log.critical("{name}: the loop ended: {failure}", name=self.name, failure=failure)


class Rounds:
    """Runs the coroutine ``work`` at each tick, unless the last round still runs.  A failed round does not end the job.

    :param interval: seconds between two ticks.
    :param name: of the work, for the log.
    :param expected: errors that are no defect.  They get one line in the log, without a traceback.
    :ivar stopped: whether a stop was requested.  The present round must then begin no further step.
    """

    def __init__(self, clock: IReactorTime, interval: float, work: Work, name: str, expected: Errors = ()) -> None:
        self.stopped = False
        self._is_extra = False  # the present round is one of `extra`
        self._is_due = False  # a tick came during that round
        self._expected = expected
        self._work = work
        self._name = name
        self._ticker = Ticker(clock, interval, self._tick, name)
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
        """Run this other work as a round now, unless a round is under way.  A tick that comes meanwhile follows it."""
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
        except self._expected as error:
            _log.info("the {name} was interrupted and will continue later: {error}", name=self._name, error=error)
        except Exception as error:  # noqa: BLE001 - a defect in one round must not end the next ones
            if not (self.stopped and isinstance(error, CancelledError)):  # a stop gives up on a disk that hangs
                _log.failure("a round of the {name} failed", name=self._name)
        finally:
            self._round = None


class Periodic:
    """Runs the coroutine ``round`` at the start, and then again at each interval or when woken.

    Rounds never overlap, a failed round does not end the job, and :meth:`stop` cancels what a round waits for.

    :param interval: seconds between rounds; after one that came out of turn the next may follow sooner.
    :param round: does what is due.  It returns True if more work is waiting, and the next round then begins at once.
    :param expected: errors that are no defect.  They are logged only for debugging.
    """

    def __init__(
        self,
        clock: IReactorTime,
        name: str,
        interval: float,
        round: Callable[[], Coroutine[Any, Any, bool]],
        expected: Errors = (),
    ) -> None:
        self.name = name
        self._clock = clock
        self._usual_interval = self._interval = interval
        self._round = round
        self._expected = expected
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
        """Begin the next round now, or as soon as the present one has ended."""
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
            except self._expected as error:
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


@contextmanager
def call_every(reactor: Any, seconds: float, check: Callable[[], None]) -> Iterator[None]:
    """Call ``check`` at this interval while the block runs."""
    timers: list[Any] = []  # a closure that calls itself would keep the buffers behind `check` until a collection
    timers.append(reactor.callLater(seconds, _tick, reactor, seconds, check, timers))
    try:
        yield
    finally:
        if timers[0].active():
            timers[0].cancel()


def _tick(reactor: Any, seconds: float, check: Callable[[], None], timers: list[Any]) -> None:
    timers[0] = reactor.callLater(seconds, _tick, reactor, seconds, check, timers)
    check()
