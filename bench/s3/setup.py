"""Where the clients are, and a cluster with a gateway for HTTP and HTTPS."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import NamedTemporaryFile

from attrs import frozen

from bench.local import LocalCluster
from bench.peers.processes import Processes, free_ports, listens, wait
from dfs.cli.cluster.processes import TWISTD
from dfs.gateway.certificate import self_signed
from dfs.gateway.test.clients import client_environment
from dfs.gateway.test.clients.installed import programs as programs


@frozen
class Served:
    """``keys``: the access key and the secret of admin."""

    cluster: LocalCluster
    pid: int
    http: str
    https: str
    certificate: str
    keys: tuple[str, str]

    def environment(self, url: str) -> dict[str, str]:
        return client_environment(url, self.keys, self.cluster.folder, self.certificate)


@contextmanager
def _disk_key(is_wanted: bool) -> Iterator[dict[str, str]]:
    """The settings for a cluster with a new disk key, or without one."""
    with NamedTemporaryFile("w") as file:
        print(os.urandom(32).hex(), file=file, flush=True)
        yield {"DFS_DISK_KEY_FILE": file.name} if is_wanted else {}


@contextmanager
def served(encrypted: bool = False) -> Iterator[Served]:
    """One metadata server, three chunk servers and a gateway.  Raises RuntimeError if the gateway logs a traceback.

    :param encrypted: the disks are encrypted, and the gateway answers SSE-S3.
    """
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind
    with _disk_key(encrypted) as settings, LocalCluster(1, 3, settings) as cluster, Processes("gateway") as run:
        if encrypted:
            cluster.dfs("protect", "--at-rest")
        http, https = free_ports(2)
        pid_file = Path(run.folder, "pid")
        certificate, _ = self_signed(run.folder, ["127.0.0.1"])
        run.start(
            "gateway",
            [sys.executable, "-c", TWISTD, "-n", f"--pidfile={pid_file}", "dfs-s3", f"--meta={cluster.meta()}",
             f"--key-file={cluster.dir}/cluster.key", f"--data={run.folder}",
             f"--listen=tcp:{http}:interface=127.0.0.1", f"--https=tcp:{https}:interface=127.0.0.1"],
        )  # fmt: skip
        keys = cluster.dfs("login", "--s3")
        wait(lambda: listens(https), "the gateway")
        yield Served(
            cluster,
            int(pid_file.read_text()),
            f"http://127.0.0.1:{http}",
            f"https://127.0.0.1:{https}",
            certificate,
            (keys["access_key_id"], keys["secret_access_key"]),
        )
        if "Traceback" in (log := Path(run.folder, "gateway.out").read_text()):
            raise RuntimeError(f"the gateway's log has a traceback:\n{log[log.index('Traceback') :][:4000]}")
