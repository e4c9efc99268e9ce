"""SeaweedFS: a master, three volume servers, a filer, three copies; files by HTTP to the filer.

It acknowledges before its disks are synced, and the volume servers' replicas are written by the first one.
"""

from __future__ import annotations

import http.client
import json
import os
import subprocess

from bench.peers.install import program
from bench.peers.processes import Peer, free_ports, listens, wait

BUFFER = 1 << 20
GRPC = 10_000


class SeaweedFS(Peer):
    """Use with ``with``."""

    name = "SeaweedFS"

    def begin(self) -> None:
        run = self.processes
        weed = (program("weed"), f"-logdir={run.folder}")  # else they stay in /tmp
        # gRPC ports are given: by default they lie 10,000 above, which may be out of range.  Its own client finds the
        # filer's there only.
        ports = free_ports(8)
        master, self._filer = ports[0], self._port_of_filer()
        common = ["-ip=127.0.0.1", "-ip.bind=127.0.0.1"]
        run.start(
            "master",
            [*weed, "master", *common, f"-port={master}", f"-port.grpc={ports[1]}", f"-mdir={run.path('master')}",
             "-defaultReplication=002", "-volumeSizeLimitMB=4096", "-telemetry=false"],
        )  # fmt: skip
        wait(lambda: listens(master), "the master of SeaweedFS")
        address = f"127.0.0.1:{master}.{ports[1]}"
        for number in range(3):
            port, grpc = ports[2 + 2 * number : 4 + 2 * number]
            run.start(
                f"volume-{number}",
                [*weed, "volume", *common, f"-port={port}", f"-port.grpc={grpc}", f"-dir={run.path(f'v{number}')}",
                 f"-mserver={address}", "-max=20", "-dataCenter=dc", "-rack=r"],
            )  # fmt: skip
            wait(lambda port=port: listens(port), "a volume server of SeaweedFS")  # type: ignore[misc]
        run.start(
            "filer",
            [*weed, "filer", *common, f"-port={self._filer}", f"-port.grpc={self._filer + GRPC}", f"-master={address}",
             f"-defaultStoreDir={run.path('filer')}", "-maxMB=4"],
        )  # fmt: skip
        wait(lambda: listens(self._filer), "the filer of SeaweedFS")
        wait(self._takes_files, "SeaweedFS")

    def end(self) -> None:
        """Each of its servers would take ten seconds to stop in order, and their data are dropped anyway."""
        self.processes.kill_all()
        super().end()

    def start_s3(self, access_key: str, secret: str) -> str:
        """Its S3 gateway, with one user; the URL."""
        run, (port, grpc) = self.processes, free_ports(2)
        user = {"name": "bench", "credentials": [{"accessKey": access_key, "secretKey": secret}], "actions": ["Admin"]}
        with open(os.path.join(run.folder, "s3.json"), "w") as file:
            json.dump({"identities": [user]}, file)
        run.start(
            "s3",
            [program("weed"), f"-logdir={run.folder}", "s3", "-ip.bind=127.0.0.1", f"-port={port}", "-port.iceberg=0",
             "-port.lance=0", f"-port.grpc={grpc}", f"-filer=127.0.0.1:{self._filer}", f"-config={file.name}",
             f"-localSocket={run.folder}/s3.sock"],
        )  # fmt: skip
        wait(lambda: listens(port), "the S3 gateway of SeaweedFS")
        return f"http://127.0.0.1:{port}"

    def _port_of_filer(self) -> int:
        """One that is free, as is the one that lies GRPC above."""
        while True:
            (port,) = free_ports(1)
            if port + GRPC < 1 << 16 and not listens(port + GRPC):
                return port

    def _takes_files(self) -> bool:
        try:
            self.put_bytes("/ready", b"ready")
        except OSError:
            return False
        return True

    def connect(self) -> http.client.HTTPConnection:
        """One kept-alive connection to the filer."""
        return http.client.HTTPConnection("127.0.0.1", self._filer, timeout=120)

    def put_bytes(self, path: str, body: bytes, connection: http.client.HTTPConnection | None = None) -> None:
        """Raises OSError."""
        used = connection or self.connect()
        used.request("PUT", path, body, {"Content-Length": str(len(body))})
        answer = used.getresponse()
        answer.read()
        if answer.status >= 300:
            raise OSError(f"SeaweedFS answered {answer.status}")

    def get_bytes(self, path: str, connection: http.client.HTTPConnection) -> bytes:
        """Raises OSError."""
        connection.request("GET", path)
        answer = connection.getresponse()
        body = answer.read()
        if answer.status >= 300:
            raise OSError(f"SeaweedFS answered {answer.status}")
        return body

    def up_synced(self, source: str, number: int) -> None:
        """The same, with each chunk on disk before it is acknowledged."""
        self.up(source, number, "?fsync=true")

    def copy(self, source: str, number: int) -> None:
        """By its own client, which sends several chunks at once, straight to the volume servers."""
        folder = f"http://127.0.0.1:{self._filer}/copied/{number}/"
        run = self.processes
        subprocess.run(
            [program("weed"), f"-logdir={run.folder}", "filer.copy", source, folder], check=True, capture_output=True
        )
        renamed = f"/bench/{number}?mv.from=/copied/{number}/{os.path.basename(source)}"
        connection = self.connect()
        connection.request("POST", renamed)
        answer = connection.getresponse()
        answer.read()
        if answer.status >= 300:
            raise OSError(f"SeaweedFS answered {answer.status}")

    def up(self, source: str, number: int, options: str = "") -> None:
        """A file, streamed."""
        connection = self.connect()
        with open(source, "rb", buffering=0) as file:
            size = os.fstat(file.fileno()).st_size
            connection.blocksize = BUFFER
            connection.request("PUT", f"/bench/{number}{options}", file, {"Content-Length": str(size)})
            answer = connection.getresponse()
            answer.read()
        if answer.status >= 300:
            raise OSError(f"SeaweedFS answered {answer.status}")

    def down(self, number: int, out: str) -> None:
        """The file into ``out``."""
        connection = self.connect()
        connection.request("GET", f"/bench/{number}")
        answer = connection.getresponse()
        buffer = bytearray(BUFFER)
        with open(out, "wb", buffering=0) as file:
            while count := answer.readinto(buffer):
                file.write(memoryview(buffer)[:count])

    def forget(self, number: int) -> None:
        """Remove a file."""
        connection = self.connect()
        connection.request("DELETE", f"/bench/{number}")
        connection.getresponse().read()
