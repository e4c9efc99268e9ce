"""Threads that run on virtual time, in an order that the seed draws.

A call takes effect at one instant (its function runs without interruption), after a drawn
wait for the disk, and its result is delivered when the disk's costs and a drawn scheduling
delay have passed: a crash between may find nothing done, or all done and nobody told.  Calls
of a serial executor start, run and answer one after the other; calls of the pool overlap, and answer in
the order that the draws give.

What was asked of a host that went down is neither run nor answered.  SimulatedCrash
raised by a call takes the host down in the middle of it.
"""

import random
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred, fail, gatherResults
from twisted.python.failure import Failure
from zope.interface import implementer

from dfs.runtime.errors import ThreadsStopped
from dfs.runtime.interfaces import ISerialExecutor, IThreads
from dfs.simulation.world.disk import SimulatedCrash, SimulatedDisk
from dfs.simulation.world.reactor import SimulatedReactor

POOL_THREADS = 8
SWITCH = 0.00005
"""Seconds at most until a thread gets its turn, and until its result gets the reactor's."""

type _Call = tuple[Callable[..., Any], tuple[Any, ...], "Deferred[Any]"]


@implementer(ISerialExecutor)
class SimulatedWorkers:
    """A queue and ``size`` simulated threads that serve it.

    :ivar spins: its next call never returns, and uses the processor all the time.
    :ivar delay: seconds that its next call waits for the disk, beyond what is drawn.
    """

    def __init__(self, name: str, size: int, threads: SimulatedThreads) -> None:
        self.name = name
        self.depth = 0
        self._threads = threads
        self._idle = size
        self._size = size
        self._calls: deque[_Call] = deque()
        self._stopping = self.spins = False
        self.delay = 0.0
        self._running: object = None
        self._waiters: list[Deferred[None]] = []

    @property
    def ended(self) -> bool:
        """Whether the workers were stopped, and have no call queued or running."""
        return self._stopping and not self.depth

    def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        if self._stopping:
            return fail(ThreadsStopped(self.name))
        done: Deferred[Any] = Deferred()
        self.depth += 1
        self._calls.append((function, arguments, done))
        self._start()
        return done

    def busy_with(self) -> tuple[object, float]:
        return self._running, self._threads.seconds() if self.spins else 0.0

    def stop(self) -> Deferred[None]:
        self._stopping = True
        waiter: Deferred[None] = Deferred()
        self._waiters.append(waiter)
        if self.ended:
            self._threads.later(0.0, self._notify_ended)
        return waiter

    def _start(self) -> None:
        if self._idle and self._calls:
            self._idle -= 1
            self._running = self._calls[0][2]
            wait = self._threads.wait() + self.delay
            self.delay = 0.0
            self._threads.later(wait, self._execute, *self._calls.popleft())

    def _execute(self, function: Callable[..., Any], arguments: tuple[Any, ...], done: Deferred[Any]) -> None:
        if self.spins:
            self._calls.appendleft((function, arguments, done))  # so that nobody who waits for it is collected
            return
        if (held := self._threads.disk.held) is not None:
            held.append(partial(self._threads.later, 0.0, self._execute, function, arguments, done))
            return
        try:
            result = function(*arguments)
        except SimulatedCrash as crash:
            self._threads.crashed(crash)
            return
        except BaseException:  # noqa: BLE001 - whatever the call raises is its caller's
            result = Failure()
        self._threads.later(self._threads.rest(), self._deliver, done, result)

    def _deliver(self, done: Deferred[Any], result: Any) -> None:
        self._idle += 1
        self._running = None
        self.depth -= 1
        self._start()
        done.callback(result)  # a Failure makes it an errback
        if self.ended:
            self._notify_ended()

    def _notify_ended(self) -> None:
        waiters = self._waiters
        self._waiters = []
        for waiter in waiters:
            waiter.callback(None)


@implementer(IThreads)
class SimulatedThreads:
    """The simulated threads of one process.

    :param crashed: called with a SimulatedCrash that a call raised; takes the host down.
    """

    def __init__(
        self,
        reactor: SimulatedReactor,
        random: random.Random,
        disk: SimulatedDisk,
        crashed: Callable[[SimulatedCrash], None],
        size: int = POOL_THREADS,
    ) -> None:
        self.crashed = crashed
        self.later = reactor.post
        self.seconds = reactor.seconds
        self._cost = disk.take_cost
        self.disk = disk
        self._draw = random.random
        self._pool = SimulatedWorkers("pool", size, self)
        self._executors: list[SimulatedWorkers] = []
        self._stopped = False
        self._stalls: deque[float] = deque()

    def stall(self, after_calls: int, seconds: float) -> None:
        """Let so many calls begin as usual, and make the next one wait for the disk.  Later calls may overtake it."""
        self._stalls = deque([0.0] * after_calls + [seconds])

    def wait(self) -> float:
        """Draw the seconds before a call on a thread begins: a thread switch, and up to a sync's time in the disk's
        queue.  A crash may come meanwhile.
        """
        disk = self.disk
        draw = self._draw
        stall = self._stalls.popleft() if self._stalls else 0.0
        return draw() * SWITCH + draw() * disk.costs.sync * disk.slowness + stall

    def rest(self) -> float:
        """Draw the seconds from the end of a call to its result: the disk's time for what it did, and a switch to the
        reactor.
        """
        return self._cost() + self._draw() * SWITCH

    def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        return self._pool.run(function, *arguments)

    def serial_executor(self, name: str) -> SimulatedWorkers:
        if self._stopped:
            raise ThreadsStopped(name)
        self._executors = [executor for executor in self._executors if not executor.ended]
        executor = SimulatedWorkers(name, 1, self)
        self._executors.append(executor)
        return executor

    def stop(self) -> Deferred[None]:
        self._stopped = True
        ended = gatherResults([crew.stop() for crew in (self._pool, *self._executors)])
        return ended.addCallback(lambda _: None)
