"""A cluster of `dfs serve` at its defaults, on small ext4 disks of unequal size, is filled in every way that we know.

After each way it must read and delete, also after SIGKILL, and take uploads again after the step that it advises.
``test_full_disks`` tries each way, each number of disks and each store.  ``trial bench.lab.full_disks`` tries all of
their combinations, which takes about half an hour.
"""

import os
import random
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import product
from pathlib import Path
from typing import Any

from twisted.trial.unittest import SkipTest

from bench.lab.disks import LoopDisk
from bench.lab.network import NotPermitted
from dfs.disk.watermarks import LOG_SEGMENT, MIB, watermarks_of
from dfs.kv.engines import is_installed
from dfs.test.functional.served import ServeCase, Served

SIZES = (224, 256, 240, 288, 208, 192)  # MiB
BUCKET = "files"
AT_ONCE = 15.0
"""Seconds within which a write that cannot fit must fail, on a busy machine.  A writer that waits gives up after 30."""

EMPTY_CHUNKS = 4 * MIB
"""What the chunk server of a disk holds at most once everything is deleted."""
EMPTY_TABLES = 2 * LOG_SEGMENT + 32 * MIB
"""The same for a member, beside its reserve."""

RUNAWAY = """
import os, sys, time
file, length = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT | os.O_APPEND), 1 << 20
while True:
    try:
        os.write(file, bytes(length))
    except OSError:
        length = 4096
        time.sleep(0.001)
"""
CHANGES = """
import sys
from dfs.client import blocking
from dfs.client.errors import Unavailable
from dfs.protocol.values import Properties
slow_answers = 0
with blocking.connect(patience=2) as fs:
    for number in range(10_000):
        try:
            fs.set_properties(sys.argv[1], Properties().changed({"note": f"{number:8}" * 1000}))
        except Unavailable as error:
            slow_answers += 1  # on a full btrfs and a busy machine, an answer has taken longer
            if "no answer within" not in error.message or slow_answers > 10:
                raise
        else:
            print(end=".", flush=True)
"""


def body(name: str, length: int) -> bytes:
    return random.Random(name).randbytes(length)


def taken(folder: Path, *flags: str) -> int:
    return int(subprocess.run(["du", "-sB1", *flags, folder], capture_output=True, check=False).stdout.split()[0])


