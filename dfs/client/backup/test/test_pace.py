"""How often a mirror without --interval writes to its target, and what status says meanwhile."""

from collections import Counter

from dfs.client.backup.rounds.pace import MAX_EARLY_ROUNDS, MAX_PERIOD
from dfs.client.backup.target.locations import FolderLocation
from dfs.client.backup.test.test_rounds import MirrorCase
from dfs.client.backup.test.test_whole import WholeCase
from dfs.client.errors import ClusterFull, Unavailable
from dfs.client.sync.cluster import ToCluster
from dfs.protocol.messages import ProblemKind
from dfs.test.marks import slow

PERIOD = 60.0  # half of the time after which these mirrors raise an alarm


class PaceChecks:
    """Tests for both kinds of mirror.  ``RUN`` runs it, and ``copy`` reads a file of a/ at the target."""

    def start(self, more=""):
        """Run the mirror, and count the saves of each state after its first round."""
        self.addCleanup(self.stop, self.begin(f"{self.RUN} {more}"))
        self.world.run(5.0)
        self.saves, save = Counter(), FolderLocation.save
        self.patch(FolderLocation, "save", lambda *given: self.saves.update([given[0].prefix]) or save(*given))

    def keep_writing(self, seconds):
        for number in range(int(seconds / 5)):
            self.put("old", content=b"%d" % number)
            self.world.run(5.0)

    def alarms(self):
        problems = self.do(self.fs.monitor.health(counts=False)).problems
        return [each.sentence for each in problems if each.kind is ProblemKind.MIRROR]

    def fail_with(self, cls, method, error):
        async def fail(*given):
            raise error

        return self.patch(cls, method, fail).restore

    @slow
    def test_busy_bucket(self):
        """It gets one round in a period.  The lag is true, and no alarm."""
        self.start()
        lags = []
        for _ in range(13):
            self.keep_writing(10.0)
            lags.append(self.status().lag_seconds)
            self.assertEqual(self.alarms(), [])
        self.assertEqual(max(self.saves.values()), 4)
        self.assertTrue(PERIOD - 15 < max(lags) < PERIOD + 15, lags)

    @slow
    def test_quiet_bucket(self):
        """Its change does not wait."""
        self.start()
        self.world.run(PERIOD)
        self.put("old", content=b"new")
        self.world.run(12.0)
        self.assertEqual(self.copy("old"), b"new")

    def test_interval(self):
        """One that is given is obeyed."""
        self.start("--interval 2")
        self.keep_writing(10.0)
        self.assertEqual(self.copy("old"), b"1")

    @slow
    def test_held_deletes(self):
        """They add no rounds, and their confirmation does not wait."""
        self.round()
        self.delete("kept", "old", "gone")
        self.start()
        self.put("new")
        self.world.run(30.0)
        self.assertEqual(self.saves, {})
        self.do(self.fs.mirrors.confirm(self.status().name, count=3))
        self.world.run(12.0)
        self.assertEqual(self.status().held_deletes, 0)

    @slow
    def test_failed_round(self):
        """It is tried again within the period, and the tries add no versions of the bucket's state."""
        self.round()
        self.put("old", content=b"new")
        end = self.fail_with(ToCluster, "_copy", ClusterFull("the target is full"))
        self.start()
        self.keep_writing(25.0)
        self.assertEqual(self.saves[self.COPY], 0)
        end()
        self.world.run(22.0)
        self.assertEqual((self.copy("old"), self.status().problem), (b"new", ""))

    @slow
    def test_target_is_gone(self):
        """That is an alarm once it has lasted, although no file has changed.  It ends when the target is back."""
        self.round()
        end = self.fail_with(FolderLocation, "load", Unavailable("the target is gone"))
        self.start()
        self.world.run(PERIOD)
        self.assertEqual((self.alarms(), self.status().problem), ([], "the target is gone"))
        self.world.run(PERIOD + 10.0)
        self.assertIn("has failed for more than", "".join(self.alarms()))
        end()
        self.world.run(70.0)
        self.assertEqual((self.alarms(), self.status().problem), ([], ""))

    def test_single_run_fails(self):
        """Status shows that, unless the run went to another target."""
        self.round()
        self.fail_with(FolderLocation, "load", Unavailable("the target is gone"))
        for words, problem in ((self.RUN.replace("dfs:", "dfs:typo"), ""), (self.RUN, "the target is gone")):
            self.assertRaises(Unavailable, self.mirror, f"{words} --once")
            self.assertEqual(self.status().problem, problem)


class OneBucketTests(PaceChecks, MirrorCase):
    RUN = "run m dfs:b --from reader"
    COPY = "b/"

    def setUp(self):
        super().setUp()
        self.default_alarm = self.status().alarm_seconds
        self.do(self.fs.mirrors.remove("m"))
        self.do(self.fs.mirrors.add("m", "a", user="reader", alarm_after=2 * PERIOD))

    def copy(self, path):
        return self.do(self.fs.read(self.COPY + path))

    def test_defaults(self):
        """They give the state fewer than a hundred versions a day."""
        self.assertLess(2 * 86_400 / min(MAX_PERIOD, self.default_alarm / 2), 100)


class AllBucketsTests(PaceChecks, WholeCase):
    RUN = "run all dfs:backup --from source"
    COPY = "backup/a/"

    def setUp(self):
        super().setUp()
        self.do(self.fs.mirrors.remove("all"))
        self.do(self.fs.mirrors.add_all("all", alarm_after=2 * PERIOD))

    def copy(self, path):
        return self.do(self.far.read(self.COPY + path))

    def test_new_buckets(self):
        """Their first copy does not wait for the next period, unless there are very many."""
        self.start()
        for number in range(MAX_EARLY_ROUNDS + 1):
            self.do(self.fs.upload(b"first", f"new{number}/file", replication=1))
            self.world.run(12.0)
        self.assertEqual(self.unprotected(), [f"new{MAX_EARLY_ROUNDS}/"])

    def test_slow_bucket(self):
        """Its end is recorded at once, so the first round does not last until the next period."""
        copy = ToCluster._copy

        async def slow_copy(*given):
            await self.cluster.sleep(15.0)
            return await copy(*given)

        self.patch(ToCluster, "_copy", slow_copy)
        self.start()
        self.world.run(25.0)
        self.assertEqual((self.status().state, self.saves["backup/"]), ("current", 2))
