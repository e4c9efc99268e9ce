"""A cluster with a gateway for HTTP and HTTPS."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from attrs import frozen

from dfs.cli.cluster.processes import TWISTD
from dfs.gateway.certificate import self_signed
from dfs.gateway.test.clients import client_environment
from dfs.test.harness import Cluster, free_ports, listens


@frozen
class Served:
    """``keys``: the access key and the secret of admin."""

    cluster: Cluster
    http: str
    https: str
    certificate: str
    keys: tuple[str, str]

    def environment(self, url: str) -> dict[str, str]:
        return client_environment(url, self.keys, self.cluster.folder, self.certificate)


@contextmanager
def served(encrypted: bool = False) -> Iterator[Served]:
    """One metadata server, three chunk servers and a gateway.  Raises RuntimeError if the gateway logs a traceback.

    :param encrypted: the disks are encrypted, and the gateway answers SSE-S3.
    """
    with Cluster() as cluster:
        if encrypted:
            cluster.run_dfs("disk-key", "create", "disk.key").check_returncode()
            cluster.environment["DFS_DISK_KEY_FILE"] = f"{cluster.folder}/disk.key"
        cluster.up(1, 3, DFS_READ_GRACE="0")
        if encrypted:
            cluster.dfs("protect", "--at-rest")
        http, https = free_ports(2)
        os.mkdir(folder := f"{cluster.folder}/gateway")
        certificate, _ = self_signed(folder, ["127.0.0.1"])
        gateway = cluster.spawn_logged(
            "gateway",
            [sys.executable, "-c", TWISTD, "-n", "--pidfile=", "dfs-s3", f"--meta={cluster.meta_addresses()}",
             f"--key-file={cluster.dir}/cluster.key", f"--data={folder}",
             f"--listen=tcp:{http}:interface=127.0.0.1", f"--https=tcp:{https}:interface=127.0.0.1"],
        )  # fmt: skip
        keys = cluster.document("login", "--s3", data=b"")
        cluster.until(lambda: listens(https), "the gateway")
        yield Served(
            cluster,
            f"http://127.0.0.1:{http}",
            f"https://127.0.0.1:{https}",
            certificate,
            (keys["access_key_id"], keys["secret_access_key"]),
        )
        if "Traceback" in (log := gateway.out + gateway.errors):
            raise RuntimeError(f"the gateway's log has a traceback:\n{log[log.index('Traceback') :][:4000]}")
