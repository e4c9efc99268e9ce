"""`dfs cluster run`, on real processes."""

from __future__ import annotations

import random
from pathlib import Path

from dfs.cli.cluster.config import free_ports
from dfs.runtime.local_cluster import is_free
from dfs.test.functional.cluster import RealClusterCase


class ForegroundTests(RealClusterCase):
    def test_run(self) -> None:
        """It serves at the given address, starts a killed server again, and stops all on SIGTERM."""
        words = ("cluster", "run", "-m", "1", "-s", "3", "--gateway")
        address = f"127.0.0.1:{free_ports(1, random.Random())[0]}"
        process = self.begin(*words, address)
        self.assertIn(b"3 chunk servers run", process.stdout.readline())
        self.assertEqual(self.document("cluster", "status")["gateway"]["url"], f"http://{address}")
        self.kill("meta-1")
        self.dfs("put", self.local("a", 10), "--meta", self.nodes()["meta-1"]["address"])
        process.terminate()
        self.ends(process)
        self.assertEqual(set(self.pids().values()), {None})

    def test_one_cannot_start(self) -> None:
        """A chunk server that cannot start keeps no other server down: `up` starts them and fails, `run` serves."""
        printed = self.dfs("cluster", "up", "-m", "1", "-s", "3")
        url = self.document("cluster", "status")["gateway"]["url"]
        self.assertIn(f"AWS_ENDPOINT_URL={url}", printed)
        self.dfs("cluster", "down")
        self.assertTrue(is_free(int(url.rpartition(":")[2])))
        for name in ("identity", "identity.copy"):
            Path(self.dir, "chunk-2", "data", name).write_bytes(b"")
        self.assertIn("chunk-2 did not start", self.dfs("cluster", "up", code=1))
        self.assertIsNotNone(self.document("cluster", "status")["gateway"]["pid"])
        self.dfs("cluster", "down")
        process = self.begin("cluster", "run")
        self.assertIn(b"2 chunk servers run", process.stdout.readline())
        self.assertIsNotNone(self.document("cluster", "status")["gateway"]["pid"])
        self.dfs("put", self.local("a", 10))
        process.terminate()
        self.assertIn(b"chunk-2 did not start", process.communicate()[1])
        self.assertEqual(process.returncode, 0)
