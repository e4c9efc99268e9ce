"""Real disks that fail under a running cluster with default settings.  No client reads or writes meanwhile."""

import atexit
import filecmp
import json
import os
import re
import shutil
import time
from contextlib import ExitStack
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from bench.lab.cluster import STEP_TIMEOUT, wait_until
from bench.lab.disks import LoopDisk, run
from bench.lab.network import NotPermitted
from dfs.test.harness import Cluster

FILES = 20
LENGTH = 1 << 20


class DiskCase(SynchronousTestCase):
    """Four chunk servers and ``members`` metadata servers.  The data folder of ``node`` is on ``disk``."""

    node, members = "chunk-2", 1

    def setUp(self):
        self.cleanup = ExitStack()
        self.addCleanup(self.cleanup.close)
        atexit.register(self.cleanup.close)  # trial runs no cleanups when it is interrupted
        self.cluster = self.cleanup.enter_context(Cluster())
        self.cluster.command_timeout = STEP_TIMEOUT
        self.cluster.environment["DFS_SEGMENTS"] = "off"  # so each replica is a file of its own, which the tests count
        self.folder, self.must = Path(self.cluster.folder), self.cluster.dfs
        try:
            self.disk = LoopDisk(self.folder, "disk", self.cleanup)
        except NotPermitted as error:
            raise SkipTest(str(error)) from error
        self.cleanup.callback(self.cluster.stop_all)
        self.cleanup.callback(self.disk.thaw)
        self.cluster.up(self.members, 4)
        self.must("cluster", "down")
        self.data = Path(self.cluster.dir, self.node, "data")
        shutil.move(self.data, self.disk.path)
        self.data.symlink_to(self.disk.path / "data")
        self.cluster.heal()
        (self.folder / "files").mkdir()
        self.files = 0
        self.store_files()

    def dfs(self, *argv):
        return self.cluster.run_dfs(*argv, "--dir", self.cluster.dir)

    def status(self):
        return json.loads(self.dfs("status", "--json").stdout)

    def store_files(self):
        for number in range(self.files, self.files + FILES):
            (self.folder / "files" / str(number)).write_bytes(os.urandom(LENGTH))
        self.files += FILES
        self.must("sync", "files", "dfs:files")

    def server(self):
        status = self.status()
        return next(each for each in status["chunk_servers"] + status["meta"] if each["name"] == self.node)

    def alarms(self):
        return "\n".join(self.status()["alarms"])

    def wait_for_alarm(self, words):
        wait_until(lambda: f"{self.node}: the disk of {self.data} {words}" in self.alarms(), 1.0)

    def copies_elsewhere(self):
        return sum(len(list(self.folder.glob(f"cluster/chunk-{n}/data/chunks/*/*/*.chunk"))) for n in (1, 3, 4))

    def assert_readable(self):
        self.must("sync", "dfs:files", "back")
        names = [str(number) for number in range(self.files)]
        self.assertEqual(filecmp.cmpfiles(self.folder / "files", self.folder / "back", names, shallow=False)[0], names)


