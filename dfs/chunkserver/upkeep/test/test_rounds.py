"""Periodic background work."""

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.upkeep.rounds import Rounds
from dfs.simulation.world.host import World


class RoundsTests(SynchronousTestCase):
    def test_stop_gives_up(self):
        """A round that hangs is cancelled with the stop that waits for it, and that is no defect."""

        async def hang():
            await Deferred()

        rounds = Rounds(World(1).host("nas").runtime, 1.0, hang, "scrub")
        rounds.extra(hang)
        stopping = Deferred.fromCoroutine(rounds.stop())
        self.assertNoResult(stopping)
        stopping.cancel()
        self.successResultOf(stopping)
        self.assertEqual(self.flushLoggedErrors(), [])
