"""Move a MinIO server into `dfs serve`: `dfs sync s3:// dfs:` beside rclone, on objects with odd names and tags."""

from __future__ import annotations

import argparse
import hashlib
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from random import Random
from typing import Any
from urllib.parse import quote, urlencode

from bench.local import DFS, children_cpu, warm
from bench.s3.sides import BUCKET, Dfs, Minio, Side
from dfs.gateway.test.clients import boto_client

ODD = ["plain", "a b", "a+b", "100%", "%2F", "é", "e\u0301", "日本語", "😀", "q?x=1&y", "#h", "\"q'", "<&>", "*[x]"]
ODD += ["tab\t", "nl\nx", ".dot", "-dash", "~", "a;b,c", "trail ", "$(x)"]
SIZES = (0, 100, 4000, 4000, 20_000, 60_000, 200_000)
PART = 16 << 20


def fill(s3: Any, objects: int, mib: int) -> None:
    def put(number: int) -> None:
        draw = Random(number)
        key = f"{draw.choice(ODD)}d{number % 40}/{draw.choice(ODD)}s/{number}{draw.choice(ODD)}"
        s3.put_object(
            Bucket=BUCKET, Key=key, Body=draw.randbytes(draw.choice(SIZES)), ContentType=f"text/x-{number % 7}",
            CacheControl=f"max-age={number}", Metadata={"n": str(number), "who": "a b=c"},
            Tagging=urlencode({"n": number, "k y": "v+/="}, quote_via=quote),
        )  # fmt: skip

    def put_part(number: int) -> dict[str, Any]:
        answer = s3.upload_part(**at, PartNumber=number, Body=number.to_bytes(4) + block)
        return {"PartNumber": number, "ETag": answer["ETag"]}

    at, block = {"Bucket": BUCKET, "Key": "5 large"}, os.urandom(PART - 4)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(put, range(objects)))
        at["UploadId"] = s3.create_multipart_upload(**at, Metadata={"large": "1"}, Tagging="large=1")["UploadId"]
        parts = list(pool.map(put_part, range(1, max(1, (mib << 20) // PART) + 1)))
    s3.complete_multipart_upload(**at, MultipartUpload={"Parts": parts})


def keys_of(s3: Any, bucket: str) -> list[str]:
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket)
    return [each["Key"] for page in pages for each in page.get("Contents", ())]


def described(s3: Any, key: str) -> object:
    """All that an S3 client sees of an object."""
    got, digest = s3.get_object(Bucket=BUCKET, Key=key), hashlib.sha256()
    for piece in got["Body"].iter_chunks(1 << 20):
        digest.update(piece)
    tags = {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(Bucket=BUCKET, Key=key)["TagSet"]}
    return digest.digest(), tags, [got.get(field) for field in ("ETag", "ContentType", "CacheControl", "Metadata")]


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


def main() -> None:
    parser = argparse.ArgumentParser("python -m bench.s3.move", description=__doc__)
    parser.add_argument("--minio", metavar="PATH", required=True, help="the MinIO server")
    parser.add_argument("--rclone", metavar="PATH", help="without it only dfs sync runs")
    parser.add_argument("--objects", type=int, default=10_000, help="how many small objects")
    parser.add_argument("--mib", type=int, default=2048, help="the size of the one large object")
    parser.add_argument("--data", metavar="DIR", help="keep MinIO's data here, and fill it only if it is empty")
    parser.add_argument("--verify", action="store_true", help="read every object on both sides afterwards")
    options = parser.parse_args()
    with ExitStack() as stack:
        old, new = Minio([1], options.minio), Dfs([3])
        old.disks = [[options.data]] if options.data else old.disks
        for side in (old, new):
            stack.callback(side.end)
            side.start(is_new=True)
            side.wait_for("GET", "")
        theirs, ours = (boto_client(side.url, side.keys) for side in (old, new))
        if not theirs.list_buckets()["Buckets"]:
            theirs.create_bucket(Bucket=BUCKET)
            fill(theirs, options.objects, options.mib)
        sync = [*DFS, "sync", "s3://", "dfs:", "--dir", new.disks[0][0]]
        seconds = timed("dfs sync", sync, new.environment | old.aws_environment(), (old, new))
        keys = keys_of(theirs, BUCKET)
        assert keys_of(ours, BUCKET) == keys, "the names differ"
        if options.rclone:
            flags = ["-q", "copy", "--metadata", "--transfers=16", "--checkers=16", "--fast-list", "--retries=1"]
            copy = [options.rclone, *flags, f"old:{BUCKET}", "new:rclone"]
            ratio = timed("rclone", copy, rclone_environment(old=old, new=new), (old, new)) / seconds
            stored = len(keys_of(ours, "rclone"))
            print(f"dfs sync has {ratio:.2f} of rclone's rate; rclone stored {stored} of {len(keys)} objects")
        if options.verify:
            with ThreadPoolExecutor(4) as pool:
                same = sum(pool.map(lambda key: described(theirs, key) == described(ours, key), keys))
            print(f"{same} of {len(keys)} objects match")
            assert same == len(keys)


if __name__ == "__main__":
    main()
