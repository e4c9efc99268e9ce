"""Folders from the command and from Python, on real processes."""

import json

from dfs.test.functional.cluster import RealClusterCase

FILL = """
import sys
from dfs.client import blocking
with blocking.connect(sys.argv[1]) as fs:
    fs.each(lambda client, n: client.upload(b"", f"many/{n:05}"), range(3000), 128)
    print([(each.folder, each.files) for each in fs.folders.usage("m")])
"""

KILL_AMID_RENAME = """
import os, sys
from dfs.client import blocking
def kill(progress):
    os.kill(int(sys.argv[2]), 9)
    print(progress.moved, flush=True)
    os._exit(0)
with blocking.connect(sys.argv[1]) as fs:
    fs.folders.rename("many", "moved", progress=kill)
"""


class FolderTests(RealClusterCase):
    def usage(self, *words: str) -> dict[str, tuple[int, int]]:
        lines = map(json.loads, self.dfs("du", "--json", *words).splitlines())
        return {line["folder"]: (line["files"], line["bytes"]) for line in lines}

    def test_folders(self) -> None:
        """A rename ends although its client and the leader die; folders, quotas and expiry outlive the leader."""
        self.up(meta=3, chunks=3)
        meta = ",".join(node["address"] for node in self.nodes().values() if node["kind"] == "meta")
        self.dfs("mkdir", "logs/empty")
        self.dfs("quota", "set", "logs", "1KiB")
        self.dfs("put", self.local("a", 1000), "logs/old/")
        self.assertEqual(self.python(FILL, meta), "[('many/', 3000)]\n")
        self.assertEqual(self.python(KILL_AMID_RENAME, meta, str(self.pids()[self.leader()])), "256\n")
        self.until(lambda: "many/" not in self.usage(), "the end of the rename")
        self.assertEqual(self.usage(), {"logs/": (2, 1000), "moved/": (3000, 0), "": (3002, 1000)})

        self.assertIn("quota", self.dfs("put", "a", "logs/b", code=1))
        self.assertIn("quota", self.dfs("put", "-", "logs/b", data=bytes(100), code=1))
        self.assertEqual(self.dfs("tree", "logs"), "logs/\n|-- empty/\n`-- old/\n    `-- a  1000 B\n")
        self.assertEqual(self.dfs("ls", "logs/empty"), "")
        self.assertEqual(self.usage("logs")["logs/old/"], (1, 1000))
        self.assertIn("not empty", self.dfs("rmdir", "logs", code=4))

        self.dfs("put", "a", "back/00007")
        self.assertIn("moved/00007", self.dfs("mv", "--recursive", "moved", "back", code=4))
        self.assertEqual(self.dfs("ls", "moved"), "moved/00007\n")

        self.assertIn("30d", self.dfs("expire", "logs", "--after", "30", code=2))
        self.assertEqual(self.document("expire", "logs", "--after", "1ms", "--dry-run"), {"files": 1, "bytes": 1000})
        self.dfs("expire", "logs", "--after", "1ms", "--yes")
        self.until(lambda: self.dfs("ls", "logs") == "logs/empty/\n", "the expiry")
        self.assertIn("no file", self.dfs("expire", "logs", "--off"))
        self.dfs("rmdir", "logs/empty")
        self.dfs("ls", "logs", code=3)
