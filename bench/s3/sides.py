"""The two sides of bench.s3.minio: `dfs serve` and MinIO at their defaults, on the loopback interface."""

from __future__ import annotations

import hmac
import json
import os
import re
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from random import Random
from typing import Any

from bench.peers.processes import Peer, free_ports, wait
from dfs.gateway.s3.auth.signature import REGION, moment_of, presign
from dfs.serve.members import VOTERS

MAIN = "import sys; from dfs.cli.entry import main; sys.exit(main())"
BUCKET = "bench"
PRIVATE = "10.77.0.1"  # exists only in the namespace of enter_own_network


def enter_own_network(module: str) -> None:
    """Start this program again in a network namespace that has only loopback, with PRIVATE as a further address.  In a
    container, a MinIO of several processes does not start on 127.0.0.0/8."""
    if "BENCH_OWN_NETWORK" not in os.environ:
        setup = f'ip link set lo up && ip address add {PRIVATE}/32 dev lo && BENCH_OWN_NETWORK=1 exec "$@"'
        unshare = ["unshare", "--net", *(["--map-root-user"] if os.geteuid() else [])]
        os.execvp("unshare", [*unshare, "sh", "-c", setup, "sh", sys.executable, "-m", module, *sys.argv[1:]])


class Side(Peer):
    """A running S3 service with the bucket BUCKET.

    :param machines: how many disks each machine has.
    :param folder: for the disks, which are then kept.
    """

    port = 9000
    keys = ("bench", "bench-secret")

    def __init__(self, machines: Sequence[int], folder: str = "") -> None:
        super().__init__(folder)
        draw = Random()
        network = f"127.{draw.randrange(1, 255)}.{draw.randrange(256)}"
        self.hosts = [f"{network}.{number + 1}" for number in range(len(machines))]
        self.disks = [[self.processes.path(f"m{at}-d{n}") for n in range(count)] for at, count in enumerate(machines)]
        self.environment = {"PATH": os.environ["PATH"], "HOME": self.processes.folder}

    @property
    def url(self) -> str:
        return f"http://{self.hosts[0]}:{self.port}"

    def aws_environment(self) -> dict[str, str]:
        """With this an AWS client uses it, and asks no other address."""
        keys = {"AWS_ACCESS_KEY_ID": self.keys[0], "AWS_SECRET_ACCESS_KEY": self.keys[1]}
        return {**keys, "AWS_ENDPOINT_URL": self.url, "AWS_EC2_METADATA_DISABLED": "true", "no_proxy": "*"}

    def start(self, is_new: bool) -> None:
        """Start all machines."""
        raise NotImplementedError

    def begin(self) -> None:
        self.start(is_new=True)
        self.wait_for("PUT", BUCKET)

    def stop(self) -> None:
        for at in range(len(self.hosts)):
            self.processes.stop(f"m{at}")

    def start_again(self) -> None:
        self.start(is_new=False)
        self.wait_for("PUT", f"{BUCKET}/restarted")

    def settle(self) -> None:
        """Wait until it has done the work that it put off while it stored objects."""

    def wait_for(self, method: str, name: str) -> None:
        def succeeds() -> bool:
            connection = HTTPConnection(self.hosts[0], self.port, timeout=30)
            try:
                connection.request(method, self.links(method, [name])[0], b"x" if "/" in name else b"")
                return connection.getresponse().status == 200
            except (OSError, HTTPException):
                return False
            finally:
                connection.close()

        try:
            wait(succeeds, self.name)
        except TimeoutError as error:
            raise TimeoutError(f"{error}:\n{self.processes.log('m0')}") from None

    def links(self, method: str, names: list[str]) -> list[str]:
        """The signed path and query for each name."""
        now, url, key = time.time(), f"http://{self.hosts[0]}:{self.port}", f"AWS4{self.keys[1]}".encode()
        for part in (moment_of(now)[:8], REGION, "s3", "aws4_request"):
            key = hmac.digest(key, part.encode(), "sha256")
        return [presign(method, url, name, self.keys[0], key, now, 3600).removeprefix(url) for name in names]

    def family(self) -> list[int]:
        """The ids of all its processes."""
        found = self.processes.pids()
        for pid in found:
            for children in Path(f"/proc/{pid}/task").glob("*/children"):
                with suppress(OSError):  # the thread has ended
                    found += map(int, children.read_text().split())
        return found

    def cpu(self) -> dict[str, float]:
        """CPU seconds so far, by the name of the process."""
        total: dict[str, float] = Counter()  # type: ignore[assignment]
        for pid in self.family():
            clock = ~pid << 3 | 2  # as clock_getcpuclockid(3) makes it; /proc counts only hundredths of a second
            with suppress(OSError):  # a further gateway has ended
                total[Path(f"/proc/{pid}/comm").read_text().strip()] += time.clock_gettime(clock)
        return total

    def memory(self) -> float:
        """The proportional set size of all its processes, in MiB."""
        texts = (Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in self.family())
        return sum(int(re.findall(r"^Pss: +(\d+)", text, re.MULTILINE)[0]) for text in texts) / 1024

    def forget_files(self) -> None:
        """Drop its files from the kernel's cache."""
        for folder, _, names in os.walk(self.processes.folder):
            for name in names:
                with suppress(OSError), open(os.path.join(folder, name), "rb") as file:  # some come and go
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


