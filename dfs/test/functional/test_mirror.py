"""A mirror that `dfs serve` runs."""

import os
import signal
from pathlib import Path

from attrs import evolve

from dfs.test.functional.served import ServeCase
from dfs.test.functional.test_fire_drill import StandInCase

SECRET = b"the-secret-of-the-target"


class ServedMirrorTests(ServeCase):
    def test_served(self):
        """It begins once the mirror is added, outlasts a kill and an absent target, and stops with `dfs serve`."""
        target, far = self.serve(2, self.disks("far")), ("--dir", self.dir)
        Path(self.folder, "far.login").write_text(self.dfs("user", "add", "near", "--allow", "copy/:all"))
        self.dfs("mkdir", "copy")
        self.dfs("snapshot", "schedule", "copy", "--every", "1h", "--count", "2", "--after-rounds")
        for words, sentence in (("m", "names no target"), ("m dfs:copy --to far.login --once", "takes no --once")):
            self.assertIn(sentence, self.run_dfs("serve", "--mirror", words, "disk").stderr.decode())
        words = "m dfs:copy --to far.login --interval 0.2"
        served = self.serve(1, self.disks("a"), "--mirror", words, DFS_PATIENCE="3", DFS_REPLICATION="1")
        self.until(lambda: "no mirror named 'm'" in served.errors, "the complaint")

        def arrives(name):
            self.until(lambda: self.run_dfs("cat", f"copy/{name}", *far).stdout == b"text", f"the copy of {name}")

        self.dfs("put", "-", "photos/1", data=b"text")
        self.dfs("mirror", "add", "m", "photos")
        arrives("1")
        os.kill(served.pid_of("mirror m"), signal.SIGKILL)
        self.power_off(target)
        self.dfs("put", "-", "photos/2", data=b"text")
        self.until(lambda: self.status()["mirrors"][0]["problem"], "the problem in the status")
        self.power_on(target)
        arrives("2")
        self.until(lambda: "): current\n" in self.dfs("status"), "a current mirror")
        self.assertEqual(served.stop(), 0)
        self.assertNotIn("Traceback", served.errors)

    def test_stored_target(self):
        """One command tests a target and begins the backup, with no flag of `dfs serve`.  A target that fails adds
        nothing.  The secret is in no output and on no disk, and outlasts a change of the cluster's key.  The target's
        keys can be changed, and a restore needs only the mirror's name."""
        far = self.serve(2, self.disks("far"))
        there = "--dir", self.dir
        self.dfs("mkdir", "backup")
        self.dfs("user", "add", "near", "--allow", "backup/:all", "--access-key", "first-key", data=SECRET)
        self.dfs("user", "add", "later", "--allow", "backup/:all", "--access-key", "second-key", data=SECRET + b"2")
        served = self.serve(1, self.disks("a"), "--processes", "3", DFS_REPLICATION="1")
        for name in ("photos/1", "camera/1"):
            self.dfs("put", "-", name, data=b"text")

        def has_runner():
            return any("mirror" in name for name in served.family().values())

        def arrives(name):
            copy = f"backup/{name}"
            self.until(lambda: self.run_dfs("cat", copy, *there).stdout == b"text", f"the copy of {name}")

        target = "--to", "s3://backup", "--endpoint-url", f"http://{self.address(2)}:9000", "--interval", "0.2"
        target += ("--no-encrypt", "--no-history")
        add = "mirror", "add", "cloud", "--all", *target, "--leave-out", "camera", "--access-key", "first-key"
        said = self.dfs(*add, data=b"a wrong secret", code=7)
        self.assertIn("the access key and its secret", said)
        self.assertEqual((self.status().get("mirrors", []), Path(self.folder, "backup.key").exists()), ([], False))
        self.until(lambda: not has_runner(), "the end of the test's process")

        said += self.dfs(*add, data=SECRET + b"\n")
        self.assertRegex(said, "(?s)keeps no history.*can read every file.*`dfs serve` on m1 does the copying")
        arrives("photos/1")
        self.assertTrue(has_runner())
        self.until(lambda: "run by m1): current" in self.dfs("status"), "a current mirror")
        self.assertRegex(self.dfs("status"), "leaves out camera/")
        self.assertIn("`dfs serve` runs the mirror cloud already", self.dfs("mirror", "run", "cloud", code=1))

        said += served.errors
        self.assertEqual(served.stop(), 0)
        served = self.serve(1, self.disks("a", "b"), "--processes", "3", DFS_REPLICATION="1")
        self.until(has_runner, "the mirror after a start with a new disk")

        said += self.dfs("mirror", "change", "cloud", "--access-key", "second-key", "--json", data=SECRET + b"2")
        self.assertEqual(self.run_dfs("user", "remove", "near", *there).returncode, 0)
        self.dfs("put", "-", "photos/2", data=b"text")
        arrives("photos/2")
        self.assertNotIn(b"camera/1", self.run_dfs("ls", "--recursive", "backup/", *there).stdout)
        self.dfs("key", "rotate")
        self.dfs("key", "retire")
        self.assertIn("2 same", self.dfs("mirror", "check", "cloud"))
        self.dfs("mirror", "change", "cloud", "--interval", "1h")
        for name in ("photos/3", "photos/4"):  # the round at a start may find the first
            self.dfs("put", "-", name, data=b"text")
            self.dfs("mirror", "change", "cloud", "--now")
            arrives(name)
        self.dfs("mirror", "restore", "cloud/photos/2", "dfs:found")
        self.assertEqual(self.dfs("cat", "found/2"), "text")

        said += self.dfs("audit", "--json") + self.dfs("status", "--json") + served.errors
        self.assertIn("first-key", said)
        self.assertIn("GetMirrorTarget", said)
        self.assertNotIn(SECRET.decode(), said)
        self.dfs("mirror", "remove", "cloud")
        self.until(lambda: not has_runner(), "the end of the mirror's process")
        self.assertEqual(served.stop(), 0)
        self.assertNotIn("Traceback", served.errors + far.errors)
        on_disk = (each.read_bytes() for each in Path(self.dir).rglob("*") if each.is_file())
        self.assertFalse(any(SECRET in content for content in on_disk))


class ManualTests(StandInCase):
    def test_without_a_profile(self):
        """The manual's lines back a cluster up and bring it back, although the environment names other keys, a
        service and a profile that do not exist."""
        add, check, restore, take_over = self.blocks("backups.md")
        self.environment |= {"AWS_PROFILE": "missing", "AWS_ENDPOINT_URL": "not a URL"}

        def type_with_secret(block):
            self.type_with_secret(block, SECRET.decode())

        def wait_until_current():
            self.until(lambda: "): current" in self.dfs("mirror", "list"), "a current mirror")

        self.service.profile = evolve(self.service.profile, versions="listed")
        self.start_cluster()
        self.dfs("put", "-", "photos/1", data=b"text")
        type_with_secret(add)
        wait_until_current()
        self.assertIn("1 same", self.type(check)[0])

        self.lose_cluster()
        self.start_cluster()
        type_with_secret(restore)
        self.assertEqual(self.dfs("cat", "photos/1"), "text")
        refused = self.assertRaises(self.failureException, type_with_secret, add)
        self.assertIn("holds the copy of the mirror cloud of another cluster", str(refused))
        type_with_secret(take_over)
        wait_until_current()
