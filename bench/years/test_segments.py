"""More segments cost a chunk server a few bytes each, and no work on its reactor."""

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from bench.years.segments import CHANGES, measure
from dfs.chunkserver.files.segment_table import BYTES_PER_SEGMENT

FEW, MANY = 1000, 17_000


class SegmentTests(SynchronousTestCase):
    def test_costs(self):
        """No turn runs more lines.  Between two snapshots none allocates more, as a walk in C would."""
        few, many = (measure(Path(self.mktemp()), 1, count, counts=True) for count in (FEW, MANY))
        for name, cost in many.costs.items():
            self.assertLessEqual(cost.lines, few.costs[name].lines * 1.1, name)
        self.assertLess(many.costs[CHANGES].allocated, few.costs[CHANGES].allocated + MANY)
        self.assertLessEqual(many.memory - few.memory, (MANY - FEW) * BYTES_PER_SEGMENT)
