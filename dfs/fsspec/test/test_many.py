"""The local folders of fsspec's downloads."""

import os
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.fsspec.many import make_local_folder
from dfs.test.marks import slow


class LocalFolderTests(SynchronousTestCase):
    @slow
    def test_deep(self):
        """A folder is made at more levels than Python's stack has.  A file in its place is an OSError."""
        top = Path(self.mktemp()).absolute()
        top.mkdir()
        (top / "file").touch()
        deep = f"{top}{'/d' * 1050}"
        make_local_folder(deep)
        self.addCleanup(os.removedirs, deep)
        self.assertTrue(os.path.isdir(deep))
        self.assertRaises(FileExistsError, make_local_folder, f"{top}/file")
