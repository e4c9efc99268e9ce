"""Whole folders: what is found in them, what is told of each file, which code it ends with."""

import io
import json
import os
import sys
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any, cast

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.test.fakes import InlineThreads
from dfs.cli.connect import flag
from dfs.cli.errors import UsageError
from dfs.cli.files.download import download
from dfs.cli.files.namespace import delete
from dfs.cli.files.tally import Tally, at_once
from dfs.cli.files.upload import upload
from dfs.cli.output import Bar
from dfs.cli.parse import parse
from dfs.client.api import Client
from dfs.client.download.download import partial_path
from dfs.client.errors import BadRequest, ChunkUnreadable, FileExists, Unavailable
from dfs.client.many_files.many import Ended
from dfs.client.many_files.trees import Trees
from dfs.client.many_files.walk import PAGE_SIZE, Skipped, Walk
from dfs.runtime.options import PARALLEL, SHARED
from dfs.runtime.settings import resolve


class WalkTests(SynchronousTestCase):
    """Folders on the real disk."""

    def test_every_file_once(self) -> None:
        """Every regular file is found once, whatever the pages; links, pipes and unfinished downloads are named and
        passed over."""
        root = self.mktemp()
        os.makedirs(os.path.join(root, "a", "b"))
        wanted = {os.path.join(root, "a", f"{number}") for number in range(2 * PAGE_SIZE + 3)} | {
            os.path.join(root, "a", "b", "x.dfs-part")
        }
        left = partial_path(os.path.join(root, "a", "b", "line\nend"), 7)
        for path in (*wanted, left):
            with open(path, "wb"):
                pass
        os.symlink("/etc", os.path.join(root, "a", "etc"))
        os.symlink(os.path.join(root, "a", "1"), os.path.join(root, "one"))
        os.mkfifo(os.path.join(root, "pipe"))
        passed: list[Skipped] = []
        walk = Walk(root, passed.append)
        found: list[str] = []
        while page := walk.page():
            self.assertLessEqual(len(page), PAGE_SIZE)
            found += page
        self.assertEqual((len(found), set(found)), (len(wanted), wanted))
        self.assertEqual(
            sorted((os.path.basename(each.path), each.why, each.failed) for each in passed),
            [
                (os.path.basename(left), "is an unfinished download", False),
                ("etc", "is a link and is not followed", False),
                ("one", "is a link and is not followed", False),
                ("pipe", "is not a regular file", False),
            ],
        )

    def test_folders_of_servers(self) -> None:
        """What a cluster or a server works in is named and passed over, also where it is the folder that was given."""
        root = self.mktemp()
        own = {
            "c": ("cluster.toml", "cluster.key"),
            "disk1": ("identity", "numbers", "chunks/00/00/x"),
            "meta": ("raft/identity", "tables/tables.db"),
        }
        for folder, names in own.items():
            for path in (os.path.join(root, folder, name) for name in names):
                os.makedirs(os.path.dirname(path), exist_ok=True)
                with open(path, "wb"):
                    pass
        passed: list[Skipped] = []
        self.assertEqual(Walk(root, passed.append).page(), [])
        self.assertEqual({os.path.basename(each.path) for each in passed}, set(own))
        self.assertEqual(Walk(os.path.join(root, "meta"), passed.append).page(), [])
        self.assertEqual(passed[-1].why, "is the folder of a metadata server and is left out")

    def test_folder_that_cannot_be_read(self) -> None:
        """A folder that is gone, or not readable, is named; it is a failure, and the others are walked."""
        root = self.mktemp()
        for folder in ("a", "b"):
            os.makedirs(os.path.join(root, folder))
            with open(os.path.join(root, folder, "file"), "wb"):
                pass
        scandir = os.scandir

        def scan(path: str) -> Any:
            if path.endswith("a"):
                raise PermissionError(13, "Permission denied")
            return scandir(path)

        self.patch(os, "scandir", scan)
        skipped: list[Skipped] = []
        walk = Walk(root, skipped.append)
        self.assertEqual(walk.page(), [os.path.join(root, "b", "file")])
        self.assertEqual(skipped, [Skipped(os.path.join(root, "a"), "cannot be read: Permission denied", True)])


