"""The samples of used space."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.tables import schema
from dfs.metaserver.test.bench import Bench
from dfs.protocol.messages import RecordSpace, SpaceSample
from dfs.protocol.messages.trends import SPACE_HOURS


class SpaceTests(SynchronousTestCase):
    def stored(self, *samples):
        bench = Bench()
        for sample in samples:
            bench.do(RecordSpace(sample))
        return schema.SPACE.get(bench.machine.store).samples

    def test_one_an_hour(self):
        """Several gateways add one sample for an hour."""
        self.assertEqual(self.stored(SpaceSample(7, 10), SpaceSample(7, 11)), (SpaceSample(7, 10),))

    def test_bound(self):
        """The sample that came first is dropped, even if its hour lies in the future."""
        samples = tuple(SpaceSample(hour, hour) for hour in range(SPACE_HOURS))
        self.assertEqual(self.stored(SpaceSample(10**6, 0), *samples), samples)
