"""Years of churn under `dfs serve`, on a calendar that skips.  Prints what each year leaves behind.

Each year replaces the same objects through S3, in a plain bucket and in one with versions and expiry.  It also abandons
an upload, and makes and removes a bucket.  Then the rest of the year is skipped.  What is stored is the same after each
year, so nothing should grow after the second.  The exit code is 1 if something does.
"""

import argparse
import os
import re
import signal
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from random import Random
from typing import Any

import botocore.auth
from botocore.config import Config
from botocore.session import Session

from bench.sides.serve import Dfs
from bench.sides.side import BUCKET
from bench.years.calendar import OBJECTS, Calendar
from dfs.test.harness import wait
from dfs.test.harness.processes import pause

KIB = 1 << 10
MIB = 1 << 20
VERSIONED = "versioned"
SIZES = 1 * KIB, 20 * KIB, 300 * KIB
LARGE = 5 * MIB  # one object of each bucket, which gets files of its own
SKIPS = 300, 35, 30
"""Days.  A version expires in the first skip, leaves the trash in the second, and the third ends what that left."""
PASSING = "GARBAGE", "UPLOADS", "RETIRED", "ENDED_LISTS", "UNDER_REPLICATED", "OVER_REPLICATED", "MARKS"
"""Tables that are empty once the cluster has done its work."""

STORAGE = "storage"  # the name of a process, as is the next
GATEWAY = "gateway"
OTHERS = "the other processes"

ALLOWED_GROWTH = {
    "rows of BACKUPS": 2,  # three are kept, but the calendar may outrun the reconciler that makes them
    "rows of REFERENCES": 2,  # and these are their other rows
    "rows of FILES": 2,
    "rows of CHUNKS": 12,
    "rows of REPLICAS": 8,
    "rows of EVENTS": 8,  # on a busy machine, a disk may seem dead for a moment
    "rows of AUDIT": 128,  # its limit is in bytes, and its rows differ in length
    "rows of SPACE": 1,  # it comes after a minute
    "rows of SESSIONS": 1,  # of the latest backup
    "rows of SESSION_USE": 1,
    "rows of ANSWERS": 1,
    "files": 8,  # on each disk, a segment that is open and one that waits for compaction
    "KiB in chunks": 16 * KIB,  # a removed record keeps its first page until its segment is compacted
    "KiB in metadata/raft": 3 * 16 * KIB,  # a log is cut in segments of 8 MiB
    "KiB in metadata/tables": 3 * 4 * KIB,
    f"KiB of memory in {STORAGE}": 24 * KIB,  # freed buffers are kept until the process is idle
    f"KiB of memory in {GATEWAY}": 24 * KIB,
    f"KiB of memory in {OTHERS}": 4 * KIB,
    "threads": 32,  # a pool starts them when it first needs them
    "descriptors": 16,  # so do the pools of connections
    OBJECTS: 2000,
}
"""By how much a figure may exceed that of the second year.  All others may not grow at all."""

type Figures = dict[str, int]


