"""The process that the user started ends in time, whatever its supervisor does."""

import subprocess
import sys

from twisted.trial.unittest import SynchronousTestCase

PROGRAM = """
import os, signal, sys
from dfs.cli.serve import launcher
launcher.STOP_LIMIT, launcher.LAST_WAIT, launcher.SHARED_MODULES = float(sys.argv[1]), 0.05, ()
link = launcher.Launcher(1, 1, None)
signal.signal(signal.SIGTERM, lambda *_: exec(sys.argv[2]))
print(flush=True)
while True:
    signal.pause()
"""


class EndTests(SynchronousTestCase):
    def stop(self, limit, reaction):
        """Send SIGTERM to a launcher whose supervisor reacts with this code, and never exits by itself.

        Returns the exit code and stderr, once the supervisor has ended too."""
        words = [sys.executable, "-c", PROGRAM, str(limit), reaction]
        with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
            try:
                process.stdout.readline()
                process.terminate()
                errors = process.communicate(timeout=30)[1]
            finally:
                process.kill()
        return process.returncode, errors

    def test_cannot_exit(self):
        """A supervisor that has finished but cannot exit, as beside a frozen disk, is not waited for."""
        self.assertEqual(self.stop(600, "link.finish(3)"), (3, ""))

    def test_does_not_finish(self):
        """One that does not even finish is given up at the limit, with a sentence."""
        code, errors = self.stop(0.1, "pass")
        self.assertEqual(code, 1)
        self.assertIn("did not stop", errors)
