"""`dfs cluster up`, on real processes."""

import random
from pathlib import Path

from dfs.cli.cluster.config import free_ports
from dfs.runtime.local_cluster import is_free
from dfs.test.functional.cluster import RealClusterCase


class UpTests(RealClusterCase):
    def test_one_cannot_start(self) -> None:
        """A chunk server that cannot start keeps no other server down: `up` starts them, and fails."""
        url = f"http://127.0.0.1:{free_ports(1, random.Random())[0]}"
        printed = self.dfs("cluster", "up", "-m", "1", "-s", "3", "--gateway", url.removeprefix("http://"))
        self.assertEqual(self.document("cluster", "status")["gateway"]["url"], url)
        self.assertIn(f"AWS_ENDPOINT_URL={url}", printed)
        self.dfs("cluster", "down")
        self.assertTrue(is_free(int(url.rpartition(":")[2])))
        for name in ("identity", "identity.copy"):
            Path(self.dir, "chunk-2", "data", name).write_bytes(b"")
        self.assertIn("chunk-2 did not start", self.dfs("cluster", "up", code=1))
        self.assertIsNotNone(self.document("cluster", "status")["gateway"]["pid"])
        self.dfs("put", self.local("a", 10))
