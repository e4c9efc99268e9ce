"""No job reads the footers of what is only stored, and none reads the tables more than a few times."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from bench.years import costs
from bench.years.stand_in import Count

FEW = costs.Sizes(objects=50, disks=6, requests=3, newer=5, healed=5)
MANY = evolve(FEW, objects=2050)
MORE = MANY.objects - FEW.objects

MAX_FOOTERS = MORE // 4
"""The count varies, because an inventory lists some neighbours of each replica that differs."""

MAX_RECORDS = 150 * MORE
"""An object has about ten.  A recovery reads each up to ten times, with the jobs of the new leader."""


class CostTests(SynchronousTestCase):
    def test_growth(self):
        """Each job works beside phantoms.  Its footers do not grow with them, and its records only in proportion.  A
        job that the short run leaves out counts as free there.  Healing goes on, so it has no bound."""
        few = costs.measure(FEW, is_full=False)
        many = costs.measure(MANY)
        self.assertGreater(many.pop(costs.REPLACE).counts[Count.FOOTERS], 0)
        self.assertGreater(many[costs.FROM_BACKUP].counts[Count.FOOTERS], MANY.newer)

        for job, cost in many.items():
            more = {count: cost.counts[count] - (few[job].counts[count] if job in few else 0) for count in Count}
            self.assertLess(more[Count.FOOTERS], MAX_FOOTERS, job)
            self.assertLess(more[Count.LOOKUPS] + more[Count.ROWS], MAX_RECORDS, job)
