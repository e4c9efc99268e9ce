"""The mount under real programs, and on an older Linux."""

from __future__ import annotations

import shutil
import subprocess
import sys
import tempfile

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from bench.mount import old_kernel, programs
from dfs.mount.test.mounts import need_fuse
from dfs.test.pieces import ROOT


class ProgramTests(SynchronousTestCase):
    def passes(self, module: str) -> None:
        done = subprocess.run(
            [sys.executable, "-m", module], cwd=ROOT, capture_output=True, text=True, errors="replace", check=False
        )
        self.assertEqual(done.returncode, 0, done.stdout[-4000:] + done.stderr[-2000:])

    def test_programs(self) -> None:
        """tar, rsync, git, vim and sqlite3 work on a mount.  A missing one makes a skip, after the others passed."""
        with tempfile.TemporaryDirectory() as folder:
            need_fuse(folder)
        self.passes(programs.__name__)
        needed = (name.partition(",")[0] for name in programs.SCRIPTS)
        if missing := [program for program in needed if not shutil.which(program)]:
            raise SkipTest(f"{', '.join(missing)} is not installed")

    def test_old_kernel(self) -> None:
        """The mount's own tests pass in User-Mode Linux."""
        if old_kernel.fuse_module() is None:
            raise SkipTest("user-mode-linux is not installed")
        self.passes(old_kernel.__name__)
