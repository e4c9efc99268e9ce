"""A file gets another name."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.kv.interfaces import scan_all
from dfs.metaserver.tables import queries
from dfs.metaserver.test.bench import CHUNK, Bench
from dfs.protocol.errors import BadRequest, FileExists, FileNotFound
from dfs.protocol.messages import FileInfo
from dfs.protocol.messages.files import DeleteFile, RenameFile


class RenameTests(SynchronousTestCase):
    """S46: a name appears whole, by one entry, or not at all; so does a renamed file's."""

    def setUp(self) -> None:
        self.bench = Bench()
        self.bench.nodes(3)
        self.file = self.bench.store_file("a", 2)

    def rename(self, name: str, target: str, replace: bool = False) -> FileInfo:
        found = self.bench.do(RenameFile(self.bench.operation(), name, target, replace))
        assert isinstance(found, FileInfo)
        return found

    def names(self) -> dict[str, int]:
        """Every name, with the id that it leads to."""
        page = queries.list_files(self.bench.machine.store, "", b"", 100)
        return {info.name: info.file_id for info in page.files}

    def test_renamed(self) -> None:
        """The new name leads to the same file, the old one to none, and it is free for another."""
        renamed = self.rename("a", "b/c")
        self.assertEqual((renamed.file_id, renamed.digest), (self.file.file_id, self.file.digest))
        self.assertEqual(self.names(), {"b/c": self.file.file_id})
        other = self.bench.store_file("a", 1)
        self.assertEqual(self.names(), {"a": other.file_id, "b/c": self.file.file_id})
        self.bench.do(DeleteFile(self.bench.operation(), "b/c", None))
        self.assertEqual(self.names(), {"a": other.file_id})

    def test_name_is_taken(self) -> None:
        """Another file's name is refused, and both files stay as they are."""
        other = self.bench.store_file("b", 1)
        self.assertRaises(FileExists, self.rename, "a", "b")
        self.assertEqual(self.names(), {"a": self.file.file_id, "b": other.file_id})

    def test_replaced(self) -> None:
        """A file that is replaced ends with the same entry, and what it left behind is garbage (S15)."""
        other = self.bench.store_file("b", 1)
        self.rename("a", "b", replace=True)
        self.assertEqual(self.names(), {"b": self.file.file_id})
        head = self.bench.machine.head
        self.assertEqual((head.files, head.file_bytes, head.garbage), (1, 2 * CHUNK, 1))
        self.assertIsNotNone(queries.garbage(self.bench.machine.store, other.file_id))

    def test_to_itself(self) -> None:
        """A file that is given the name that it has is neither refused nor replaced by itself."""
        before = dict(scan_all(self.bench.machine.store, b"F"))
        for replace in (False, True):
            self.assertEqual(self.rename("a", "a", replace).file_id, self.file.file_id)
        self.assertEqual(self.names(), {"a": self.file.file_id})
        self.assertEqual(dict(scan_all(self.bench.machine.store, b"F")), before)

    def test_refused(self) -> None:
        """What is not there, an upload in progress, and names that no file can have."""
        self.bench.create("begun")
        for name in ("nothing", "begun"):
            self.assertRaises(FileNotFound, self.rename, name, "b")
        for name, target in (("a", ""), ("", "b"), ("a", "\0")):
            self.assertRaises(BadRequest, self.rename, name, target)
        self.assertEqual(self.names(), {"a": self.file.file_id})

    def test_asked_again(self) -> None:
        """A client that did not hear the answer asks again, and is told the same though the old name is gone (R44)."""
        command = RenameFile(self.bench.operation(), "a", "b", False)
        self.assertEqual(self.bench.do(command), self.bench.do(command))
        self.assertEqual(self.names(), {"b": self.file.file_id})
