"""The rules by which names are shown and found."""

import stat

from twisted.trial.unittest import SynchronousTestCase

from dfs.mount import names
from dfs.protocol.messages import FileInfo, FilePage
from dfs.protocol.values import EXACT_TIME, NO_DIGEST, Properties, time_of, with_time


def page(files, folders=(), token=b""):
    """A page of the folder ``d/`` with files of these sizes."""
    infos = tuple(FileInfo(f"d/{part}", 1, size, NO_DIGEST, 1, 1, 1, 7) for part, size in files.items())
    return FilePage(infos, token, tuple(f"d/{part}/" for part in folders))


class EntryTests(SynchronousTestCase):
    def test_nothing_is_hidden(self):
        """Each file and folder has an entry of its own that FUSE can list, and that leads back to it."""
        parts = ["", ".", "..", "plain", "Ж" * 512, "Ж" * 513, "Ж" * 514]
        entries = names.entries("d/", page(dict.fromkeys(parts, 1), parts))
        expected = [(part, kind) for kind in (stat.S_IFREG, stat.S_IFDIR) for part in parts]
        self.assertEqual([(each.in_cluster, each.type) for each in entries], expected)
        self.assertEqual(len({each.part for each in entries} - {"", ".", ".."}), len(expected))
        self.assertEqual([each.part for each in entries if each.stored_part is None], ["plain", "Ж" * 512])
        for each in entries:
            if each.stored_part is not None:
                self.assertLessEqual(len(each.part.encode()), names.MAX_NEW_PART)
                self.assertTrue(each.stored_part.startswith(names.stem_of(each.part)))

    def test_markers(self):
        """An empty file that marks a folder is no entry of its own."""
        entries = names.entries("d/", page({"": 0, "empty": 0, "marked": 0}, ["marked"]))
        self.assertEqual(
            [(each.part, each.type) for each in entries], [("empty", stat.S_IFREG), ("marked", stat.S_IFDIR)]
        )

    def test_folder_in_next_page(self):
        """A file gets its substitute also if a page ends between it and the folder of its name."""
        first = page({"a": 1, "b": 1, "b.txt": 1}, token=b"d/b.txt")
        self.assertEqual(names.undecided(first), ["d/b/", "d/b.txt/"])
        self.assertEqual([each.stored_part for each in names.entries("d/", first, ["d/b/"])], [None, "b", None])
        self.assertEqual(names.undecided(page({"b": 1})), [])

    def test_spellings(self):
        """The form that was asked for comes first, and a plain name has no other."""
        self.assertEqual(names.spellings("cafe"), ["cafe"])
        self.assertEqual(names.spellings("caf\u00e9"), ["caf\u00e9", "cafe\u0301"])
        self.assertEqual(names.spellings("cafe\u0301"), ["cafe\u0301", "caf\u00e9"])


class TimeTests(SynchronousTestCase):
    def test_any_time(self):
        """Properties keep a time exactly, and need a key only for one outside their range."""
        for time_ns in (-11_644_473_600 * 10**9, -1, 1, 5, 10**20):
            self.assertEqual(time_of(with_time(with_time(Properties(), -7), time_ns)), time_ns)
        self.assertEqual(with_time(with_time(Properties(), -7), 5), Properties(5))

    def test_other_writers(self):
        """The key is void once a writer that does not know it has changed the time, and if it is malformed."""
        self.assertEqual(time_of(Properties(9).changed({EXACT_TIME: "-7"})), 9)
        self.assertEqual(time_of(Properties(1).changed({EXACT_TIME: "-" + "9" * 40})), 1)
