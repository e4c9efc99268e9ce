"""Reactors that share one event loop, with the real clock, real threads and real sockets."""

import socket
import threading

from twisted.internet.endpoints import TCP4ClientEndpoint
from twisted.internet.protocol import Factory, Protocol
from twisted.trial.unittest import SynchronousTestCase

from dfs.runtime.reactors import FEW_CANCELLED, Loop, SharedReactor


class LoopTests(SynchronousTestCase):
    def setUp(self):
        self.loop, self.seen = Loop(), []
        self.one, self.other = SharedReactor(self.loop), SharedReactor(self.loop)
        self.addCleanup(self.loop.remove, self.one)
        self.addCleanup(self.loop.remove, self.other)

    def run_until(self, count):
        late = self.other.callLater(20, lambda: None)
        while len(self.seen) < count and late.active():
            self.loop.run_once()
        late.cancel()  # raises if the loop slept through its work

    def test_timers(self):
        """Timers of all reactors run in the order of their times, once each, also when they were moved."""
        sooner, later = self.one.callLater(60, self.seen.append, "sooner"), self.other.callLater(0, self.seen.append, 4)
        self.one.callLater(0, self.seen.append, "cancelled").cancel()
        self.other.callLater(0, self.seen.append, "first")
        sooner.reset(0)
        later.reset(0.02)
        self.assertEqual(self.one.getDelayedCalls(), [sooner])
        self.run_until(3)
        self.assertEqual((self.seen, self.one.getDelayedCalls()), (["first", "sooner", 4], []))

    def test_moved_sooner_then_later(self):
        """The entry that a moved timer leaves behind does not run it early."""
        timer = self.one.callLater(0.005, self.seen.append, "early")
        timer.reset(0)
        timer.reset(60)
        self.one.callLater(0.01, self.seen.append, "end")
        self.run_until(1)
        self.assertEqual((self.seen, timer.active()), (["end"], True))

    def test_timer_that_repeats_at_once(self):
        """It runs once in a turn, so sockets and threads are not starved."""

        def again():
            self.seen.append(self.one.callLater(0, again))

        again()
        self.loop.run_once()
        self.assertEqual(len(self.seen), 2)

    def test_cancelled_timers_are_dropped(self):
        """They do not pile up until their time comes."""
        for _ in range(10 * FEW_CANCELLED):
            self.one.callLater(60, print).cancel()
            self.one.callFromThread(lambda: None)
            self.loop.run_once()
        self.assertLess(len(self.loop.timers), 3 * FEW_CANCELLED)

    def test_threads_wake_the_loop(self):
        """No call is slept through, whether it comes before, while or after the loop begins to wait."""
        answered = threading.Semaphore(0)

        def call():
            for number in range(500):
                self.one.callFromThread(lambda number: (self.seen.append(number), answered.release()), number=number)
                answered.acquire()

        threading.Thread(target=call, daemon=True).start()
        self.run_until(500)
        self.assertEqual(self.seen, list(range(500)))

    def test_error(self):
        """An error is logged, and the calls and timers behind it still run."""
        self.one.callFromThread(lambda: 1 / 0)
        self.one.callFromThread(self.seen.append, 1)
        self.one.callLater(0, lambda: 1 / 0)
        self.one.callLater(0, self.seen.append, 2)
        self.run_until(2)
        self.assertEqual((self.seen, len(self.flushLoggedErrors(ZeroDivisionError))), ([1, 2], 2))

    def test_no_watching_after_removal(self):
        """A socket that a removed reactor wants to watch would wake the loop for ever."""
        ours, theirs = socket.socketpair()
        with ours, theirs:
            theirs.send(b"x")
            self.loop.remove(self.one)
            self.one.addReader(ours)
            self.one.addWriter(ours)
            self.assertEqual(self.loop.poller.poll(0), [])

    def test_remove(self):
        """A removed reactor loses its connections, timers and calls, and its neighbour goes on."""
        test = self

        class Noting(Protocol):
            def connectionMade(self):
                test.seen.append(("made", test.loop.current))

            def connectionLost(self, reason):
                test.seen.append(("lost", test.loop.current))

        port = self.one.listenTCP(0, Factory.forProtocol(Noting), interface="127.0.0.1")
        TCP4ClientEndpoint(self.other, "127.0.0.1", port.getHost().port).connect(Factory.forProtocol(Noting))
        self.run_until(2)
        self.assertCountEqual(self.seen, [("made", self.one), ("made", self.other)])
        self.one.callLater(0, self.seen.append, "timer")
        self.loop.remove(self.one)
        self.one.callLater(0, self.seen.append, "later timer")
        self.one.callFromThread(self.seen.append, "call")
        self.run_until(4)
        self.assertEqual(self.seen[2:], [("lost", self.one), ("lost", self.other)])
        self.assertNotIn(self.one, self.loop.owners.values())
