"""When a server gives freed memory back."""

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.runtime.memory import LOOK_EVERY, release_when_idle


class ReleaseTests(SynchronousTestCase):
    def test_only_when_idle(self):
        """Memory is kept while the process works, and goes back at each look that finds it idle."""
        clock, released = Clock(), []
        cpu_seconds = iter([0.0, 3.0, 6.0, 6.1, 9.0, 9.1])
        release_when_idle(clock, cpu_seconds.__next__, lambda: released.append(clock.seconds() / LOOK_EVERY))
        clock.pump([LOOK_EVERY] * 5)
        self.assertEqual(released, [3, 5])
