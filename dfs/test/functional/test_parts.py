"""Files are changed, read and synced on real processes, while the leader is killed."""

import contextlib
import os
import signal
from pathlib import Path
from subprocess import PIPE

from dfs.client.errors import PreconditionFailed
from dfs.client.sync.run import Sync
from dfs.test.functional.cluster import RealClusterCase

SCRIPT = """
import os, signal, sys
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier
from dfs.client import Properties, Source, blocking
from dfs.client.errors import QuotaExceeded

def repeat(work):
    for n in range(30):
        if n in (7, 20):  # the kill comes between these, for every kind of work
            together.wait()
        yield work(n)

def append(n):
    fs.upload(b"%d," % n, "log", append=True)

def send(n):
    if n == 8:
        os.kill(int(sys.argv[2]), signal.SIGKILL)
    return fs.multipart.upload_part(upload, n + 1, b"%d," % n)

def count(n):
    version = fs.stat("count").file_id
    fs.compose(["count", Source("digits", offset=n % 10, length=1)], "count", if_version=version)

def restore(n):
    fs.set_properties("kept", Properties(mode=n))
    fs.restore(fs.delete("kept", if_version=kept).file_id)

def folders(n):
    fs.folders.make(f"top/{n}")
    assert [each.name for each in fs.level("top/")] == [f"top/{n}/"]
    fs.folders.set_quota("top", n)
    try:
        fs.upload(bytes(n + 1), "top/too large")
    except QuotaExceeded:
        pass
    assert [(each.files, each.bytes, each.quota) for each in fs.folders.usage("top/")] == [(1, 0, n)]
    fs.folders.remove(f"top/{n}")

def read(n):
    assert fs.read("digits", n % 10, 1) == b"%d" % (n % 10)

works = send, append, count, restore, folders, read
together = Barrier(len(works), timeout=60)
with blocking.connect(sys.argv[1]) as fs, ThreadPoolExecutor(len(works)) as pool:
    fs.upload(b"0123456789", "digits")
    fs.upload(b"", "count")
    kept = fs.copy("digits", "kept").file_id
    upload = fs.multipart.begin("parts")
    parts, *_ = pool.map(lambda work: list(repeat(work)), works)
    assert fs.multipart.parts(upload) == parts
    fs.multipart.complete(upload, parts)
    assert fs.stat("kept").properties.mode == 29

blocking.connect(sys.argv[1]).__enter__().copy("digits", "never closed")
"""


class PartsTests(RealClusterCase):
    def test_leader_killed(self):
        """Each change takes effect exactly once; and the command joins files and copies ranges."""
        self.up(chunks=3, DFS_TRASH="1h")
        meta = ",".join(node["address"] for node in self.nodes().values() if node["kind"] == "meta")
        self.python(SCRIPT, meta, str(self.pids()[self.leader()]))
        self.dfs("compose", "--offset", "2", "--length", "3", "kept", "range")
        self.dfs("compose", "range", "[clp]*", "all")
        numbers = "".join(f"{number}," for number in range(30))
        self.assertEqual(self.dfs("cat", "all"), "234" + "0123456789" * 3 + numbers * 2)
        self.dfs("compose", "log", "all", code=4)
        self.dfs("compose", "--length", "11", "kept", "long", code=1)
        found, errors = self.begin("rebuild", "--dry-run", "--json").communicate(timeout=60)  # exit 1 with old versions
        for name in ("never closed", "all", "parts", "log"):
            self.assertIn(f'"recovered", "name": "{name}"', found.decode(), errors)
        self.heal()
        self.commands_go_on()

    def commands_go_on(self):
        """Each command has begun and is held by its pipe, when `sync` kills the leader after its first file."""
        half = b"x" + bytes(8 << 20)
        for name in ("replaced", "deleted"):
            self.dfs("put", "--chunk-size", "512KiB", "-", name, data=half)
        tail = self.begin("tail", "-f", "-c", "1", "log")
        head = self.begin("head", "-c", "1000000", "deleted", "digits")
        cat = self.begin("cat", "replaced")
        for process, first in ((tail, b","), (head, b"==> deleted <==\nx"), (cat, b"x")):
            self.assertEqual(b"".join(os.read(process.stdout.fileno(), 1) for _ in first), first)
        self.dfs("rm", "deleted")
        self.dfs("put", "--force", "-", "replaced", data=b"new")
        version = str(self.document("stat", "replaced")["file_id"])
        puts = [self.begin("put", "--if-match", version, "-", "replaced", stdin=PIPE) for _ in range(2)]
        for put in puts:
            put.stdin.write(half)

        self.sync_and_kill(self.leader())

        self.dfs("append", "-", "log", data=b"more\n")
        self.assertEqual(tail.stdout.readline(), b"more\n")
        self.assertTrue(self.ends(head) == "\0" * 999_999 + "\n==> digits <==\n0123456789")
        self.assertTrue(self.ends(cat).encode() == half[1:])
        errors = [put.communicate(half, timeout=60)[1] for put in puts]
        self.assertEqual([put.returncode for put in puts], [0, PreconditionFailed.exit_code], errors)
        self.dfs("get", "replaced", "image")
        image = Path(self.folder, "image")
        self.assertTrue(image.read_bytes() == half * 2)
        self.assertLess(image.stat().st_blocks * 512, 2 << 20)
        taken = []
        for path in self.chunk_files("chunk-1"):
            with contextlib.suppress(FileNotFoundError):  # the replicas of the refused put are being deleted
                taken.append(os.stat(path).st_blocks * 512)
        self.assertLess(sum(taken), 2 << 20)

    def sync_and_kill(self, leader):
        os.mkdir(os.path.join(self.folder, "tree"))
        paths = {f"tree/{n}": self.local(f"tree/{n}", 100_000 if n < 3 else n) for n in range(100)}
        self.dfs("cp", "digits", "tree/stale")
        victims, ended = [self.pids()[leader]], Sync._ended

        def kill_once(*arguments):
            if victims:
                os.kill(victims.pop(), signal.SIGKILL)
            ended(*arguments)

        self.patch(Sync, "_ended", kill_once)  # commands are forks of this process
        sums = self.document("sync", "tree", "dfs:tree", "--delete")
        self.assertEqual((sums["files"], sums["deleted"]), (100, 1))
        self.assertNotEqual(self.leader(), leader)
        self.assert_all_same(paths)
