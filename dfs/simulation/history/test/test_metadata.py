"""The history of metadata requests accepts what one order explains, and nothing else."""

from typing import Any

from twisted.internet.defer import Deferred, fail, succeed
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.errors import FileExists, FileNotFound
from dfs.protocol.errors import Disconnected
from dfs.protocol.messages import (
    CommitFile,
    CreateUpload,
    DeleteFile,
    FileInfo,
    FilePage,
    FilesOpened,
    FilesStored,
    GetFile,
    ListFiles,
    NewUpload,
    OpenedFile,
    OpenFiles,
    Operation,
    RenameFile,
    StoreFiles,
    UploadGranted,
)
from dfs.protocol.values import FileId
from dfs.simulation.history.metadata import MetadataHistory, RecordedCaller, RequestRecord

OPERATION = Operation(bytes(16), 1, 1)


def info(file_id: int, name: str = "n", size: int = 0) -> FileInfo:
    return FileInfo(name, FileId(file_id), size, bytes(32), 3, 65536, 0, 0)


def granted(file_id: int) -> UploadGranted:
    return UploadGranted(FileId(file_id), 1, 1000, 65536, 3, None, False, ())


def create(name: str = "n") -> CreateUpload:
    return CreateUpload(OPERATION, name, None, 65536, 3, 1)


def commit(file_id: int) -> CommitFile:
    return CommitFile(OPERATION, FileId(file_id), 1, 0, 0, bytes(32))


def rename(name: str, target: str, replace: bool = False) -> RenameFile:
    return RenameFile(OPERATION, name, target, replace)


DELETE = DeleteFile(OPERATION, "n", None)
GET_FILE = GetFile("n", None)


class MetadataHistoryTests(SynchronousTestCase):
    """Short histories, mostly of one name."""

    def setUp(self) -> None:
        self.metadata_history = MetadataHistory()

    def begin(self, request: object) -> RequestRecord:
        asked = self.metadata_history.begin("c", request, 0.0)
        assert asked is not None
        return asked

    def did(self, request: object, answer: object) -> None:
        self.metadata_history.end(self.begin(request), answer)

    def test_errors_keep_no_frames(self) -> None:
        """A refusal is kept without the frames that it was raised through: a long run's memory stays flat."""
        asked = self.begin(GET_FILE)
        try:
            raise FileNotFound("no such file")
        except FileNotFound as error:
            self.metadata_history.end(asked, error)
        self.assertIsInstance(asked.answer, FileNotFound)
        self.assertIsNone(asked.answer.__traceback__)

    def uploaded(self, file_id: int, name: str = "n") -> None:
        self.did(create(name), granted(file_id))
        self.did(commit(file_id), info(file_id, name))

    def right(self) -> bool:
        return not self.metadata_history.violations()

    def test_plain_life(self) -> None:
        """Created, committed, seen, deleted, gone, created again."""
        self.did(GET_FILE, FileNotFound(""))
        self.uploaded(1)
        self.did(create(), FileExists(""))
        self.did(GET_FILE, info(1))
        self.did(DELETE, info(1))
        self.did(GET_FILE, FileNotFound(""))
        self.uploaded(2)
        self.did(GET_FILE, info(2))
        self.assertTrue(self.right())

    def test_commit_resurrects(self) -> None:
        """S36: a file that was deleted is committed again: no order explains it, seen again or not."""
        self.uploaded(1)
        self.did(DELETE, info(1))
        self.did(commit(1), info(1))
        self.assertFalse(self.right())

    def test_stale_stat(self) -> None:
        """S25: an answer of the former file, after another had the name."""
        self.uploaded(1)
        self.did(DELETE, info(1))
        self.uploaded(2)
        self.did(GET_FILE, info(1))
        self.assertFalse(self.right())

    def test_renamed(self) -> None:
        """A renamed file has the new name at once, and the old one no more."""
        self.uploaded(1)
        self.did(rename("n", "m"), info(1, "m"))
        self.did(GetFile("m", None), info(1, "m"))
        self.did(GET_FILE, FileNotFound(""))
        self.did(commit(1), info(1, "m"))  # said again
        self.did(rename("m", "n"), info(1))
        self.did(GET_FILE, info(1))
        self.assertTrue(self.right())

    def test_renamed_and_still_there(self) -> None:
        """S25: an answer of before the rename, after it."""
        self.uploaded(1)
        self.did(rename("n", "m"), info(1, "m"))
        self.did(GET_FILE, info(1))
        self.assertFalse(self.right())

    def test_renamed_and_lost(self) -> None:
        """A file that was renamed is missing under its new name."""
        self.uploaded(1)
        self.did(rename("n", "m"), info(1, "m"))
        self.did(GetFile("m", None), FileNotFound(""))
        self.assertFalse(self.right())

    def test_renamed_to_a_taken_name(self) -> None:
        """Another file's name is taken by force only; the file that was replaced never comes back (S36)."""
        for replace in (False, True):
            self.metadata_history = MetadataHistory()
            self.uploaded(1)
            self.uploaded(2, "m")
            self.did(rename("n", "m", replace), info(1, "m"))
            self.assertEqual(self.right(), replace)
        self.did(commit(2), info(2, "m"))
        self.assertFalse(self.right())

    def test_rename_without_an_answer(self) -> None:
        """It took effect for both names or for none."""
        for name, found in (("n", info(1)), ("m", info(1, "m"))):
            self.metadata_history = MetadataHistory()
            self.uploaded(1)
            self.did(rename("n", "m"), Disconnected(""))
            self.did(GetFile(name, None), found)
            self.assertTrue(self.right())

    def test_stale_create(self) -> None:
        """A create that is granted while a file has the name."""
        self.uploaded(1)
        self.did(create(), granted(2))
        self.assertFalse(self.right())

    def test_executed_twice(self) -> None:
        """S26: a delete whose answer was lost takes effect at the first try; that it deleted the next file too
        cannot be explained."""
        self.uploaded(1)
        self.begin(DELETE)
        self.did(GET_FILE, FileNotFound(""))
        self.uploaded(2)
        self.assertTrue(self.right())
        self.did(GET_FILE, FileNotFound(""))
        self.assertFalse(self.right())

    def test_pages(self) -> None:
        """A page says of each name between its ends whether it is there; of others nothing."""
        for number, name in enumerate("abcd", 1):
            self.uploaded(number, name)
        self.did(ListFiles("", b"", 2), FilePage((info(1, "a"), info(2, "b")), b"b"))
        self.did(ListFiles("", b"b", 2), FilePage((info(3, "c"), info(4, "d")), b""))
        self.did(ListFiles("x", b"", 2), FilePage((), b""))
        self.assertTrue(self.right())
        self.did(ListFiles("", b"b", 2), FilePage((info(4, "d"),), b""))
        (violation,) = self.metadata_history.violations()
        self.assertIn("'c'", violation)

    def test_a_file_never_changes(self) -> None:
        """Two answers about one id that differ are a violation."""
        self.uploaded(1)
        self.did(GET_FILE, info(1, size=7))
        self.assertFalse(self.right())

    def test_what_was_committed_is_told(self) -> None:
        """A file that is told of with another length than its commit had is a violation, though all agree on it."""
        self.did(create(), granted(1))
        told = FileInfo("n", FileId(1), 999, b"d" * 32, 3, 65536, 0, 0)
        self.did(CommitFile(OPERATION, FileId(1), 1, 10, 1, b"d" * 32), told)
        self.did(GET_FILE, told)
        self.assertFalse(self.right())

    def test_impossible_pages(self) -> None:
        """Names that nobody made, come twice, out of order, before the page's beginning, beyond its prefix or limit."""
        a, b = info(1, "a"), info(2, "b")
        for request, files in [
            (ListFiles("", b"", 9), (a, info(99, "made up"))),
            (ListFiles("", b"", 9), (a, a, b)),
            (ListFiles("", b"", 9), (b, a)),
            (ListFiles("", b"a", 9), (a, b)),
            (ListFiles("a", b"", 9), (a, b)),
            (ListFiles("", b"", 1), (a, b)),
        ]:
            self.setUp()
            self.uploaded(1, "a")
            self.uploaded(2, "b")
            self.did(ListFiles("", b"", 9), FilePage((a, b), b""))
            self.assertTrue(self.right())
            self.did(request, FilePage(files, b""))
            self.assertFalse(self.right(), f"{request} {files}")

    def test_overlapping(self) -> None:
        """Two that overlap may be in either order."""
        self.uploaded(1)
        delete, look = self.begin(DELETE), self.begin(GET_FILE)
        self.metadata_history.end(look, FileNotFound(""))
        self.metadata_history.end(delete, info(1))
        self.assertTrue(self.right())


