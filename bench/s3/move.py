"""Move a MinIO server into `dfs serve`: `dfs import` beside rclone, which copies only the current versions."""

from __future__ import annotations

import argparse
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from statistics import median
from typing import Any

from bench.local import DFS, children_cpu, warm
from bench.s3.sides import Dfs, Minio, Side
from dfs.gateway.test.clients import boto_client
from dfs.sync.importing.test import estate
from dfs.sync.test.test_s3 import put_in_parts

PART = 16 << 20
RCLONE = ["-q", "copy", "--metadata", "--transfers=16", "--checkers=16", "--fast-list", "--retries=1", "old:", "new:"]


def timed(title: str, command: list[str], environment: dict[str, str], sides: tuple[Side, ...]) -> float:
    def used() -> list[float]:
        return [time.monotonic(), children_cpu(), *(sum(side.cpu().values()) for side in sides)]

    warm(256 << 20)
    before = used()
    subprocess.run(command, env=environment, check=True, stdout=subprocess.DEVNULL)
    seconds, own, *servers = (now - then for now, then in zip(used(), before, strict=True))
    others = ", ".join(f"{side.name} {cpu:.1f}" for side, cpu in zip(sides, servers, strict=True))
    print(f"{title}: {seconds:.1f} s; CPU seconds: itself {own:.1f}, {others}", flush=True)
    return seconds


def rclone_environment(**remotes: Side) -> dict[str, str]:
    found = {"AWS_EC2_METADATA_DISABLED": "true", "RCLONE_CONFIG": os.devnull}
    for name, side in remotes.items():
        values = {"TYPE": "s3", "PROVIDER": "Minio" if isinstance(side, Minio) else "Other", "ENDPOINT": side.url}
        values |= {"ACCESS_KEY_ID": side.keys[0], "SECRET_ACCESS_KEY": side.keys[1]}
        found |= {f"RCLONE_CONFIG_{name.upper()}_{key}": value for key, value in values.items()}
    return found


@contextmanager
def running(side: Side) -> Iterator[Any]:
    """Gives an S3 client."""
    try:
        side.start(is_new=True)
        side.wait_for("GET", "")
        yield boto_client(side.url, side.keys)
    finally:
        side.end()


def import_command(old: Minio, new: Dfs) -> tuple[list[str], dict[str, str]]:
    return [*DFS, "import", old.url, "--dir", new.disks[0][0]], new.environment | old.aws_environment()


def one_round(old: Minio, rclone: str) -> float:
    """The rate of the import divided by that of rclone.  Each fills a new cluster."""
    with running(new := Dfs([4])):
        seconds = timed("dfs import", *import_command(old, new), (old, new))
    with running(new := Dfs([4])):
        return timed("rclone", [rclone, *RCLONE], rclone_environment(old=old, new=new), (old, new)) / seconds


def verify(old: Minio, theirs: Any, objects: int) -> None:
    """Kill an import, write more, import again, and compare all that S3 clients see."""
    with running(new := Dfs([4])) as ours:
        command, environment = import_command(old, new)
        with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL) as process:
            while process.poll() is None:
                with suppress(ours.exceptions.NoSuchBucket):
                    if ours.list_objects_v2(Bucket="versioned")["KeyCount"] >= min(1000, objects // 10):
                        process.kill()
        assert process.returncode == -9, "the import ended before it was killed"
        estate.change(theirs, range(objects // 10))
        estate.fill(theirs, range(objects, objects + objects // 10))
        subprocess.run(command, env=environment, check=True)
        versions, rights = estate.seen(ours), estate.rights(ours)
        assert versions == estate.seen(theirs), "the versions differ"
        assert rights == estate.rights(theirs), "the rights differ"
        print(f"{len(versions)} versions and the rights of {len(rights)} keys are equal")


def main() -> None:
    parser = argparse.ArgumentParser("python -m bench.s3.move", description=__doc__)
    parser.add_argument("--minio", metavar="PATH", required=True, help="the MinIO server")
    parser.add_argument("--rclone", metavar="PATH", help="without it nothing is timed")
    parser.add_argument("--rounds", type=int, default=3, help="of the timing")
    parser.add_argument("--objects", type=int, default=10_000, help="how many small objects")
    parser.add_argument("--mib", type=int, default=512, help="the size of the one large object")
    parser.add_argument("--verify", action="store_true", help=verify.__doc__)
    options = parser.parse_args()
    with running(old := Minio([1], options.minio)) as theirs:
        estate.set_up(old.url, old.keys)
        estate.fill(theirs, range(options.objects))
        put_in_parts(theirs, "plain", "large", *[os.urandom(PART)] * max(1, (options.mib << 20) // PART))
        if options.rclone:
            ratio = median(one_round(old, options.rclone) for _ in range(options.rounds))
            print(f"dfs import has {ratio:.2f} of rclone's rate")
        if options.verify:
            verify(old, theirs, options.objects)


if __name__ == "__main__":
    main()
