"""How the mount runs ``fusermount3``."""

import signal
import sys
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.mount import fusermount

SIGNALLED = """#!{python}
import os, signal, sys
os.kill(os.getpid(), signal.SIGTERM)
os.rmdir(sys.argv[-1])
"""


class UnmountTests(SynchronousTestCase):
    def test_outlives_the_stop_of_its_service(self):
        """systemd's SIGTERM can reach the child that unmounts.  It finishes, and the caller keeps its signals."""
        folder = Path(self.mktemp()).absolute()
        (folder / "mounted").mkdir(parents=True)
        program = folder / "fusermount"
        program.write_text(SIGNALLED.format(python=sys.executable))
        program.chmod(0o700)
        self.patch(fusermount, "PROGRAM", str(program))

        fusermount.unmount(str(folder / "mounted"))
        self.assertFalse((folder / "mounted").exists())
        self.assertNotIn(signal.SIGTERM, signal.pthread_sigmask(signal.SIG_BLOCK, []))
