"""The sync time of a disk, and when it is probed for that."""

from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock, deferLater
from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.speed import DiskSpeed

FAST = 0.25


class SpeedTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.seconds = FAST  # of a probe, once ``coming`` is used up
        self.coming: list[float] = []
        self.began: list[float] = []
        self.is_running = False
        self.speed = DiskSpeed(self.clock, self.on_the_disk)
        self.speed.probe = self.probe
        for _ in range(5):
            self.probe()
            self.wait(5)

    def on_the_disk(self, probe: Callable[[], Any]) -> Deferred[Any]:
        return deferLater(self.clock, self.coming.pop(0) if self.coming else self.seconds, probe)

    def probe(self) -> None:
        if not self.is_running:
            self.is_running = True
            self.began.append(self.clock.seconds())
            self.probing = self.speed.run(lambda: setattr(self, "is_running", False))

    def wait(self, seconds: int, waited: float = 0.0) -> None:
        for _ in range(seconds):
            self.clock.pump([0.25] * 4)
            self.speed.check(waited)

    def test_slow_and_back(self) -> None:
        """One long probe leads to others, so a slow disk is known within seconds.  Its recovery is noticed too."""
        self.seconds = 2.0
        self.probe()
        self.wait(9)
        self.assertEqual((self.speed.sync_time, self.speed.is_busy), (2.0, False))
        self.seconds = FAST
        self.wait(10)
        self.assertEqual(self.speed.sync_time, FAST)

    def test_third_probe_need_not_end(self) -> None:
        """A very slow disk is known as soon as its third probe is long."""
        self.seconds = 8.0
        self.probe()
        self.wait(19)
        self.assertEqual(self.speed.sync_time, 1.0)

    def test_stall(self) -> None:
        """Two stalls in a row do not move the sync time."""
        self.speed.on_change = self.fail
        self.coming = [8.0, 8.0]
        self.probe()
        self.wait(30)
        self.assertEqual(self.speed.sync_time, FAST)

    def test_spin_ups(self) -> None:
        """A disk that spins up for every probe is not slow.  It gets one more probe, and then rests."""
        self.speed.on_change = self.fail
        for _ in range(6):
            self.wait(600)
            self.began.clear()
            self.coming = [12.0]
            self.probe()
        self.wait(600)
        self.assertEqual((self.speed.sync_time, len(self.began)), (FAST, 2))

    def test_waiting_call(self) -> None:
        """A disk that is seldom probed is found slow as soon as it is used."""
        self.wait(600)
        self.seconds = 2.0
        self.wait(1, waited=1.0)
        self.wait(12)
        self.assertEqual(self.speed.sync_time, 2.0)

    def test_slow_disk_can_rest(self) -> None:
        """The pauses between the probes of an idle slow disk grow until it can spin down."""
        self.seconds = 2.0
        self.probe()
        self.wait(3600)
        self.assertGreater(self.began[-1] - self.began[-3], 900)

    def test_busy(self) -> None:
        """Long syncs beside much work are marked, for as long as they count in the sync time."""
        self.speed.work = lambda: 10 * self.clock.seconds()
        self.seconds = 2.0
        self.probe()
        self.wait(20)
        self.assertEqual((self.speed.sync_time, self.speed.is_busy), (2.0, True))
        self.speed.work = float
        self.wait(900)
        self.assertFalse(self.speed.is_busy)

    def test_stop(self) -> None:
        """A probe that ends after the stop leaves no timer."""
        self.coming = [2.0]
        self.probe()
        self.speed.stop()
        self.clock.advance(2.0)
        self.assertEqual(self.clock.getDelayedCalls(), [])
