"""A rename to an empty target moves all names or none, and no reader sees it half done."""

from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply.answers import decode_answer
from dfs.metaserver.apply.files import rename
from dfs.metaserver.apply.test.test_folders import FolderCase
from dfs.metaserver.requests import files, history
from dfs.metaserver.tables import folders, schema
from dfs.metaserver.tables.paging import NO_LIMIT
from dfs.metaserver.test.bench import CHUNK
from dfs.protocol import errors
from dfs.protocol import messages as m
from dfs.protocol.messages.folders import Versioning
from dfs.protocol.messages.history import SetVersioning
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.values import MAX_NAME

ADMIN = Principal(m.ADMIN)
PARTS = [f"a/in/{number}" for number in range(5)]


class WholeCase(FolderCase):
    def setUp(self):
        super().setUp()
        self.bench.upgrade()
        self.patch(rename, "KEYS_PER_ENTRY", 2)
        self.store(*PARTS)
        self.count()

    def finish(self, begun):
        """Take the further steps of the rename of ``a/in/``, and return its progress.  Raises its refusal."""
        while folders.running_renames(self.tables):
            self.bench.do(c.ContinueRename(begun.number))
        record = folders.rename_of(self.tables, "a/in/", begun.number)
        return decode_answer(record.refusal) if record.refusal else record.progress

    def move(self, target):
        return self.finish(self.do(m.RenameFolder, "a/in/", target, False))


class AllOrNoneTests(WholeCase):
    def test_quota(self):
        """A quota that lacks one byte refuses all files, be it in the first step or in the last."""
        for quota in (0, 5 * CHUNK - 1):
            self.do(m.SetQuota, "b/", quota)
            self.assertRaises(errors.QuotaExceeded, self.move, "b/in/")
            self.assertEqual(self.names(), PARTS)
        self.do(m.SetQuota, "b/", 5 * CHUNK)
        self.assertEqual(self.move("b/in/"), m.FolderRename(0, 5, 5 * CHUNK, 0))

    def test_quota_fills_meanwhile(self):
        """Once files move, an upload that fills the quota does not stop them."""
        self.do(m.SetQuota, "b/", 5 * CHUNK)
        begun = self.do(m.RenameFolder, "a/in/", "b/in/", False)
        while self.names() == PARTS:
            self.bench.do(c.ContinueRename(begun.number))
        self.store("b/other")
        self.assertEqual(self.finish(begun).left, 0)

    def test_versions(self):
        """Within a bucket the quota matters only if the old names stay as versions."""
        self.do(m.SetQuota, "a/", 9 * CHUNK)
        self.do(SetVersioning, "a/", Versioning.ENABLED)
        self.assertRaises(errors.QuotaExceeded, self.move, "a/to/")
        self.assertEqual(self.names(), PARTS)

    def test_long_name(self):
        """One name that would be too long keeps all where they are."""
        self.store(longest := "a/in/".ljust(MAX_NAME, "x"))
        self.assertRaises(errors.BadRequest, self.move, "a/out/")
        self.assertEqual(self.names(), [*PARTS, longest])
        self.assertEqual(self.move("a/to/").moved, 6)

    def test_target_fills_meanwhile(self):
        """A file that comes into the target during the check ends the rename."""
        begun = self.do(m.RenameFolder, "a/in/", "a/out/", False)
        self.store("a/out/4")
        self.assertRaises(errors.FolderNotEmpty, self.finish, begun)
        self.assertEqual(self.names(), [*PARTS, "a/out/4"])


class ReaderTests(WholeCase):
    def setUp(self):
        super().setUp()
        self.store("a/before", "a/in.txt", "a/later")
        self.begun = self.do(m.RenameFolder, "a/in/", "a/to/", False)

    def page(self, prefix, delimiter="", limit=100, token=b""):
        page = files.list_files(self.tables, ADMIN, m.ListFiles(prefix, token, limit, delimiter), NO_LIMIT)
        return [*(info.name for info in page.files), *page.folders]

    def get(self, name):
        return files.get_file(self.tables, ADMIN, m.GetFile(name, None)).name

    def versions(self, prefix):
        return history._versions(self.tables, ADMIN, m.ListVersions(prefix, "", "", None, 100), NO_LIMIT).versions

    def test_readers_of_the_folders_wait(self):
        """No read gets a part of either folder until the last step."""
        for folder in ("a/in/", "a/to/"):
            for name in "04":
                self.assertRaises(errors.Busy, self.get, folder + name)
            self.assertRaises(errors.Busy, self.page, folder, "/")
            self.assertRaises(errors.Busy, self.versions, folder)
        self.assertRaises(errors.Busy, self.page, "a/")
        self.assertRaises(errors.Busy, self.page, "a/", token=b"a/later")

        self.finish(self.begun)
        self.assertEqual((len(self.page("a/to/")), self.page("a/in/"), self.get("a/to/4")), (5, [], "a/to/4"))
        self.assertIsNone(schema.MOVING.get(self.tables))

    def test_others_do_not_wait(self):
        """Neighbours are read, and the parent is listed with the new name only."""
        self.assertEqual(self.get("a/in.txt"), "a/in.txt")
        self.assertEqual(self.page("a/", "/"), ["a/before", "a/in.txt", "a/later", "a/to/"])
        self.assertEqual(self.page("a/", limit=2), ["a/before", "a/in.txt"])
        self.assertEqual(self.page("a/to/", limit=1), ["a/to/0"])
        self.assertEqual(len(self.versions("a/l")), 1)

    def test_merge(self):
        """The readers of a folder do not wait for files that are moved into it."""
        self.finish(self.begun)
        self.store("b/live")
        self.do(m.RenameFolder, "a/to/", "b/", False)
        self.assertEqual(self.page("b/"), ["b/0", "b/1", "b/live"])
