"""Real threads: order in a serial executor, results on the reactor thread, batches, stopping."""

import subprocess
import sys
import threading
from collections.abc import Callable
from queue import Queue
from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from dfs.runtime.errors import ThreadsStopped
from dfs.runtime.interfaces import ISerialExecutor, IThreads
from dfs.runtime.threads import PoolThreads

WAIT_TIMEOUT = 20.0
LOOKS_BESIDE_GARBAGE = """
import gc, threading
from unittest.mock import Mock
from dfs.runtime.threads import PoolThreads

executor = PoolThreads(Mock()).serial_executor("tables")
executor.run(threading.Event().wait)
for threshold in range(1, 40):
    gc.set_threshold(threshold)
    for _ in range(50):
        cycle = [threading.local()]  # to free it, the interpreter locks its list of threads
        cycle.append(cycle)
        del cycle
        executor.busy_with()
assert gc.isenabled()
__import__("os")._exit(0)
"""


class Waker:
    """The slice of a reactor that threads use: calls wait here until the test turns the loop."""

    def __init__(self) -> None:
        self.calls: Queue[tuple[Callable[..., Any], tuple[Any, ...]]] = Queue()

    def callFromThread(self, callable: Callable[..., Any], *args: Any) -> None:
        self.calls.put((callable, args))

    def turn_until(self, deferred: Deferred[Any]) -> None:
        """Run what threads asked for until the Deferred fired."""
        while not deferred.called:
            function, arguments = self.calls.get(timeout=WAIT_TIMEOUT)
            function(*arguments)


class PoolThreadsTests(SynchronousTestCase):
    """PoolThreads on a waker that the test turns by hand."""

    def setUp(self) -> None:
        self.waker = Waker()
        self.threads = PoolThreads(self.waker, size=4)  # type: ignore[arg-type]
        self.addCleanup(self.stop)

    def stop(self) -> None:
        stopped = self.threads.stop()
        self.waker.turn_until(stopped)
        self.successResultOf(stopped)

    def test_busy_with(self) -> None:
        """A serial executor shows the same place for as long as it is in one call, and another in the next of the same
        code."""
        executor, entered, go_on = self.threads.serial_executor("tables"), threading.Semaphore(0), threading.Lock()
        places = []

        def block() -> None:
            entered.release()
            go_on.acquire()

        go_on.acquire()
        calls = [executor.run(block), executor.run(block)]
        for _ in calls:
            entered.acquire()
            while (place := executor.busy_with()[0]) != executor.busy_with()[0] or "block" not in repr(place):
                pass
            places.append(place)
            go_on.release()
        self.waker.turn_until(calls[1])
        self.assertNotEqual(places[0], places[1])
        self.assertIsNone(executor.busy_with()[0])

    def test_busy_with_beside_garbage(self) -> None:
        """A look at a serial executor does not freeze the process if a collection falls due in the middle of it."""
        subprocess.run([sys.executable, "-c", LOOKS_BESIDE_GARBAGE], check=True, timeout=WAIT_TIMEOUT)

    def result(self, deferred: Deferred[Any]) -> Any:
        self.waker.turn_until(deferred)
        return self.successResultOf(deferred)

    def test_provides_interfaces(self) -> None:
        """Pool and executor provide their interfaces."""
        verifyObject(IThreads, self.threads)
        verifyObject(ISerialExecutor, self.threads.serial_executor("log"))

    def test_runs_elsewhere_and_answers_here(self) -> None:
        """The function runs on another thread, its result comes back on this one."""
        fired: list[int] = []

        def note(ident: int) -> int:
            fired.append(threading.get_ident())
            return ident

        done = self.threads.run(threading.get_ident).addCallback(note)
        self.assertNotEqual(self.result(done), threading.get_ident())
        self.assertEqual(fired, [threading.get_ident()])

    def test_failures_come_back(self) -> None:
        """What the function raises is the Deferred's failure, and the thread lives on."""
        executor = self.threads.serial_executor("log")
        failed = executor.run(int, "x")
        self.waker.turn_until(failed)
        self.failureResultOf(failed, ValueError)
        self.assertEqual(self.result(executor.run(int, "3")), 3)

    def test_executor_keeps_order(self) -> None:
        """Calls of a serial executor run one at a time on one thread, and their results come in the order of asking
        (R63)."""
        executor = self.threads.serial_executor("log")
        ran: list[tuple[int, int]] = []
        fired: list[int] = []

        def work(number: int) -> int:
            ran.append((number, threading.get_ident()))
            return number

        calls = [executor.run(work, number).addCallback(fired.append) for number in range(500)]
        self.assertEqual(executor.depth, 500)
        self.result(calls[-1])
        self.assertEqual(fired, list(range(500)))
        self.assertEqual([number for number, _ in ran], list(range(500)))
        self.assertEqual(len({ident for _, ident in ran}), 1)
        self.assertEqual(executor.depth, 0)

    def test_one_wakeup_for_a_batch(self) -> None:
        """Results that gather while the reactor is busy share one wake-up."""
        executor = self.threads.serial_executor("log")
        ended = threading.Event()
        calls = [executor.run(int, number) for number in range(100)]
        calls.append(executor.run(ended.set))
        # The executor ran everything before the reactor turned once; only the last result may be on its way still.
        self.assertTrue(ended.wait(WAIT_TIMEOUT))
        self.result(calls[-1])
        self.assertEqual([self.successResultOf(call) for call in calls[:-1]], list(range(100)))
        self.assertLessEqual(self.threads.completions.wakeups, 2)

    def test_pool_works_in_parallel(self) -> None:
        """As many calls as the pool has threads run at once, and no more."""
        together = threading.Barrier(4)
        calls = [self.threads.run(together.wait, WAIT_TIMEOUT) for _ in range(4)]
        self.assertEqual(sorted(self.result(call) for call in calls), [0, 1, 2, 3])

    def test_cancelling_gives_up_the_result_only(self) -> None:
        """A cancelled call fails at once; its work is still done."""
        executor = self.threads.serial_executor("log")
        gate = threading.Event()
        ran: list[str] = []
        first = executor.run(gate.wait, WAIT_TIMEOUT)
        second = executor.run(ran.append, "second")
        second.cancel()
        self.failureResultOf(second, CancelledError)
        gate.set()
        self.result(first)
        self.result(executor.run(int, "1"))
        self.assertEqual(ran, ["second"])

    def test_stop_waits_and_refuses(self) -> None:
        """Stopping ends what was asked before, refuses what is asked after, and fires when the thread is gone."""
        executor = self.threads.serial_executor("log")
        gate = threading.Event()
        done = executor.run(gate.wait, WAIT_TIMEOUT)
        stopped, again = executor.stop(), executor.stop()
        self.assertNoResult(stopped)
        self.failureResultOf(executor.run(int, "1"), ThreadsStopped)
        gate.set()
        self.result(stopped)
        self.result(again)
        self.assertEqual(self.successResultOf(done), True)
        self.assertNotIn("log-0", [thread.name for thread in threading.enumerate()])
        self.successResultOf(executor.stop())

    def test_stop_of_all(self) -> None:
        """Stopping the threads stops pool and executors, and no executor can be made afterwards."""
        executor = self.threads.serial_executor("log")
        calls = [executor.run(int, "1"), self.threads.run(int, "2")]
        self.stop()
        self.assertEqual([self.successResultOf(call) for call in calls], [1, 2])
        self.failureResultOf(self.threads.run(int, "1"), ThreadsStopped)
        self.failureResultOf(executor.run(int, "1"), ThreadsStopped)
        self.assertRaises(ThreadsStopped, self.threads.serial_executor, "late")