class FullDisksCase(ServeCase):
    """A test that fills the small disks of a real cluster, and checks that the cluster goes on.

    :ivar stored: the lengths of the objects that must be readable, by key.
    """

    timeout = 1800
    kind = "ext4"

    def setUp(self) -> None:
        super().setUp()  # type: ignore[no-untyped-call, unused-ignore]
        self.environment = {
            name: value
            for name, value in self.environment.items()
            if not name.startswith("DFS_") or name == "DFS_STATE"
        }
        self.cleanup = ExitStack()
        self.addCleanup(self.cleanup.close)
        self.loops: list[LoopDisk] = []
        self.stored: dict[str, int] = {}
        self.client: Any = None

    # ---- the cluster

    def plug(self, size: int) -> None:
        try:
            name = f"disk{len(self.loops) + 1}"
            self.loops.append(LoopDisk(Path(self.folder), name, self.cleanup, size * MIB, self.kind))
        except NotPermitted as error:
            raise SkipTest(str(error)) from None

    def boot(self, **changes: str) -> Served:
        self.dir = str(self.loops[0].path)
        words = ["--address", self.address(1), "--name", "nas", *(str(disk.path) for disk in self.loops)]
        self.running = self.start(words, **changes)
        self.until(lambda: "room" in self.running.out or self.running.process.poll() is not None, "the start", 120)
        self.assertIsNone(self.running.process.poll(), self.running.errors)
        return self.running

    def build(self, count: int, store: str, sizes: Sequence[int] = SIZES) -> None:
        if not is_installed(store):
            raise SkipTest(f"{store} is not installed")
        self.environment["DFS_STORE"] = store
        for size in sizes[:count]:
            self.plug(size)
        self.boot()
        self.until(lambda: len(self.seats()) == min(3, count), "all members", 120)
        self.client = self.s3(f"http://{self.address(1)}:9000", send_timeout=AT_ONCE)
        self.client.create_bucket(Bucket=BUCKET)

    def story(self, count: int, store: str, ways: Sequence[Callable[[], None]], sizes: Sequence[int] = SIZES) -> None:
        self.build(count, store, sizes)
        for way in ways:
            began = time.monotonic()
            for key in ("kept", "first", "second"):
                self.put(key, 3 * MIB)
            way()
            self.put("afterwards", 2 * MIB)
            self.check_readable()
            self.clear()
            print(f"\n{count} disks, {store}, {way.__name__}: {time.monotonic() - began:.0f} s", end="", flush=True)
        self.until(lambda: self.is_empty("--exclude=quarantine"), "empty disks", 120)
        if not self.is_empty():  # what rebalancing has put into the quarantine goes when its day is over
            self.running.stop()
            self.boot(DFS_QUARANTINE="1")
            self.until(self.is_empty, "an empty quarantine", 120)
        for fault in ("Traceback", "to no known file"):
            self.assertNotIn(fault, "".join(served.errors for served in self.served))

    # ---- what a user does

    def put(self, key: str, length: int) -> None:
        self.client.put_object(Bucket=BUCKET, Key=key, Body=body(key, length))
        self.stored[key] = length

    def refusal(self, key: str, length: int) -> str:
        """Try to store an object.  Returns the message of the refusal, or "" if it was stored."""
        try:
            self.put(key, length)
        except self.client.exceptions.ClientError as error:
            self.assertEqual(error.response["ResponseMetadata"]["HTTPStatusCode"], 507, error)
            return str(error.response["Error"]["Message"])
        return ""

    def fill(self, length: int = 4 * MIB, key: str = "") -> str:
        """Store objects until one is refused twice.  Returns why.  The first try may wait for space that is being
        freed, and the second has nothing to wait for."""
        for number in range(2000):
            name = key or f"filler-{length}-{number}"
            if self.refusal(name, length):
                began = time.monotonic()
                if reason := self.refusal(name, length):
                    self.assertLess(time.monotonic() - began, AT_ONCE)
                    return reason
        self.fail("the disks never filled")

    def endless_pipe(self, **changes: str) -> subprocess.CompletedProcess[str]:
        line = f"yes | {shlex.join(self.command('put', '-', f'{BUCKET}/dump', '--dir', self.dir))}"
        environment = {**self.environment, **changes}
        return subprocess.run(
            ["sh", "-c", line], env=environment, cwd=self.folder, capture_output=True, text=True, check=False
        )

    def delete(self, *keys: str) -> None:
        for start in range(0, len(keys), 1000):
            objects = [{"Key": key} for key in keys[start : start + 1000]]
            self.assertNotIn("Errors", self.client.delete_objects(Bucket=BUCKET, Delete={"Objects": objects}))
        for key in keys:
            del self.stored[key]

    @contextmanager
    def runaway(self, disks: Sequence[LoopDisk]) -> Iterator[None]:
        """While the block runs, let another program take every free byte of these disks as fast as it can."""
        with ExitStack() as running:
            for disk in disks:
                program = subprocess.Popen([sys.executable, "-c", RUNAWAY, disk.path / "runaway"])
                running.callback(program.wait)
                running.callback(program.kill)
            self.until(lambda: all(shutil.disk_usage(disk.path).free < MIB for disk in disks), "full disks", 60)
            yield

    def change_until_refused(self) -> int:
        """Change the properties of a file until the metadata is read-only.  Returns how often that worked."""
        line = [sys.executable, "-c", CHANGES, f"{BUCKET}/kept"]
        done = subprocess.run(line, env=self.environment, cwd=self.folder, capture_output=True, text=True, check=False)
        self.assertIn("files can only be read", done.stderr)
        return len(done.stdout)

    def status_text(self) -> str:
        return " ".join(self.run_dfs("status", "--dir", self.dir).stdout.decode().split())

    def check_readable(self) -> None:
        keys = sorted(self.stored)
        for key in {"kept", *keys[:: 1 + len(keys) // 8]}:
            self.assertEqual(self.client.get_object(Bucket=BUCKET, Key=key)["Body"].read(), body(key, self.stored[key]))

    def goes_on(self) -> None:
        """Check that reading and deleting work, also after SIGKILL and a restart."""
        self.check_readable()
        self.delete("first")
        self.power_off(self.running)
        self.boot()
        self.check_readable()
        self.delete("second")

    def follow(self, reason: str) -> None:
        """Free space in the way that the message of a refusal advises."""
        self.assertNotIn("free some space", reason)
        if command := re.search(r"`dfs ([^`]+)` frees", reason):
            self.dfs(*shlex.split(command[1]), "--yes")
        else:
            self.assertIn("delete files", reason)
            self.delete(*(key for key in self.stored if key != "kept"))

    def clear(self) -> None:
        self.delete(*self.stored)
        self.dfs("history", "drop", BUCKET, "--before", "now", "--versions", "--yes")

    def is_healing_stuck(self) -> bool:
        status = self.status()
        return status["leader"] is not None and 0 < status["debt"]["chunks"] == status["healing"]["aside"]

    def is_empty(self, *flags: str) -> bool:
        for disk in self.loops:
            member = disk.path / "metadata"
            reserve = watermarks_of(shutil.disk_usage(disk.path).total, 8 * MIB).member
            is_member_large = member.exists() and taken(member) > reserve + EMPTY_TABLES
            if is_member_large or taken(disk.path / "chunks", *flags) > EMPTY_CHUNKS:
                return False
        return True

    def situation(self) -> str:
        """Describe the cluster for a failed test.  If few replicas are left, add their footers, which name their
        files."""
        found = [path for disk in self.loops for path in disk.path.glob("chunks/chunks/**/*") if path.is_file()]
        footers = [f"{path}: {path.read_bytes()[-200:]!r}" for path in found[:4] if len(found) < 8]
        return "\n".join([super().situation(), *footers])  # type: ignore[no-untyped-call, unused-ignore]

    # ---- the ways

    def one_put(self) -> None:
        """Fill the disks with one PUT that is too large for them."""
        with open(Path(self.folder, "huge"), "w+b") as file:
            file.writelines(body("huge", MIB) for _ in range(sum(SIZES[: len(self.loops)]) // 2 + 100))
            file.seek(0)
            error = self.assertRaises(
                self.client.exceptions.ClientError, self.client.put_object, Bucket=BUCKET, Key="huge", Body=file
            )
            os.unlink(file.name)
        self.assertEqual(error.response["ResponseMetadata"]["HTTPStatusCode"], 507, error)
        self.goes_on()

    def pipe(self) -> None:
        """Fill the disks with an endless pipe into the command."""
        done = self.endless_pipe()
        self.assertEqual(done.returncode, 5, done.stderr)
        self.assertIn("the disks are full (", done.stderr)
        self.goes_on()

    def small_objects(self) -> None:
        """Fill the disks with small objects.  These lie in segments, which give space back by holes or by
        compaction."""

        def race(length: int) -> None:
            try:
                self.fill(length)
            except AssertionError as error:  # for 30 s the other writers took all that rebalancing freed
                self.assertRegex(str(error), "space is being freed|still looking for room")

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(race, (60_000, 60_001, 500_000, 500_001)))
        reason = self.fill(60_002)
        self.goes_on()
        self.delete(*[key for key in sorted(self.stored) if key.startswith("filler")][::2])
        self.put("between", 2 * MIB)
        self.follow(reason)

    def versions(self) -> None:
        self.client.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
        self.fill(key="same")
        self.goes_on()
        reason = self.fill(key="same")
        self.assertIn("--versions` frees", reason)
        self.assertIn("--before now --versions", self.status_text())
        self.follow(reason)
        self.client.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Suspended"})

    def conversion(self) -> None:
        """Raise the number of copies, and fill the disks with uploads that take the space which the new copies need."""
        count = min(4, len(self.loops))
        self.dfs("redundancy", BUCKET, "1", "--yes")
        for number in range(6):
            self.put(f"converted-{number}", 4 * MIB)
        self.dfs("redundancy", BUCKET, str(count), "--yes")
        self.fill()
        self.goes_on()
        self.follow(self.fill(MIB))
        self.dfs("redundancy", BUCKET, "unset", "--yes")

    def foreign_file(self) -> None:
        """Let another program write to each disk until its write fails."""
        files = [disk.path / "foreign" for disk in self.loops]
        for file in files:
            subprocess.run(["dd", "if=/dev/zero", f"of={file}", "bs=64k"], capture_output=True, check=False)
        self.goes_on()
        refusal = self.fill()
        self.assertIn("other programs have stored", refusal)
        self.assertNotRegex(refusal, r"/chunks\b|/metadata\b")
        for file in files:
            file.unlink()
            subprocess.run(["sync", "-f", file.parent], check=True)  # btrfs may give the space back only after 30 s
        self.until(lambda: not self.refusal("probe", MIB), "an upload", 15)

    def runaway_program(self) -> None:
        """Let another program take every free byte of each disk, again and again.  Reading must still work when changes
        have used the reserve up.
        """
        with self.runaway(self.loops):
            self.goes_on()
            self.assertGreater(self.change_until_refused(), 50)
            self.assertIn("deletes and all other changes are refused", self.status_text())
            self.check_readable()
            self.power_off(self.running)
            self.boot()
            self.check_readable()
        for disk in self.loops:
            (disk.path / "runaway").unlink()
        self.until(lambda: not self.refusal("probe", MIB), "an upload", 15)

    def healing(self) -> None:
        """Let a disk of a full cluster die, so that healing fills the others."""
        self.fill()
        dead = self.loops.pop()
        dead.shut_down()
        self.until(lambda: any(each["state"] == "dead" for each in self.status()["chunk_servers"]), "its death", 120)
        dead.unmount()
        self.until(self.is_healing_stuck, "the end of healing", 120)
        self.goes_on()
        self.follow(self.fill(MIB))

    def new_disk(self) -> None:
        """Add a disk to a full cluster.  Uploads must work again within a minute."""
        self.fill()
        self.running.stop()
        self.plug(512)
        self.boot()
        began = time.monotonic()

        def is_stored() -> bool:
            try:
                self.put("after the new disk", 4 * MIB)
            except self.client.exceptions.ClientError:
                return False
            return True

        self.until(is_stored, "an upload", 60)
        self.assertLess(time.monotonic() - began, 60)

    def ways(self, count: int) -> list[Callable[[], None]]:
        """Return the ways to fill a cluster of ``count`` disks.  One disk allows no conversion, and the loss of one of
        two disks leaves no majority of the members.
        """
        ways = [self.conversion] if count > 1 else []  # first, while the tables leave the smallest disk room for it
        ways += [self.one_put, self.pipe, self.small_objects, self.foreign_file, self.runaway_program]
        return [*ways, self.versions, *([self.healing] if count > 2 else [])]


class AllCombinations(FullDisksCase):
    """Has one test of full disks for each number of disks and each metadata store."""

    def both(self, count: int, store: str) -> None:
        self.story(count, store, self.ways(count))


for _count, _store in product((1, 2, 4, 6), ("semidbm", "sqlite", "berkeleydb")):
    setattr(AllCombinations, f"test_{_count}_{_store}", lambda self, case=(_count, _store): self.both(*case))
