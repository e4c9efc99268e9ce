"""The clients' installation in .build/doors, and a cluster with a gateway for HTTP and HTTPS."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from attrs import frozen

from bench.local import LocalCluster
from bench.peers.processes import Processes, free_ports, listens, wait
from dfs.cli.cluster.processes import TWISTD
from dfs.gateway.test.clients import client_environment
from dfs.gateway.test.clients.installed import programs as programs

ROOT = Path(__file__).parents[2]
PACKAGES = {  # apart, since awscli and s3fs want different versions of botocore
    "commands": "awscli boto3 s3cmd pytest PyYAML munch gevent isodate requests pytz httplib2 lxml",
    "frames": "s3fs pandas pyarrow duckdb==1.5.5 duckdb-extension-httpfs==1.5.5",
}


def installed(name: str) -> Path:
    """The bin folder of one of PACKAGES, installed at its first use."""
    folder = ROOT / ".build" / "doors" / name
    if not (folder / "installed").exists():
        print(f"installing {PACKAGES[name]}", flush=True)
        subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder], check=True)
        pip = [sys.executable, "-m", "pip", "--python", str(folder / "bin" / "python")]
        subprocess.run([*pip, "install", "-q", *PACKAGES[name].split()], check=True)
        (folder / "installed").touch()
    return folder / "bin"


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
def served() -> Iterator[Served]:
    """One metadata server, three chunk servers and a gateway.  Raises RuntimeError if the gateway logs a traceback."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind
    with LocalCluster(1, 3) as cluster, Processes("gateway") as run:
        http, https = free_ports(2)
        pid_file = Path(run.folder, "pid")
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
            os.path.join(run.folder, "certificate.pem"),
            (keys["access_key_id"], keys["secret_access_key"]),
        )
        if "Traceback" in (log := Path(run.folder, "gateway.out").read_text()):
            raise RuntimeError(f"the gateway's log has a traceback:\n{log[log.index('Traceback') :][:4000]}")
