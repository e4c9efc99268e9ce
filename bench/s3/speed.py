"""One large file through S3, beside the S3 gateway of SeaweedFS; and the gateway's memory under many uploads.

    python -m bench.s3.speed [--mib 1024] [--rounds 5] [--clients rclone boto3 curl]
    python -m bench.s3.speed --at-once 16 [--mib 1024]

Both keep three copies; dfs syncs them before it answers, SeaweedFS does not.  They take turns, the figures are medians,
and every download is compared with the source.  rclone and boto3 send parts, curl one stream.
"""

from __future__ import annotations

import argparse
import filecmp
import os
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from statistics import median

from bench.data import make_file
from bench.local import peak_bytes, process_cpu, warm
from bench.peers.seaweedfs import SeaweedFS
from bench.s3.setup import Served, programs, served
from dfs.gateway.test.clients import boto_client

BUCKET = "bench"
CLIENTS = ("rclone", "boto3", "curl")


class Target:
    """One system under test.  ``cpu`` tells the seconds that its servers have used."""

    def __init__(self, gateway: Served, url: str, cpu: Callable[[], float]) -> None:
        self.cpu, self._environment = cpu, gateway.environment(url)
        self.s3 = boto_client(url, gateway.keys)
        self.s3.create_bucket(Bucket=BUCKET)

    def move(self, client: str, up: bool, path: str, key: str) -> None:
        if client == "boto3":
            self.s3.upload_file(path, BUCKET, key) if up else self.s3.download_file(BUCKET, key, path)
            return
        if client == "curl":
            link = self.s3.generate_presigned_url("put_object" if up else "get_object", {"Bucket": BUCKET, "Key": key})
            command = ["curl", "-fsS", "-T" if up else "-o", path, link]
        else:
            remote = f"dfs:{BUCKET}/{key}"
            command = [
                str(programs("rclone") / "rclone"),
                "-q",
                "copyto",
                *((path, remote) if up else (remote, path)),
            ]
            command += ["--s3-chunk-size=16M", "--s3-upload-concurrency=4"]
        subprocess.run(command, env=self._environment, check=True)


def compare(gateway: Served, source: str, client: str, rounds: int) -> None:
    size, out, nodes = os.path.getsize(source), f"{source}.out", gateway.cluster.cpu_meter()
    seconds, cpu = defaultdict(list), defaultdict(list)
    with SeaweedFS() as peer:  # anew for each client, since it keeps the space of what is deleted
        targets = {
            "dfs": Target(gateway, gateway.http, lambda: nodes() + process_cpu(gateway.pid)),
            peer.name: Target(gateway, peer.start_s3(*gateway.keys), peer.processes.cpu_seconds),
        }
        for number in range(rounds):
            for name, target in sorted(targets.items(), reverse=bool(number % 2)):
                for way, path in (("up", source), ("down", out)):
                    warm(3 * size if way == "up" else size)
                    began, used = time.monotonic(), target.cpu()
                    target.move(client, way == "up", path, str(number))
                    seconds[way, name].append(time.monotonic() - began)
                    cpu[way, name].append(target.cpu() - used)
                if not filecmp.cmp(source, out, shallow=False):
                    raise RuntimeError(f"{name} gave other bytes back")
                os.unlink(out)
                target.s3.delete_object(Bucket=BUCKET, Key=str(number))
    for way in ("up", "down"):
        rates = {name: size / median(seconds[way, name]) / 2**20 for name in targets}
        costs = {name: median(cpu[way, name]) * 2**30 / size for name in targets}
        each = (f"{name} {rates[name]:4.0f} MiB/s, servers {costs[name]:4.1f} CPU s/GiB" for name in targets)
        print(f"{client:7}{way:5}{rates['dfs'] / rates[peer.name]:5.2f} x   {'   '.join(each)}", flush=True)


def memory(gateway: Served, source: str, count: int) -> None:
    target = Target(gateway, gateway.http, float)
    with ThreadPoolExecutor(count) as pool:
        list(pool.map(lambda number: target.move("curl", True, source, str(number)), range(count)))
    sizes = [each["Size"] for each in target.s3.list_objects_v2(Bucket=BUCKET)["Contents"]]
    print(f"{len(sizes)} uploads at once stored {sum(sizes) >> 20} MiB")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--mib", type=int, default=1024)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--clients", nargs="+", choices=CLIENTS, default=CLIENTS)
    parser.add_argument("--at-once", type=int, help="only so many uploads at once; the disk must hold three copies")
    options = parser.parse_args()
    with served() as gateway:
        source = os.path.join(gateway.cluster.folder, "source")
        make_file(source, options.mib << 20)
        if options.at_once:
            memory(gateway, source, options.at_once)
        else:
            for client in options.clients:
                compare(gateway, source, client, options.rounds)
        print(f"the gateway held at most {peak_bytes(gateway.pid) >> 20} MiB")


if __name__ == "__main__":
    main()
