"""Checks the logs of servers and clients during a run: a logged failure is a defect unless the run expects it.

Twisted catches what a timer, a protocol or a forgotten Deferred raises, and logs it; here it becomes a
sentence.  A forgotten Deferred tells its error when it is collected, so garbage is collected at both ends of a run.
Nothing of the log goes into the trace: texts may hold addresses of objects.

A coroutine of a killed process is collected in the middle of what it did, and Python says so on stderr where it then
waits for something in its ``finally``.  It may also release a lock, and so wake one that was collected before it.  Both
are the killing, not a defect, and are not told.
"""

import gc
import sys
from collections.abc import Callable
from types import TracebackType
from typing import Any

from twisted.logger import ILogObserver, LogEvent, LogLevel, formatEvent, globalLogPublisher
from zope.interface import implementer

from dfs.simulation.world.host import World


@implementer(ILogObserver)
class LogCheck:
    """Collects logged failures while it is entered as a context.

    :ivar failures: one message each, with the virtual time and the place where it was raised.
    :ivar expected: the classes of failures that the scenario causes on purpose.
    :ivar observe: is shown every event.
    """

    def __init__(self, world: World, expected: tuple[type[BaseException], ...] = ()) -> None:
        self.failures: list[str] = []
        self.expected = expected
        self.observe: Callable[[LogEvent], None] = lambda event: None
        self._world = world
        self._is_collecting = False

    def __enter__(self) -> LogCheck:
        self._former_hook = sys.unraisablehook
        sys.unraisablehook = self._unraisable
        gc.collect()
        gc.callbacks.append(self._collecting)
        globalLogPublisher.addObserver(self)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        gc.collect()
        gc.callbacks.remove(self._collecting)
        globalLogPublisher.removeObserver(self)
        sys.unraisablehook = self._former_hook

    def _collecting(self, phase: str, _: object) -> None:
        self._is_collecting = phase == "start"

    def _unraisable(self, unraisable: Any) -> None:
        if str(unraisable.exc_value) != "coroutine ignored GeneratorExit":
            self._former_hook(unraisable)

    def __call__(self, event: Any) -> None:
        self.observe(event)
        failure = event.get("log_failure")
        if failure is None or (self.expected and failure.check(*self.expected)):
            return
        if self._is_collecting and str(failure.value) == "cannot reuse already awaited coroutine":
            return
        frames = failure.frames or failure.stack
        place = f"{frames[-1][1]}:{frames[-1][2]}" if frames else "?"
        level = event.get("log_level", LogLevel.critical).name
        self.failures.append(
            f"{self._world.clock.now:.3f} logged ({level}) {formatEvent(event)}: "
            f"{type(failure.value).__name__}: {failure.value} at {place}"
        )
