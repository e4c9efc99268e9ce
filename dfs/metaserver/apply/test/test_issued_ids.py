"""Which file ids a lineage knows to have issued, after their runs have left its list."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands
from dfs.metaserver.apply.cluster.lineage import has_issued_long_ago
from dfs.metaserver.tables import schema
from dfs.metaserver.test.bench import Bench
from dfs.protocol import lineage
from dfs.protocol.levels import AGE_LEVEL, LEVEL_8


class IssuedIdsTests(SynchronousTestCase):
    def grow_old(self, level):
        """Store a file in each of two runs, and let both runs leave the list.  Returns the bench and the files' ids."""
        self.patch(lineage, "MAX_RUNS", 2)
        bench = Bench()
        bench.do(commands.PinMember(schema.pin_of(level), bytes(16)))
        bench.nodes(3)
        ids = []
        for number in range(6):
            bench.do(commands.BeginRun(1 + number, bench.time_ms, 0, 1, 1000))
            if number < 2:
                ids.append(bench.store_file(f"file-{number}").file_id)
        return bench, ids

    def test_issued_and_skipped(self):
        """An id that was skipped may be another branch's, and stays unknown.  A run without files leaves no row."""
        bench, (first, second) = self.grow_old(AGE_LEVEL)
        known = [each for each in range(first - 1, second + 2000) if has_issued_long_ago(bench.machine.store, each)]
        self.assertEqual(known, [first, second])
        self.assertEqual(len(schema.ISSUED.scan(bench.machine.store, 10)), 2)

    def test_beside_an_older_member(self):
        """No row is written while a member of 0.6.0 may apply the same entries."""
        bench, _ = self.grow_old(LEVEL_8)
        self.assertEqual(schema.ISSUED.scan(bench.machine.store, 10), [])
