"""A real MinIO on disks that are 80 % full is moved into dfs on the same disks, through kills of all three programs.

    python -m twisted.trial bench.lab.move     10,000 objects on four disks and on one, beside a plain import

test_move.py has the small form.  The commands are those of doc/from-minio.md.
"""

import contextlib  # trial takes a name `suppress` in this module for its own
import hashlib
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from random import Random
from typing import Any

from botocore.exceptions import BotoCoreError, ClientError
from twisted.trial.unittest import SkipTest

from bench.lab.disks import LoopDisk
from bench.lab.network import NotPermitted
from dfs.gateway.test.clients import boto_client
from dfs.test.functional.served import ServeCase
from dfs.test.harness.processes import Process, pause

GUIDE = Path(__file__).parents[2] / "doc" / "from-minio.md"
KEYS = ("minio-user", "minio-secret")
TENTHS = {"photos": 6, "papers": 3, "vault": 1}  # plain, versioned and locked
WAIT_TIMEOUT = 600


class MoveCase(ServeCase):
    timeout = 3600

    def setUp(self) -> None:
        super().setUp()  # type: ignore[no-untyped-call, unused-ignore]
        if not shutil.which("minio"):
            raise SkipTest("MinIO is not installed")
        self.cleanup = contextlib.ExitStack()
        self.addCleanup(self.cleanup.close)
        self.addCleanup(self.stop_all)
        self.url = f"http://{self.address(1)}:9000"
        self.environment = {name: value for name, value in self.environment.items() if not name.startswith("AWS_")} | {
            "AWS_ACCESS_KEY_ID": KEYS[0], "AWS_SECRET_ACCESS_KEY": KEYS[1], "AWS_EC2_METADATA_DISABLED": "true",
            "MINIO_ROOT_USER": KEYS[0], "MINIO_ROOT_PASSWORD": KEYS[1], "DFS_ADDRESS": self.address(1),
        }  # fmt: skip
        self.theirs, self.ours = (boto_client(f"http://{self.address(1)}:{port}", KEYS) for port in (9000, 9100))

    def story(self, disks: int, size: int, objects: int, large: int, measures: bool = False) -> None:
        """Fill a MinIO, and move its buckets into dfs on the same disks as the guide says.

        :param large: bytes of every seventh object.
        """
        self.drives_used = self.plug("disk", disks, size)
        self.start_minio()
        self.fill(objects, large)
        before = self.listing(self.theirs)
        for path in self.drives_used:
            space = shutil.disk_usage(path)
            subprocess.run(["fallocate", "-l", str(space.free - space.total // 5), f"{path}/other"], check=True)
        plain = self.plain_import(disks, size) if measures else ""
        serve, plan, one, everything = self.guide()
        self.dir = f"{self.drives_used[0]}/.dfs"
        served = self.serving(self.start([*serve[2:4], *(f"{path}/.dfs" for path in self.drives_used)]))
        self.until(lambda: (self.status().get("health") or {}).get("room"), "the room")
        assert "--move" in self.dfs("import", self.url, "--dry-run", code=5)
        assert "must pause" in self.dfs(*plan[1:])

        for number in range(1, 6) if measures else (2, 4):  # the import is killed each time
            moving = self.begin_move("--bucket", "papers")
            self.await_copy(moving, _key(objects * TENTHS["papers"] // 10 * number // 7))
            if number == 2:
                self.power_off(served)
                served = self.power_on(served)
            elif number == 4:
                self.minio.process.kill()
                self.minio.process.wait()
                self.start_minio()
            moving.process.kill()
            moving.process.wait()
        self.move("--bucket", "papers")
        moved = [self.move(*words) for words in (("--bucket", "vault"), one[4:], everything[4:])]
        assert "because of locks" in self.moving.out, self.moving.out

        left = self.listing(self.theirs)
        arrived = self.listing(self.ours, reads=True)
        assert left == [row for row in before if row[0] == "vault" and _is_locked(row[1])], left[:20]
        assert [row for row in arrived if row[1] != "a/hidden"] == before, sorted({*arrived} ^ {*before})[:20]
        assert self.ours.get_object(Bucket="photos", Key="a/hidden")["Body"].read() == b"a/hidden"
        self.until(lambda: "half moved" not in self.dfs("status"), "the end of the problem")
        if measures:
            print(f"\n{disks} disks, {len(before):,} versions: photos by a plain import {plain}")
            print(f"photos by a move {moved[1]}; vault, with a sixth of the objects, {moved[0]}")

    def guide(self) -> list[list[str]]:
        text = GUIDE.read_text("utf-8").partition("## Without free space")[2].replace("http://localhost:9000", self.url)
        return [shlex.split(line, comments=True) for line in re.findall(r"^dfs .*", text, re.MULTILINE)][:4]

    def plug(self, name: str, count: int, size: int) -> list[str]:
        try:
            loops = [LoopDisk(Path(self.folder), f"{name}{n}", self.cleanup, size) for n in range(1, count + 1)]
        except NotPermitted as error:
            raise SkipTest(str(error)) from error
        for loop in loops:
            (loop.path / "lost+found").rmdir()
        return [str(loop.path) for loop in loops]

    def start_minio(self) -> None:
        settings = {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CALLHOME_ENABLE": "off", "HOME": self.folder}
        command = ["minio", "server", "--address", self.url.removeprefix("http://"), *self.drives_used]
        self.minio = self.spawn_logged("minio", command, env=self.environment | settings)
        self.until(lambda: _answers(self.theirs.list_buckets), "MinIO")

    def empty_minio_trash(self) -> None:
        """Delete the files in MinIO's trash.  MinIO does this itself, but for the first time only after five minutes,
        whatever is set.
        """
        for drive in self.drives_used:
            for each in Path(drive, ".minio.sys/tmp/.trash").glob("*"):
                with contextlib.suppress(OSError):
                    shutil.rmtree(each) if each.is_dir() else each.unlink()

    def fill(self, objects: int, large: int) -> None:
        def put(bucket: str, number: int) -> None:
            at = {"Bucket": bucket, "Key": _key(number)}
            draw = Random(f"{bucket}{number}")
            is_locked = bucket == "vault" and _is_locked(at["Key"])
            until = datetime.now(UTC) + timedelta(days=1)
            lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": until} if is_locked else {}
            if bucket == "papers" and not number % 5:
                self.theirs.put_object(**at, Body=b"older")
                self.theirs.delete_object(**at)
            self.theirs.put_object(**at, **lock, Body=draw.randbytes(2000 if number % 7 else large))

        for bucket, tenths in TENTHS.items():
            self.theirs.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=bucket == "vault")
            if bucket == "papers":
                self.theirs.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
            with ThreadPoolExecutor(8) as pool:
                list(pool.map(put, [bucket] * objects, range(objects * tenths // 10)))
        for key in "a/hidden", "a", "folder/", "line\r\nbreak", " <é&%2F+ ":
            self.theirs.put_object(Bucket="photos", Key=key, Body=b"" if key.endswith("/") else key.encode())

    def listing(self, s3: Any, reads: bool = False) -> list[tuple[Any, ...]]:
        """List each version with its time and its MD5.  With ``reads`` the MD5 is computed from the bytes, and
        otherwise it is the ETag.
        """

        def row(bucket: str, listed: dict[str, Any]) -> tuple[Any, ...]:
            digest = listed.get("ETag", "").strip('"')
            if reads and digest:
                body = s3.get_object(Bucket=bucket, Key=listed["Key"], VersionId=listed["VersionId"])["Body"]
                digest = hashlib.md5(body.read(), usedforsecurity=False).hexdigest()
            return bucket, listed["Key"], listed["LastModified"], listed["IsLatest"], listed.get("Size", -1), digest

        rows: list[tuple[Any, ...]] = []
        for bucket in TENTHS:
            for page in s3.get_paginator("list_object_versions").paginate(Bucket=bucket):
                listed = [*page.get("Versions", ()), *page.get("DeleteMarkers", ())]
                with ThreadPoolExecutor(4) as pool:
                    rows += pool.map(row, [bucket] * len(listed), listed)
        return sorted(rows)

    def begin_move(self, *argv: str) -> Process:
        command = self.command("import", self.url, "--move", "--yes", *argv, "--dir", self.dir)
        self.moving = self.spawn_logged("move", command)
        return self.moving

    def move(self, *argv: str) -> str:
        """Run the command of a move, and repeat it while it is refused because MinIO has not yet freed the space of the
        previous bucket.
        """

        def attempt() -> str:
            found = self.timed(moving := self.begin_move(*argv))
            assert not moving.process.returncode or "wait five minutes" in moving.errors, moving.out + moving.errors
            return "" if moving.process.returncode else found

        return str(self.until(attempt, "the room", WAIT_TIMEOUT))

    def await_copy(self, moving: Process, key: str) -> None:
        def has_come() -> bool:
            self.empty_minio_trash()
            return moving.process.poll() is not None or _answers(self.ours.head_object, Bucket="papers", Key=key)

        self.until(has_come, f"the copy of {key}", WAIT_TIMEOUT)

    def timed(self, command: Process) -> str:
        """Wait for a command to end.  Returns its duration and its peak memory, as text."""
        began = time.monotonic()
        peak = 0
        while command.process.poll() is None:
            with contextlib.suppress(OSError, IndexError):
                peak = int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{command.process.pid}/status").read_text())[0])
            self.empty_minio_trash()
            assert time.monotonic() - began < WAIT_TIMEOUT, command.out
            pause(0.1)
        return f"{time.monotonic() - began:.1f} s, {peak >> 10} MiB"

    def plain_import(self, disks: int, size: int) -> str:
        """Measure an ordinary import into a cluster on empty disks, for comparison with the move."""
        served = self.serve(2, self.plug("spare", disks, size))
        command = self.command("import", self.url, "--bucket", "photos", "--dir", self.dir)
        found = self.timed(plain := self.spawn_logged("plain", command))
        assert not plain.process.returncode, plain.errors
        self.power_off(served)
        return found


def _key(number: int) -> str:
    return f"{number // 100:03}/{number:05}"


def _is_locked(key: str) -> bool:
    return key.endswith("1")


def _answers(call: Any, **arguments: str) -> bool:
    with contextlib.suppress(BotoCoreError, ClientError):
        return bool(call(**arguments))
    return False


class FullSize(MoveCase):
    def setUp(self) -> None:
        super().setUp()
        self.dfs_program = [os.path.join(os.path.dirname(sys.executable), "dfs")]  # a fork would have our memory

    def test_four_disks(self) -> None:
        self.story(4, 3500 << 20, 10_000, 300_000, measures=True)

    def test_one_disk(self) -> None:
        self.story(1, 3500 << 20, 10_000, 200_000, measures=True)
