"""A rolling upgrade of `dfs serve` under S3 traffic: python -m bench.upgrade OLDER.whl NEWER.whl

Three machines with two disks each run the older wheel, each from a virtual environment and on a loopback address of its
own.  One after the other takes the steps of doc/upgrades.md: `dfs serve` stops, a new environment with the newer wheel
takes the place of the old one, and `dfs serve` starts again.  The newer wheel runs on this Python.

Each machine has an S3 client that writes, reads and compares, and never retries.  It uses the next machine's gateway
while its own is away, as behind a load balancer that drains a server.  The exit code is 1 if a request fails, a byte
differs, or `dfs status` does not tell the versions.
"""

import argparse
import os
import subprocess
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from random import Random
from typing import Any

from dfs.gateway.test.clients import boto_client
from dfs.test.functional.served import is_ready
from dfs.test.harness import ServeCluster, require

SIZES = (0, 100, 4096, 70_000, 300_000, 2 << 20)
PART = 5 << 20
KEYS = 20
PORT = 9000
WAIT_TIMEOUT = 180.0
ROUNDS = 8
"""Rounds of each client between two steps, at least."""


class Traffic:
    """One client with its own bucket.

    :ivar gateway: the URL that its next round uses.
    :ivar stored: what it was told is there.
    """

    def __init__(self, urls: list[str], keys: tuple[str, str], number: int) -> None:
        self._clients = {url: boto_client(url, keys) for url in urls}
        for client in self._clients.values():
            client.meta.events.register("before-send", self._count)
        self.gateway = urls[number]
        self.bucket = f"bucket-{number}"
        self._s3 = self._clients[self.gateway]
        self._random = Random(number)
        self.stored: dict[str, bytes] = {}
        self.requests = self.rounds = 0
        self._s3.create_bucket(Bucket=self.bucket)

    def _count(self, **_: object) -> None:
        self.requests += 1

    def run(self, stop: threading.Event) -> None:
        while not stop.wait(0.5):
            self._s3 = self._clients[self.gateway]
            self._change(f"k{self._random.randrange(KEYS)}")
            self._bucket_settings()
            self._compare(self._random.sample(sorted(self.stored), min(2, len(self.stored))))
            self.rounds += 1
        self._compare(list(self.stored))

    def _change(self, key: str) -> None:
        s3 = self._s3
        draw = self._random.random()
        where = {"Bucket": self.bucket, "Key": key}
        if draw < 0.1:
            s3.delete_object(**where)
            self.stored.pop(key, None)
        elif draw < 0.25 and (others := sorted(self.stored.keys() - {key})):
            source = self._random.choice(others)
            s3.copy_object(**where, CopySource=f"{self.bucket}/{source}")
            self.stored[key] = self.stored[source]
        elif draw < 0.3:
            data = self._random.randbytes(PART + 10)
            upload = s3.create_multipart_upload(**where)["UploadId"]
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
        """Check that the bucket still has the tags of the previous round, and set those of this round."""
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


