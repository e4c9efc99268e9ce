"""The trash keeps its files for their time, or the owner is told.  On a simulated cluster."""

import json

from attrs import evolve

from dfs.cli.test import test_history
from dfs.client.past import undo
from dfs.disk.watermarks import watermarks_of
from dfs.metaserver.background import housekeeping
from dfs.metaserver.leader import trash
from dfs.protocol.messages import ProblemKind, TrashCause
from dfs.simulation.cluster.cluster import ClusterSettings


class TrashCase(test_history.HistoryCase):
    settings = ClusterSettings(meta_nodes=1, keep_deleted=3600.0)

    def setUp(self):
        self.patch(housekeeping, "SPARED_MS", 3000)
        self.patch(trash, "MIN_TRASH_FILES", 1)
        super().setUp()

    def listed(self):
        return [json.loads(line) for line in self.dfs("trash list --json").splitlines()]

    def problems(self):
        """Those about the trash, as notifications see them."""
        health = self.cluster.run(self.fs.monitor.health(counts=False))
        return [each.sentence for each in health.problems if each.kind is ProblemKind.TRASH]


class RoomTests(TrashCase):
    def test_no_limit(self):
        """With room, no number of files ends the trash, and nothing warns."""
        self.dfs("rm -r p")
        self.wait(6)
        self.assertEqual([each["may_end_early"] for each in self.listed()], [False] * 3)
        self.assertEqual((self.err, self.problems()), ("", []))

    def test_undo_of_many(self):
        """Steps that do not fit into memory are all done."""
        self.patch(undo, "BATCH_SIZE", 2)
        self.patch(undo, "MAX_MEMORY", 1)
        before = self.contents()
        line = self.dfs("rm -r p").partition("to undo this: dfs ")[2]
        self.put("p/0", b"new")
        self.put("p/z", b"new")
        self.assertIn("restored 3 files, deleted 2", self.dfs(f"{line} --delete --yes"))
        self.assertEqual(self.contents(), before)

    def test_restore_by_name_or_id(self):
        """A name means its last file, and no longer name that begins like it."""
        first = self.cluster.run(self.fs.stat("p/a")).file_id
        self.put("p/a", b"second")
        self.dfs("rm -r p")
        self.dfs("trash restore p/", 3)
        self.dfs("trash restore p/a")
        self.dfs(f"trash restore {first} --to p/first")
        self.assertEqual(self.contents(), {"p/a": b"second", "p/first": b"a", "q/d": b"d"})

    def test_tables_without_room(self):
        """Deleting costs the trash nothing.  A new file ends the oldest deleted one, which is a problem."""
        disk = self.cluster.leader().host.disk
        disk.fill(watermarks_of(disk.capacity).member // 6)
        self.wait(8)
        self.dfs("rm q/d")
        self.dfs("rm -r p")
        self.wait(6)
        self.assertEqual((len(self.listed()), self.problems()), (4, []))
        self.put("new", b"x")
        self.wait(3)
        self.assertEqual(sorted(each["name"] for each in self.listed()), ["p/a", "p/ab", "p/sub/c"])
        self.assertEqual(self.cluster.run(self.fs.monitor.overview()).trash.cut.cause, TrashCause.TABLES)


class LimitTests(TrashCase):
    settings = evolve(TrashCase.settings, trash_files=1)

    def test_told_before_and_after(self):
        """The owner's limit is obeyed.  `rm`, the listing and the health warn first, and a new leader still tells."""
        self.dfs("rm -r p")
        self.assertIn("the oldest 2 will be erased", self.err)
        self.assertEqual([each["seconds_left"] <= 600 for each in self.listed()], [True, True, False])
        self.assertIn("DFS_TRASH_FILES", self.err)
        self.assertEqual(len(self.problems()), 1)
        self.wait(6)
        self.assertEqual(len(self.listed()), 1)
        leader = self.cluster.leader()
        leader.kill()
        leader.start()
        self.cluster.run(self.cluster.wait_ready())
        self.assertIn("erased 2 files", self.problems()[0])

    def test_limit_is_raised(self):
        """The advised restart with a higher limit ends the problem, and the trash keeps all files."""
        self.patch(housekeeping, "SPARED_MS", 600_000)
        self.dfs("rm -r p")
        self.assertIn("raise or unset DFS_TRASH_FILES", self.problems()[0])
        leader = self.cluster.leader()
        leader.kill()
        leader.build = self.cluster._meta_builder(leader.host, lambda config: evolve(config, trash_files=10))
        leader.start()
        self.cluster.run(self.cluster.wait_ready())
        self.assertEqual((self.problems(), len(self.listed())), ([], 3))
