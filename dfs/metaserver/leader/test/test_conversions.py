"""What a leader knows of the files that wait for their conversion."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.leader import conversions
from dfs.metaserver.leader.conversions import MIN_REVIEW_PAUSE, Conversions


class CountingTests(SynchronousTestCase):
    """`dfs redundancy --wait` returns when nothing waits and nothing is being counted."""

    def setUp(self):
        self.state = Conversions(1, has_policies=True)
        self.state.begin_review_if_due(0.0)
        self.state.end_review(0.0)

    def assert_counts_until_reviewed(self):
        self.assertTrue(self.state.is_counting)
        self.state.begin_review_if_due(MIN_REVIEW_PAUSE)
        self.assertTrue(self.state.is_counting)
        self.state.end_review(MIN_REVIEW_PAUSE)
        self.assertFalse(self.state.is_counting)

    def test_missed_events(self):
        """After events were lost, the count is open until a review has ended."""
        self.state.events_missed()
        self.assert_counts_until_reviewed()

    def test_too_many_new_files(self):
        """A new file that did not fit into the queue keeps the count open until a review has ended."""
        self.patch(conversions, "MAX_WAITING", 10)
        for file_id in range(11):
            self.state.file_stored(file_id, 0.0)
        self.state.new_files.clear()
        self.assert_counts_until_reviewed()


class RestoringTests(SynchronousTestCase):
    def test_is_tried_again(self):
        """A chunk whose retired pieces were asked for is doubted again, but not at once."""
        state = Conversions(1)
        state.restore_again_if_due(0.0)
        state.restoring((7, 0))
        state.restore_again_if_due(1.0)
        self.assertFalse(state.doubtful)
        state.restore_again_if_due(conversions.RESTORE_INTERVAL)
        self.assertEqual((list(state.doubtful), state.unrestored), ([(7, 0)], set()))
