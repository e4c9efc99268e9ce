"""A cluster with a gateway for HTTP and HTTPS."""

from collections.abc import Iterator
from contextlib import contextmanager

from attrs import frozen

from dfs.gateway.test.clients import client_environment
from dfs.test.harness import ServeCluster


@frozen
class Served:
    """A running cluster with the URLs of its gateway.  ``keys`` are the access key and the secret of admin."""

    cluster: ServeCluster
    http: str
    https: str
    certificate: str
    keys: tuple[str, str]

    def environment(self, url: str) -> dict[str, str]:
        return client_environment(url, self.keys, self.cluster.folder, self.certificate)


@contextmanager
def served(encrypted: bool = False) -> Iterator[Served]:
    """Run `dfs serve` on three disks during the block.  Raises RuntimeError if it logs a traceback.

    :param encrypted: the disks are encrypted, and the gateway answers SSE-S3.
    """
    with ServeCluster() as cluster:
        flags = ["--disk-key-file", "disk.key"] if encrypted else []
        if encrypted:
            cluster.run_dfs("disk-key", "create", "disk.key").check_returncode()
        machine = cluster.serve_new(3, *flags, DFS_READ_GRACE="0")
        if encrypted:
            cluster.dfs("protect", "--at-rest")
        authority = cluster.document("login", "--s3", data=b"")["authority"]
        https = f"https://{cluster.address(1)}:9443"
        yield Served(cluster, cluster.gateway_url, https, authority, cluster.admin_keys())
        if "Traceback" in (log := machine.errors):
            raise RuntimeError(f"the log has a traceback:\n{log[log.index('Traceback') :][:4000]}")