class Churn:
    """Replaces objects year after year, and counts what each year leaves behind."""

    def __init__(self, side: Dfs, objects: int) -> None:
        self._side = side
        self._objects = objects
        self._calendar = Calendar(Path(side.path("calendar")))
        side.cluster.environment |= self._calendar.environment
        side.begin()

        access_key, secret_key = side.keys
        config = Config(retries={"total_max_attempts": 1})
        self._s3: Any = Session().create_client(
            "s3",
            "us-east-1",
            endpoint_url=side.url,
            aws_access_key_id=access_key,
            aws_secret_access_key=secret_key,
            config=config,
        )
        self._make_bucket(VERSIONED)

    def signing_time(self) -> datetime:
        return datetime.fromtimestamp(self._calendar.now(), UTC).replace(tzinfo=None)

    def _make_bucket(self, name: str) -> None:
        rule = {
            "Status": "Enabled",
            "Filter": {"Prefix": ""},
            "NoncurrentVersionExpiration": {"NoncurrentDays": 30},
            "Expiration": {"ExpiredObjectDeleteMarker": True},
            "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 7},
        }
        self._s3.create_bucket(Bucket=name)
        self._s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
        self._s3.put_bucket_lifecycle_configuration(Bucket=name, LifecycleConfiguration={"Rules": [rule]})

    def _replace(self, bucket: str, number: int, year: int) -> None:
        """Store this year's content of one object, and read it back.  Every other object gets a new name each year, as
        those of backup programs do.
        """
        s3 = self._s3
        body = Random(f"{year} {number}").randbytes(SIZES[number % len(SIZES)] if number else LARGE)
        is_renamed = number % 2
        key = f"{year:02}/{number}" if is_renamed else f"same/{number}"
        s3.put_object(Bucket=bucket, Key=key, Body=body)
        if s3.get_object(Bucket=bucket, Key=key)["Body"].read() != body:
            raise RuntimeError(f"{bucket}/{key} has other bytes than were stored")
        if is_renamed and year > 1:
            s3.delete_object(Bucket=bucket, Key=f"{year - 1:02}/{number}")

    def live(self, year: int) -> Figures:
        """Run one year, and count what is left after it."""
        s3 = self._s3
        with ThreadPoolExecutor(4) as pool:
            for bucket in (BUCKET, VERSIONED):
                for job in [pool.submit(self._replace, bucket, number, year) for number in range(self._objects)]:
                    job.result()
        upload = s3.create_multipart_upload(Bucket=VERSIONED, Key="abandoned")["UploadId"]
        s3.upload_part(Bucket=VERSIONED, Key="abandoned", UploadId=upload, PartNumber=1, Body=bytes(100 * KIB))
        self._make_bucket(f"project-{year:02}")
        s3.delete_bucket(Bucket=f"project-{year:02}")

        for days in SKIPS:
            self._ask(days)
            counts = self._settle()
        found = {f"rows of {name}": count for name, count in counts.items()}
        found[OBJECTS] = self._ask(0, counts_objects=True)[OBJECTS]
        return found | self._on_disks() | self._in_processes()

    def _ask(self, days: int, counts_objects: bool = False) -> dict[str, int]:
        self._calendar.order(days, counts_objects)
        counts: dict[str, int] = wait(self._calendar.counts, "the calendar", situation=self._side.logs)
        return counts

    def _settle(self) -> dict[str, int]:
        """Wait until the tables no longer change, and return the last counts."""
        seen = [self._ask(0)]

        def rests() -> bool:
            pause(0.3)
            seen.append(self._ask(0))
            return seen[-1] == seen[-2] and not any(table in seen[-1] for table in PASSING)

        wait(rests, "the end of the year's work", situation=lambda: f"{seen[-1]}\n{self._side.logs()}")
        return seen[-1]

    def _on_disks(self) -> Figures:
        """Count the files on the disks, and the space that they take.  Folders are left out, because a chunk server
        makes each of its 256 when it first needs it.
        """
        found = Counter[str]()
        for disk in self._side.disks[0]:
            for part in ("chunks", "metadata/tables", "metadata/raft"):
                for folder, _, names in os.walk(f"{disk}/{part}"):
                    for name in names:
                        with suppress(FileNotFoundError):  # it was deleted just now
                            found[f"KiB in {part}"] += os.stat(f"{folder}/{name}").st_blocks // 2
                            found["files"] += 1
        return dict(found)

    def _in_processes(self) -> Figures:
        found = Counter[str]()
        for pid in self._side.running[0].family():
            status = Path(f"/proc/{pid}/status").read_text()
            name = Path(f"/proc/{pid}/comm").read_text().strip()
            memory = int(re.findall(r"^RssAnon:\s+(\d+)", status, re.MULTILINE)[0])
            found[f"KiB of memory in {name if name in (STORAGE, GATEWAY) else OTHERS}"] += memory
            found["threads"] += len(os.listdir(f"/proc/{pid}/task"))
            for path in Path(f"/proc/{pid}/fd").iterdir():
                with suppress(FileNotFoundError):  # it was closed just now
                    target = os.readlink(path)
                    found["descriptors"] += 1
                    found["descriptors of deleted files"] += target.endswith("(deleted)") and "memfd:" not in target
        return dict(found)


def live(years: int, objects: int) -> list[Figures]:
    """Run a cluster for so many years, and return what is left after each."""
    real_time = botocore.auth.get_current_datetime
    with Dfs((4,)) as side:
        churn = Churn(side, objects)
        botocore.auth.get_current_datetime = churn.signing_time
        try:
            return [churn.live(year) for year in range(1, years + 1)]
        finally:
            botocore.auth.get_current_datetime = real_time


def growth(years: list[Figures]) -> list[str]:
    """Return a message for each figure that has grown from the second year to the last."""
    second = years[1]
    return [
        f"{name}: {second.get(name, 0):,} after the second year, and {count:,} after the last"
        for name, count in years[-1].items()
        if count > second.get(name, 0) + ALLOWED_GROWTH.get(name, 0)
    ]


def main(words: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.years.churn", description=__doc__)
    parser.add_argument("--years", type=int, default=10)
    parser.add_argument("--objects", type=int, default=200, help="in each of the two buckets")
    options = parser.parse_args(words)
    if options.years < 3 or options.objects < 1:
        parser.error("it needs at least three years and one object")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind

    years = live(options.years, options.objects)
    print("| after year | " + " | ".join(str(year + 1) for year in range(len(years))) + " |")
    print("|---" * (len(years) + 1) + "|")
    for name in sorted({name for year in years for name in year}):
        print(f"| {name} | " + " | ".join(f"{year.get(name, 0):,}" for year in years) + " |")
    if grown := growth(years):
        sys.exit("\n".join(grown))


if __name__ == "__main__":
    main()
