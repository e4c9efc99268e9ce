"""Store up to a million objects through S3, in `dfs serve` and in MinIO.  Prints a table.

Each service gets one *store* of four disks for each size.  The stores are filled first, with names in random order, and
any failed request ends the run.  Then they are started in turn, round after round, so that a change in the speed of the
machine hits all alike.  Run it with a plain install to measure what happens without Berkeley DB.

A million objects take one or two hours for each service, and MinIO needs 32 GB and 8 million inodes.  With --folder the
stores are kept, and another run goes on where this one ended.  With --copy, MinIO gets only its first objects through
S3.  The files of the others are copied on its disks in the order of their names, which favours its listing.
"""

import argparse
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import ExitStack, closing
from html import unescape
from http.client import HTTPConnection
from math import inf
from pathlib import Path
from random import Random
from statistics import median

from botocore.config import Config
from botocore.session import Session

from bench.lab.disks import run
from bench.s3.load import rate
from bench.sides.minio import Minio
from bench.sides.serve import Dfs
from bench.sides.side import BUCKET, Side
from dfs.test.harness.processes import pause

DISKS = 4
FOLDERS = 1000
BODY = memoryview(Random(0).randbytes(1024))
BATCH = 5000  # objects between two notes of progress

CALM = 0.1  # a service is calm if it uses less than this share of one core
CALM_FOR = 2  # over so many seconds
CALM_TIMEOUT = 300

FIRST_PUT = "PUT a second, 16 at once, in the first seconds after a start"
PUT = "PUT a second, 16 at once"
GET = "GET a second, 16 at once"
FULL = "full listing, names a second"
DELIMITED = "listing of 1,000 folders, ms"
START = "time to start, s"
MEMORY = "memory, MiB"
FILL_MEMORY = "most memory while it was filled, MiB"
BUSY = "time from the start until its own work is done, s"
METADATA = "disk for metadata, MiB"


def key_of(number: int) -> str:
    digest = hashlib.sha256(str(number).encode()).hexdigest()
    return f"old/{int(digest[:8], 16) % FOLDERS:03}/{digest[8:28]}.jpg"


def taken(*argv: str | Path) -> float:
    """Run `du` with these arguments, and return its total in MiB."""
    lines = subprocess.run(["du", "-scB1", *argv], capture_output=True, text=True, check=True).stdout.splitlines()
    return int(lines[-1].split()[0]) / (1 << 20)


class Store:
    """One service that holds ``size`` objects.

    :ivar figures: by row, a value for each round.
    """

    def __init__(self, side: Side, size: int) -> None:
        self.side = side
        self.size = size
        self.title = f"{side.name}, {size:,} objects"
        self.figures: dict[str, list[float]] = defaultdict(list)
        self._progress = Path(side.cluster.folder, "progress.json")

    def fill(self, by_copying: bool) -> None:
        side = self.side
        stored = 0
        memory = 0.0
        if self._progress.exists():
            stored, memory, keys, side.hosts = json.loads(self._progress.read_text())
            side.keys = tuple(keys)
        through_s3 = min(self.size, BATCH) if by_copying else self.size
        if stored < through_s3:
            side.start_again() if stored else side.begin()
        while stored < through_s3:
            numbers = range(stored, min(self.size, stored + BATCH))
            speed = rate(side, "PUT", {f"{BUCKET}/{key_of(number)}": BODY for number in numbers}, 64)
            stored = numbers.stop
            memory = max(memory, now := side.memory())
            self._progress.write_text(json.dumps([stored, memory, side.keys, side.hosts]))
            print(f"{self.title}: {stored:,} stored, {speed:.0f} a second, {now:.0f} MiB", file=sys.stderr)
        self.figures[FILL_MEMORY].append(memory)
        side.stop()
        if stored < self.size:
            self._copy(range(stored, self.size))
            self._progress.write_text(json.dumps([self.size, memory, side.keys, side.hosts]))

    def _copy(self, numbers: range) -> None:
        """Add objects to MinIO by copying the files of the first one.  MinIO keeps a small object in one file on each
        disk, which does not hold the object's name.
        """
        keys = sorted(map(key_of, numbers))
        for disk in self.side.disks[0]:
            content = Path(disk, BUCKET, key_of(0), "xl.meta").read_bytes()
            for key in keys:
                os.makedirs(folder := f"{disk}/{BUCKET}/{key}", exist_ok=True)
                with open(f"{folder}/xl.meta", "wb", buffering=0) as file:
                    file.write(content)
            print(f"{self.title}: copied on {disk}", file=sys.stderr)

    def measure(self, turn: int, requests: int) -> None:
        """Restart the service and measure one round.  The first round is not counted for the rates, and also lists
        everything.
        """
        run("sync", "--file-system", self.side.cluster.folder)
        began = time.monotonic()
        self.side.start_again()
        found = {START: time.monotonic() - began}
        draw = Random()
        new = [f"{BUCKET}/new/{draw.getrandbits(80):020x}" for _ in range(2 * requests)]
        old = [f"{BUCKET}/{key_of(draw.randrange(self.size))}" for _ in range(requests)]
        found[FIRST_PUT] = rate(self.side, "PUT", dict.fromkeys(new[:requests], BODY), 16)
        found[BUSY] = self._wait_until_calm() - began
        found[PUT] = rate(self.side, "PUT", dict.fromkeys(new[requests:], BODY), 16)
        found[GET] = rate(self.side, "GET", dict.fromkeys(old, BODY), 16)
        print(f"{self.title}: {', '.join(f'{value:.0f}' for value in found.values())}", file=sys.stderr)
        folders = len({key_of(number)[:8] for number in range(min(self.size, 100 * FOLDERS))})
        found[DELIMITED] = 1000 * self._list(folders, rb"<CommonPrefixes>", Delimiter="/")
        if not turn:
            found = {FULL: self.size / self._list(self.size, rb"<Key>"), METADATA: self._metadata()}
        found[MEMORY] = self.side.memory()
        self.side.stop()
        for row, value in found.items():
            self.figures[row].append(value)

    def _wait_until_calm(self) -> float:
        """Wait for the end of the work that follows a start, such as inventories and a backup that is due.  Returns
        when that had ended, or infinity if it goes on.  The rates are then measured beside it.
        """
        end = time.monotonic() + CALM_TIMEOUT
        while (now := time.monotonic()) < end:
            before = self.side.cpu_seconds()
            pause(CALM_FOR)
            if 0 <= self.side.cpu_seconds() - before < CALM * CALM_FOR:  # a process that ends takes its time along
                return now
        return inf

    def _list(self, expected: int, tag: bytes, **asked: str) -> float:
        """List all pages, and return the seconds that they took, without those for signing.  Raises RuntimeError if a
        name is missing.
        """
        side = self.side
        seconds = 0.0
        count = 0
        signer = Session().create_client(
            "s3",
            "us-east-1",
            endpoint_url=side.url,
            config=Config(signature_version="s3v4"),
            aws_access_key_id=side.keys[0],
            aws_secret_access_key=side.keys[1],
        )
        with closing(HTTPConnection(side.hosts[0], side.port, timeout=600)) as connection:
            while True:
                link = signer.generate_presigned_url("list_objects_v2", {"Bucket": BUCKET, "Prefix": "old/", **asked})
                began = time.monotonic()
                connection.request("GET", link.removeprefix(side.url))
                page = connection.getresponse().read()
                seconds = seconds + time.monotonic() - began
                count = count + page.count(tag)
                if not (token := re.search(rb"<NextContinuationToken>([^<]+)", page)):
                    break
                asked["ContinuationToken"] = unescape(token[1].decode())
        if count != expected:
            raise RuntimeError(f"{self.title}: a listing had {count} of {expected} entries: {page[-300:]!r}")
        return seconds

    def _metadata(self) -> float:
        """Return the MiB that the metadata takes, without reserves.  MinIO keeps a small object inside its metadata,
        and the same on each disk.
        """
        disks = [Path(disk) for disk in self.side.disks[0]]
        if isinstance(self.side, Minio):
            return DISKS * taken(disks[0])
        return taken("--apparent-size", *(disk / "metadata" for disk in disks if (disk / "metadata").exists()))


