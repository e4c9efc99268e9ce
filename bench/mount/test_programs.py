"""The mount under real programs, and on an older Linux."""

import re
import shutil
import subprocess
import sys
import tempfile

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from bench.mount import old_kernel, programs
from dfs.mount.test.functional.mounts import need_fuse
from dfs.test.pieces import ROOT

TRIAL_RULE = "=" * 79  # trial prints it above each failure


def all_passed(printed: str) -> bool:
    """Whether trial's summary counts nothing but successes."""
    return re.search(r"^PASSED \(successes=\d+\)$", printed, re.MULTILINE) is not None


class ProgramTests(SynchronousTestCase):
    def passes(self, module: str) -> str:
        """What it printed."""
        done = subprocess.run(
            [sys.executable, "-m", module], cwd=ROOT, capture_output=True, text=True, errors="replace", check=False
        )
        if done.returncode:
            failures = done.stdout.partition(TRIAL_RULE)[2] or done.stdout
            self.fail(failures[-4000:] + done.stderr[-2000:])
        return done.stdout

    def test_programs(self) -> None:
        """tar, rsync, git, vim and sqlite3 work on a mount.  A missing one makes a skip, after the others passed."""
        with tempfile.TemporaryDirectory() as folder:
            need_fuse(folder)
        self.passes(programs.__name__)
        needed = (name.partition(",")[0] for name in programs.SCRIPTS)
        if missing := [program for program in needed if not shutil.which(program)]:
            raise SkipTest(f"{', '.join(missing)} is not installed")

    def test_old_kernel(self) -> None:
        """The mount's own tests pass in User-Mode Linux, and none of them is skipped there."""
        if old_kernel.fuse_module() is None:
            raise SkipTest("user-mode-linux is not installed")
        if not shutil.which("fusermount3", path=old_kernel.PATH):
            raise SkipTest("fusermount3 is not installed")
        printed = self.passes(old_kernel.__name__)
        self.assertTrue(all_passed(printed), printed[-4000:])

    def test_skips_in_the_guest(self) -> None:
        """Trial ends with 0 also if it skipped tests or found none.  That does not count as a pass."""
        self.assertTrue(all_passed("Ran 3 tests in 1.0s\nPASSED (successes=3)\nexit code 0\n"))
        for verdict in ("PASSED (skips=3)", "PASSED (skips=1, successes=2)", "PASSED"):
            self.assertFalse(all_passed(f"{verdict}\nexit code 0\n"), verdict)
