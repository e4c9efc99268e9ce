"""A cluster set up as doc/by-hand.md says: metadata on hosts 1 to 3, chunks on 1 to 4, the client on 5."""

import filecmp
import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from bench.lab.network import Network, address
from dfs.cli.cluster.processes import TWISTD
from dfs.test.harness import Cluster, wait

MIB = 1 << 20
META = (1, 2, 3)
CHUNK = (1, 2, 3, 4)
CLIENT = 5
NEAR = (1, 2, CLIENT)
FAR = (3, 4)
TRANSFER = """
import sys
from dfs.client import blocking
with blocking.connect() as fs:
    getattr(fs, sys.argv[1])(*sys.argv[2:])
"""
STEP_TIMEOUT = 300.0  # seconds for any step


def wait_until(condition: Callable[[], object], interval: float = 0.5) -> None:
    wait(condition, str(condition), STEP_TIMEOUT, interval)


class LinkCluster(Cluster):
    """A cluster on the hosts of the laboratory.  Its uploads and downloads carry the file that :meth:`make_file`
    made."""

    command_timeout = STEP_TIMEOUT

    def build(self) -> None:
        self.network = Network(Path(self.folder), self._exits)
        self.file = Path(self.folder, "file")
        self.dfs_program = [*self.network.on(CLIENT), *self.dfs_program]
        meta = {f"meta-{host}": f"{address(host)}:7000" for host in META}
        self.environment["DFS_META"] = ",".join(meta.values())
        self.run_dfs("init", "--key-file", "key").check_returncode()
        for host in META:
            self._serve(host, "meta", "--listen", "tcp:7000", "--peers", ",".join(map("=".join, meta.items())))
        for host in CHUNK:
            self._serve(host, "chunk", "--listen", "tcp:7100", "--advertise", f"{address(host)}:7100")
        self.run_dfs("login", "--key-file", "key").check_returncode()
        wait_until(lambda: self.run_dfs("status").stdout.count(b"alive") >= len(CHUNK))

    def _serve(self, host: int, kind: str, *flags: str) -> None:
        name = f"{kind}-{host}"
        words = f"-n --pidfile= dfs-{kind} --key-file key --data {name} --node-id {name}".split()
        with Path(self.folder, f"{name}.log").open("w") as log:
            self.spawn([*self.network.on(host), sys.executable, "-c", TWISTD, *words, *flags], stdout=log, stderr=log)

    def logs(self) -> str:
        return "".join(path.read_text() for path in Path(self.folder).glob("*.log"))

    def leading_host(self) -> int:
        return int(json.loads(self.run_dfs("status", "--json").stdout)["leader"].removeprefix("meta-"))

    def make_file(self, size: int) -> None:
        with self.file.open("wb") as file:
            file.writelines(os.urandom(min(MIB, size - offset)) for offset in range(0, size, MIB))
            os.fsync(file)

    def _transfer(self, *argv: str) -> subprocess.Popen[bytes]:
        command = [*self.network.on(CLIENT), sys.executable, "-c", TRANSFER, *argv]
        return self.spawn(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def upload(self, name: str) -> None:
        """Upload the test file under this name."""
        self.ends(self._transfer("upload", "file", name))

    def download(self, name: str) -> None:
        """Download a file.  Raises AssertionError unless its bytes are those of the test file."""
        self.ends(self._transfer("download", name, "copy"))
        if not filecmp.cmp(self.file, copy := Path(self.folder, "copy"), shallow=False):
            raise AssertionError(f"{name} came back with other bytes")
        copy.unlink()


@contextmanager
def laboratory() -> Iterator[LinkCluster]:
    """Provide a new cluster on a network without faults.  Raises NotPermitted."""
    with LinkCluster() as cluster:
        cluster.build()
        yield cluster
