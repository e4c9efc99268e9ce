"""A real cluster for a test: the `dfs` command and twistd processes, nothing simulated.

The tests drive it as a user would, by the command and by signals; they wait by
asking until the answer is there, and no length of a pause decides anything.  To
start a cluster takes seconds, so each test does on one cluster all that can be
done there one after the other.
"""

import json
import os
import sys
from collections.abc import Callable
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from dfs.test.harness import Cluster
from dfs.test.harness.processes import TIMEOUT, WAIT_TIMEOUT, end

__all__ = ["WAIT_TIMEOUT", "QUICK", "TIMEOUT", "RealClusterCase", "end"]

QUICK = {
    "DFS_DEAD_AFTER": "4",
    "DFS_MACHINE_WAIT": "8",
    "DFS_SUSPECT_AFTER": "2",
    "DFS_HEARTBEAT_INTERVAL": "0.3",
    "DFS_READ_GRACE": "0",  # what is deleted gives its space back at once
}
COMPARE = """
import json, sys
from dfs.client import blocking
with blocking.connect(sys.argv[1]) as fs:
    for name, path in json.loads(sys.argv[2]).items():
        with open(path, "rb") as file:
            if fs.read(name) != file.read():
                print(name, "differs from", path)
"""


class RealClusterCase(SynchronousTestCase, Cluster):
    """Each test has a folder, and stops what it started whatever happens."""

    def setUp(self) -> None:
        Cluster.__init__(self)  # not earlier: trial also makes cases that it never runs
        self.environment |= QUICK

    def at_end(self, function: Callable[..., object], *arguments: Any, **options: Any) -> None:
        self.addCleanup(function, *arguments, **options)

    def python(self, script: str, *arguments: str) -> str:
        """Run a script that uses the package, in an interpreter of its own as users do; what it printed."""
        done = self.execute(["env", sys.executable, "-c", script, *arguments])
        self.assertEqual(done.returncode, 0, done.stderr.decode())
        return done.stdout.decode()

    # ---- files -----------------------------------------------------------------------------

    def local(self, name: str, size: int) -> str:
        """A new local file of random bytes."""
        path = os.path.join(self.folder, name)
        with open(path, "wb") as file:
            file.write(os.urandom(size))
        return path

    def upload(self, path: str, name: str, *options: str) -> dict[str, Any]:
        found: dict[str, Any] = self.document("upload", "--file", path, "--name", name, *options)
        return found

    def assert_same(self, name: str, path: str) -> None:
        """Download and compare."""
        out = os.path.join(self.folder, "compared")
        self.dfs("download", "--name", name, "--out", out, "--force")
        with open(out, "rb") as fetched, open(path, "rb") as original:
            self.assertTrue(fetched.read() == original.read(), f"{name} differs from {path}")

    def assert_all_same(self, paths: dict[str, str]) -> None:
        """Read files through the Python API and compare each with a local one; ``paths`` by name."""
        done = self.execute([sys.executable, "-c", COMPARE, self.meta_addresses(), json.dumps(paths)])
        self.assertEqual((done.returncode, done.stdout), (0, b""), done.stderr.decode())

    def states(self) -> dict[str, str]:
        """Of the chunk servers, by name, as metadata sees them."""
        return {each["name"]: each["state"] for each in self.document("status")["chunk_servers"]}

    def live_copies(self, name: str) -> list[int]:
        """Of each chunk."""
        chunks = self.document("stat", "--name", name)["chunks"]
        return [sum(replica["state"] == "alive" for replica in chunk["replicas"]) for chunk in chunks]

    def schemes(self, name: str) -> set[str]:
        """Of a file's chunks; "3" stands for copies."""
        return {chunk.get("scheme", "3") for chunk in self.document("stat", "--name", name)["chunks"]}

    def chunk_files(self, node: str) -> list[str]:
        """Paths of the replicas on a node's disk."""
        found = []
        for root, _, names in os.walk(os.path.join(self.dir, node, "data")):
            found += [os.path.join(root, name) for name in names if name.endswith(".chunk")]
        return sorted(found)
