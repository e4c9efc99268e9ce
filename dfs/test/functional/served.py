"""`dfs serve` on real processes, driven as a user would: by the command, by signals, and by an S3 client."""

import os
import random
import subprocess
import threading
from contextlib import closing, suppress
from http.client import HTTPConnection
from typing import Any

lazy from botocore.exceptions import BotoCoreError, ClientError

from dfs.test.functional.cluster import RealClusterCase
from dfs.test.harness import ServeCluster
from dfs.test.harness.processes import TIMEOUT, is_running
from dfs.test.harness.processes import Process as Served

__all__ = ["ServeCase", "Served", "Traffic", "content", "is_ready", "is_running"]


class ServeCase(RealClusterCase, ServeCluster):
    """A test with machines of `dfs serve`."""

    def drives(self, *names: str, size: str = "1g") -> list[str]:
        """Folders that are file systems of their own, in memory."""
        for path in self.disks(*names):
            os.makedirs(path, exist_ok=True)
            mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", path], check=False)
            if mounted.returncode:
                self.skipTest("it mounts file systems: run it as root, or under `unshare -rm`")
            self.addCleanup(subprocess.run, ["umount", "--lazy", "--quiet", path], check=False)
        return self.disks(*names)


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
        draw = random.Random(1)
        while not self._stopping.wait(self._pause):
            name = f"object-{len(self.stored)}-{self.refused}"
            try:
                self.client.put_object(Bucket=self.BUCKET, Key=name, Body=content(name))
                self.stored.append(name)
                self.verify(draw.choice(self.stored))
            except BotoCoreError, ClientError:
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
