"""What the image's entry makes of commands and mounts.  bench/lab/test_container.py runs it on a real engine."""

import os
import runpy
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.serve import mounts, volumes
from dfs.test.pieces import ROOT

ANONYMOUS = f"/volumes/{'a' * 64}/_data"
TMPFS = "/"


class EntryTests(SynchronousTestCase):
    def setUp(self):
        self.entry = runpy.run_path(str(ROOT / "tools" / "container.py"))
        self.home = Path(self.mktemp()).resolve()
        self.home.mkdir(parents=True)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.home)
        self.patch(os, "environ", {"DFS_CONTAINER": "1"})

    def mount(self, roots):
        """:param roots: by mount point."""
        lines = [f"2 1 0:2 {root} {at} rw - {'tmpfs' if root == TMPFS else 'xfs'} x rw" for at, root in roots.items()]
        self.patch(mounts, "_mountinfo", lambda: "\n".join(["1 0 0:1 / / rw - overlay overlay rw", *lines]))

    def test_tmpfs(self):
        """It goes with the container, so it is not preferred to a volume, and is not offered as one."""
        self.mount({self.home: TMPFS, "/data7": "/mine"})
        self.assertEqual(self.entry["unnamed_disks"](), ["/data7"])
        self.assertNotIn(str(self.home), volumes.for_files())

    def test_volume_above_bitnami(self):
        """Bitnami's folder lasts also if the volume is mounted further up."""
        for place in "/bitnami", "/bitnami/minio", volumes.BITNAMI:
            self.mount({self.home: ANONYMOUS, place: "/mine"})
            self.assertEqual((self.entry["unnamed_disks"](), volumes.for_files()), ([volumes.BITNAMI], [place]))
