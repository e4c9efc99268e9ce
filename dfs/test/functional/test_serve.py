"""`dfs serve` on real processes. Folders stand for disks, and addresses in 127.0.0.0/8 for machines.

bench/lab/test_serve.py tells the whole story on real file systems and networks.
"""

import contextlib
import os
import re
import shutil
import signal
import ssl
import subprocess
import sys
from http.client import HTTPConnection
from pathlib import Path

from cryptography import x509

from dfs.runtime.disk_names import CHUNKS, METADATA
from dfs.test.functional.cluster import end
from dfs.test.functional.served import ServeCase, Served, Traffic, is_ready, is_running
from dfs.test.pieces import ROOT

JOIN = """
import sys
from twisted.internet.task import react
from dfs.client.api import connect
from dfs.client.errors import PermissionDenied

async def main(reactor):
    async with connect(None, reactor, login=sys.argv[1]) as client:
        try:
            await client.membership.join("x")
        except PermissionDenied:
            print("refused")
react(main)
"""


def steps_of_start(served, first, second):
    """By name, how to tell that `dfs serve` has come so far with its first and second disk."""
    process = Path(f"/proc/{served.process.pid}")
    return {
        "the imports": lambda: b"crc32c" in (process / "maps").read_bytes(),
        "the supervisor": lambda: len(served.family()) > 1,
        "the first write": Path(first).exists,
        "a host": lambda: len(served.family()) > 2,
        "the first member": Path(first, METADATA).exists,
        "the second disk": Path(second, CHUNKS).exists,
        "a member that joins": Path(second, METADATA).exists,
        "the gateway": lambda: "gateway" in served.family().values(),
    }


class TrafficCase(ServeCase):
    def traffic(self, host):
        traffic = Traffic(self.s3(f"http://{self.address(host)}:9000"), pause=1.0)
        self.addCleanup(traffic.stop)
        self.until(lambda: traffic.stored, "a first object")
        return traffic

    def assert_whole(self, traffic, host):
        """All that was acknowledged is read through this machine, and it takes writes."""
        traffic.client = self.s3(f"http://{self.address(host)}:9000")
        count = len(traffic.stored)
        self.until(lambda: len(traffic.stored) > count, "a further object")
        for name in list(traffic.stored):
            traffic.verify(name)
        self.assertEqual(traffic.wrong, [])


class StoryTests(TrafficCase):
    def test_short_story(self):
        """One disk grows to four, a dead one is replaced, and all serves again from other paths and another address."""
        one, two, three, four = self.disks("one", "two", "three", "four")
        served = self.serve(1, [one])
        self.assertIn("Files have 1 copy", served.out)
        traffic = self.traffic(1)
        self.assertEqual(served.stop(), 0, served.errors)

        os.mkdir(two)
        words = ["--address", self.address(1), "--name", "m1", "--any-folder", one, two, three, four]
        served = self.serving(self.start(words, ["env", "-C", two]))  # typed in a folder of the disk that dies
        self.assertEqual({os.readlink(f"/proc/{pid}/cwd") for pid in served.family()}, {"/"})
        self.assertEqual(self.seats(), ["m1-1", "m1-2", "m1-3"])
        for name in list(traffic.stored):
            self.until(lambda name=name: self.live_copies(f"traffic/{name}") == [3], "three copies")

        os.rename(two, f"{two}-dead")
        os.mkdir(two)
        self.until(lambda: self.disk_names() == ["m1-1", "m1-3", "m1-4", "m1-5"], "the new disk, without the dead one")
        self.until(lambda: self.seats() == ["m1-1", "m1-3", "m1-4"], "three members again")

        self.power_off(served)
        moved = self.disks("w", "x", "y", "z")
        for former, path in zip((four, three, two, one), moved, strict=True):
            os.rename(former, path)
        shutil.rmtree(self.environment["XDG_CONFIG_HOME"])
        self.serve(2, moved)
        self.assert_whole(traffic, 2)
        self.assertIn(b"traffic/object-0", self.run_dfs("ls").stdout)  # the new home is logged in


