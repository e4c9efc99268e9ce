"""A folder's time changes when it gains or loses a name, and only then."""

from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply.files import folder_times
from dfs.metaserver.apply.test.test_folders import FolderCase
from dfs.metaserver.tables import folders, schema
from dfs.protocol import messages as m
from dfs.protocol.messages.folders import Versioning
from dfs.protocol.messages.history import EraseVersion, MarkDeleted, SetVersioning
from dfs.protocol.values import Properties


class FolderTimeTests(FolderCase):
    def setUp(self):
        super().setUp()
        self.bench.upgrade()
        self.store("a/", "a/b/", "a/b/1", "a/c/2")

    def times(self):
        keys = (key for key, _ in schema.FOLDER_TIMES.scan(self.tables, 1000))
        return {name: folders.changed_ms(self.tables, name) for (name,) in map(schema.FOLDER_TIMES.parse, keys)}

    def changed_by(self, change, *arguments):
        """The folders that are there after a change, and whose time it has changed."""
        before = self.times()
        self.bench.time_ms += 10
        change(*arguments)
        return [name for name, time in self.times().items() if time != before.get(name, 0)]

    def set_marker(self, properties):
        self.do(m.SetProperties, "a/b/", 0, properties, None)

    def test_changes(self):
        """Each change moves the times of exactly the folders whose entries it changes."""
        for expected, *change in (
            (["a/b/"], self.store, "a/b/new"),
            ([], self.copy, "a/c/2", "a/b/new"),
            ([], self.do, m.SetProperties, "a/b/new", 0, Properties(5), None),
            (["a/b/", "a/c/"], self.do, m.RenameFile, "a/b/new", "a/c/new", False),
            (["a/c/"], self.do, m.DeleteFile, "a/c/new", None),
            ([], self.store, "a/c/"),
            (["a/"], self.store, "a/empty/"),
            (["a/"], self.do, m.RemoveFolder, "a/empty/"),
            (["a/", "a/d/", "a/d/e/"], self.store, "a/d/e/3"),
            (["a/"], self.do, m.DeleteFile, "a/d/e/3", None),
            (["", "z/"], self.store, "z/4"),
        ):
            self.assertEqual(self.changed_by(*change), expected, change[1:])

    def test_versions(self):
        """A name that comes back or goes with an erased version is a change too."""
        self.do(SetVersioning, "a/", Versioning.ENABLED)
        version = self.bench.store_file("a/b/new").version_id
        marker = self.do(MarkDeleted, "a/b/new", 0).version_id
        for erased in (marker, version):
            self.assertEqual(self.changed_by(self.do, EraseVersion, "a/b/new", erased, False), ["a/b/"])

    def test_time_is_set(self):
        """A time that is set counts until the next change, also if the marker had it.  A mode leaves the time."""
        for _ in range(2):
            self.set_marker(Properties(5))
            self.assertEqual(self.times()["a/b/"], 0)
            self.store(f"a/b/{len(self.names())}")
        self.assertEqual(self.changed_by(self.set_marker, Properties(5, 0o700)), [])

    def test_renamed_folders_keep_their_times(self):
        """Only the parent of a renamed folder gets a new time."""
        before = self.times()
        self.bench.time_ms += 10
        self.bench.do(c.ContinueRename(self.do(m.RenameFolder, "a/", "z/", False).number))
        after = self.times()
        self.assertGreater(after.pop(""), before.pop(""))
        self.assertEqual(after, {f"z{name[1:]}": time for name, time in before.items()})

    def test_files_of_older_releases(self):
        """Their folders have no rows, and stay when a counted file leaves."""
        FolderCase.setUp(self)
        self.store("a/", "a/b/", "a/b/old", "a/c/old")
        self.bench.upgrade()
        self.assertEqual(self.changed_by(self.store, "a/b/new"), ["a/b/"])
        self.store("a/c/new")
        self.assertEqual(self.changed_by(self.do, m.DeleteFile, "a/c/new", None), ["a/c/"])
        self.assertEqual(self.changed_by(self.do, m.DeleteFile, "a/c/old", None), ["a/"])

    def test_rows_are_bounded(self):
        """A name adds few rows however deep it lies, and the rows go with the names."""
        self.store("x/" * 2000 + "deep")
        self.assertEqual(len(self.times()), 4 + folder_times.MAX_DEPTH)
        for name in self.names():
            self.do(m.DeleteFile, name, None)
        self.assertEqual(list(self.times()), [""])
