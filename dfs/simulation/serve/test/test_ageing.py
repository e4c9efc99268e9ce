"""The ordinary seeds, and that their events really cross the small thresholds."""

from dfs.chunkserver.server import ChunkServer
from dfs.chunkserver.store.saved import SavedIndex
from dfs.protocol import lineage
from dfs.serve.contents import SET_ASIDE
from dfs.simulation.cluster.disk_view import paths
from dfs.simulation.cluster.inspection import core_of
from dfs.simulation.serve import ageing
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.indexes import check_indexes
from dfs.simulation.serve.mix import BEYOND_THE_ORDINARY, SHORT_LIFETIMES, draw_ordinary_mix
from dfs.simulation.serve.test.test_recovery import ONE, ServeCase
from dfs.simulation.thresholds.draw import REAL, Thresholds
from dfs.simulation.thresholds.table import GROUPS, MAX_RUNS
from dfs.simulation.world.dice import Dice
from dfs.simulation.world.host import seeded


class AgeingTests(ServeCase):
    def draw(self, *names):
        """Put the first small values of these groups in force until the test ends."""
        groups = [group for group in GROUPS if group.name in names]
        self.owner.thresholds = Thresholds({name: small[0] for group in groups for name, small in group.small.items()})
        in_force = self.owner.thresholds.in_force()
        in_force.__enter__()
        self.addCleanup(in_force.__exit__, None, None, None)

    def happen(self, event, machine):
        self.do(event(self.owner, machine, Dice(seeded(1, "event"))))

    def test_compaction(self):
        """A drive moves small files before the kill, and its next start loads a saved index."""
        self.draw("a saved index", "full segments")
        self.owner.lifetimes = SHORT_LIFETIMES
        nas = self.machine(1)
        stalls = []
        (node,) = (each for each in nas.launcher.nodes() if isinstance(each.program, ChunkServer))
        node.host.threads.stall = lambda *arguments: stalls.append(arguments)
        loaded = []
        load = SavedIndex.load

        async def watched_load(saved):
            resumed = await load(saved)
            loaded.append(saved.is_marking)
            return resumed

        self.patch(SavedIndex, "load", watched_load)
        self.happen(ageing.compaction_is_cut_short, nas)
        self.assertEqual((len(stalls), loaded), (1, [True]))

    def test_daily_starts(self):
        """The tables forget all runs that they listed, beside a folder that was set aside before."""
        self.draw("a list of runs that is full")
        nas = self.machine(4)
        self.happen(ageing.member_is_left_behind, nas)
        before = self.ask(lambda client: client.monitor.lineage()).lineage
        self.happen(ageing.machines_start_daily, nas)
        after = self.ask(lambda client: client.monitor.lineage()).lineage
        self.assertEqual((len(after.runs), set(before.runs) & set(after.runs)), (lineage.MAX_RUNS, set()))
        self.assertTrue(any(drive.files.exists(f"{ROOT}/{SET_ASIDE}") for drive in nas.drives.values()))

    def test_members_move(self):
        """The removed names fill the configuration, so that it forgets some, and each member is still replaced."""
        self.draw("little room for the names of removed members")
        nas = self.machine(3)
        self.happen(ageing.members_move_often, nas)
        membership = self.ask(lambda client: client.membership.members())
        self.assertEqual([each.voter for each in membership.members], [True] * 3)
        self.assertEqual(sum(each.member_number for each in self.owner.records()), 3 + ageing.MOVES)
        self.assertLess(len(core_of(nas.launcher.members()[0])._state.configuration.removed), ageing.MOVES)

    def test_listed_replica_is_gone(self):
        """The check of the indexes notices that, although the other disks have the file."""
        nas = self.machine(3)
        self.wait(2.0)
        self.do(check_indexes(self.owner))
        files = nas.drives[ONE].files
        for path in paths(files, ROOT):
            if path.endswith(".seg"):
                files.unlink(path)
        error = self.assertRaises(AssertionError, self.do, check_indexes(self.owner))
        self.assertIn("nasa drive 1", str(error))

    def test_ordinary_mixes(self):
        """They bring no past back, mostly have one machine of three to six disks, and age only for a reason."""
        mixes = [draw_ordinary_mix(Dice(seeded(seed, "mix")), REAL) for seed in range(200)]
        drawn = {event for mix in mixes for kind in mix.kinds for event in kind}
        self.assertEqual(drawn & BEYOND_THE_ORDINARY, set())
        self.assertFalse(any(mix.panic or mix.takes_images or mix.ageing for mix in mixes))
        self.assertGreater(sum(len(mix.disks) == 1 and 3 <= mix.disks[0] <= 6 for mix in mixes), 120)
        old = draw_ordinary_mix(Dice(seeded(0, "mix")), Thresholds({MAX_RUNS: 3}))
        self.assertEqual(old.ageing, (ageing.machines_start_daily,))
