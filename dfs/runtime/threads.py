"""Real threads behind :class:`dfs.runtime.interfaces.IThreads`.

*Workers* are a queue and the threads that take from it: one thread for a serial executor,
several for the pool.  Threads start at the first call, not at construction,
because twistd forks between making a service and starting it.

**Completions travel in batches.**  ``callFromThread`` writes to the reactor's
wake-up pipe, a system call with both threads fighting for the interpreter lock.  So
a thread appends its result to a shared list and wakes the reactor only when the
list was empty: under load one wake-up carries many results.  Since one list
serves all and one thread serves a serial executor, the order within a serial executor is kept.

Queues have no bound of their own: whoever asks bounds what it asks for and
looks at ``depth``.
"""

import sys
import threading
import time
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any

from twisted.internet.defer import Deferred, fail, gatherResults
from twisted.internet.interfaces import IReactorFromThreads
from twisted.python.failure import Failure
from zope.interface import implementer

from dfs.runtime.errors import ThreadsStopped
from dfs.runtime.interfaces import ISerialExecutor, IThreads

POOL_THREADS = 8
"""Threads of the pool: they wait for the disk or hash with the interpreter lock released."""

type _Call = tuple[Callable[..., Any], tuple[Any, ...], "Deferred[Any]"]


class Completions:
    """Carries results from the worker threads to the reactor thread, in batches."""

    def __init__(self, reactor: IReactorFromThreads) -> None:
        self._reactor = reactor
        self._lock = threading.Lock()
        self._waiting: list[tuple[Callable[[Any], None], Any]] = []
        self.wakeups = 0

    def add(self, deliver: Callable[[Any], None], result: Any) -> None:
        """From any thread: have ``deliver(result)`` called on the reactor thread, in order."""
        with self._lock:
            self._waiting.append((deliver, result))
            if len(self._waiting) > 1:
                return
            self.wakeups += 1
        self._reactor.callFromThread(self._drain)

    def _drain(self) -> None:
        with self._lock:
            batch = self._waiting
            self._waiting = []
        for deliver, result in batch:
            deliver(result)


@implementer(ISerialExecutor)
class Workers:
    """A queue and at most ``size`` threads that serve it.  Used on the reactor thread only."""

    def __init__(self, name: str, size: int, completions: Completions, owner: str = "") -> None:
        self.name = name
        self._owner = owner
        self._size = size
        self._completions = completions
        self._calls: SimpleQueue[_Call | None] = SimpleQueue()
        self._threads: list[threading.Thread] = []
        self._pending = 0
        self._ended = 0
        self._stopping = False
        self._waiters: list[Deferred[None]] = []

    @property
    def depth(self) -> int:
        return self._pending

    def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        if self._stopping:
            return fail(ThreadsStopped(self.name))
        done: Deferred[Any] = Deferred()
        self._pending += 1
        if len(self._threads) < min(self._size, self._pending):
            self._start_thread()
        self._calls.put((function, arguments, done))
        return done

    def busy_with(self) -> tuple[object, float]:
        if not self._pending or self._stopping:
            return None, 0.0
        thread = self._threads[0].ident
        assert thread is not None
        frame = sys._current_frames()[thread]
        if frame.f_code is Workers._work.__code__:  # its one frame lasts over all calls
            return None, 0.0
        return (frame, frame.f_lasti), time.clock_gettime(time.pthread_getcpuclockid(thread))

    @property
    def ended(self) -> bool:
        """Whether the workers were stopped and all their threads have ended."""
        return self._stopping and self._ended == len(self._threads)

    def stop(self) -> Deferred[None]:
        if not self._stopping:
            self._stopping = True
            for _ in self._threads:
                self._calls.put(None)
        waiter: Deferred[None] = Deferred()
        self._waiters.append(waiter)
        self._notify_ended()
        return waiter

    def join(self) -> None:
        """After :meth:`stop`, from any thread: block until all threads have ended."""
        for thread in self._threads:
            thread.join()

    def _start_thread(self) -> None:
        # A daemon thread, so that a process which dies of an error is not held back by an idle executor.
        thread = threading.Thread(target=self._work, name=f"{self.name}-{len(self._threads)}", daemon=True)
        thread.owner = self._owner  # type: ignore[attr-defined]
        self._threads.append(thread)
        thread.start()

    def _work(self) -> None:
        """The body of each thread: run queued calls one after the other, until the queue gives None."""
        take = self._calls.get
        add = self._completions.add
        while (call := take()) is not None:
            function, arguments, done = call
            try:
                result = function(*arguments)
            except BaseException:  # noqa: BLE001 - whatever the call raises is its caller's
                result = Failure()
            add(self._completed, (done, result))
            del call, function, arguments, done, result  # an idle thread must not keep a chunk alive
        add(self._thread_ended, threading.current_thread())

    def _completed(self, completion: tuple[Deferred[Any], Any]) -> None:
        done, result = completion
        self._pending -= 1
        done.callback(result)  # a Failure makes it an errback

    def _thread_ended(self, thread: threading.Thread) -> None:
        thread.join()
        self._ended += 1
        self._notify_ended()

    def _notify_ended(self) -> None:
        if self.ended:
            waiters = self._waiters
            self._waiters = []
            for waiter in waiters:
                waiter.callback(None)


@implementer(IThreads)
class PoolThreads:
    """The threads of one server or client: a pool, and executors as they are asked for.

    :param owner: the server's name, where several share a process. See :func:`owner_of`.
    """

    def __init__(self, reactor: IReactorFromThreads, size: int = POOL_THREADS, owner: str = "") -> None:
        self.completions = Completions(reactor)
        self._owner = owner
        self._pool = Workers("pool", size, self.completions, owner)
        self._others: list[Workers] = []
        self._stopped = False

    def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        return self._pool.run(function, *arguments)

    def serial_executor(self, name: str) -> Workers:
        return self.workers(name, 1)

    def workers(self, name: str, size: int) -> Workers:
        """Make a separate pool of at most ``size`` threads, for calls that must not hold up the main pool."""
        if self._stopped:
            raise ThreadsStopped(name)
        self._others = [each for each in self._others if not each.ended]
        workers = Workers(name, size, self.completions, self._owner)
        self._others.append(workers)
        return workers

    def stop(self) -> Deferred[None]:
        self._stopped = True
        ended = gatherResults([workers.stop() for workers in (self._pool, *self._others)])
        return ended.addCallback(lambda _: None)

    def join(self) -> None:
        """After :meth:`stop`, from any thread: block until all threads have ended. It needs no reactor."""
        for workers in (self._pool, *self._others):
            workers.join()


def owner_of(thread: threading.Thread) -> str:
    """The name of the server for which a thread works, or ""."""
    return getattr(thread, "owner", "")
