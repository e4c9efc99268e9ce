"""Small files written into folders of this machine."""

import os

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.test.fakes import InlineThreads
from dfs.client.download.download import partial_path
from dfs.client.errors import LocalFileError, OutputExists
from dfs.client.many_files.trees import make_folder
from dfs.client.small.write_files import Write, write_files
from dfs.client.upload.sources import PathSource
from dfs.disk import syncfs
from dfs.disk.errors import ReadOnly, SyncFailed
from dfs.disk.real import RealDisk, RealFile
from dfs.protocol.values import Properties
from dfs.simulation.world.disk import SimulatedDisk


def of(path: str, content: bytes = b"new", force: bool = False, skip_same: bool = False) -> Write:
    return Write(path, content, 7, force, skip_same)


class RealFolderTests(SynchronousTestCase):
    """On a file system of the kernel's."""

    def setUp(self) -> None:
        self.folder = os.path.abspath(self.mktemp())
        os.makedirs(self.folder)
        self.disk = RealDisk()

    def path(self, name: str) -> str:
        return os.path.join(self.folder, name)

    def read(self, name: str) -> bytes:
        with open(self.path(name), "rb") as file:
            return file.read()

    def test_longest_name(self) -> None:
        """A file whose name is as long as the file system allows is written like any other (S44)."""
        name = "ü" * 127 + "x"
        self.assertEqual(write_files(self.disk, [of(self.path(name))]), [False])
        self.assertEqual((os.listdir(self.folder), self.read(name)), ([name], b"new"))

    def test_two_downloads_of_one_tree(self) -> None:
        """While one download writes a file another does not touch it under its temporary name, and says so (S08)."""
        path = self.path("a")
        lock = self.disk.lock(partial_path(path, 7))
        with open(partial_path(path, 7), "wb") as file:
            file.write(b"the other's")
        (outcome,) = write_files(self.disk, [of(path)])
        assert isinstance(outcome, LocalFileError)
        self.assertIn("another download", outcome.message)
        self.assertEqual(self.read(os.path.basename(partial_path(path, 7))), b"the other's")
        lock.release()
        self.assertEqual(write_files(self.disk, [of(path)]), [False])
        self.assertEqual((os.listdir(self.folder), self.read("a")), (["a"], b"new"))

    def test_private_files(self) -> None:
        """A file is its owner's alone until it has its stored mode, or else that of the file that it replaces."""
        self.addCleanup(os.umask, os.umask(0o022))
        unfinished = []

        def pwrite(file: RealFile, pieces: object, offset: int) -> None:
            unfinished.append(os.stat(file.path).st_mode & 0o777)

        self.patch(RealFile, "pwrite", pwrite)
        os.close(os.open(self.path("replaced"), os.O_CREAT, 0o640))
        stored = Write(self.path("stored"), b"new", 7, False, False, Properties(mode=0o604))
        write_files(self.disk, [stored, of(self.path("replaced"), force=True), of(self.path("new"))])
        modes = [os.stat(self.path(name)).st_mode & 0o777 for name in ("stored", "replaced", "new")]
        self.assertEqual((unfinished, modes), ([0o600, 0o600, 0o644], [0o604, 0o640, 0o644]))

    def test_one_sweep(self) -> None:
        """Where syncfs is not trusted, a group is written out at once, and then each file is synced."""
        calls = []
        self.patch(RealDisk, "sync_together", lambda *_: False)
        self.patch(syncfs, "write_back", lambda _: calls.append("all"))
        self.patch(RealFile, "sync", lambda _: calls.append("one"))
        write_files(self.disk, [of(self.path(name)) for name in "abcdefgh"])
        self.assertEqual(calls, ["all"] + ["one"] * 8)

    def test_drop_box(self) -> None:
        """A folder that may be written but not read takes new folders, and fails no file of its group."""

        def refuse(disk: RealDisk, paths: list[str]) -> bool:
            raise ReadOnly(paths[0], "Permission denied")

        self.patch(RealDisk, "sync_folders_together", refuse)
        self.patch(RealDisk, "sync_folder", lambda disk, path: refuse(disk, [path]))
        for name in "abc":
            make_folder(self.disk, self.path(name), 0)
        self.assertEqual(write_files(self.disk, [of(self.path(f"{name}/x")) for name in "abc"]), [False] * 3)

    def test_a_folder_is_in_the_way(self) -> None:
        """A folder is never replaced by a file, and the sentence does not advise --force to whom has said it."""
        os.makedirs(self.path("a"))
        (outcome,) = write_files(self.disk, [of(self.path("a"), force=True)])
        assert isinstance(outcome, OutputExists)
        self.assertNotIn("--force", outcome.hint)

    def test_a_pipe_is_in_the_way(self) -> None:
        """A pipe or a device (/dev/null, say) is neither read, which might wait for ever, nor replaced (S43)."""
        path = self.path("a")
        os.mkfifo(path)
        other_end = os.open(path, os.O_RDWR)  # so that whoever reads it does not wait
        self.addCleanup(os.close, other_end)
        (outcome,) = write_files(self.disk, [of(path, b"", force=True, skip_same=True)])
        assert isinstance(outcome, OutputExists)
        self.assertIn("a pipe or a device", outcome.message)
        self.assertTrue(self.disk.stat(path).is_stream)
        source = PathSource(self.disk, InlineThreads(), path, 4096)
        failure = self.failureResultOf(Deferred.fromCoroutine(source.open()), LocalFileError)
        self.assertIn("--file -", failure.value.hint)


class FullDiskTests(SynchronousTestCase):
    def test_failed_sync(self) -> None:
        """A file whose sync fails gets no name, and the others of its group do."""
        disk = SimulatedDisk()
        disk.make_folders("/out")
        disk.inject("sync", partial_path("/out/a", 7), SyncFailed)
        failed, written = write_files(disk, [of("/out/a"), of("/out/b")])
        self.assertIsInstance(failed, LocalFileError)
        self.assertEqual((written, disk.list_folder("/out")), (False, ["b"]))

    def test_nothing_half_is_left(self) -> None:
        """On a full disk a file that does not fit fails alone, says what to do, and leaves nothing under any name
        (S21, S41)."""
        disk = SimulatedDisk(capacity=1 << 20)
        disk.make_folders("/out")
        outcomes = write_files(disk, [of("/out/a"), of("/out/b", bytes(2 << 20)), of("/out/c")])
        self.assertEqual([outcomes[0], outcomes[2]], [False, False])
        assert isinstance(outcomes[1], LocalFileError)
        self.assertIn("free some space", outcomes[1].hint)
        self.assertEqual(sorted(disk.list_folder("/out")), ["a", "c"])