class Interrupted:
    """The trees of a client whose download ends after one file."""

    def __init__(self, error: Exception) -> None:
        self.trees = self
        self._error = error

    async def download(self, name: str, out: str, told: Any, **options: Any) -> None:
        told(Ended("t/a", f"{out}/a", 0, False, None))
        raise self._error


class DownloadTests(SynchronousTestCase):
    def fetch(self, error: Exception) -> Deferred[int]:
        """`dfs download --recursive` of one file, then the error."""
        options = parse(["download", "--recursive", "--name", "t", "--out", "folder"])
        client, bar = cast(Client, Interrupted(error)), Bar("", io.StringIO(), False)
        return Deferred.fromCoroutine(download(client, options, resolve(SHARED, {}, {}), bar, InlineThreads()))

    def test_cluster_is_gone(self) -> None:
        """Where the cluster does not answer any more the user is told how to go on, beside what else there is to do."""
        failure = self.failureResultOf(self.fetch(Unavailable("no progress", "check it")), Unavailable)
        hint = cast(Unavailable, failure.value).hint
        self.assertTrue(hint.startswith("check it; "))
        self.assertIn("--skip-same", hint)


class Nowhere:
    """The trees of a client that keeps nothing."""

    def __init__(self) -> None:
        self.trees = self

    async def status(self) -> Any:
        return SimpleNamespace(cluster_id=bytes(16))

    async def upload(self, pairs: AsyncIterator[Any], told: Any, **options: Any) -> None:
        async for pair in pairs:
            told(Ended(pair.name, pair.path, 0, False, None))


class UploadTests(SynchronousTestCase):
    def test_empty_folders(self) -> None:
        """Empty folders have no place in the cluster: how many there are is said at the end."""
        root = self.mktemp()
        for folder in ("a/b", "a/c", "d"):
            os.makedirs(os.path.join(root, folder))
        with open(os.path.join(root, "d", "file"), "wb"):
            pass

        for words, said in (([], "2 empty folders left out"), (["--json"], '"empty_folders": 2')):
            out = io.StringIO()
            self.patch(sys, "stdout", out)
            options = parse(["upload", "--recursive", "--file", root, *words])
            client, threads = cast(Client, Nowhere()), InlineThreads()
            bar = Bar("", io.StringIO(), False)
            work = Deferred.fromCoroutine(upload(client, options, resolve(SHARED, {}, {}), bar, threads))
            self.assertEqual(self.successResultOf(work), 0)
            self.assertIn(said, out.getvalue())


class SingleTests(SynchronousTestCase):
    def test_words_of_trees(self) -> None:
        """What only means something for whole folders is refused for one file, not passed over in silence."""
        for words in (["upload", "--file", "x", "--skip-same"], ["download", "--name", "x", "--skip-same"]):
            options = parse(words)
            command = upload if options.command == "upload" else download
            bar, nobody = Bar("", io.StringIO(), False), cast(Client, None)
            work = command(nobody, options, resolve(SHARED, {}, {}), bar, InlineThreads())
            self.failureResultOf(Deferred.fromCoroutine(work), UsageError)


