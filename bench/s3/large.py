"""Large objects through `dfs serve`: chunks, CPU time of all servers for each GiB, and the peak of their memory."""

from __future__ import annotations

import argparse
import os
import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.client import HTTPConnection
from threading import Event, Thread

from bench.peers.processes import pause
from bench.s3.sides import BUCKET, Dfs
from dfs.gateway.test.clients import boto_client

MIB = 1 << 20
BLOCK = os.urandom(MIB)
PARTS_AT_ONCE = 10  # as aws and boto3 send them


def put(side: Dfs, link: str, mib: int) -> str:
    """Returns the ETag."""
    connection = HTTPConnection(side.hosts[0], side.port, timeout=300)
    connection.request("PUT", link, (BLOCK for _ in range(mib)), {"Content-Length": str(mib * MIB)})
    answer = connection.getresponse()
    assert answer.status == 200, answer.read()
    connection.close()
    return answer.headers["ETag"]


def get(side: Dfs, key: str, first: int, mib: int) -> None:
    connection = HTTPConnection(side.hosts[0], side.port, timeout=300)
    wanted = {"Range": f"bytes={first * MIB}-{(first + mib) * MIB - 1}"}
    connection.request("GET", side.links("GET", [f"{BUCKET}/{key}"])[0], headers=wanted)
    answer = connection.getresponse()
    assert all(answer.read(MIB) == BLOCK for _ in range(mib))
    connection.close()


def put_in_parts(side: Dfs, mib: int, part: int) -> None:
    s3 = boto_client(side.url, side.keys)
    upload = {"Bucket": BUCKET, "Key": f"parts-{part}"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    numbers = range(1, mib // part + 1)
    links = [s3.generate_presigned_url("upload_part", {**upload, "PartNumber": number}) for number in numbers]
    with ThreadPoolExecutor(PARTS_AT_ONCE) as pool:
        etags = pool.map(lambda link: put(side, link.removeprefix(side.url), part), links)
        parts = [{"PartNumber": number, "ETag": etag} for number, etag in zip(numbers, etags, strict=True)]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def together(jobs: list[Callable[[], object]], at_once: int) -> None:
    with ThreadPoolExecutor(at_once) as pool:
        list(pool.map(lambda job: job(), jobs))


def measure(side: Dfs, what: str, mib: int, work: Callable[[], object]) -> None:
    peak, done = 0.0, Event()

    def watch() -> None:
        nonlocal peak
        while not done.wait(0.25):
            peak = max(peak, side.memory())

    def pieces() -> int:
        pause(2.5)  # until the heartbeats have told of all
        return sum(each["chunks"] for each in side.command("status")["chunk_servers"])

    before, cpu, began = pieces(), sum(side.cpu().values()), time.monotonic()
    (watcher := Thread(target=watch)).start()
    try:
        work()
    finally:
        done.set()
        watcher.join()
    rate, cpu = mib / (time.monotonic() - began), (sum(side.cpu().values()) - cpu) * 1024 / mib
    made = (pieces() - before) * 1024 / mib
    print(f"{what:34} {made:6.0f} pieces/GiB {cpu:6.1f} CPU s/GiB {rate:5.0f} MiB/s  peak {peak:4.0f} MiB", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.s3.large", description=__doc__)
    parser.add_argument("--disks", type=int, default=6)
    parser.add_argument("--mib", type=int, default=1024, help="of each row; a multiple of 64")
    parser.add_argument("--parts", type=int, nargs="*", default=[5, 8, 16, 64], help="MiB")
    parser.add_argument("--crowd", type=int, default=24, help="uploads of 64 MiB at once, beside as many downloads")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind
    mib, crowd = options.mib, options.crowd
    with Dfs([options.disks]) as side:
        side.settle()
        whole, *links = side.links("PUT", [f"{BUCKET}/{name}" for name in ("whole", *range(crowd))])
        measure(side, "one PUT", mib, partial(put, side, whole, mib))
        measure(side, "one GET", mib, partial(get, side, "whole", 0, mib))
        ranges: list[Callable[[], object]] = [partial(get, side, "whole", at, 8) for at in range(0, mib, 8)]
        measure(side, f"GET in ranges of 8 MiB, {PARTS_AT_ONCE} at once", mib, partial(together, ranges, PARTS_AT_ONCE))
        for part in options.parts:
            measure(side, f"parts of {part} MiB", mib // part * part, partial(put_in_parts, side, mib, part))
        if crowd:
            jobs: list[Callable[[], object]] = [partial(put, side, link, 64) for link in links]
            jobs += [partial(get, side, "whole", 0, 64)] * crowd
            measure(side, f"{crowd} PUTs and {crowd} GETs at once", 128 * crowd, partial(together, jobs, len(jobs)))


if __name__ == "__main__":
    main()
