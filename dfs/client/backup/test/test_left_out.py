"""A mirror of all buckets that leaves some out."""

from dfs.cli.admin.status import mirror_line
from dfs.cli.errors import UsageError
from dfs.client.backup.test.test_whole import WholeCase
from dfs.client.errors import BadRequest, FileNotFound

AT_TARGET = "all dfs:backup --from source"


class LeftOutTests(WholeCase):
    def copied(self):
        return sorted({name.partition("/")[0] for name in self.files(self.far, "backup/")})

    def test_leave_out(self):
        """Such a bucket is not copied, holds no snapshot and raises no warning.  Status names it.  Its older copy stays
        until a forced prune, and all of it is copied once it is included again."""
        self.put("1", folder="camera/")
        self.round()
        self.assertEqual(self.mirror("change all --leave-out camera")["left_out"], ["camera/"])
        self.put("2", folder="camera/")
        self.assertEqual((self.status().state, self.unprotected()), ("current", []))
        self.assertEqual(self.do(self.fs.history.snapshots("camera")), ())
        self.assertIn("leaves out camera/", mirror_line(self.mirror("list")))
        self.round()
        self.assertEqual(self.mirror(f"check {AT_TARGET}")["pending"], 0)

        self.assertEqual(self.mirror(f"prune {AT_TARGET} --yes --force")["deleted"], 0)
        self.assertEqual(self.mirror(f"prune {AT_TARGET} --yes --bucket camera", 1)["left"], 1)
        self.assertEqual(list(self.files(self.far, "backup/camera/")), ["1"])
        self.assertEqual(self.mirror(f"prune {AT_TARGET} --yes --bucket camera --force")["deleted"], 1)
        self.round()
        self.assertEqual((self.copied(), self.top_state()["settings"]["buckets"]), (["a"], ["a/"]))

        self.mirror("change all --include camera")
        self.assertEqual(self.unprotected(), ["camera/"])
        self.round()
        self.assertEqual(list(self.files(self.far, "backup/camera/")), ["1", "2"])

    def test_exempt_is_still_copied(self):
        """An exemption leaves nothing out, as in 0.6.0.  Leaving out needs a real bucket and a mirror of all."""
        self.put("1", folder="camera/")
        self.mirror("exempt camera")
        self.round()
        self.assertEqual(self.copied(), ["a", "camera"])

        self.assertRaises(FileNotFound, self.mirror, "change all --leave-out kamera")
        self.mirror("add one a")
        self.assertRaises(BadRequest, self.mirror, "change one --leave-out camera")
        for words in ("change all", "add two a --leave-out camera", "add two a --limit 5MB"):
            self.assertRaises(UsageError, self.mirror, words)
