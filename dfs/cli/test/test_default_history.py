"""History and schedules that are set once for all buckets, on a simulated cluster."""

from dfs.cli.test.test_history import HistoryCase
from dfs.metaserver.tables import schema
from dfs.protocol.errors import HistoryGone
from dfs.simulation.cluster.cluster import ClusterSettings


class DefaultTests(HistoryCase):
    settings = ClusterSettings(meta_nodes=1, keep_deleted=5.0)

    def do(self, coroutine):
        return self.cluster.run(coroutine)

    def held(self, folder):
        return self.do(self.fs.folders.info(folder)).past.held

    def snapshots(self, folder):
        return len(self.do(self.fs.history.snapshots(folder)))

    def test_window(self):
        """Present and future buckets inherit it, unless theirs is off.  Its end is asked for, and frees the files."""
        self.dfs("history set q --off")
        self.dfs("history set / --keep 1d")
        names = ("p/a", "q/d", "new/x", "loose", ".dfs-bench/x")
        for name in names:
            self.put(name, b"x")
            self.do(self.fs.delete(name))
        self.wait(20)
        folders = ("p/", "q/", "new/", "", ".dfs-bench/")
        self.assertEqual([self.held(folder) for folder in folders], [2, 0, 1, 1, 0])
        self.assertRegex(self.dfs("history show p"), r"retention +1 ?d.* \(inherited from /\)")
        self.assertEqual(self.document("history show p")[0]["inherited"], {"keep": True, "schedules": False})
        self.assertEqual(self.document("history show /")[0]["keep_seconds"], 86400)

        for line in ("/ --keep 1h", "/ --off", "p --keep 1h", "p --off", "/ --default", "/ --feed"):
            self.dfs(f"history set {line}", code=2)
        self.dfs("history set p --keep 2d")
        self.dfs("history set p --default", code=2)
        self.assertEqual(self.document("history set q --default")[0]["keep_seconds"], 86400)
        self.dfs("history set / --off --yes")
        self.wait(10)
        self.assertEqual([self.held(folder) for folder in ("p/", "new/", "")], [2, 0, 0])

    def test_window_outside_buckets(self):
        """Such a file comes back although a bucket keeps no history.  Dropping its past leaves that of buckets."""
        self.dfs("history set q --off")
        self.dfs("history set / --keep 1d")
        self.put("loose", b"good")
        self.wait(10)
        self.do(self.fs.upload(b"damaged", "loose", replace=True))
        self.do(self.fs.delete("q/d"))
        self.wait(20)
        self.assertEqual(self.document("stat loose --at 25s")[0]["size"], len(b"good"))
        self.dfs("undo loose --to 25s --yes")
        self.assertEqual(self.do(self.fs.read("loose")), b"good")

        self.do(self.fs.delete("p/a"))
        self.dfs("history drop / --before now --yes")
        self.assertEqual(self.do(self.fs.folders.info("p/")).past.trashed, 1)
        self.wait(6)
        self.assertEqual(self.held(""), 0)

    def test_schedule_outside_buckets(self):
        """It runs while there are such files.  Its snapshots do not pass for those of the whole cluster."""
        self.dfs("snapshot schedule q --off")
        self.dfs("snapshot schedule / --every 1d --count 2")
        self.wait(6)
        self.assertEqual(self.snapshots("/"), 0)
        self.put("loose", b"good")
        self.wait(6)
        (label,) = [each["label"] for each in self.document("snapshot list /")]
        for name in "loose", "q/d":
            self.do(self.fs.delete(name))
        self.wait(20)
        self.assertRaises(HistoryGone, self.do, self.fs.history.moment("", label))
        self.assertEqual(self.document(f"stat loose --at {label}")[0]["size"], len(b"good"))

        self.dfs(f"snapshot delete / {label}")
        self.wait(6)
        self.assertEqual(self.held(""), 0)

    def test_schedules(self):
        """Each bucket follows a new default at once.  Nothing remains of a removed bucket after its snapshots' time."""
        self.dfs("snapshot schedule q --off")
        self.dfs("snapshot schedule / --every 1d --count 2")
        self.wait(6)
        self.put("new/x", b"x")
        self.wait(6)
        self.assertEqual([self.snapshots(folder) for folder in ("p/", "q/", "new/")], [1, 0, 1])
        self.assertIn("inherited", self.dfs("snapshot list new"))

        self.dfs("snapshot schedule / --every 5s --count 3")
        self.dfs("snapshot schedule q --default")
        self.put("brief/x", b"x")
        self.wait(35)
        self.assertEqual([self.snapshots(folder) for folder in ("p/", "q/")], [4, 4])

        self.dfs("snapshot schedule / --every 1d --off")
        self.do(self.fs.history.drop("brief/"))
        self.wait(11)
        self.do(self.fs.delete("brief/x"))
        self.assertGreater(self.snapshots("brief/"), 0)
        self.wait(40)
        self.assertEqual((self.snapshots("brief/"), self.held("brief/")), (0, 0))
        self.assertIsNone(schema.FOLDERS.get(self.cluster.leader().program._machine.store, "brief/"))

    def test_snapshots_of_a_former_schedule(self):
        """They stay when their schedule ends.  A schedule or a default that would erase them asks first."""
        self.dfs("snapshot schedule p --every 5s --count 9")
        self.wait(22)
        self.do(self.fs.history.use_default("p"))
        left = self.snapshots("p/")
        self.assertGreater(left, 2)
        self.dfs("snapshot schedule p --every 5s --count 2", code=2)
        self.assertRegex(self.err, f"erases {left - 2} snapshots? of p/")
        self.dfs("snapshot schedule / --every 5s --count 2", code=2)

        self.dfs("snapshot schedule p --off")
        self.dfs("snapshot schedule / --every 5s --count 2")
        self.dfs("snapshot schedule p --default", code=2)
        self.wait(6)
        self.assertEqual(self.snapshots("p/"), left)

    def test_rename(self):
        """An exception goes along with its bucket, but never erases what the default keeps of a deleted one."""
        self.dfs("history set / --keep 1d")
        self.dfs("history set p --off --yes")
        self.do(self.fs.folders.rename("p", "moved"))
        self.assertEqual(self.do(self.fs.folders.info("moved")).history.window_ms, 0)

        self.do(self.fs.delete("q/d"))
        self.do(self.fs.folders.rename("moved", "q"))
        self.wait(20)
        self.assertEqual(self.held("q/"), 1)
