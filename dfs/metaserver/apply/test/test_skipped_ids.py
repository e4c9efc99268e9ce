"""How many file ids a run skips."""

from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply.cluster.lineage import MAX_SKIPPED_IDS, draw


class SkipTests(SynchronousTestCase):
    def most_skipped(self, counter):
        entropy = Random(1).randbytes
        return max(draw(entropy, 0, 0, 7 << 48 | counter).skipped for _ in range(100))

    def test_many_at_first(self):
        """Two branches must not issue the same id."""
        self.assertGreater(self.most_skipped(1 << 46), MAX_SKIPPED_IDS // 2)

    def test_counter_is_not_used_up(self):
        """Whatever is left lasts for a hundred thousand further runs."""
        for ids_left in 1 << 46, 1 << 40, 1 << 30:
            self.assertLess(100_000 * self.most_skipped((1 << 48) - ids_left), ids_left)
