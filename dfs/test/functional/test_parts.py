"""Appends, copies and multipart uploads on real processes, while the leader is killed."""


from dfs.test.functional.cluster import RealClusterCase

SCRIPT = """
import os, signal, sys
from concurrent.futures import ThreadPoolExecutor
from dfs.client import Properties, Source, blocking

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

with blocking.connect(sys.argv[1]) as fs, ThreadPoolExecutor(4) as pool:
    fs.upload(b"0123456789", "digits")
    fs.upload(b"", "count")
    kept = fs.copy("digits", "kept").file_id
    upload = fs.multipart.begin("parts")
    parts, *_ = pool.map(lambda work: [work(n) for n in range(30)], (send, append, count, restore))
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
