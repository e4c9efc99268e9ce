"""Garage with three copies, told to sync data and metadata.  It keeps one copy on a node, so each disk gets a node."""

import os
from functools import partial
from pathlib import Path

from bench.sides.side import Side, installed
from dfs.gateway.s3.auth.signature import REGION

CONFIG = """
metadata_dir = "{disk}/meta"
data_dir = "{disk}/data"
metadata_fsync = true
data_fsync = true
replication_factor = 3
rpc_bind_addr = "{host}:3901"
rpc_public_addr = "{host}:3901"
rpc_bind_outgoing = true
rpc_secret = "{secret}"
[s3_api]
api_bind_addr = "{host}:{port}"
s3_region = "{region}"
"""


class Garage(Side):
    """Runs Garage for a comparison.  Needs :func:`enter_own_network`."""

    name = "Garage"
    keys = ("GK" + "0" * 24, "0" * 64)

    def __init__(self) -> None:
        self._program = installed("garage")
        super().__init__((1, 1, 1))
        self.cluster.environment["RUST_LOG"] = "warn"  # or it logs each request

    def start(self, is_new: bool) -> None:
        secret = os.urandom(32).hex()
        for at, (host, (disk,)) in enumerate(zip(self.hosts, self.disks, strict=True)):
            # Garage holds a short write back until the last one is acknowledged, which the kernel delays by 40 ms.
            self.run("ip", "route", "add", "local", host, "dev", "lo", "table", "local", "quickack", "1")
            config = CONFIG.format(disk=disk, host=host, secret=secret, port=self.port, region=REGION)
            Path(self.cluster.folder, f"m{at}.toml").write_text(config)
            self.spawn(f"m{at}", self._program, "-c", f"m{at}.toml", "server")
            self.until(partial(self._answers, at))
            node = self._ask(at, "node", "id", "--quiet").strip()
            if at:
                self._ask(0, "node", "connect", node)
            self._ask(0, "layout", "assign", "--zone", f"m{at}", "--capacity", "100G", node.partition("@")[0])
        self._ask(0, "layout", "apply", "--version", "1")
        self._ask(0, "key", "import", "--yes", *self.keys)
        self._ask(0, "key", "allow", "--create-bucket", self.keys[0])

    def _ask(self, node: int, *argv: str) -> str:
        return self.run(self._program, "-c", f"m{node}.toml", *argv)

    def _answers(self, node: int) -> bool:
        return self.succeeds(self._program, "-c", f"m{node}.toml", "status")
