"""How a daemon ends that cannot go on."""

import os
import subprocess
import sys

from twisted.trial.unittest import SynchronousTestCase

ENDING = """
import atexit, sys
from dfs.runtime.daemon import exit_now
atexit.register(exit_now)
sys.stdout = open(1, "w", closefd=False)  # buffered, whatever the environment says
sys.stdout.write("last words")
"""


class ExitTests(SynchronousTestCase):
    """The interpreter's last act."""

    def test_nobody_reads(self) -> None:
        """S30: the exit code says that it failed, also where nobody reads its output any more."""
        reader, writer = os.pipe()
        os.close(reader)
        done = subprocess.run(
            [sys.executable, "-c", ENDING], stdout=writer, stderr=subprocess.PIPE, text=True, check=False
        )
        os.close(writer)
        self.assertEqual((done.returncode, done.stderr), (1, ""))
