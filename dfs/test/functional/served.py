"""`dfs serve` on real processes, driven as a user would: by the command, by signals, and by an S3 client."""

from __future__ import annotations

import json
import os
import random
import subprocess
import threading
from collections.abc import Sequence
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from dfs.test.functional.cluster import TIMEOUT, RealClusterCase, end
from dfs.test.functional.command import in_place


class Served:
    """One running `dfs serve`."""

    def __init__(self, process: subprocess.Popen[bytes], out: Path, errors: Path) -> None:
        self.process, self._out, self._errors = process, out, errors

    @property
    def out(self) -> str:
        return self._out.read_text()

    @property
    def errors(self) -> str:
        return self._errors.read_text()

    def family(self) -> dict[int, str]:
        """The names of all its processes, by pid."""
        found, waiting = {}, [self.process.pid]
        while waiting:
            pid = waiting.pop()
            with suppress(OSError):
                found[pid] = Path(f"/proc/{pid}/comm").read_text().strip()
                waiting += map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())
        return found

    def pid_of(self, name: str) -> int:
        (pid,) = (pid for pid, each in self.family().items() if each == name)
        return pid

    def open_files(self, name: str) -> list[str]:
        """What the descriptors of the process with this name refer to."""
        found = []
        for link in Path(f"/proc/{self.pid_of(name)}/fd").iterdir():
            with suppress(FileNotFoundError):
                found.append(os.readlink(link))
        return found

    def stop(self) -> int:
        self.process.terminate()
        return self.process.wait(TIMEOUT)


class ServeCase(RealClusterCase):
    """Each test has addresses of its own in 127.0.0.0/8, so the usual ports are free."""

    def setUp(self) -> None:
        super().setUp()
        draw = random.Random()
        self.network = f"127.{draw.randrange(1, 255)}.{draw.randrange(256)}"
        self.served: list[Served] = []

    def address(self, host: int) -> str:
        return f"{self.network}.{host}"

    def disks(self, *names: str) -> list[str]:
        return [os.path.join(self.folder, name) for name in names]

    def drives(self, *names: str, size: str = "1g") -> list[str]:
        """Folders that are file systems of their own, in memory."""
        for path in self.disks(*names):
            os.makedirs(path, exist_ok=True)
            mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", path], check=False)
            if mounted.returncode:
                self.skipTest("it mounts file systems: run it as root, or under `unshare -rm`")
            self.addCleanup(subprocess.run, ["umount", "--lazy", "--quiet", path], check=False)
        return self.disks(*names)

    def start(self, words: Sequence[str], before: Sequence[str] = (), **changes: str) -> Served:
        """Start `dfs serve` with these words.

        :param before: a command that runs it, such as `ip netns exec`.
        """
        out, errors = (Path(self.folder, f"serve-{len(self.served)}.{stream}") for stream in ("out", "err"))
        environment = {**self.environment, **changes}
        with out.open("wb") as stdout, errors.open("wb") as stderr:
            process = subprocess.Popen(
                [*before, *self.command("serve", *words)],
                preexec_fn=None if before else in_place(("serve", *words), environment),
                env=environment,
                cwd=self.folder,
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
            )
        self.addCleanup(end, process)
        self.served.append(Served(process, out, errors))
        return self.served[-1]

    def serving(self, served: Served) -> Served:
        """Wait for its first message."""
        self.until(lambda: "Files have" in served.out or served.process.poll() is not None, "the first message")
        self.assertIsNone(served.process.poll(), served.errors)
        return served

    def serve(self, host: int, disks: Sequence[str], *flags: str, **changes: str) -> Served:
        """Serve plain folders as disks, and wait until that works."""
        self.dir = disks[0]
        words = ["--address", self.address(host), "--name", f"m{host}", "--any-folder", *flags, *disks]
        return self.serving(self.start(words, **changes))

    def power_off(self, served: Served) -> None:
        """SIGKILL to `dfs serve` alone ends all its servers."""
        family = served.family()
        served.process.kill()
        served.process.wait()
        self.until(lambda: not any(map(is_running, family)), "the end of all servers")

    def status(self) -> dict[str, Any]:
        """The status, or an empty one while no member answers."""
        done = self.run_dfs("status", "--json", "--dir", self.dir)
        return json.loads(done.stdout) if done.returncode == 0 else {"meta": [], "chunk_servers": [], "leader": None}

    def seats(self) -> list[str]:
        """The disks of the members, if all of them vote and answer."""
        members = self.status()["meta"]
        is_whole = all(member["role"] in ("leader", "follower") for member in members)
        return sorted(member["name"].rpartition(".")[0] for member in members) if is_whole else []

    def disk_names(self) -> list[str]:
        return [server["name"] for server in self.status()["chunk_servers"]]

    def s3(self, url: str, keys: dict[str, str] | None = None, send_timeout: float = 2, **options: Any) -> Any:
        """:param send_timeout: botocore uses it for connecting and for each send."""
        import boto3
        from botocore.config import Config

        keys = keys or self.document("login", "--s3", data=b"")
        return boto3.session.Session().client(
            "s3",
            endpoint_url=url,
            aws_access_key_id=keys["access_key_id"],
            aws_secret_access_key=keys["secret_access_key"],
            region_name="us-east-1",
            config=Config(retries={"max_attempts": 0}, connect_timeout=send_timeout, read_timeout=40, proxies={}),
            **options,
        )

    def situation(self) -> str:
        return "\n".join([super().situation(), *(served.errors for served in self.served)])


def is_running(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def is_ready(host: str, port: int) -> bool:
    """Whether a gateway's health address answers 200."""
    with suppress(OSError), closing(HTTPConnection(host, port, timeout=TIMEOUT)) as connection:
        connection.request("GET", "/minio/health/ready")
        return connection.getresponse().status == 200
    return False


def content(name: str) -> bytes:
    """Of the object with this name: some are small, some have several blocks."""
    draw = random.Random(name)
    return draw.randbytes(draw.choice([100, 5000, 300_000]))


class Traffic:
    """An S3 client that writes new objects and reads earlier ones until it is stopped.

    :ivar client: may be replaced while it runs.
    :ivar stored: the names whose upload was acknowledged.
    :ivar wrong: objects that were read with other bytes, or were said not to exist.
    """

    BUCKET = "traffic"

    def __init__(self, client: Any, pause: float) -> None:
        self.client, self._pause = client, pause
        self.stored: list[str] = []
        self.wrong: list[str] = []
        self.refused = 0
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run)
        client.create_bucket(Bucket=self.BUCKET)
        self._thread.start()

    def _run(self) -> None:
        from botocore.exceptions import BotoCoreError, ClientError

        draw = random.Random(1)
        while not self._stopping.wait(self._pause):
            name = f"object-{len(self.stored)}-{self.refused}"
            try:
                self.client.put_object(Bucket=self.BUCKET, Key=name, Body=content(name))
                self.stored.append(name)
                self.verify(draw.choice(self.stored))
            except (BotoCoreError, ClientError):
                self.refused += 1

    def verify(self, name: str) -> None:
        try:
            if self.client.get_object(Bucket=self.BUCKET, Key=name)["Body"].read() != content(name):
                self.wrong.append(f"{name} has other bytes")
        except self.client.exceptions.NoSuchKey:
            self.wrong.append(f"{name} is missing")

    def stop(self) -> None:
        self._stopping.set()
        self._thread.join()
