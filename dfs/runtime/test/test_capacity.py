"""The limits of cgroups count, in both versions and at every level."""

import os
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.runtime.capacity import usable_cores, usable_memory


class CapacityTests(SynchronousTestCase):
    def usable(self, groups, files):
        self.patch(os, "sched_getaffinity", lambda _: set(range(8)))
        root = Path(self.mktemp())
        for name, text in {"../../../proc/self/cgroup": groups, **files}.items():
            path = Path(os.path.normpath(root / "sys/fs/cgroup" / name))
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text + "\n")
        return usable_cores(root), usable_memory(root)

    def test_version_2(self):
        """The lowest limit counts, also if a slice above the service sets it."""
        files = {
            "a.slice/cpu.max": "250000 100000", "a.slice/dfs/cpu.max": "max 100000",
            "a.slice/memory.max": "9000", "a.slice/dfs/memory.max": "max", "a.slice/dfs/memory.high": "8000",
        }  # fmt: skip
        self.assertEqual(self.usable("0::/a.slice/dfs", files), (2.5, 8000))

    def test_container_of_version_1(self):
        """It is told the host's path, and finds its limits at the top."""
        files = {"cpu/cpu.cfs_quota_us": "400", "cpu/cpu.cfs_period_us": "100", "memory/memory.limit_in_bytes": "7"}
        self.assertEqual(self.usable("4:memory:/docker/1\n2:cpu,cpuacct:/docker/1", files), (4, 7))

    def test_lxc_container(self):
        """Its limit is set above the cgroup that it sees, and shows only in /proc/meminfo."""
        files = {"memory.max": "max", "../../../proc/meminfo": "MemTotal:         163840 kB\nMemFree:  1024 kB"}
        self.assertEqual(self.usable("0::/", files), (8, 160 << 20))

    def test_no_limit(self):
        """Then the affinity and the machine's memory count."""
        cores, memory = self.usable("2:cpu:/", {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100"})
        self.assertEqual((cores, memory), (8, usable_memory(Path(self.mktemp()))))
