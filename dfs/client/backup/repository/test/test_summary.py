"""Which snapshots the cluster is told of."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.backup.repository.snapshots import Snapshot
from dfs.client.backup.repository.summary import history_of
from dfs.protocol.messages import MAX_LISTED_SNAPSHOTS


class SummaryTests(SynchronousTestCase):
    def test_bounded(self):
        """It counts the whole snapshots, and lists the newest, the held ones and the oldest."""
        whole = [Snapshot(b"", number, number) for number in range(1, 101)]
        partial = Snapshot(b"", 101, 101, is_partial=True, holds=(50,))
        history = history_of([*whole, partial])
        self.assertEqual(history.count, 100)
        self.assertEqual([each.time_ms for each in history.listed], [*range(100, 88, -1), 50, 1])
        self.assertEqual([each.time_ms for each in history.listed if each.is_held], [50])

        listed = history_of([*whole, evolve(partial, holds=tuple(range(20, 70)))]).listed
        self.assertEqual((len(listed), listed[0].time_ms, listed[-1].time_ms), (MAX_LISTED_SNAPSHOTS, 100, 1))
