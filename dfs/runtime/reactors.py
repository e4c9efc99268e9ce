"""Several reactors that take turns on one thread.

Each server of a shared process has a reactor of its own, so all its timers and sockets can be dropped without touching
those of its neighbours. The descriptor of an epoll set is readable when one of its members is ready, so one outer set
waits for all reactors.

A reactor is changed only in its own turn. Everybody else, on this thread too, uses its ``callFromThread``.
"""

from __future__ import annotations

import math
import select
import time
from typing import Any

from twisted.logger import Logger

from dfs.runtime.clock import install_monotonic

_log = Logger()


class Reactors:
    """:ivar current: the reactor whose turn it is, or was last."""

    def __init__(self) -> None:
        self.current: Any = None
        self._poller = select.epoll()
        self._reactors: dict[int, Any] = {}  # by the descriptor of their epoll set
        self._due: dict[int, float] = {}  # when their first timer is due

    def add(self, reactor: Any) -> None:
        """Run a new EPollReactor from now on."""
        install_monotonic(reactor)
        reactor.startRunning(installSignalHandlers=False)
        descriptor = reactor._poller.fileno()
        self._poller.register(descriptor, select.EPOLLIN)
        self._reactors[descriptor], self._due[descriptor] = reactor, 0.0

    def remove(self, reactor: Any) -> None:
        """Close its connections and ports, and never run its timers. Threads may still call it until :func:`close`."""
        descriptor = reactor._poller.fileno()
        self._poller.unregister(descriptor)
        del self._reactors[descriptor], self._due[descriptor]
        former, self.current = self.current, reactor
        reactor.disconnectAll()
        self.current = former

    def run_once(self) -> None:
        """Wait until a reactor has work, and give one turn to each that has."""
        wait = min(self._due.values()) - time.monotonic()
        ready = dict(self._poller.poll(None if wait == math.inf else max(0.0, wait)))
        now = time.monotonic()
        for descriptor, reactor in list(self._reactors.items()):
            if descriptor in self._due and (descriptor in ready or self._due[descriptor] <= now):
                self.current = reactor
                try:
                    if descriptor in ready:
                        reactor.doIteration(0)
                    reactor.runUntilCurrent()
                except Exception:  # noqa: BLE001 - as Twisted's own loop does
                    _log.failure("unexpected error in the reactor")
                if descriptor in self._due:
                    delay = reactor.timeout()
                    self._due[descriptor] = math.inf if delay is None else time.monotonic() + delay


def close(reactor: Any) -> None:
    """Give back the descriptors of a reactor that was removed, once no thread will call it any more."""
    waker, reactor.waker = reactor.waker, None
    waker.connectionLost(None)
    reactor._poller.close()
