"""`dfs serve --recover` when every metadata folder is lost, on real processes."""

import shutil
from pathlib import Path

from dfs.test.functional.served import ServeCase


class RestoreTests(ServeCase):
    def erase_metadata(self, disks):
        for disk in disks:
            shutil.rmtree(Path(disk, "metadata"), ignore_errors=True)

    def put(self, name, size):
        path = self.local(name.replace("/", "-"), size)
        self.upload(path, name)
        return path

    def assert_readable(self, files):
        for name, path in files.items():
            self.assertTrue(self.run_dfs("cat", name, "--dir", self.dir).stdout == Path(path).read_bytes(), name)

    def test_six_encrypted_disks(self):
        """One command brings back names, users, locks and snapshots, and the files that were stored after the backup.
        It is killed once, and typed again."""
        disks, flags = self.disks(*"abcdef"), ("--disk-key-file", "disk.key")
        self.assertEqual(self.run_dfs("disk-key", "create", "disk.key").returncode, 0)
        served = self.serve(1, disks, *flags)
        self.dfs("mkdir", "vault")
        self.dfs("lock", "enable", "vault/", "--mode", "compliance", "--for", "30d", "--yes")
        files = {name: self.put(name, size) for name, size in (("vault/a", 5 << 20), ("p/b", 100), ("p/gone", 100))}
        self.dfs("snapshot", "create", "p/", "first")
        self.dfs("mv", "p/b", "p/renamed")
        files["p/renamed"] = files.pop("p/b")
        self.dfs("rm", "p/gone")
        in_snapshot = Path(files.pop("p/gone")).read_bytes()
        self.dfs("user", "add", "ann", "--allow", "p/:read")
        asked = (("user", "list"), ("snapshot", "list", "p/"), ("versions", "vault/a"))
        before = [self.dfs(*words, "--json") for words in asked]
        self.assertIsNone(self.document("status")["health"]["metadata_backup"]["age"])
        self.assertEqual(self.document("meta", "backup")["count"], 1)
        self.assertLess(self.document("status")["health"]["metadata_backup"]["age"], 600)
        names = self.document("status")["files"]
        files |= {name: self.put(name, size) for name, size in (("p/later", 3 << 20), ("small", 10))}
        self.power_off(served)
        self.erase_metadata(disks)

        killed = self.start(["--address", self.address(1), "--recover", *flags, *disks])
        self.until(lambda: any(Path(disk, "metadata", "restore.json").exists() for disk in disks), "a member")
        self.power_off(killed)
        is_unfinished = any(Path(disk, "metadata", "restore.json").exists() for disk in disks)
        served = self.serve(1, disks, *flags, *(["--recover"] if is_unfinished else []))

        self.assertIn("the metadata is restored from its backup of 2", killed.errors + served.errors)
        self.assertNotIn("Traceback", killed.errors + served.errors)
        self.assert_readable(files)
        self.assertEqual([self.dfs(*words, "--json") for words in asked], before)
        self.assertEqual(self.run_dfs("cat", "p/gone", "--at", "first", "--dir", self.dir).stdout, in_snapshot)
        self.assertEqual(self.document("status")["files"], names + 2)
        self.assertIn("compliance", self.dfs("lock", "show", "vault/a").lower())
        self.until(lambda: len(self.seats()) == 3, "three members")
        self.until(lambda: self.document("status")["health"]["metadata_backup"]["count"] == 2, "a new backup")
        self.until(lambda: not self.document("status")["health"]["problems"], "a healthy cluster")

    def test_two_machines(self):
        """The other machine remembers later changes.  It follows once the owner has confirmed the restored metadata,
        and its newer files are found."""
        ours, theirs = self.disks("a", "b"), self.disks("c")
        first = self.serve(1, ours)
        second = self.serve(2, theirs, "--join", self.document("invite")["invitation"])
        self.until(lambda: len(self.seats()) == 3, "three members")
        self.dfs("redundancy", "/", "3", "--yes")
        self.dfs("meta", "backup")
        files = {f"p/{number}": self.local(f"f{number}", 1000) for number in range(12)}
        for name, path in files.items():
            self.upload(path, name, "--replication", "1")
        self.assertEqual(second.stop(), 0)  # it asks the leader once more; after a kill it knows only its last round
        self.power_off(first)
        self.erase_metadata(ours + theirs)
        second = self.start(["--address", self.address(2), *theirs])
        self.assertIn("restored from its backup", self.serve(1, ours, "--recover").errors)
        self.until(lambda: "run `dfs status` there, which shows the command" in second.errors, "the fork")
        self.assertNotIn("--from", second.errors)

        keep = ["serve", "--recover", "--from", f"{ours[0]}/metadata", *ours]
        self.until(lambda: " ".join(keep) in self.run_dfs("status", "--dir", self.dir).stdout.decode(), "the advice")
        done = self.run_dfs(*keep)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.until(lambda: len(self.seats()) == 3, "three members")
        self.assert_readable(files)

    def test_semidbm(self):
        """Tables in semidbm are backed up, and restored into semidbm."""
        disks = self.disks("a")
        served = self.serve(1, disks, DFS_STORE="semidbm")
        files = {"renamed": self.put("f", 100_000)}
        self.dfs("mv", "f", "renamed")
        self.dfs("meta", "backup")
        files["later"] = self.put("later", 1000)
        self.power_off(served)
        self.erase_metadata(disks)
        served = self.serve(1, disks, "--recover", DFS_STORE="semidbm")
        self.assertIn("restored from its backup", served.errors)
        self.assertIn(b"semidbm", Path(disks[0], "metadata", "tables", "STORE").read_bytes())
        self.assert_readable(files)

    def test_disk_returns_later(self):
        """The command that the restore names adds the files that only this disk has."""
        disks = self.disks("a", "b")
        served = self.serve(1, disks)
        files = {f"p/{number}": self.local(f"f{number}", 100) for number in range(8)}
        for name, path in files.items():
            self.dfs("put", "--replication", "1", path, name)
        self.power_off(served)
        self.erase_metadata(disks)
        served = self.serve(1, disks[:1], "--recover")
        served.stop()
        self.serve(1, disks)
        self.until(lambda: len(self.disk_names()) == 2, "the second disk")
        self.assertIn("2 chunk servers asked", self.dfs("rebuild"))
        self.until(lambda: self.run_dfs("fsck", "--dir", self.dir).returncode == 0, "the inventories")
        self.assert_readable(files)

    def test_without_a_backup(self):
        """The files come back under the names of their uploads, and a damaged member is kept."""
        disks = self.disks("a")
        served = self.serve(1, disks)
        files = {"f": self.put("f", 100_000)}
        self.power_off(served)
        shutil.rmtree(Path(disks[0], "metadata", "raft"))
        served = self.serve(1, disks, "--recover")
        self.assertIn("no backup of the metadata could be used", served.errors)
        self.assert_readable(files)
        self.assertTrue(Path(disks[0], "metadata.before-recovery", "tables").is_dir())
