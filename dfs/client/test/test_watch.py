"""The positions that a watch tells."""

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.watch import POLL_INTERVAL, QUIET_STAMPS, batches
from dfs.protocol.messages.history import ChangePage


class HiddenFeed:
    """A feed of which the user may see nothing.  Each page but the last says that there are more.  The first
    question only finds where the watch begins."""

    def __init__(self, *positions):
        self.positions = list(positions)

    async def changes(self, folder, after=None):
        position = self.positions.pop(0) if len(self.positions) > 1 else self.positions[0]
        return ChangePage((), position, position != self.positions[0])


class PositionTests(SynchronousTestCase):
    def told(self, follow, *positions):
        clock, found = Clock(), []

        async def watch():
            async for _, position in batches(HiddenFeed(0, *positions), clock, "team/ann/", None, follow):
                found.append(position)

        running = Deferred.fromCoroutine(watch())
        clock.pump([POLL_INTERVAL] * 3)
        if follow:
            self.assertNoResult(running)
        else:
            self.successResultOf(running)
        return found

    def test_once(self):
        """It ends with the position at the end of the feed, even if all changes were hidden."""
        self.assertEqual(self.told(False, 1, 2, 3)[-1], 3)

    def test_follow(self):
        """The position keeps up with hidden changes, but is not told at each look, since its file is synced."""
        self.assertEqual(self.told(True, 1, 2, QUIET_STAMPS + 1, QUIET_STAMPS + 2), [1, QUIET_STAMPS + 1])
