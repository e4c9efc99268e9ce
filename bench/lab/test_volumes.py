"""`dfs serve` on bind mounts, as a container gets the disks of its host."""

import os
import shlex

from bench.lab.case import LabCase
from bench.lab.disks import LoopDisk
from dfs.test.functional.served import Served


class VolumeTests(LabCase):
    def contain(self, disks: list[LoopDisk], home: str) -> Served:
        paths = {f"/mnt/{disk.path.name}": str(disk.path) for disk in disks}
        steps = [["mount", "-t", "tmpfs", "tmpfs", "/mnt"]]
        steps += [["mount", "--mkdir", "--bind", path, inside] for inside, path in paths.items()]
        script = " && ".join([*map(shlex.join, steps), 'exec "$@"'])
        before = [*self.on(1), "unshare", "--mount", "sh", "-c", script, "sh"]
        return self.start(["--name=m", *paths], before, XDG_CONFIG_HOME=f"{self.folder}/{home}")

    def test_unmounted_on_the_host(self) -> None:
        """The empty mount point becomes neither a cluster nor a disk, and the real disk is served when it returns."""
        first, second, third = disks = [self.disk(name) for name in "abc"]
        self.dir = str(first.path)
        self.assertEqual(self.serving(self.contain(disks, "home")).stop(), 0)
        for disk in disks:
            disk.unmount()
        served = self.contain(disks, "home")
        self.assertEqual(served.process.wait(30), 2)
        self.assertIn("restart the container", served.errors)

        first.mount()
        second.mount()
        served = self.contain(disks, "new-home")
        self.until(lambda: b"restart the container" in self.run_dfs("status", "--dir", self.dir).stdout, "the advice")
        self.assertEqual((served.stop(), os.listdir(third.path)), (0, []))

        third.mount()
        self.assertIn("any two disks", self.serving(self.contain(disks, "home")).out)
        self.assertEqual(sorted(self.disk_names()), ["m-1", "m-2", "m-3"])
