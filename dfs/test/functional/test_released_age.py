"""A cluster that has grown old under 0.6.0 becomes healthy by the upgrade alone."""

import os
import shutil
from pathlib import Path

from dfs.cli.cluster.config import claim
from dfs.test.functional.served import ServeCase
from dfs.test.functional.test_released import unpack

CLAIMED_PORT = 9192  # nothing listens on it; its claim stands for the stored addresses


class AgedClusterTests(ServeCase):
    network = "127.179.235"
    """As it was stored.  At another address, the dead disk would count as a machine that may only be rebooting."""

    def setUp(self):
        super().setUp()
        turn = self.until(lambda: claim(CLAIMED_PORT), "the end of another run of this test", 240.0)
        self.at_end(turn.close)

    def serve_as_found(self, host, disks):
        words = ["--existing", "--address", self.address(host), "--any-folder", *disks]
        return self.serving(self.start(words, DFS_DEAD_AFTER="4"))

    def kinds_of_problems(self):
        return {problem["kind"] for problem in self.status()["health"]["problems"]}

    def test_upgrade(self):
        """Its dead member is replaced, its false fork ends, and its mirror copies the file of the quiet bucket."""
        top = unpack(self, "119efbed", "berkeleydb-aged")
        home = self.environment["XDG_CONFIG_HOME"]
        shutil.move(Path(top, "config"), home)
        disks = sorted(map(str, Path(top).glob("d?")))
        self.dir = disks[0]
        self.serve_as_found(1, disks)
        self.until(lambda: len(self.seats()) == 3, "three members")
        self.until(lambda: "forked" not in self.kinds_of_problems(), "the end of the fork")

        (old_folder,) = Path(top).glob("d?/metadata.before-recovery")
        self.dfs("meta", "discard", str(old_folder))
        self.assertFalse(old_folder.exists())

        self.environment["XDG_CONFIG_HOME"] = os.path.join(top, "far/config")
        self.serve_as_found(2, [os.path.join(top, "far/disk")])
        self.environment["XDG_CONFIG_HOME"] = home
        login = os.path.join(top, "far/disk/admin.login")
        copied = self.dfs("mirror", "run", "far", "dfs:backup", "--once", "--to", login)
        self.assertRegex(copied, r"archive/ as of .*: copied 1 file")
        self.until(lambda: "mirror" not in self.kinds_of_problems(), "a mirror that neither waits nor is behind")
