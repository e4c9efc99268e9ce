"""SeaweedFS with three copies, told to sync.  It keeps one copy on a volume server, so each disk gets one."""

from __future__ import annotations

import json
from pathlib import Path

from bench.sides.side import BUCKET, Side, installed
from dfs.test.harness import listens

# Not the usual ports: it names sockets in /tmp after them, and would replace those of another SeaweedFS.
MASTER, FILER, S3, VOLUME = range(21330, 21334)
GRPC = 10_000  # above each


class SeaweedFS(Side):
    """Runs SeaweedFS for a comparison.  The first process also has the master, the filer and the S3 gateway.  Needs
    :func:`enter_own_network`.
    """

    name = "SeaweedFS"
    port = S3

    def __init__(self) -> None:
        self._weed = (installed("weed"), "-logtostderr")
        super().__init__((3,))
        self.hosts = ["127.0.0.1"]
        self.cluster.environment["TMPDIR"] = self.cluster.folder
        for kind, port in (("master", MASTER), ("filer", FILER), ("s3", S3), ("volume", VOLUME)):
            self.cluster.at_end(Path(f"/tmp/seaweedfs-{kind}-grpc-{port + GRPC}.sock").unlink, missing_ok=True)

    def start(self, is_new: bool) -> None:
        first, *others = self.disks[0]
        host = self.hosts[0]
        credentials = [{"accessKey": self.keys[0], "secretKey": self.keys[1]}]
        users = [{"name": "bench", "credentials": credentials, "actions": ["Admin"]}]
        Path(first, "s3.json").write_text(json.dumps({"identities": users}))
        place = [f"-ip={host}", f"-ip.bind={host}", "-dataCenter=dc", "-rack=r"]
        master = f"-master={host}:{MASTER}"
        self.spawn(
            "server", *self._weed, "server", *place, f"-dir={first}", "-volume.max=30", "-master.telemetry=false",
            "-master.defaultReplication=002", "-filer", f"-filer.localSocket={first}/filer.sock",
            "-s3", f"-s3.port={self.port}", "-s3.port.iceberg=0", f"-s3.config={first}/s3.json",
            f"-s3.localSocket={first}/s3.sock",
            f"-master.port={MASTER}", f"-filer.port={FILER}", f"-volume.port={VOLUME}",
        )  # fmt: skip
        for port, disk in enumerate(others, VOLUME + 1):
            words = [*place, master, f"-port={port}", f"-dir={disk}", "-max=30"]
            self.spawn(f"volume-{port}", *self._weed, "volume", *words)
        self.until(lambda: listens(self.port))
        self.run(*self._weed, "shell", master, data="fs.configure -locationPrefix=/ -fsync -apply\n")

    def begin(self) -> None:
        """Start SeaweedFS, and wait until the bucket has its volumes.  A new master needs about 15 s for a bucket's
        three volumes.  A mount that writes before that gets EIO.
        """
        super().begin()
        self.wait_for("PUT", f"{BUCKET}/first")
        self.until(lambda: all(len(list(Path(disk).glob(f"{BUCKET}_*.dat"))) >= 3 for disk in self.disks[0]))

    def mount_command(self, folder: str) -> list[str]:
        filer = [f"-filer={self.hosts[0]}:{FILER}", f"-filer.path=/buckets/{BUCKET}"]
        local = [f"-dir={folder}", f"-cacheDir={self.path(f'{folder}-cache')}", f"-localSocket={folder}.sock"]
        return [*self._weed, "mount", *filer, *local]
