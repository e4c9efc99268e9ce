"""The past of a folder through sync, fsspec and a mount, on a real cluster."""

import errno
import os
import shlex
import shutil
import subprocess
from pathlib import Path

from twisted.trial.unittest import SkipTest

from dfs.mount.fusermount import PROGRAM
from dfs.test.functional.served import ServeCase

FILES = {"a": b"first", "sub/large": bytes(range(256)) * 20_000}
FSSPEC = """
import errno, pickle, sys, fsspec
fs = pickle.loads(pickle.dumps(fsspec.filesystem("dfs", at="good")))
assert fs.find("p") == ["p/a", "p/sub/large"] and fs.isdir("p/sub") and not fs.exists("p/new")
assert fs.cat("p/a") == fsspec.open("dfs://p/a", at="good").open().read() == b"first"
assert fsspec.filesystem("dfs", at="now").cat("p/a") == b"wrecked"
assert fsspec.filesystem("dfs", at="now") is not fsspec.filesystem("dfs", at="now")
try:
    sys.exit(f"the past was changed: {fs.pipe('p/a', b'x')}")
except OSError as error:
    assert error.errno == errno.EROFS
"""


def contents(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


class HistoryTests(ServeCase):
    def test_wrecked_folder(self):
        """After `sync --delete` has wrecked a folder, its printed line undoes that, and every door reads the past."""
        self.serve_new(DFS_TRASH="1h")
        for side, files in ("good", FILES), ("bad", {"a": b"wrecked", "new": b""}):
            for name, content in files.items():
                Path(self.folder, side, name).parent.mkdir(parents=True, exist_ok=True)
                Path(self.folder, side, name).write_bytes(content)
        self.dfs("sync", "good", "dfs:p")
        self.dfs("snapshot", "create", "p", "good")
        undo = shlex.split(self.document("sync", "bad", "dfs:p", "--delete")["undo"])
        self.dfs("sync", "dfs:p", "past", "--at", "good")
        self.assertEqual(contents(Path(self.folder, "past")), FILES)
        self.python(FSSPEC)
        self.dfs(*undo[1:], "--delete", "--yes")
        self.dfs("get", "-r", "p", "--out", "undone")
        self.assertEqual(contents(Path(self.folder, "undone")), FILES)

        if not (shutil.which(PROGRAM) and os.access("/dev/fuse", os.W_OK)):
            raise SkipTest("all but the mount has passed; this machine has no FUSE")
        self.dfs("rm", "-r", "p")
        mounted = Path(self.folder, "mounted")
        mount = self.begin("mount", str(mounted), "--prefix", "p", "--at", "good", "--foreground")
        self.assertIn(b"is mounted", mount.stdout.readline())
        self.addCleanup(subprocess.run, [PROGRAM, "-uz", mounted], check=True)
        self.assertEqual(contents(mounted), FILES)
        self.assertEqual(self.assertRaises(OSError, (mounted / "a").write_bytes, b"x").errno, errno.EROFS)
