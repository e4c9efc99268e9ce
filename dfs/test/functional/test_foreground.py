"""The command of the container, on real processes."""

from __future__ import annotations

import json
import random
from pathlib import Path

from dfs.cli.cluster.config import free_ports
from dfs.test.functional.cluster import RealClusterCase


class ForegroundTests(RealClusterCase):
    def test_run(self) -> None:
        """It serves at the given address, starts a killed server again, and stops all on SIGTERM."""
        _, *words, _ = json.loads((Path(__file__).parents[3] / "Dockerfile").read_text().partition("\nCMD ")[2])
        address = f"127.0.0.1:{free_ports(1, random.Random())[0]}"
        process = self.begin(*words, address)
        self.assertIn(b"3 chunk servers run", process.stdout.readline())
        self.assertEqual(self.document("cluster", "status")["gateway"]["url"], f"http://{address}")
        self.kill("meta-1")
        self.dfs("put", self.local("a", 10), "--meta", self.nodes()["meta-1"]["address"])
        process.terminate()
        self.ends(process)
        self.assertEqual(set(self.pids().values()), {None})
