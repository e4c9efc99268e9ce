"""SeaweedFS with three copies, told to sync.  It keeps one copy on a volume server, so each disk gets one."""

import json
import os
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from bench.sides.side import BUCKET, Side, installed
from dfs.test.harness import listens
from dfs.test.harness.processes import kill_all

# Not the usual ports: it names sockets in /tmp after them, and would replace those of another SeaweedFS.  They depend
# on the process, so that several benchmarks can run at once.
FIRST_PORT = 20_000 + os.getpid() % 300 * 8
MASTER, FILER, S3, VOLUME = range(FIRST_PORT, FIRST_PORT + 4)
GRPC = 10_000  # above each
COPIES = 3
VOLUMES = 3  # of a new bucket


class SeaweedFS(Side):
    """Runs SeaweedFS for a comparison.  The first process also has the master, the filer and the S3 gateway.  Needs
    :func:`enter_own_network`.
    """

    name = "SeaweedFS"
    port = S3

    def __init__(self, disks: int = 3) -> None:
        self._weed = (installed("weed"), "-logtostderr")
        super().__init__((disks,))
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
            "server", *self._weed, "server", *place, f"-dir={first}", "-volume.max=100", "-master.telemetry=false",
            "-master.defaultReplication=002", "-filer", f"-filer.localSocket={first}/filer.sock",
            "-s3", f"-s3.port={self.port}", "-s3.port.iceberg=0", f"-s3.config={first}/s3.json",
            f"-s3.localSocket={first}/s3.sock",
            "-master.peers=none",  # or each start waits for an election
            f"-master.port={MASTER}", f"-filer.port={FILER}", f"-volume.port={VOLUME}",
        )  # fmt: skip
        for port, disk in enumerate(others, VOLUME + 1):
            words = [*place, master, f"-port={port}", f"-dir={disk}", "-max=100"]
            self.spawn(f"volume-{port}", *self._weed, "volume", *words)
        self.until(lambda: listens(self.port, host))
        if is_new:
            self.shell("fs.configure -locationPrefix=/ -fsync -apply")
        self.until(lambda: self._volume_servers() == len(self.disks[0]))

    def _volume_servers(self) -> int:
        """Return how many volume servers the master knows."""
        with closing(HTTPConnection(self.hosts[0], MASTER, timeout=30)) as connection:
            connection.request("GET", "/dir/status")
            return connection.getresponse().read().count(b'"Url"')

    def stop(self) -> None:
        """Kill SeaweedFS, which has handed its writes to the kernel.  An orderly stop waits for half a minute."""
        kill_all(*self.running)
        self.running.clear()

    def shell(self, *commands: str) -> str:
        """Run commands of `weed shell`, and return their output."""
        return self.run(*self._weed, "shell", f"-master={self.hosts[0]}:{MASTER}", data="\n".join([*commands, ""]))

    def begin(self) -> None:
        """Start SeaweedFS, and wait until the bucket has its volumes.  A new master needs about 15 s for a bucket's
        three volumes.  A mount that writes before that gets EIO.
        """
        super().begin()
        self.wait_for("PUT", f"{BUCKET}/first")
        self.until(lambda: self.copies_of_volumes(BUCKET) >= COPIES * VOLUMES)

    def copies_of_volumes(self, bucket: str) -> int:
        return sum(len(list(Path(disk).glob(f"{bucket}_*.dat"))) for disk in self.disks[0])

    def mount_command(self, folder: str) -> list[str]:
        filer = [f"-filer={self.hosts[0]}:{FILER}", f"-filer.path=/buckets/{BUCKET}"]
        local = [f"-dir={folder}", f"-cacheDir={self.path(f'{folder}-cache')}", f"-localSocket={folder}.sock"]
        return [*self._weed, "mount", *filer, *local]