class TallyTests(SynchronousTestCase):
    """What is printed."""

    def setUp(self) -> None:
        self.out, self.err = io.StringIO(), io.StringIO()
        self.patch(sys, "stdout", self.out)
        self.patch(sys, "stderr", self.err)

    def tally(self, as_json: bool, *ends: Ended) -> int:
        tally = Tally(as_json, Bar("", self.err, False))
        for end in ends:
            tally.ended(end)
        tally.skipped(Skipped("link", "is a link and is not followed"))
        return tally.finish("a to b")

    def test_all_well(self) -> None:
        """Without a failure the code is 0, and the sums tell what was there already."""
        code = self.tally(False, Ended("a", "/a", 5, False, None), Ended("b", "/b", 7, True, None))
        self.assertEqual(code, 0)
        self.assertIn("a to b: 1 file, 5 B\n", self.out.getvalue())
        self.assertIn("1 were there already", self.out.getvalue())
        self.assertIn("link is a link and is not followed", self.err.getvalue())

    def test_failures(self) -> None:
        """Each failure is told with its file; one code if all have it, else 1 (S42)."""
        taken = Ended("a", "/a", 0, False, FileExists("taken", "another"))
        bad = Ended("b", "/b", 0, False, ChunkUnreadable("bad"))
        self.assertEqual(self.tally(True, taken, Ended("c", "/c", 3, False, None)), FileExists.exit_code)
        document = json.loads(self.out.getvalue())
        self.assertEqual([document[key] for key in ("files", "failed", "passed_over", "bytes")], [1, 1, 1, 3])
        told = [json.loads(line)["error"]["message"] for line in self.err.getvalue().splitlines()]
        self.assertEqual(told, ["a: taken", "link is a link and is not followed"])
        self.assertEqual(self.tally(True, taken, bad), 1)

    def test_hint_once(self) -> None:
        """Files that fail for the same reason are each named, and what to do is said once."""
        taken = [Ended(name, f"/{name}", 0, False, FileExists("taken", "use --force")) for name in "abc"]
        self.assertEqual(self.tally(False, *taken), FileExists.exit_code)
        self.assertEqual([self.err.getvalue().count(words) for words in ("taken", "use --force")], [3, 1])

    def test_folder_that_cannot_be_read(self) -> None:
        """Where a folder could not be read files are missing: the code says so, and what to do is told."""
        tally = Tally(False, Bar("", self.err, False))
        tally.ended(Ended("a", "/a", 5, False, None))
        tally.skipped(Skipped("closed", "cannot be read: Permission denied", True))
        self.assertEqual(tally.finish("a to b"), 1)
        self.assertIn("1 failed", self.out.getvalue())
        self.assertIn("--skip-same", self.err.getvalue())

    def test_parallel(self) -> None:
        """Sixteen files at once, unless a flag or the setting says more, or the flag less."""
        words = ["upload", "--file", "x", "--recursive"]
        for more, environment, wanted in (([], {}, 16), (["--parallel", "2"], {}, 2), ([], {"DFS_PARALLEL": "32"}, 32)):
            options = parse([*words, *more])
            flags = {PARALLEL.name: flag(options, PARALLEL)}
            settings = resolve(SHARED, flags, environment)
            self.assertEqual(at_once(options, settings), wanted)

    def test_nobody_deletes_all(self) -> None:
        """``--name "$UNSET"`` deletes nothing, and says why; nor does an empty prefix in Python."""
        for words in (["--name", ""], ["--id", "7"]):
            work = delete(cast(Client, None), parse(["delete", "--recursive", *words]))
            self.failureResultOf(Deferred.fromCoroutine(work), UsageError)
        trees = Trees(cast(Any, None), *[cast(Any, None)] * 4)
        self.failureResultOf(Deferred.fromCoroutine(trees.delete("", lambda end: None)), BadRequest)

    def test_a_tree_needs_a_folder(self) -> None:
        """No folder, stdout and an empty name are refused: the last would be the current folder."""
        for out in ([], ["--out", "-"], ["--out", ""]):
            options = parse(["download", "--recursive", "--name", "x", *out])
            bar, nobody = Bar("", io.StringIO(), False), cast(Client, None)
            work = download(nobody, options, resolve(SHARED, {}, {}), bar, InlineThreads())
            self.failureResultOf(Deferred.fromCoroutine(work), UsageError)
