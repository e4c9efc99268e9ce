"""A periodic call that nothing ends by accident.

A bare ``LoopingCall`` stops for good and in silence at the first exception, waits for
a returned Deferred, and runs on whatever clock is global.  A ticker has its
clock set, logs what its body raises and goes on, and tells the body how
many ticks went by: after a stall of the process several are due at once and come as one call.

A tick that finds nothing to do is what a process at rest is made of, so the loop's interval may grow for a while.
Waking costs more than most bodies do, so whatever is periodic falls due at whole seconds of the clock, and together.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import LoopingCall
from twisted.logger import Logger

_log = Logger()

ROUNDING = 1e-6
"""Of an interval."""

IDLE_TEMPO = 3
"""What slows down in an idle process falls due at multiples of so many seconds, like the chunk servers' heartbeats."""


def until_next(now: float, interval: float) -> float:
    """Seconds to the next whole multiple of the interval, at which the other timers of the process are due too."""
    return (int(now / interval + ROUNDING) + 1) * interval - now


class Ticker:
    """Calls ``body(ticks)`` every ``interval`` seconds; owned by a Service that starts and stops it.

    Who has nothing to do for a while says so by :meth:`rest`, and tells by :meth:`poll` when something else woke the
    process: no interval is lost, and fewer timers wake a process at rest.

    :param body: takes the number of intervals since its last call, at least 1; returns nothing.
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
        """The first call comes after one interval, or within this call with ``now``.  Fine when running.

        An interval of whole seconds counts from the last whole second of the clock."""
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
        """A call of the loop, which sets its timer when this is over: by the interval that it has then."""
        self.late = max(0.0, self._clock.seconds() - self._began - self._set_for * self.interval)
        self._count()
        self.late = 0.0
        self._loop.interval, self._loop.starttime = self._until_next(), self._clock.seconds()

    def _until_next(self) -> float:
        """Seconds to the end of the interval that the next call is for."""
        since = self._clock.seconds() - self._began
        self._set_for = max(self._end_of_rest(), int(since / self.interval + ROUNDING) + 1)
        return self._set_for * self.interval - since

    def _end_of_rest(self) -> int:
        """The interval with which the present rest ends."""
        end = self._done + self._rest
        return end - int(self._began + end) % self._rest if self.interval == 1 else end

    def _loop_failed(self, failure: object) -> None:
        _log.critical("{name}: the loop ended: {failure}", name=self.name, failure=failure)