class Dfs(Side):
    """It obeys the DFS_ settings of this process, so that one can be tried.

    :param members: of metadata.  `dfs serve` has no flag for fewer than three, because one disk could lose all names.
    """

    name = "dfs"

    def __init__(self, machines: Sequence[int], members: int = VOTERS, folder: str = "") -> None:
        super().__init__(machines, folder)
        self._members = members
        self._serve = [sys.executable, "-c", f"from dfs.serve import members; members.VOTERS = {members}; {MAIN}"]
        if members == VOTERS:
            self._serve[-1] = MAIN

    def start(self, is_new: bool) -> None:
        self.launch(is_new)
        wait(self.is_whole, "every server of dfs")

    def launch(self, is_new: bool = False) -> None:
        """Start all machines, without waiting for their servers."""
        self.environment |= {name: value for name, value in os.environ.items() if name.startswith("DFS_")}
        for at, (host, disks) in enumerate(zip(self.hosts, self.disks, strict=True)):
            join = ["--join", self.command("invite")["invitation"]] if is_new and at else []
            words = ["serve", "--json", "--any-folder", "--address", host, "--name", f"m{at}", *join, *disks]
            self.processes.start(f"m{at}", [*self._serve, *words], self.environment)
            if is_new:
                wait(lambda at=at: '"urls"' in self.processes.log(f"m{at}"), "dfs serve")  # type: ignore[misc]
        if is_new:
            login = self.command("login", "--s3")
            self.keys = login["access_key_id"], login["secret_access_key"]

    def settle(self) -> None:
        if obstacle := self.command("redundancy", "--wait")["obstacle"]:
            raise RuntimeError(f"dfs cannot code its files: {obstacle}")

    def is_whole(self) -> bool:
        """Whether all disks are alive, and the metadata members vote and are on different machines where possible."""
        try:
            status = self.command("status")
        except subprocess.CalledProcessError:
            return False
        voters = [
            each["address"].rpartition(":")[0] for each in status["meta"] if each["role"] in ("leader", "follower")
        ]
        is_spread = len(voters) == len(status["meta"]) == self._members and len(set(voters)) == len(self.hosts)
        return is_spread and sum(each["state"] == "alive" for each in status["chunk_servers"]) == sum(
            map(len, self.disks)
        )

    def command(self, *words: str) -> Any:
        """What `dfs` prints as JSON; a list if that is several lines.  Raises CalledProcessError."""
        command = [sys.executable, "-c", MAIN, *words, "--json", "--dir", self.disks[0][0]]
        lines = subprocess.run(command, env=self.environment, capture_output=True, check=True).stdout.splitlines()
        return json.loads(lines[0]) if len(lines) == 1 else [json.loads(line) for line in lines]


class Minio(Side):
    """Its processes share one address, and differ in their ports.  Several need :func:`enter_own_network`."""

    name = "MinIO"

    def __init__(self, machines: Sequence[int], program: str, folder: str = "") -> None:
        super().__init__(machines, folder)
        self._program, self._ports = program, free_ports(len(machines))
        self.port = self._ports[0]
        if len(machines) > 1:
            self.hosts = [PRIVATE] * len(machines)
        self.environment |= {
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
            self.processes.start(f"m{at}", [self._program, *words], self.environment)
