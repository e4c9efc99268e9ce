"""No job reads the footers of what is only stored."""

from twisted.trial.unittest import SynchronousTestCase

from bench.years import costs
from bench.years.stand_in import Count

SIZES = costs.Sizes(objects=4000, disks=6, requests=5, newer=20, healed=20)
MAX_FOOTERS = 1000
"""For 16,800 replicas.  One footer of each object would be four times as many."""


class CostTests(SynchronousTestCase):
    def test_footers_do_not_grow(self):
        """Each job works beside phantoms, and reads fewer footers than a quarter of the objects.  Healing does not wait
        for a look, so it may have read more."""
        footers = {job: cost.counts[Count.FOOTERS] for job, cost in costs.measure(SIZES).items()}
        self.assertGreater(footers.pop(costs.REPLACE), 0)
        self.assertGreater(footers[costs.FROM_BACKUP], SIZES.newer)
        self.assertEqual({job: count for job, count in footers.items() if count > MAX_FOOTERS}, {})
