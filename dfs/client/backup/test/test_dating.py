"""Every change before the time that a restore, a test or the status gives is in the backup."""

import json

from dfs.cli.errors import CommandFailed
from dfs.client.backup.rounds.whole import MirrorRunner
from dfs.client.backup.target.state import STATE
from dfs.client.backup.test.test_whole import WholeCase
from dfs.client.errors import QuotaExceeded
from dfs.client.sync.cluster import ToCluster


class DatingCase(WholeCase):
    def setUp(self):
        super().setUp()
        self.put("x", folder="b/")
        self.round()
        self.world.run(60)

    def now_ms(self):
        return self.host.runtime.wall_time() * 1000

    def trial(self, code=0):
        return self.mirror("test dfs:backup --from far", code)

    def before_copy(self, act):
        copy = ToCluster._copy

        async def act_first(route, change, advance):
            await act(route, change.path)
            return await copy(route, change, advance)

        return self.patch(ToCluster, "_copy", act_first)


class TimeTests(DatingCase):
    def test_unfinished_bucket(self):
        """A bucket whose round has failed gives the backup its time, and fails it.  All files still come back."""

        async def refuse(route, path):
            if path == "video":
                raise QuotaExceeded("no room")

        stored_ms = self.now_ms()
        self.put("video", "small", folder="b/")
        self.world.run(60)
        self.put("new")
        full = self.before_copy(refuse)
        self.round(1)
        full.restore()
        self.assertLess(self.status().copied_up_to_ms, stored_ms + 1000)
        for result in (self.trial(1), self.restore(1)):
            self.assertLess(result["time_ms"], stored_ms)
            self.assertEqual(list(result["lagging"]), ["b/"])
        self.assertIn("may mix older and newer files", self.said())
        self.assertLessEqual({"a/new", "b/small", "b/x"}, set(self.files(self.new)))

        self.round()
        self.assertEqual(self.trial()["lagging"], {})

    def test_quiet_and_left_out(self):
        """A quiet bucket is as new as the last round.  One that is left out keeps the time that it had then."""
        quiet_ms = self.now_ms()
        self.put("new")
        self.round()
        self.assertGreater(time_ms := self.trial()["time_ms"], quiet_ms)

        self.do(self.fs.mirrors.leave_out("all", ["b"]))
        for name in ("newer", "newest"):
            self.put(name)
            self.round()
        result = self.restore()
        self.assertEqual((result["time_ms"], result["lagging"]), (time_ms, {"b/": time_ms}))

    def test_former_catalog(self):
        """In a backup of 0.7.0, each bucket has the time of its own last round."""
        quiet_ms = self.now_ms()
        self.put("new")
        self.round()
        state = self.top_state()
        for name in "lagging", "moment", "moment_ms":
            del state["settings"][name]
        self.write_at_target(STATE, json.dumps(state).encode())
        result = self.restore()
        self.assertLess(result["time_ms"], quiet_ms)
        self.assertEqual(list(result["lagging"]), ["b/"])


class MomentTests(DatingCase):
    """A file moves to a bucket whose copy lags.  The target is a second cluster, so nothing is encrypted."""

    KEEP_DELETED = 3600.0

    def move_and_lag(self, target):
        async def refuse(route, path):
            if path == "moved":
                raise QuotaExceeded("no room")

        self.moved_ms = self.now_ms()
        self.before = self.files(self.fs)
        self.do(self.fs.rename("a/old", target))
        self.put("new")
        self.before_copy(refuse)
        self.round(1)
        self.world.run(2)

    def assert_comes_back(self):
        tested = self.trial(1)
        restored = self.restore(1)
        self.assertEqual((restored["time_ms"], tested["files"]), (tested["time_ms"], 5))
        self.assertEqual(self.files(self.new), self.before | {"a/new": b"new"})

        self.do(self.new.delete("a/new"))
        self.do(self.new.delete("a/old"))
        self.assertLess(self.restore(0, "--at now")["time_ms"], self.moved_ms)
        self.assertEqual(self.files(self.new), self.before)

    def test_other_bucket(self):
        """The file comes back in its former bucket, and a test, a restore and --at agree on the time."""
        self.move_and_lag("b/moved")
        self.assert_comes_back()

    def test_new_bucket(self):
        """That holds for a bucket that has no copy yet too."""
        self.move_and_lag("c/moved")
        self.assert_comes_back()

    def test_former_catalog(self):
        """That holds for a backup of 0.8.0 too, whose catalog names no moment."""
        self.move_and_lag("b/moved")
        state = self.top_state()
        del state["settings"]["moment"], state["settings"]["moment_ms"]
        self.write_at_target(STATE, json.dumps(state).encode())
        self.assert_comes_back()

    def test_move_as_the_round_begins(self):
        """A move to a quiet bucket does not reach the copy of the busy one before its own round."""
        copy_buckets = MirrorRunner._copy_buckets

        async def move_first(*given, **named):
            await self.fs.rename("a/old", "b/moved")
            return await copy_buckets(*given, **named)

        self.put("new")
        self.patch(MirrorRunner, "_copy_buckets", move_first)
        self.round()
        self.restore()
        self.assertLessEqual({"a/old", "a/new"}, set(self.files(self.new)))


class TakeOverTests(DatingCase):
    def take_over(self, code=0):
        self.clusters["source"] = self.fresh
        return self.round(code, "--take-over")

    def test_newer_target(self):
        """A cluster that was restored from an older copy replaces nothing until an admin has confirmed that."""
        self.restore()
        self.put("old", content=b"newer")
        self.round()
        self.do(self.new.mirrors.add_all("all"))
        self.assertIn("the take-over waits", self.assertRaises(CommandFailed, self.take_over).message)
        self.assertEqual(self.do(self.far.read("backup/a/old")), b"newer")

        self.do(self.new.mirrors.confirm("all"))
        self.take_over()
        self.assertEqual(self.do(self.far.read("backup/a/old")), b"old")
