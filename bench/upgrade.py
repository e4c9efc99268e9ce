"""A rolling upgrade under S3 traffic: python -m bench.upgrade PATH/OF/THE/OLDER/dfs

The older version starts a cluster of three metadata servers, four chunk servers and a gateway.  A gateway of this
version runs beside it.  Clients that never retry write, read and compare through both, while one server after the other
is restarted with this version.  The exit code is 1 if a request fails, a byte differs, or the cluster has a problem.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from random import Random
from typing import Any

from dfs.cli.cluster.processes import TWISTD
from dfs.gateway.test.clients import boto_client
from dfs.test.harness import DFS, Cluster, free_ports, listens, wait

SIZES = (0, 100, 4096, 70_000, 300_000, 2 << 20)
PART = 5 << 20
KEYS = 20
ROUNDS = 8
"""Rounds of each client between two restarts, at least."""


class Traffic:
    """One client with its own bucket.  ``stored`` is what it was told is there."""

    def __init__(self, url: str, keys: dict[str, str], bucket: str) -> None:
        self._s3 = boto_client(url, (keys["access_key_id"], keys["secret_access_key"]))
        self._s3.meta.events.register("before-send", self._count)
        self._random, self.bucket = Random(bucket), bucket
        self.stored: dict[str, bytes] = {}
        self.requests = self.rounds = 0
        self._s3.create_bucket(Bucket=bucket)

    def _count(self, **_: object) -> None:
        self.requests += 1

    def run(self, stop: threading.Event) -> None:
        while not stop.wait(0.05):
            self._change(f"k{self._random.randrange(KEYS)}")
            self._bucket_settings()
            self._compare(self._random.sample(sorted(self.stored), min(2, len(self.stored))))
            self.rounds += 1
        self._compare(list(self.stored))

    def _change(self, key: str) -> None:
        s3, draw, where = self._s3, self._random.random(), {"Bucket": self.bucket, "Key": key}
        if draw < 0.1:
            s3.delete_object(**where)
            self.stored.pop(key, None)
        elif draw < 0.25 and (others := sorted(self.stored.keys() - {key})):
            source = self._random.choice(others)
            s3.copy_object(**where, CopySource=f"{self.bucket}/{source}")
            self.stored[key] = self.stored[source]
        elif draw < 0.3:
            data, upload = self._random.randbytes(PART + 10), s3.create_multipart_upload(**where)["UploadId"]
            parts = [
                {"PartNumber": n, "ETag": s3.upload_part(**where, UploadId=upload, PartNumber=n, Body=body)["ETag"]}
                for n, body in enumerate((data[:PART], data[PART:]), 1)
            ]
            s3.complete_multipart_upload(**where, UploadId=upload, MultipartUpload={"Parts": parts})
            self.stored[key] = data
        else:
            data = self._random.randbytes(self._random.choice(SIZES))
            s3.put_object(**where, Body=data, ContentType="text/plain", Metadata={"round": str(self.rounds)})
            self.stored[key] = data

    def _bucket_settings(self) -> None:
        """The tags of the round before are still there."""
        if self.rounds:
            found = self._s3.get_bucket_tagging(Bucket=self.bucket)["TagSet"]
            if found != [{"Key": "round", "Value": str(self.rounds - 1)}]:
                raise RuntimeError(f"{self.bucket} has the tags {found} in round {self.rounds}")
        tags = [{"Key": "round", "Value": str(self.rounds)}]
        self._s3.put_bucket_tagging(Bucket=self.bucket, Tagging={"TagSet": tags})

    def _compare(self, keys: list[str]) -> None:
        listed = {each["Key"] for each in self._s3.list_objects_v2(Bucket=self.bucket).get("Contents", ())}
        if listed != self.stored.keys():
            raise RuntimeError(f"the listing of {self.bucket} differs in {listed ^ self.stored.keys()}")
        for key in keys:
            if self._s3.get_object(Bucket=self.bucket, Key=key)["Body"].read() != self.stored[key]:
                raise RuntimeError(f"{self.bucket}/{key} has other bytes")


def command(program: Sequence[str], folder: str, *words: str) -> Any:
    """The JSON document of a command.  Raises RuntimeError."""
    arguments = [*program, *words, "--dir", f"{folder}/cluster", "--json"]
    environment = {**os.environ, "DFS_STATE": f"{folder}/state", "XDG_CONFIG_HOME": folder}
    done = subprocess.run(arguments, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"dfs {' '.join(words)} ended with {done.returncode}: {done.stdout[-2000:]}{done.stderr}")
    return json.loads(done.stdout.splitlines()[-1]) if done.stdout else None


@contextmanager
def new_gateway(folder: str, nodes: list[dict[str, Any]]) -> Iterator[str]:
    (port,) = free_ports(1)
    meta = ",".join(node["address"] for node in nodes if node["kind"] == "meta")
    with Cluster() as run:
        run.spawn_logged(
            "gateway",
            [sys.executable, "-c", TWISTD, "-n", "--pidfile=", "dfs-s3", f"--meta={meta}",
             f"--key-file={folder}/cluster/cluster.key", f"--listen=tcp:{port}:interface=127.0.0.1"],
        )  # fmt: skip
        wait(lambda: listens(port), "the new gateway")
        yield f"http://127.0.0.1:{port}"


def upgrade(older: str, folder: str) -> None:
    old, new = partial(command, [older], folder), partial(command, DFS, folder)
    old("cluster", "up", "-m", "3", "-s", "4")
    cluster, keys = old("cluster", "status"), old("login", "--s3")
    stop = threading.Event()
    with new_gateway(folder, cluster["nodes"]) as url, ThreadPoolExecutor(2) as pool:
        clients = [Traffic(cluster["gateway"]["url"], keys, "old-gateway"), Traffic(url, keys, "new-gateway")]
        running = [pool.submit(each.run, stop) for each in clients]

        def work_a_while(rounds: int) -> None:
            goals = [each.rounds + rounds for each in clients]
            while any(each.rounds < goal for each, goal in zip(clients, goals, strict=True)):
                for future in running:
                    if future.done():
                        future.result()
                stop.wait(0.1)

        try:
            for node in sorted(cluster["nodes"], key=lambda node: node["kind"] == "meta"):
                work_a_while(ROUNDS)
                new("cluster", "restart", node["name"])
                print(f"upgraded {node['name']}", flush=True)
            work_a_while(5 * ROUNDS)
        finally:
            stop.set()
        for future in running:
            future.result()
    for client in clients:
        for key, data in client.stored.items():
            old("get", "--force", f"{client.bucket}/{key}", "fetched")
            with open(f"{folder}/fetched", "rb") as file:
                if file.read() != data:
                    raise RuntimeError(f"the older command fetches other bytes for {client.bucket}/{key}")
    new("status", "--check")
    new("fsck")
    print(f"{sum(each.requests for each in clients)} requests, none failed")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("older", type=os.path.abspath, help="the `dfs` command of the older version")
    older = parser.parse_args().older
    with tempfile.TemporaryDirectory(prefix="dfs-upgrade-") as folder:
        try:
            upgrade(older, folder)
        finally:
            command(DFS, folder, "cluster", "down")


if __name__ == "__main__":
    main()