def table(stores: list[Store]) -> str:
    """Format the figures as a Markdown table: the median of each row, but for the memory the maximum."""
    lines = [f"| | {' | '.join(store.title for store in stores)} |", "|---" * (1 + len(stores)) + "|"]
    for row in (PUT, GET, FULL, DELIMITED, START, FIRST_PUT, BUSY, MEMORY, FILL_MEMORY, METADATA):
        values = [(max if row == MEMORY else median)(store.figures[row]) for store in stores]
        lines.append(f"| {row} | {' | '.join(f'{value:,.{int(value < 20)}f}' for value in values)} |")
    return "\n".join(lines)


def _options(words: list[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.scale", description=__doc__)
    parser.add_argument("--minio", default="minio", help="the program; conda-forge has it as minio-server")
    parser.add_argument("--sizes", type=int, nargs="+", default=[100_000, 1_000_000], help="numbers of objects")
    parser.add_argument("--only", choices=("dfs", "minio"), help="leave the other service out")
    parser.add_argument("--folder", help="keep the stores here")
    parser.add_argument("--copy", action="store_true", help="fill MinIO's stores by copying files on its disks")
    parser.add_argument("--rounds", type=int, default=5, help="0 only fills the stores")
    parser.add_argument("--requests", type=int, default=2000, help="PUTs and GETs in each round")
    options = parser.parse_args(words)
    if options.rounds < 0 or min(options.requests, *options.sizes) < 1:
        parser.error("--sizes and --requests must be positive, and --rounds must not be negative")
    if options.only != "dfs" and not shutil.which(options.minio):
        parser.error(f"{options.minio} was not found: install MinIO, and name it with --minio")
    return options


def main(words: list[str] | None = None) -> None:
    options = _options(words)
    program = os.path.abspath(shutil.which(options.minio) or "")
    stores = []
    with ExitStack() as stack:
        top = os.path.abspath(options.folder or stack.enter_context(tempfile.TemporaryDirectory(prefix="dfs-scale-")))
        for name in [options.only] if options.only else ["dfs", "minio"]:
            for size in options.sizes:
                folder = f"{top}/{name}-{size}"
                side = Dfs((DISKS,), folder=folder) if name == "dfs" else Minio((DISKS,), program, folder)
                stack.enter_context(side)
                stores.append(Store(side, size))
                stores[-1].fill(options.copy and name == "minio")
        if options.rounds:
            for turn in range(options.rounds + 1):
                print(f"round {turn} of {options.rounds}", file=sys.stderr)
                for store in stores:
                    store.measure(turn, options.requests)
            print(table(stores))