class MoreTests(TrafficCase):
    def test_room_after_restart(self):
        """The first message waits for a disk that starts late, and does not take it for full."""
        disks = self.disks("one", "two", "three")
        self.assertEqual(self.serve(1, disks).stop(), 0)
        served = self.start(["--address", self.address(1), "--any-folder", "--processes", "5", *disks])
        self.until(lambda: "disks-3" in served.family().values(), "the process of the last disk")
        late = served.pid_of("disks-3")
        os.kill(late, signal.SIGSTOP)
        try:
            for _ in range(3):  # meanwhile `dfs serve` sees the gateway too
                self.until(lambda: self.status().get("gateways"), "the gateway")
        finally:
            os.kill(late, signal.SIGCONT)
        self.assertRegex(self.serving(served).out, r"room +[1-9]")

    def test_machines(self):
        """Two machines join and get members; the first may then be off, come back elsewhere, and be retired."""
        first = self.serve(1, self.disks("a1", "a2", "a3"))
        traffic = self.traffic(1)
        anna = self.document("user", "add", "anna", "--allow", "traffic/:all")["login"]
        anna_home = {"XDG_CONFIG_HOME": os.path.join(self.folder, "anna")}
        self.assertEqual(self.run_dfs("login", data=anna.encode(), **anna_home).returncode, 0)
        watcher_home = {"XDG_CONFIG_HOME": os.path.join(self.folder, "watcher")}
        self.assertEqual(self.run_dfs("login", data=anna.encode(), **watcher_home).returncode, 0)
        line = self.dfs("invite").strip()
        self.serve(2, self.disks("b1", "b2"), "--join", line)
        again = self.run_dfs("serve", "--address", self.address(3), "--join", line, *self.disks("c1"))
        self.assertEqual((again.returncode, os.path.exists(self.disks("c1")[0])), (7, False), again.stderr)
        self.serve(3, self.disks("c1", "c2"), "--join", self.dfs("invite").strip())
        self.until(lambda: self.seats() == ["m1-1", "m2-1", "m3-1"], "a member on each machine")
        self.until(lambda: self.document("whatif", "--lose", "m1")["files_lost"] == 0, "spread copies")
        self.assertEqual(self.run_dfs("ls", "traffic/", **anna_home).returncode, 0)
        self.assertEqual(self.run_dfs("status", **watcher_home).returncode, 0)

        for flags, state in ((("--for", "1m"), "maintenance"), (("--off",), "alive")):
            nodes = self.document("node", "maintenance", "m3", *flags)["nodes"]
            self.assertEqual([(node["name"], node["state"]) for node in nodes], [("m3-1", state), ("m3-2", state)])

        self.power_off(first)
        self.assert_whole(traffic, 2)
        for home in (anna_home, watcher_home):  # each login has followed the members
            self.assertEqual(self.run_dfs("ls", "traffic/", **home).returncode, 0)

        first = self.serve(4, self.disks("a1", "a2", "a3"))
        self.dir = self.disks("b1")[0]
        moved = f"{self.address(4)}:"
        self.until(lambda: any(each["address"].startswith(moved) for each in self.status()["meta"]), "the new address")
        self.dfs("retire", "m1")
        self.assertEqual(first.process.wait(60), 0, first.errors)
        self.assertEqual(self.disk_names(), ["m2-1", "m2-2", "m3-1", "m3-2"])
        self.until(lambda: len(self.seats()) == 3, "three members")
        self.assertFalse(Path(self.disks("a1")[0], "cluster.key").exists())
        self.assert_whole(traffic, 3)

    def test_witness(self):
        """Two machines and a witness: each loses power in turn, and uploads and reads go on."""
        (folder,) = self.disks("w")
        for words in ([], ["--join", "x", *self.disks("more")]):
            self.assertEqual(self.run_dfs("serve", "--witness", folder, *words).returncode, 2)

        def serve(host, *flags):
            return (
                self.serve(3, [folder], *flags, "--witness")
                if host == 3
                else self.serve(host, self.disks(str(host)), *flags)
            )

        running = {1: serve(1)}
        for host in (2, 3):
            running[host] = serve(host, "--join", self.dfs("invite").strip())
        self.assertIn("witness m3 votes", running[3].out)
        self.assertIn(b"m3 is a witness", self.run_dfs("retire", "m3").stderr)
        traffic = self.traffic(1)

        for host, other in ((3, 1), (1, 2), (2, 1)):
            self.until(lambda: self.status()["health"]["survives"]["without_pause"]["machines"], "a spare machine")
            self.power_off(running[host])
            self.assert_whole(traffic, other)
            if host != 2:
                running[host] = serve(host)
        self.assertFalse(Path(folder, CHUNKS).exists())

    def test_all_machines_move(self):
        """When every machine has a new address, each is told once where the other is."""
        first = self.serve(1, self.disks("a"))
        second = self.serve(2, self.disks("b"), "--join", self.dfs("invite").strip())
        self.until(lambda: len(self.seats()) == 2, "two members")
        traffic = self.traffic(2)
        self.power_off(first)
        self.power_off(second)
        first = self.start(["--address", self.address(3), "--meta", f"{self.address(4)}:7002", *self.disks("a")])
        self.serve(4, self.disks("b"), "--meta", f"{self.address(3)}:7001")
        self.serving(first)
        self.assert_whole(traffic, 3)

    def test_survivor(self):
        """With two of three members lost, one command goes on with users and properties; the lost ones do no harm."""
        disks = one, two, three, _ = self.disks("one", "two", "three", "four")
        served = self.serve(1, disks)
        anna = self.document("user", "add", "anna", "--allow", "notes/:all")
        url = f"http://{self.address(1)}:9000"
        self.s3(url).create_bucket(Bucket="notes")
        self.s3(url, anna).put_object(Bucket="notes", Key="a", Body=b"text", Metadata={"colour": "red"})
        refused = self.run_dfs("serve", "--recover", *disks)
        self.assertEqual((refused.returncode, b"needs no recovery" in refused.stderr), (2, True), refused.stderr)
        self.power_off(served)
        for disk in (one, two):
            os.rename(disk, f"{disk}-lost")
        served = self.start(["--address", self.address(1), "--any-folder", *disks])
        self.until(lambda: f"dfs serve --recover {one}" in served.errors, "the advice")

        done = self.run_dfs("serve", "--recover", *disks)
        self.assertEqual((done.returncode, b"may be missing" in done.stderr), (0, True), done.stderr)
        self.dir = three
        self.serving(served)
        self.assertEqual(self.s3(url, anna).get_object(Bucket="notes", Key="a")["Metadata"], {"colour": "red"})
        self.s3(url, anna).put_object(Bucket="notes", Key="b", Body=b"later")

        for disk in (one, two):
            os.rename(f"{disk}-lost", disk)
        self.until(lambda: len(self.seats()) == 3, "three members")
        old = f"meta discard {one}/metadata.before-recovery"
        self.until(lambda: old in (shown := self.dfs("status")) and "Nothing needs you" in shown, "the old folders")
        self.assertEqual(self.run_dfs("meta", "discard", f"{three}/metadata").returncode, 3)
        self.assertIn("is erased", self.dfs(*old.split()))
        self.assertFalse(os.path.exists(f"{one}/metadata.before-recovery"))
        self.assertEqual(self.dfs("cat", "notes/b"), "later")

    def test_two_recoveries(self):
        """Each of two disks was once the survivor.  When both are back, status shows the fork and its commands."""
        disks = self.disks("one", "two")
        self.serve(1, disks).stop()
        for survivor, lost in (disks, disks[::-1]):
            os.rename(lost, f"{lost}-lost")
            served = self.serve(1, [survivor], "--recover")
            self.assertIn("last wrote there at", served.errors)
            self.dir = survivor
            self.dfs("put", "--replication", "1", "-", f"only-on-{Path(survivor).name}", data=b"text")
            served.stop()
            os.rename(f"{lost}-lost", lost)
        self.serve(1, disks)
        aside = f"{disks[0]}/metadata.before-recovery"
        self.until(lambda: f"--from {aside}" in self.run_dfs("status", "--dir", self.dir).stdout.decode(), "the fork")
        self.assertEqual(self.dfs("ls").split(), ["only-on-two"])
        done = self.run_dfs("serve", "--recover", "--from", f"{disks[1]}/metadata", *disks)
        self.assertIn(b"1 under their names, and 0 under lost+found/", done.stderr)
        self.assertEqual(self.dfs("ls").split(), ["only-on-one", "only-on-two"])
        self.assertEqual(self.dfs("cat", "only-on-one"), "text")

    def test_lost_machine_returns(self):
        """A machine that had the majority and was given up follows the survivor when it returns after all."""
        first = self.serve(1, self.disks("a1", "a2"))
        second = self.serve(2, self.disks("b1", "b2"), "--join", self.dfs("invite").strip())
        self.until(lambda: len(self.seats()) == 3, "three members")
        self.power_off(first)
        second.stop()
        self.serve(2, self.disks("b1", "b2"), "--recover")
        self.dfs("put", "-", "later", data=b"after the recovery")
        self.serve(1, self.disks("a1", "a2"))
        self.assertEqual(self.dfs("cat", "later"), "after the recovery")
        self.until(lambda: len(self.seats()) == 3, "three members")

    def test_https_and_rotation(self):
        """The authority that `login --s3` gives is trusted for HTTPS; a killed server and a new key change nothing."""
        disks = self.disks("one", "two")
        served = self.serve(1, disks)
        url = f"https://{self.address(1)}:9443"
        self.s3(url, verify=self.document("login", "--s3", data=b"")["authority"]).create_bucket(Bucket="notes")
        os.kill(served.pid_of("gateway"), signal.SIGKILL)
        self.dfs("key", "rotate")
        self.dfs("key", "retire")
        self.until(lambda: len({Path(disk, "cluster.key").read_text() for disk in disks}) == 1, "the key on both")
        self.assertIn("gateway is started again", served.errors)
        served.stop()
        self.serve(1, disks[::-1])
        client = self.s3(url, verify=self.document("login", "--s3", data=b"")["authority"])
        self.assertEqual([each["Name"] for each in client.list_buckets()["Buckets"]], ["notes"])

    def test_pinned_certificate(self):
        """HTTPS shows the same certificate after a restart."""
        shown = set()
        for _ in range(2):
            served = self.serve(1, self.disks("one"))
            shown.add(ssl.get_server_certificate((self.address(1), 9443)))
            served.stop()
        self.assertEqual(len(shown), 1)

    def test_without_memfd(self):
        """It serves HTTPS on a Python that lacks os.memfd_create, as conda-forge's does."""
        Path(self.folder, "sitecustomize.py").write_text("import os\ndel os.memfd_create\n")
        words = ["--address", self.address(1), "--any-folder", *self.disks("one")]
        self.serving(self.start(words, before=["env"], PYTHONPATH=self.folder))
        ssl.get_server_certificate((self.address(1), 9443))

    def test_ready(self):
        """The first 200 of the health address comes after the environment's key and buckets, at a later start too."""
        for name in ("first", "second"):
            keys = {"access_key_id": f"{name}-key", "secret_access_key": f"{name} secret"}
            s3, buckets = self.s3(f"http://{self.address(1)}:9000", keys), [f"{name}-{n}" for n in range(40)]
            served = self.start(
                ["--address", self.address(1), "--any-folder", *self.disks("one")],
                DFS_ACCESS_KEY=f"{name}-key", DFS_SECRET_KEY=f"{name} secret", DFS_BUCKETS=",".join(buckets),
            )  # fmt: skip
            self.until(lambda: is_ready(self.address(1), 9000), "the first 200")
            s3.put_object(Bucket=buckets[-1], Key="a", Body=b"text")
            served.stop()

    def test_in_place_of_minio(self):
        """MinIO's variables and health checks work, its data is left alone, and buckets are served by host name."""
        host, (old,) = self.address(1), self.disks("old")
        Path(old, ".minio.sys").mkdir(parents=True)
        refused = self.start(["--address", host, old])
        self.until(lambda: "nothing was changed" in refused.errors, "the refusal")
        self.assertIn("dfs import", refused.errors)
        self.assertEqual(os.listdir(old), [".minio.sys"])
        self.dir = os.path.join(old, ".dfs")
        served = self.start(
            ["--address", host, self.dir],
            MINIO_ROOT_USER="root", MINIO_ROOT_PASSWORD="root secret", MINIO_KMS_SECRET_KEY="kms secret",
            MINIO_DEFAULT_BUCKETS="media:download; backups", MINIO_DOMAIN="example.test,s3.example.test",
        )  # fmt: skip

        def get(name, path):
            with (
                contextlib.closing(HTTPConnection(host, 9000, timeout=30)) as connection,
                contextlib.suppress(ConnectionRefusedError),
            ):
                connection.request("GET", path, headers={"Host": f"{name}:9000", "Origin": "http://app.test"})
                answer = connection.getresponse()
                return answer.status, answer.read(), answer.getheader("Access-Control-Allow-Origin")
            return 0, b"", None

        self.until(lambda: get(host, "/minio/health/live")[0] == 200, "the first 200")
        s3 = self.s3(f"http://{host}:9000", {"access_key_id": "root", "secret_access_key": "root secret"})
        for bucket in ("backups", "media"):
            s3.put_object(Bucket=bucket, Key="a", Body=b"picture")
        for name, path in (
            ("media.s3.example.test", "/a"),
            ("media.example.test", "/a"),
            ("s3.example.test", "/media/a"),
        ):
            self.assertEqual(get(name, path), (200, b"picture", "http://app.test"))
        self.assertEqual(get("backups.example.test", "/a")[0], 403)
        shown = x509.load_pem_x509_certificate(ssl.get_server_certificate((host, 9443)).encode())
        names = shown.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        self.assertIn(x509.DNSName("*.s3.example.test"), names)
        if shutil.which("curl"):
            check = [ROOT / "tools" / "container-mc.sh", "ready", "local"]
            subprocess.run(check, env=self.environment | {"DFS_ADDRESS": host}, check=True, capture_output=True)
        self.assertIn("no page", self.dfs("cors", "media", "--off"))
        self.assertIn(
            "if tagged a=b and larger", self.dfs("expire", "media", "--after=1d", "--tag=a=b", "--larger-than=1")
        )
        served.stop()
        self.assertEqual(served.errors.count("not used: MINIO_KMS_SECRET_KEY\n"), 1)
        self.assertNotIn(" secret", served.errors)

    def test_retired_disk_has_no_key(self):
        """When `dfs retire` calls a disk safe to unplug, the keys are gone from it and it can be unmounted."""
        disks = self.drives("one", "two", "three", "four")
        self.serve(1, disks[:3]).stop()
        self.serve(1, disks)
        self.dir = disks[1]
        self.assertIn("safe to unplug", self.dfs("retire", disks[0]))
        self.assertEqual([name for name in os.listdir(disks[0]) if name.startswith(("cluster.key", "admin."))], [])
        subprocess.run(["umount", disks[0]], check=True)

    def test_neighbours(self):
        """Servers that fail leave their process without a trace and get their own, and their neighbours go on."""
        disks = one, *_ = self.disks("one", "two", "three", "four")
        served = self.serve(1, disks, "--processes", "2", "--verbose")
        self.assertEqual(sorted(served.family().values())[:2], ["dfs supervisor", "gateway"])
        self.assertEqual(len(served.family()), 4)
        storage, traffic = served.pid_of("storage"), self.traffic(1)
        for name in ("chunks", "metadata"):
            os.rename(f"{one}/{name}", f"{one}/{name}-old")
            shutil.copytree(f"{one}/{name}-old", f"{one}/{name}")
        self.until(lambda: {"m1-1", "m1-1.m1"} <= set(served.family().values()), "their own processes")
        self.assertEqual([path for path in served.open_files("storage") if path.startswith(one)], [])
        self.assertEqual(served.pid_of("storage"), storage)
        self.assertEqual(set(re.findall(r"(\S+) is started again", served.errors)), {"m1-1", "m1-1.m1"})
        self.assertEqual(re.findall(r"(\S+): m1-2 holds", served.errors), ["m1-2"])
        self.assert_whole(traffic, 1)

        for number in (signal.SIGKILL, signal.SIGSTOP):
            os.kill(served.pid_of("storage"), number)
            if number == signal.SIGKILL:
                self.until(lambda: "m1-4 is started again: it was killed" in served.errors, "the restart")
                self.until(lambda: len(self.seats()) == 3, "three members")
                self.assert_whole(traffic, 1)
        traffic.stop()
        family = served.family()
        self.assertEqual(served.stop(), 0, served.errors)
        self.until(lambda: not any(map(is_running, family)), "the end of all processes")

    def test_stuck_thread(self):
        """A server that hangs in a call to its disk delays neither the start nor the stop of its neighbours."""
        disks = *_, four = self.disks("one", "two", "three", "four")
        self.serve(1, disks).stop()
        Path(four, "chunks", "founding").unlink()
        os.mkfifo(Path(four, "chunks", "founding"))  # whoever opens it for reading waits for a writer
        served = self.start(["--address", self.address(1), "--processes", "1", *disks])
        self.until(lambda: len(self.seats()) == 3, "three members")
        self.dfs("put", "-", "a", data=b"while a disk hangs")
        self.assertEqual(len(served.family()), 3)
        self.assertIn(f"{four}/chunks/lock", served.open_files("servers"))
        self.assertEqual(served.stop(), 0, served.errors)

    def test_stopped_while_it_starts(self):
        """At each step of the start of the real command, SIGTERM ends it with 0 and without a traceback."""
        for step in range(8):
            one, two, three = self.disks(*(f"{step}-{number}" for number in range(3)))
            words = ["serve", "--address", self.address(1), "--any-folder", one, two, three]
            out, errors = Path(self.folder, "out"), Path(self.folder, "errors")
            with out.open("wb") as stdout, errors.open("wb") as stderr:
                command = [sys.executable, "-m", "dfs.cli.entry", *words]
                process = subprocess.Popen(command, env=self.environment, stdout=stdout, stderr=stderr)
            self.addCleanup(end, process)
            served = Served(process, out, errors)
            what, has_come = list(steps_of_start(served, one, two).items())[step]
            self.until(has_come, what)
            self.assertEqual(served.stop(), 0, f"{what}: {served.errors}")
            self.assertNotIn("Traceback", served.errors, what)

    def test_only_invitations_join(self):
        """No ordinary login gets the cluster's key, and no login at all from servers that `dfs serve` did not start."""
        self.serve(1, self.disks("one"))
        self.assertEqual(self.python(JOIN, self.document("user", "add", "boss", "--admin")["login"]), "refused\n")
        (self.dir,) = self.disks("by-hand")
        self.up(1, 1)
        self.assertIn("takes no invitations", self.dfs("invite", code=2))
        invited = self.document("user", "add", "invitation.1", "--admin")["login"]
        self.assertEqual(self.python(JOIN, invited), "refused\n")
