"""Names that a local disk takes for one."""

import posixpath
import unicodedata

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.test.fakes import InlineThreads
from dfs.client.errors import LocalFileError
from dfs.client.many_files.local_names import LocalNames, check_paths
from dfs.simulation.world.disk import SimulatedDisk

PAIRS = (
    ("IMG.JPG", "img.jpg", str.upper),
    ("Dir/x", "dir/x", str.upper),
    ("d/\N{LATIN SMALL LETTER DOTLESS I}", "d/i", str.upper),
    ("e\N{COMBINING ACUTE ACCENT}", "\xe9", lambda name: unicodedata.normalize("NFD", name)),
    ("a", "a. ", lambda name: name.rstrip(". ")),
)


class FoldingDisk(SimulatedDisk):
    """Takes two names for one if ``fold`` makes them equal."""

    def __init__(self, fold):
        super().__init__()
        self.fold = fold
        self.make_folders("/out")

    def exists(self, path):
        folder, name = posixpath.split(path)
        return super().exists(folder) and self.fold(name) in map(self.fold, self.list_folder(folder))


class ArrivingDisk(FoldingDisk):
    """Ignores case, and has ``/out/A`` after so many looks for it."""

    def __init__(self, looks):
        self.looks = looks
        super().__init__(str.upper)

    def exists(self, path):
        if path.upper() != "/OUT/A":
            return super().exists(path)
        self.looks -= 1
        return self.looks < 0


class LocalNamesTests(SynchronousTestCase):
    def claim(self, disk, *paths):
        names = LocalNames(disk, InlineThreads(), "/out")
        *others, last = (Deferred.fromCoroutine(names.claim(path)) for path in paths)
        for each in others:
            self.successResultOf(each)
        return last

    def test_one_name(self):
        """The second of two paths that the disk cannot tell apart is refused, and the trial leaves nothing."""
        for first, second, fold in PAIRS:
            disk = FoldingDisk(fold)
            self.failureResultOf(self.claim(disk, first, second), LocalFileError)
            self.assertRaises(LocalFileError, check_paths, disk, [f"/out/{first}", f"/out/{second}"])
            self.assertEqual(disk.list_folder("/out"), [])

    def test_two_names(self):
        """A disk that tells them apart gets both."""
        for first, second, _ in PAIRS:
            self.successResultOf(self.claim(FoldingDisk(str), first, second))
            check_paths(FoldingDisk(str), [f"/out/{first}", f"/out/{second}"])

    def test_other_folders(self):
        """Names in different folders never meet."""
        self.successResultOf(self.claim(FoldingDisk(str.upper), "A", "b/a", "c/A"))

    def test_first_arrives_meanwhile(self):
        """The second name is refused too if the download of the first ends between two looks at the disk."""
        for first_look in range(1, 4):
            disk = ArrivingDisk(first_look)
            self.failureResultOf(self.claim(disk, "A", "a"), LocalFileError)