class Machine(ServeCluster):
    """An installation of dfs, and its `dfs serve`."""

    def __init__(self, number: int) -> None:
        super().__init__()
        self._number = number
        self._venv = f"{self.folder}/venv"
        self.name = f"m{number}"
        self.url = f"http://{self.address(number)}:{PORT}"
        self.dfs_program = [f"{self._venv}/bin/dfs"]
        self.environment = {"PATH": os.environ["PATH"], "HOME": self.folder}

    def until(self, condition: Callable[[], Any], what: str, patience: float = WAIT_TIMEOUT) -> Any:
        """Wait for a condition.  The timeout is longer than a test's, because the first start after pip compiles the
        code beside the traffic.
        """
        return super().until(condition, what, patience)

    def install(self, wheel: str, python: str) -> None:
        """Make a new environment of this Python with the wheel, in place of the former one."""
        subprocess.run([python, "-m", "venv", "--clear", "--without-pip", self._venv], check=True)
        pip = [sys.executable, "-m", "pip", "--python", self._venv]
        subprocess.run([*pip, "install", "-qq", "--no-compile", f"{wheel}[s3]"], check=True)

        interpreter = self.execute([f"{self._venv}/bin/python", "--version"]).stdout.decode().strip()
        release = self.run_dfs("--version").stdout.decode().strip()
        print(f"== {self.name} has {release} on {interpreter}", flush=True)

    def boot(self, *flags: str) -> None:
        self.serve(self._number, self.disks("a", "b"), *flags)
        self.until(lambda: is_ready(self.address(self._number), PORT), "the gateway")

    def shut_down(self) -> None:
        served = self.served[-1]
        require(served.stop() == 0 and "Traceback" not in served.errors, f"{self.name} failed: {served.errors}")

    def versions(self) -> Any:
        return self.document("status")["health"]["versions"]

    def is_whole(self) -> bool:
        """Whether each machine has a voting member, all disks answer, and nothing is left to repair."""
        status = self.status()
        voters = {each["address"].split(":")[0] for each in status["meta"] if each["role"] in ("leader", "follower")}
        disks = [each for each in status["chunk_servers"] if each["state"] == "alive"]
        healing = status.get("healing") or {}
        is_healed = not (status["debt"]["chunks"] or healing.get("counting") or healing.get("owed_inventories"))
        return len(voters) == len(status["meta"]) == 3 and len(disks) == 6 and is_healed


def check(upgraded: list[Machine], version: str) -> None:
    """Wait until `dfs status` shows this version on exactly the upgraded machines, and print the status."""
    machine = upgraded[-1]
    names = [each.name for each in upgraded]
    machine.until(lambda: machine.versions().get(version) == names, f"{version} on {names}")
    print(machine.dfs("status"), flush=True)


def version_of(wheel: str) -> str:
    return os.path.basename(wheel).split("-")[1]


def upgrade(machines: list[Machine], wheel: str) -> None:
    first = machines[0]
    urls = [each.url for each in machines]
    stop = threading.Event()
    login = first.document("login", "--s3", data=b"")
    keys = (login["access_key_id"], login["secret_access_key"])
    version = version_of(wheel)
    clients = [Traffic(urls, keys, number) for number in range(len(machines))]
    for client, scheme in zip(clients, ("4+2", "3", "4+2"), strict=True):
        first.dfs("redundancy", client.bucket, scheme, "--yes")
    with ThreadPoolExecutor(len(clients)) as pool:
        running = [pool.submit(each.run, stop) for each in clients]

        def work_a_while(rounds: int) -> None:
            goals = [each.rounds + rounds for each in clients]
            while any(each.rounds < goal for each, goal in zip(clients, goals, strict=True)):
                for future in running:
                    if future.done():
                        future.result()
                stop.wait(0.1)

        try:
            for number, (machine, client) in enumerate(zip(machines, clients, strict=True), 1):
                work_a_while(ROUNDS)
                client.gateway = urls[number % len(urls)]
                work_a_while(2)
                machine.shut_down()
                machine.install(wheel, sys.executable)
                work_a_while(ROUNDS)
                machine.boot()
                client.gateway = machine.url
                machine.until(machine.is_whole, "the whole cluster")
                check(machines[:number], version)
            work_a_while(3 * ROUNDS)
        finally:
            stop.set()
        for future in running:
            future.result()
    first.dfs("fsck", "--deep")
    print(f"{sum(each.requests for each in clients)} requests, none failed")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("older", type=os.path.abspath, help="the wheel of the previous release")
    parser.add_argument("newer", type=os.path.abspath, help="the wheel to upgrade to")
    parser.add_argument(
        "--older-python", default=sys.executable, metavar="PYTHON", help="runs the older wheel (default: this Python)"
    )
    options = parser.parse_args()
    if version_of(options.older) == version_of(options.newer):
        parser.error("the status cannot tell two wheels of the same version apart; raise that of the newer one")
    with Machine(1) as first, Machine(2) as second, Machine(3) as third:
        machines = [first, second, third]
        for machine in machines:
            machine.install(options.older, options.older_python)
            machine.boot(*([] if machine is first else ["--join", first.document("invite")["invitation"]]))
        first.until(first.is_whole, "the whole cluster")
        upgrade(machines, options.newer)
        for machine in machines:
            machine.shut_down()


if __name__ == "__main__":
    main()
