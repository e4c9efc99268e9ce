"""`dfs serve --disk-key-file` on real processes."""

import os
import shutil
from pathlib import Path

from dfs.test.functional.served import ServeCase

SMALL, LARGE = b"a small secret. " * 10, b"a large secret. " * 20_000


class EncryptedServeTests(ServeCase):
    def setUp(self):
        super().setUp()
        self.key, self.other = self.disks("disk.key", "other.key")
        for path in (self.key, self.other):
            self.assertEqual(self.run_dfs("disk-key", "create", path).returncode, 0)

    def files(self, disks):
        return {path: path.read_bytes() for disk in disks for path in Path(disk).rglob("*") if path.is_file()}

    def store(self):
        for name, content in (("small", SMALL), ("large", LARGE)):
            Path(self.folder, name).write_bytes(content)
            self.dfs("put", "--replication", "2", os.path.join(self.folder, name))

    def assert_readable(self):
        for name, content in (("small", SMALL), ("large", LARGE)):
            self.assertEqual(self.run_dfs("cat", name, "--dir", self.dir).stdout, content)

    def assert_hidden(self, disks, *secrets):
        for path, content in self.files(disks).items():
            for secret in (b"small secret", b"large secret", b"login1:", *secrets):
                self.assertFalse(secret in content, (path, secret))

    def test_join_needs_a_disk_key(self):
        """A machine without a disk key gets nothing of an encrypted cluster, and joins with a key of its own."""
        first, second = self.disks("a", "b")
        self.serve(1, [first], "--disk-key-file", self.key)
        join = ["--join", self.document("invite")["invitation"]]
        refused = self.start(["--address", self.address(2), "--any-folder", *join, second])
        self.assertEqual(refused.process.wait(60), 2)
        self.assertIn("--disk-key-file", refused.errors)
        self.assertEqual([path.name for path, content in self.files([second]).items() if content], [])
        self.serve(2, [second], *join, "--disk-key-file", self.other)

    def test_keys(self):
        """Nothing shows, a wrong or missing key changes nothing, both keys change, and a damaged identity is mended."""
        disks = self.disks("a", "b")
        served = self.serve(1, disks, "--disk-key-file", "disk.key")
        self.assertEqual(served.errors.count("the files are lost"), 1)
        self.store()
        self.assertEqual(self.run_dfs("key", "rotate", "--dir", self.dir, DFS_DISK_KEY_FILE=self.key).returncode, 0)
        self.assertEqual(served.stop(), 0)
        self.assert_hidden(disks)

        before = self.files(disks)
        for flags in ([], ["--disk-key-file", self.other], ["--disk-key-file", "missing"]):
            refused = self.run_dfs("serve", "--address", self.address(1), "--existing", *flags, *disks)
            self.assertEqual((refused.returncode, b"disk key" in refused.stderr), (2, True), refused.stderr)
        self.assertEqual(self.files(disks), before)

        for disk in disks:  # only the copy has the folder's key now
            Path(disk, "chunks", "identity").write_bytes(b"damaged")
        self.run_dfs("disk-key", "rotate", self.key)
        served = self.serve(1, disks, "--disk-key-file", self.key)
        self.assertNotIn("the files are lost", served.errors)
        self.dfs("disk-key", "retire", self.key)
        self.assertEqual((served.stop(), len(Path(self.key).read_text().split())), (0, 1))
        self.serve(1, disks, "--disk-key-file", self.key)
        shutil.rmtree(self.environment["XDG_CONFIG_HOME"])
        words = "login", "--key-file", f"{self.dir}/cluster.key", "--dir", self.dir
        login = self.run_dfs(*words, DFS_DISK_KEY_FILE=self.key)
        self.assertEqual(login.returncode, 0, login.stderr)
        self.assert_readable()

    def test_conversion(self):
        """A running cluster converts disk by disk, and its key is sealed on every disk from the first step on."""
        disks = self.disks("a", "b", "c", "d")
        served = self.serve(1, disks[:2])
        self.store()
        served.stop()
        cluster_key = Path(self.dir, "cluster.key").read_bytes().strip()
        served = self.serve(1, disks, "--disk-key-file", self.key)
        self.assertEqual(served.errors.count("is not encrypted"), 2)
        self.assertFalse(any(cluster_key in content for content in self.files(disks).values()))
        self.dir = disks[2]
        for disk in disks[:2]:
            self.until(lambda: len(self.disk_names()) == 4, "four disks")
            self.dfs("retire", disk)
            self.until(lambda disk=disk: f"{disk} was removed" in served.errors, "the disk is given up")
            shutil.rmtree(disk)
            os.mkdir(disk)
        self.until(lambda: self.dfs("status", "-v").count("encrypted") == 4, "four encrypted disks")
        self.assert_readable()
        served.stop()
        self.assert_hidden(disks, cluster_key, bytes.fromhex(cluster_key.decode()))
