"""`dfs serve` and the daemons on a real mergerfs pool, which does not sync folders."""

import os
import shlex
import shutil
import subprocess
from pathlib import Path

from dfs.test.functional.served import ServeCase
from dfs.test.harness.cluster import DFS


class PoolTests(ServeCase):
    def setUp(self) -> None:
        super().setUp()
        if not shutil.which("mergerfs"):
            self.skipTest("mergerfs is not installed")
        self.branches = self.drives("drive 1", "drive2")
        (self.pool,) = self.disks("pool")
        os.mkdir(self.pool)
        command = ["mergerfs", "-o", "minfreespace=10M", ":".join(self.branches), self.pool]
        if subprocess.run(command, check=False).returncode:
            self.skipTest("FUSE is not available here")
        self.addCleanup(subprocess.run, ["umount", "--lazy", self.pool], check=True)

    def problems(self) -> list[dict]:
        return self.document("status")["health"]["problems"]

    def test_leaving_a_pool(self) -> None:
        """A new disk there is refused.  An existing one serves, is a problem, and the advice ends that problem."""
        disk = f"{self.pool}/dfs"
        words = ["--address", self.address(1), "--name", "m1"]
        refused = self.run_dfs("serve", *words, disk)
        self.assertEqual((refused.returncode, os.listdir(self.pool)), (2, []))
        self.assertIn(shlex.join(f"{branch}/dfs" for branch in self.branches), refused.stderr.decode())

        served = self.serve(1, [disk])
        self.assertIn("is on a mergerfs pool", served.errors)
        self.dfs("put", "-", "box/a", data=b"kept")
        (problem,) = self.until(self.problems, "the problem")
        self.assertEqual(problem["kind"], "unsafe-folder")
        self.power_off(served)

        direct = shlex.split(problem["summary"].partition("instead: ")[2].removesuffix("."))
        self.serving(self.start([*words, disk, *direct]))
        self.until(lambda: len(self.disk_names()) == 3, "the new disks")
        self.until(lambda: self.document("status")["health"]["survives"], "the count")
        self.assertEqual(self.document("status")["health"]["survives"]["files"]["disks"], 0)

        self.dir = direct[0]
        (problem,) = self.until(self.problems, "the problem")
        for command in problem["advice"][-1]["commands"]:
            self.dfs(*shlex.split(command)[1:])
        self.until(lambda: not self.problems(), "the end of the problem")
        self.assertEqual(self.dfs("cat", "box/a"), "kept")

    def test_daemons_warn(self) -> None:
        """Those that are started by hand serve there, and say what may happen."""
        self.dir = f"{self.pool}/cluster"
        self.dfs_program = DFS  # a fork would log the first lines to this process's log
        self.addCleanup(self.stop_all)  # while the pool is mounted, since their pid files lie in it
        self.up(meta=1, chunks=1)
        logs = [log.read_text() for log in Path(self.dir).glob("*/*.log")]
        self.assertEqual(["is on a mergerfs pool" in log for log in logs], [True, True])
