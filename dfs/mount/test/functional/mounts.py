"""A real cluster with mounts, for a test."""

import os
import subprocess
from pathlib import Path
from threading import Event

from twisted.trial.unittest import SkipTest

from dfs.client.errors import LocalFileError
from dfs.mount import fusermount, pace
from dfs.test.functional.served import ServeCase

MAX_STAT_AGE = 3.0  # seconds; doc/mount.md allows them while the cluster is slow to answer, as on a busy machine


def outlast_cache():
    """Wait for as long as the manual says that a mount may show old names and attributes."""
    Event().wait(MAX_STAT_AGE)


def need_fuse(folder):
    """Raise SkipTest unless something can be mounted on this empty folder."""
    try:
        os.close(fusermount.mount(folder, True, False))
    except LocalFileError as error:
        raise SkipTest(f"FUSE is not available here: {error.message}") from error
    fusermount.unmount(folder)


class MountCase(ServeCase):
    """The limits of time are wide, because these tests also run in User-Mode Linux, which starts programs slowly."""

    command_timeout = 600

    def setUp(self):
        super().setUp()
        need_fuse(self.folder)
        self.machine = self.serve_machine()

    def serve_machine(self):
        times = {"DFS_DEAD_AFTER": "600", "DFS_SUSPECT_AFTER": "60", "DFS_HEARTBEAT_INTERVAL": "2"}
        return self.serve_new(DFS_READ_GRACE="600", **times)

    def mount(self, name, **settings):
        """The folder of a new mount."""
        return self.mount_process(name, **settings)[0]

    def mount_process(self, name, **settings):
        """The folder and the process id of a new mount."""
        found = self.document("mount", name, **settings)
        self.addCleanup(subprocess.run, [fusermount.PROGRAM, "-uzq", found["folder"]], stderr=subprocess.DEVNULL)
        return Path(found["folder"]), found["pid"]

    def put_off_unasked_stores(self):
        """Let later mounts store an open file only when asked.  A slow machine takes 20 s for a few steps of a test."""
        self.patch(pace, "STORE_AFTER", 3600.0)

    def refused(self, number, call, *arguments):
        self.assertEqual(self.assertRaises(OSError, call, *arguments).errno, number)

    def log(self):
        log = Path(self.folder, "state/mount.log").read_text()
        self.assertNotIn("Traceback", log)
        return log

    def kept(self):
        """The bytes of the copy that the log names last."""
        return Path(self.log().rpartition(" are in ")[2].splitlines()[0]).read_bytes()
