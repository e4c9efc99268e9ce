"""Several reactors that share one event loop on one thread.

Each server of a shared process has a reactor of its own, so all its timers and sockets can be dropped without touching
those of the others. The reactors share one epoll set, one heap of timers and one queue of calls from threads.

A small request is some twenty events, and Twisted's own loop spent about twenty Python calls on each: on log contexts,
on comparing timers, and on its wake-up pipe. This loop spends about five.

A reactor is changed only in its own turn. Everybody else, on this thread too, uses its ``callFromThread``.
"""

import ctypes
import os
import select
from collections import deque
from collections.abc import Callable
from heapq import heapify, heappop, heappush
from itertools import count
from time import monotonic
from typing import Any

from twisted.internet.base import DelayedCall
from twisted.internet.epollreactor import EPollReactor
from twisted.logger import Logger

_log = Logger()

MAX_WAIT = 3600.0  # seconds; epoll refuses a wait of weeks
FEW_CANCELLED = 100  # timers that are not worth a pass over the heap

_eventfd_write = ctypes.PyDLL(None).eventfd_write
"""It never blocks, so it keeps the interpreter lock. A thread that gave the lock away here would take it back from the
reactor that it has just woken, only to go to sleep."""
_eventfd_write.argtypes = [ctypes.c_int, ctypes.c_uint64]


class Loop:
    """
    The event loop that several reactors share.

    :ivar current: the reactor whose turn it is, or was last.
    :ivar waited: the seconds for which it has had no work so far.
    """

    def __init__(self) -> None:
        self.current: SharedReactor | None = None
        self.waited = 0.0
        self.poller = select.epoll()
        self.owners: dict[int, SharedReactor] = {}  # by descriptor; the last reactor that watched it
        self.timers: list[tuple[float, int, DelayedCall, SharedReactor]] = []
        self._cancelled = 0
        self._order = count()
        self._calls: deque[tuple[SharedReactor, Callable[..., Any], tuple[Any, ...], dict[str, Any]]] = deque()
        self._is_waiting = False
        self._waker = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self.poller.register(self._waker, select.EPOLLIN | select.EPOLLET)  # each write is an edge, so nobody reads

    def schedule(self, reactor: SharedReactor, timer: DelayedCall) -> None:
        """Schedule a new or moved timer.  Its former entry is known by its time, and is dropped when it comes up."""
        if reactor.running:
            heappush(self.timers, (timer.time, next(self._order), timer, reactor))

    def note_cancelled(self, _: DelayedCall) -> None:
        self._cancelled += 1

    def call(self, reactor: SharedReactor, function: Callable[..., Any], arguments: Any, keywords: Any) -> None:
        """Queue a call for the loop.  This is safe from any thread or signal handler."""
        self._calls.append((reactor, function, arguments, keywords))
        if self._is_waiting:
            self._is_waiting = False
            _eventfd_write(self._waker, 1)

    def remove(self, reactor: SharedReactor) -> None:
        """Take a reactor out of the loop, and close its connections and ports.  Its timers, and calls that threads
        still make, never run.
        """
        former = self.current
        self.current = reactor
        reactor.running = False
        reactor.disconnectAll()
        self.current = former
        for descriptor in [each for each, owner in self.owners.items() if owner is reactor]:
            del self.owners[descriptor]
        self._drop_timers()

    def run_once(self) -> None:
        """Wait until there is work. Then serve the ready descriptors, the calls of threads, and the due timers."""
        timers = self.timers
        calls = self._calls

        self._is_waiting = True  # set before the calls are checked, so that a later call wakes us
        began = monotonic()
        if calls:
            wait = 0.0
        elif timers:
            wait = timers[0][0] - began
        else:
            wait = MAX_WAIT
        events = self.poller.poll(min(max(0.0, wait), MAX_WAIT))
        if wait > 0.0:
            self.waited += monotonic() - began
        self._is_waiting = False

        try:
            for descriptor, event in events:
                if (owner := self.owners.get(descriptor)) and (ready := owner._selectables.get(descriptor)):
                    self.current = owner
                    owner._doReadOrWrite(ready, descriptor, event)  # type: ignore[no-untyped-call]

            for _ in range(len(calls)):
                reactor, function, arguments, keywords = calls.popleft()
                if reactor.running:
                    self.current = reactor
                    function(*arguments, **keywords)

            now = monotonic()
            while timers and timers[0][0] < now:
                time, _, timer, self.current = heappop(timers)
                is_stale = timer.cancelled or timer.called or timer.time != time  # a moved timer has a newer entry
                if is_stale:
                    continue
                if timer.delayed_time:
                    timer.activate_delay()
                    self.schedule(self.current, timer)
                else:
                    timer.called = 1
                    timer.func(*timer.args, **timer.kw)
        except Exception, SystemExit:  # noqa: BLE001 - as Twisted's own loop does; what is left runs in the next turn
            _log.failure("unexpected error in the reactor")

        if self._cancelled > FEW_CANCELLED + len(timers) // 2:
            self._drop_timers()

    def _drop_timers(self) -> None:
        """Drop the timers that were cancelled, or whose reactor has stopped."""
        self.timers[:] = [each for each in self.timers if not each[2].cancelled and each[3].running]
        heapify(self.timers)
        self._cancelled = 0


class SharedReactor(EPollReactor):
    """
    A reactor on a shared Loop.  It needs no start, and runs whenever its loop does.  Its clock is monotonic (see
    :mod:`dfs.runtime.clock`).
    """

    seconds = staticmethod(monotonic)

    def __init__(self, loop: Loop) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._poller.close()
        self._loop = loop
        self._poller = loop.poller
        self.startRunning(installSignalHandlers=False)

    @property
    def waited(self) -> float:
        """The seconds for which the shared loop has been idle so far."""
        return self._loop.waited

    def installWaker(self) -> None:
        """Do nothing: the shared loop has one waker for all its reactors."""

    def addReader(self, reader: Any) -> None:
        if self.running:  # a paused connection may be resumed while its reactor is removed; nobody would serve it
            self._loop.owners[reader.fileno()] = self
            super().addReader(reader)  # type: ignore[no-untyped-call]

    def addWriter(self, writer: Any) -> None:
        if self.running:
            self._loop.owners[writer.fileno()] = self
            super().addWriter(writer)  # type: ignore[no-untyped-call]

    def callFromThread(self, f: Callable[..., Any], *args: object, **kwargs: object) -> None:
        self._loop.call(self, f, args, kwargs)

    def callLater(self, delay: float, callable: Callable[..., Any], *args: object, **kw: object) -> DelayedCall:
        timer = DelayedCall(monotonic() + delay, callable, args, kw, self._loop.note_cancelled, self._moved, monotonic)
        self._loop.schedule(self, timer)
        return timer

    def _moved(self, timer: DelayedCall) -> None:
        self._loop.schedule(self, timer)

    def getDelayedCalls(self) -> list[Any]:
        return list({timer: None for _, _, timer, owner in self._loop.timers if owner is self and timer.active()})