class ChunkServerTests(DiskCase):
    def setUp(self):
        super().setUp()
        while not any(self.data.glob("chunks/*/*/*.chunk")):  # placement is a draw, and this disk is small
            self.assertLess(self.files, 20 * FILES, "no replica is placed on the disk")
            self.store_files()

    def assert_healed_after(self, accident):
        before, began = self.copies_elsewhere(), time.monotonic()
        self.assertLess(before, 3 * self.files)
        accident()
        self.wait_for_alarm("has failed")
        alarmed = time.monotonic() - began
        fsck = self.dfs("fsck")
        self.assertEqual(fsck.returncode, 1)
        for output in (fsck.stdout.decode(), self.dfs("whatif", "--lose", "chunk-1").stdout.decode()):
            self.assertIn(f"chunk-2: the disk of {self.data} has failed", output)
        self.assertIn(f'folder="{self.data}",state="failed"}} 1', self.dfs("metrics").stdout.decode())
        wait_until(lambda: self.copies_elsewhere() > before)
        healing = time.monotonic() - began
        print(f"alarm after {alarmed:.0f} s, first copy after {healing:.0f} s ", end="")
        self.assertTrue(alarmed < 30 and healing < 60, (alarmed, healing))
        wait_until(lambda: self.copies_elsewhere() == 3 * self.files and not self.dfs("fsck").returncode)
        self.assert_readable()

    def assert_returns(self):
        wait_until(lambda: self.server()["state"] == "alive" and not self.alarms(), 1.0)
        self.must("put", "--replication", "4", "files/0", "four")
        wait_until(lambda: not self.dfs("fsck", "--deep").returncode)

    def test_shut_down(self):
        """A disk that fails every call is healed, and an empty one takes its place."""
        self.assert_healed_after(self.disk.shut_down)
        self.must("cluster", "kill", self.node)
        self.disk.replace()
        (self.disk.path / "data").mkdir()
        self.must("cluster", "restart", self.node)
        wait_until(lambda: "has failed" not in self.alarms() and "another folder" in self.alarms(), 1.0)

    def test_unmounted(self):
        """A disk that is gone is healed, nothing is written to its mount point, and it counts again when it is back."""
        self.assert_healed_after(self.disk.unmount)
        self.assertEqual(list(self.disk.path.iterdir()), [])
        self.disk.mount()
        self.assert_returns()

    def test_frozen(self):
        """A disk that hangs is healed, and counts again when it answers."""
        self.assert_healed_after(self.disk.freeze)
        self.disk.thaw()
        self.assert_returns()

    def test_plugged_in_again(self):
        """If the folder comes back on another device, the server ends, and the next start counts again."""
        other = LoopDisk(self.folder, "other", self.cleanup)
        run("cp", "-a", self.disk.path / "data", other.path)
        self.cleanup.callback(self.dfs, "cluster", "down")
        self.data.unlink()
        self.data.symlink_to(other.path / "data")
        wait_until(lambda: "was mounted again" in "".join(map(Path.read_text, self.data.parent.glob("*.log"))))
        self.must("cluster", "restart", self.node)
        self.assert_returns()

    def test_read_only(self):
        """A disk that the kernel has made read-only is emptied, and its server stays alive."""
        self.disk.make_read_only()
        self.wait_for_alarm("takes no more writes")
        wait_until(lambda: self.copies_elsewhere() == 3 * self.files)
        self.assertEqual(self.server()["state"], "alive")
        self.assert_readable()

    def test_filled(self):
        """A full disk is sound: it is shown as full, uploads go elsewhere, and nothing is copied away."""
        before, filler = self.copies_elsewhere(), self.disk.fill()
        wait_until(lambda: re.search(rf"(?m){self.data} .* full$", self.dfs("status").stdout.decode()), 1.0)
        probe = self.data / "probe"
        for _ in range(2):
            written = probe.read_bytes()
            wait_until(lambda written=written: probe.read_bytes() != written)
        self.assertEqual((self.server()["disk"]["state"], self.copies_elsewhere()), ("sound", before))
        self.must("put", "files/0", "more")
        filler.unlink()
        wait_until(lambda: self.server()["free"], 1.0)
        self.assert_returns()


class MetadataServerTests(DiskCase):
    node, members = "meta-2", 3

    def assert_others_go_on(self):
        wait_until(lambda: self.status()["leader"] not in (None, self.node), 1.0)
        self.must("put", "files/0", "more")
        self.assert_readable()

    def test_shut_down(self):
        """A member whose disk fails is named in an alarm, or has stopped at a write."""
        self.disk.shut_down()
        wait_until(lambda: "meta-2: the disk of" in self.alarms() or self.server()["role"] == "unreachable", 1.0)
        self.assert_others_go_on()

    def test_frozen_leader(self):
        """A leader whose disk hangs says so and lets another member lead."""
        self.must("meta", "transfer-leader", "--to", self.node)
        self.disk.freeze()
        self.wait_for_alarm("has failed")
        self.assert_others_go_on()
        self.disk.thaw()
        wait_until(lambda: not self.alarms(), 1.0)

    def test_unmounted(self):
        """A member whose folder is gone stops."""
        self.disk.unmount()
        wait_until(lambda: self.server()["role"] == "unreachable", 1.0)
        self.assert_others_go_on()
