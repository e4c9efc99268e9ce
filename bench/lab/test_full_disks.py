"""Full disks under `dfs serve`: each way to fill them, each number of disks and each store at least once."""

import errno
import hashlib
import os
import shutil
import subprocess
from pathlib import Path

from twisted.trial.unittest import SkipTest

from bench.lab import full_disks
from dfs.mount.fusermount import PROGRAM
from dfs.test.functional.test_released import released_command


class FullDiskTests(full_disks.FullDisksCase):
    def test_one_disk(self) -> None:
        self.story(1, "berkeleydb", [self.small_objects, self.foreign_file, self.runaway_program, self.new_disk])

    def test_sqlite(self) -> None:
        self.story(1, "sqlite", [self.foreign_file, self.runaway_program])

    def test_two_disks(self) -> None:
        self.story(2, "semidbm", [self.one_put, self.conversion, self.versions])

    def test_four_disks(self) -> None:
        self.story(4, "semidbm", [self.pipe, self.foreign_file, self.runaway_program, self.new_disk])

    def test_six_disks(self) -> None:
        self.story(6, "berkeleydb", [self.healing])

    def test_xfs(self) -> None:
        self.kind = "xfs"
        self.story(1, "semidbm", [self.runaway_program], sizes=(400,))

    def test_no_allocation_in_advance(self) -> None:
        """As on ZFS, the member has only a ballast that it has written."""
        self.kind = "ext3 -m 0"
        self.story(1, "semidbm", [self.foreign_file])

    def test_btrfs(self) -> None:
        """The member has it write in place, so the reserve holds against a runaway program as on ext4."""
        self.kind = "btrfs"
        self.story(1, "semidbm", [self.runaway_program], sizes=(600,))

    def test_btrfs_with_two_copies(self) -> None:
        """It goes on copying on write, so the member needs its ballast."""
        self.kind = "btrfs --data dup"
        self.story(1, "berkeleydb", [self.foreign_file], sizes=(1200,))

    def test_btrfs_without_the_ballast(self) -> None:
        """Another program has taken it, and has stopped.  With two copies Berkeley DB needs more free space to open
        than is left, so the member gives up its spare log files."""
        self.kind = "btrfs --data dup"
        self.build(1, "berkeleydb", sizes=(1200,))
        self.put("kept", 3 << 20)
        self.power_off(self.running)
        (disk,) = self.loops
        (disk.path / "metadata/ballast").unlink()
        (disk.path / "left").write_bytes(bytes(2 << 20))
        subprocess.run(["sync", "-f", disk.path], check=True)
        subprocess.run(["dd", "if=/dev/zero", f"of={disk.path}/foreign", "bs=64k"], capture_output=True, check=False)
        (disk.path / "left").unlink()
        subprocess.run(["sync", "-f", disk.path], check=True)
        self.assertIn("too full to open the tables", self.boot().errors)
        self.check_readable()

    def test_btrfs_cannot_be_written(self) -> None:
        """With two copies a runaway program leaves the member nothing to start with.  The owner is told to make room,
        not to recover, and then the service goes on by itself."""
        self.kind = "btrfs --data dup"
        self.build(1, "semidbm", sizes=(1200,))
        self.put("kept", 3 << 20)
        self.power_off(self.running)
        (disk,) = self.loops
        (disk.path / "metadata/ballast").unlink()  # as after the first start that failed
        with self.runaway([disk]):
            served = self.start(["--address", self.address(1), str(disk.path)])
            self.until(lambda: "cannot write its metadata" in served.errors, "a complaint", 60)
        self.assertIn("Remove files that other programs have stored on", served.errors)
        self.assertNotIn("--recover", served.errors)
        (disk.path / "runaway").unlink()
        self.until(lambda: "room" in served.out, "the start", 90)
        self.check_readable()

    def test_power_cut(self) -> None:
        """It tears the end of the tables.  The start does not give their reserve to a runaway program."""
        self.build(1, "semidbm")
        self.put("kept", 3 << 20)
        (disk,) = self.loops
        self.power_off(self.running)
        (tables,) = disk.path.glob("metadata/tables/*/data")
        with tables.open("ab") as file:
            file.write(b"torn" * 5000)
        with self.runaway([disk]):
            self.boot()
            self.check_readable()
            self.assertGreater(tables.stat().st_blocks * 512, 8 << 20)

    def test_new_disks_end_read_only(self) -> None:
        """The members move there, while a runaway program keeps their former disks full."""
        self.build(3, "semidbm")
        self.put("kept", 3 << 20)
        with self.runaway(self.loops[1:]):
            self.change_until_refused()
            self.running.stop()
            self.plug(512)
            self.plug(512)
            self.boot()
            self.until(lambda: not self.refusal("afterwards", 1 << 20), "an upload", 60)

    def test_mount(self) -> None:
        """A program that writes for ever gets ENOSPC from `write`.  Its `close` stores exactly the accepted bytes, and
        deleting works."""
        if not (shutil.which(PROGRAM) and os.access("/dev/fuse", os.W_OK)):
            raise SkipTest("FUSE is not available here")
        self.build(1, "semidbm")
        mounted = Path(self.folder, "mounted")
        mount = self.begin("mount", str(mounted), "--prefix", full_disks.BUCKET, "--foreground")
        self.assertIn(b"is mounted", mount.stdout.readline())
        self.addCleanup(subprocess.run, [PROGRAM, "-uz", mounted], check=True)
        (mounted / "kept").write_bytes(full_disks.body("kept", 3 << 20))  # another client's would count only later
        self.stored["kept"] = 3 << 20
        file, piece = os.open(mounted / "endless", os.O_WRONLY | os.O_CREAT), full_disks.body("piece", 1 << 20)
        accepted = hashlib.sha256()
        with self.assertRaises(OSError) as refused:
            for _ in range(4000):
                accepted.update(piece[: os.write(file, piece)])
        self.assertEqual(refused.exception.errno, errno.ENOSPC)
        os.close(file)
        stored = self.client.get_object(Bucket=full_disks.BUCKET, Key="endless")
        self.assertGreater(stored["ContentLength"], 16 << 20)
        self.assertEqual(hashlib.sha256(stored["Body"].read()).digest(), accepted.digest())
        self.check_readable()
        (mounted / "kept").unlink()
        (mounted / "afterwards").write_bytes(piece)

    def test_stopped_by_the_third_release(self) -> None:
        """That release let one upload take the members' space, and then had no leader.  This one serves its disks."""
        with released_command(self, "edacbd4d"):
            self.build(4, "semidbm", sizes=(640, 640, 640, 640))
            for key in ("kept", "first", "second"):
                self.put(key, 3 << 20)
            self.assertTrue((self.loops[0].path / "metadata/raft/reserve").exists(), "it is not that release")
            self.endless_pipe(DFS_PATIENCE="5")
            self.until(lambda: self.status()["leader"] is None, "the end of that cluster", 60)
        self.power_off(self.running)
        self.boot()
        self.goes_on()
        self.until(lambda: "--uploads` frees" in self.fill(), "the advice to end the upload", 120)
        self.follow(self.fill())
        self.put("afterwards", 16 << 20)
