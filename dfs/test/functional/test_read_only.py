"""`dfs serve --read-only` on real processes."""

import hashlib
import json
import os
import shutil
import subprocess
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from botocore.exceptions import ClientError

from dfs.gateway.console.routes import API
from dfs.test.functional.cluster import TIMEOUT
from dfs.test.functional.served import ServeCase, Served

REFUSAL = "nothing can be changed, because the disks are served with `dfs serve --read-only`"
FILES = {"box/small": b"small", "box/large": os.urandom(3 << 20)}


def picture(*folders: str) -> dict[Path, tuple[int, int, bytes]]:
    """Of each file and folder: its times of change, and the hash of its bytes."""
    found = {}
    for path in (each for folder in folders for each in (Path(folder), *Path(folder).rglob("*"))):
        digest = hashlib.sha256(path.read_bytes()).digest() if path.is_file() else b""
        found[path] = path.stat().st_mtime_ns, path.stat().st_ctime_ns, digest
    return found


class ReadOnlyTests(ServeCase):
    def look(self, *words: str) -> tuple[Served, dict[str, str]]:
        """Returns the environment that leads to it, too."""
        served = self.start(["--read-only", "--json", "--address", self.address(2), *words], TMPDIR=self.temporary)
        self.until(lambda: served.out.rstrip().endswith("}") or served.process.poll() is not None, "the start")
        self.assertIsNone(served.process.poll(), served.errors)
        start = json.loads(served.out)
        self.assertRegex(start["state"], r"read-only, in their state of \d{4}-.* All files can be read")
        return served, {"DFS_LOGIN": start["login"]}

    def upload_in_console(self, there: dict[str, str]) -> str:
        """Returns the answer."""
        url, ticket = json.loads(self.run_dfs("console", "--json", **there).stdout)["url"].split("/_console/#login=")
        with closing(HTTPConnection(url.removeprefix("http://"), timeout=TIMEOUT)) as connection:
            connection.request("POST", f"{API}login", json.dumps({"ticket": ticket}), {"X-Dfs-Token": ""})
            answer = connection.getresponse()
            cookie, token = answer.headers["Set-Cookie"].partition(";")[0], json.load(answer)["token"]
            connection.request("PUT", f"{API}file?name=box/new", b"x", {"Cookie": cookie, "X-Dfs-Token": token})
            return connection.getresponse().read().decode()

    def end(self, served: Served) -> None:
        self.assertEqual((served.stop(), os.listdir(self.temporary)), (0, []))
        self.assertNotIn("Traceback", served.errors)

    def test_story(self) -> None:
        """Beside the running cluster, and then one encrypted disk of three alone, also on a read-only mount.  The files
        can be read, changes are refused, and no byte changes on the disk or in the machine's memory."""
        disks, (self.temporary, key, mount) = self.disks("a", "b", "c"), self.disks("tmp", "disk.key", "mount")
        os.mkdir(self.temporary)
        self.run_dfs("disk-key", "create", key)
        original = self.serve(1, disks, "--disk-key-file", key)
        self.until(lambda: len(self.seats()) == 3, "three members")
        self.dfs("redundancy", "/", "3")
        for name, data in FILES.items():
            self.dfs("put", "-", name, data=data)
        self.until(lambda: self.run_dfs("fsck").returncode == 0, "three copies")

        served, there = self.look("--disk-key-file", key, *disks[:2])
        self.assertEqual(os.stat(os.path.dirname(there["DFS_LOGIN"])).st_mode & 0o777, 0o700)
        self.dfs("put", "-", "box/later", data=b"later")
        self.assertEqual(self.run_dfs("cat", "box/later", **there).returncode, 3)
        status = json.loads(self.run_dfs("status", "--json", **there).stdout)
        self.assertNotIn(self.address(1), [each["address"].rpartition(":")[0] for each in status["chunk_servers"]])
        s3 = self.s3(f"http://{self.address(2)}:9000")
        self.assertEqual(s3.get_object(Bucket="box", Key="large")["Body"].read(), FILES["box/large"])
        self.assertIn(REFUSAL, str(self.assertRaises(ClientError, s3.put_object, Bucket="box", Key="new", Body=b"x")))
        for words in (("put", key, "box/new"), ("rm", "box/small"), ("user", "add", "eve", "--allow", "box/:read")):
            self.assertIn(REFUSAL, self.run_dfs(*words, **there).stderr.decode())
        self.assertIn(REFUSAL[1:].replace("`", '"'), self.upload_in_console(there))
        self.end(served)
        self.assertEqual((len(self.seats()), original.stop()), (3, 0))

        Path(disks[2], "chunks", "identity").write_bytes(b"it is not mended")
        watched = [*disks, self.environment["XDG_CONFIG_HOME"], self.environment["DFS_STATE"]]
        before = picture(*watched)
        os.mkdir(mount)
        is_mounted = not subprocess.run(["mount", "--bind", "-r", disks[2], mount], check=False).returncode
        self.addCleanup(subprocess.run, ["umount", "--lazy", "--quiet", mount], check=False)
        for disk in (disks[2], mount)[: 1 + is_mounted]:
            served, there = self.look("--disk-key-file", key, disk)
            for name, data in FILES.items():
                self.assertEqual(self.run_dfs("cat", name, **there).stdout, data)
            self.end(served)
        self.assertEqual(picture(*watched), before)

        shutil.rmtree(Path(disks[0], "metadata"))
        for words, code, reason in ((["--recover"], 2, "does not go with"), ([], 3, "none of these disks has")):
            words = ["serve", "--read-only", "--address", self.address(2), "--disk-key-file", key, *words, disks[0]]
            refused = self.run_dfs(*words, TMPDIR=self.temporary)
            self.assertEqual((refused.returncode, os.listdir(self.temporary)), (code, []))
            self.assertIn(reason, refused.stderr.decode())