STORE = StoreFiles(OPERATION, 65536, 3, (NewUpload("n", 0),), None, "", ())


class BatchTests(SynchronousTestCase):
    """Batches through a client's caller are judged part by part."""

    def judged(self, request: object, answer: object) -> list[str]:
        """The violations after a batch was answered so, and the name ``n`` then looked at by id 1."""
        metadata_history = MetadataHistory()
        caller: Any = FixedCaller(answer)
        metadata_history.end(_begun(metadata_history, create()), granted(1))
        self.successResultOf(
            RecordedCaller(caller, metadata_history, "c", lambda: 0.0).call(request).addErrback(lambda _: None)
        )
        metadata_history.end(_begun(metadata_history, GET_FILE), info(1))
        return metadata_history.violations()

    def test_parts(self) -> None:
        """A stored file gets its name; one whose answer was lost may have got it, and a refused one has not (S26)."""
        self.assertEqual(self.judged(STORE, FilesStored((1,), 3)), [])
        self.assertEqual(self.judged(STORE, Disconnected("lost")), [])
        self.assertNotEqual(self.judged(STORE, FilesStored((0,), 3)), [])
        self.assertNotEqual(self.judged(STORE, FilesStored((2,), 3)), [])

    def test_looks(self) -> None:
        """A file that could not be opened says that nobody had the name."""
        metadata_history = MetadataHistory()
        missing = FilesOpened((OpenedFile(None, None),))
        for asked, answered in (STORE, FilesStored((1,), 3)), (OpenFiles((GET_FILE,)), missing):
            caller: Any = FixedCaller(answered)
            self.successResultOf(RecordedCaller(caller, metadata_history, "c", lambda: 0.0).call(asked))
        self.assertNotEqual(metadata_history.violations(), [])


class FixedCaller:
    """Answers everything alike."""

    def __init__(self, answer: object) -> None:
        self._answer = answer

    def call(self, request: object) -> Deferred[object]:
        return fail(self._answer) if isinstance(self._answer, Exception) else succeed(self._answer)


def _begun(metadata_history: MetadataHistory, request: object) -> RequestRecord:
    asked = metadata_history.begin("c", request, 0.0)
    assert asked is not None
    return asked
