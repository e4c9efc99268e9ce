"""A move never shortens a file's life below the time that the new folder promises."""

from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply.test.test_past import WALL, PastCase
from dfs.protocol import messages as m


class MovedAgeTests(PastCase):
    """The files are 8 s old when they are moved."""

    def setUp(self):
        super().setUp()
        self.bench.do(c.SetTrashTime(60_000))
        self.store("a/plain/1", "a/long/2", "a/short/3")
        rules = m.ExpiryRule("a/short/", 5000), m.ExpiryRule("a/long/", 10_000), m.ExpiryRule("a/same/", 10_000)
        self.do(c.SetExpiry, "a/", m.Expiry(rules), None, WALL)
        self.wait(8)

    def left_after(self, seconds, bucket="a/"):
        self.wait(seconds)
        ids = tuple(info.file_id for info in self.files())
        self.bench.do(c.ExpireFiles(bucket, WALL + self.bench.time_ms, ids))
        return self.names()

    def test_stricter_rule(self):
        """The age begins again, for a file that replaces another and for the files of a folder.  S3 is told so."""
        moved = self.do(m.RenameFile, "a/long/2", "a/short/3", True)
        self.do(m.RenameFolder, "a/plain/", "a/short/plain/", False)
        self.assertEqual(moved.aged_from_ms, WALL + 8000)
        self.assertEqual(self.left_after(4), ["a/short/3", "a/short/plain/1"])
        self.assertEqual(self.left_after(2), [])

    def test_no_stricter_rule(self):
        """The file keeps its age, so that renames do not keep it for ever."""
        self.do(m.RenameFile, "a/long/2", "a/same/2", False)
        self.do(m.RenameFile, "a/short/3", "a/long/3", False)
        self.assertEqual(self.left_after(3), ["a/plain/1"])

    def test_bucket(self):
        """A bucket takes its rules along, so its files keep their ages."""
        self.do(m.RenameFolder, "a/", "b/", False)
        self.bench.do(c.ContinueRename(1))
        self.assertEqual(self.left_after(3, "b/"), ["b/plain/1"])

    def test_bucket_with_own_rule(self):
        """The files of a bucket get the whole time of a rule that its new name has."""
        self.do(c.SetExpiry, "b/", m.Expiry((m.ExpiryRule("b/", 6000),)), None, WALL)
        self.do(m.RenameFolder, "a/", "b/", False)
        self.bench.do(c.ContinueRename(1))
        self.assertEqual(self.left_after(5, "b/"), ["b/long/2", "b/plain/1"])
