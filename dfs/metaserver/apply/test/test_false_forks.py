"""What 0.6.0 has made of states that are too old to compare is undone when the next level is pinned."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands
from dfs.metaserver.tables import schema
from dfs.metaserver.test.bench import Bench
from dfs.protocol import lineage
from dfs.protocol.levels import AGE_LEVEL, LEVEL_8
from dfs.protocol.messages import AddMirror, Fork, MirrorStep, MoveMirror, ReportWitness
from dfs.protocol.messages.mirrors import RESTORED


class UpgradeTests(SynchronousTestCase):
    def stopped_after(self, runs):
        """A cluster of 0.6.0 whose mirror waits.  It was shown its own first state, and that of another branch."""
        self.patch(lineage, "MAX_RUNS", 4)
        bench = Bench()
        bench.do(commands.PinMember(schema.pin_of(LEVEL_8), bytes(16)))
        bench.nodes(3)
        bench.do(commands.BeginRun(1, bench.time_ms, 0, 1, 0))
        bench.do(AddMirror(bench.operation(), "m", "a/", "", 1000))
        first = bench.machine.lineage
        for number in range(runs):
            bench.do(commands.BeginRun(2 + number, bench.time_ms, 0, 1, 0))

        other = evolve(first, runs=(lineage.Run(99, 1),), changes=1000)
        bench.do(ReportWitness(Fork(first, "old")))
        bench.do(ReportWitness(Fork(other, "other")))
        bench.do(MoveMirror(bench.operation(), "m", "a/", 0, MirrorStep.WAIT, None))
        return bench

    def standing(self, bench):
        waits = schema.MIRRORS.get(bench.machine.store, "m").doubted == RESTORED
        return [fork.where for fork in bench.machine.open_forks], waits

    def test_old_cluster(self):
        """The false fork ends, the true one stays, and the mirror checks its target again."""
        bench = self.stopped_after(4)
        self.assertEqual(self.standing(bench), (["old", "other"], True))
        bench.do(commands.PinMember(schema.pin_of(AGE_LEVEL), bytes(16)))
        self.assertEqual(self.standing(bench), (["other"], False))

    def test_young_cluster(self):
        """Nothing changes."""
        bench = self.stopped_after(1)
        bench.do(commands.PinMember(schema.pin_of(AGE_LEVEL), bytes(16)))
        self.assertEqual(self.standing(bench), (["other"], True))
