"""MinIO at its defaults, with which it syncs before it answers."""

from collections.abc import Sequence

from bench.sides.side import PRIVATE, Side
from dfs.test.harness import free_ports


class Minio(Side):
    """Runs MinIO for a comparison.  Its processes share one address, and differ in their ports.  Several processes need
    :func:`enter_own_network`.
    """

    name = "MinIO"

    def __init__(self, machines: Sequence[int], program: str, folder: str = "") -> None:
        super().__init__(machines, folder)
        self._program = program
        self._ports = free_ports(len(machines))
        self.port = self._ports[0]
        if len(machines) > 1:
            self.hosts = [PRIVATE] * len(machines)
        self.cluster.environment |= {
            "MINIO_ROOT_USER": self.keys[0],
            "MINIO_ROOT_PASSWORD": self.keys[1],
            "MINIO_UPDATE": "off",
            "MINIO_CALLHOME_ENABLE": "off",
            "MINIO_BROWSER": "off",  # its console would listen on all addresses
            "MINIO_CI_CD": "1",  # it takes folders of the system disk then, as `dfs serve --any-folder` does
        }

    def start(self, is_new: bool) -> None:
        addresses = [f"{self.hosts[0]}:{port}" for port in self._ports]
        disks = [f"http://{address}{disk}" for address, own in zip(addresses, self.disks, strict=True) for disk in own]
        for at, address in enumerate(addresses):
            words = ["server", "--quiet", "--address", address, *(disks if len(addresses) > 1 else self.disks[0])]
            self.spawn(f"m{at}", self._program, *words)
