"""The commands of `dfs mirror` with a folder on a simulated USB disk as the target."""

import errno
import os
import subprocess
import sys
from functools import partial
from random import Random

from attrs import asdict
from twisted.internet.defer import CancelledError
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.admin.status import mirror_line
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.mirror import clusters as command
from dfs.cli.mirror import targets
from dfs.cli.parse import parse
from dfs.client.backup import calls
from dfs.client.backup.disk import names, store
from dfs.client.backup.disk.service import HANG
from dfs.client.backup.mirrors import Target
from dfs.client.backup.options import Setup
from dfs.client.backup.target import removable
from dfs.client.backup.test.test_lost import lose_files
from dfs.client.backup.test.test_rounds import MirrorCase
from dfs.client.errors import BadRequest, HistoryGone, Unavailable
from dfs.client.sync import sender
from dfs.disk.errors import ReadOnly
from dfs.metaserver.background import feed_readers
from dfs.protocol import messages as m
from dfs.simulation.mirror.usb import UsbSocket

RUN = "run m /mnt/usb/backup --interval 1"
DAY = 86_400


async def refuse(*given):
    raise Unavailable("the target fails")


class UsbCase(MirrorCase):
    KEEP_DELETED = 3600.0

    def setUp(self):
        super().setUp()
        self.socket = UsbSocket(Random(1), self.host.wall_time)
        self.disk = self.socket.new_disk()
        self.socket.plug_in(self.disk)
        self.patch(command, "Setup", partial(Setup, drives=self.socket))

    def round(self, code=0, more=""):
        return self.mirror(f"{RUN} --once {more}", code)

    def refusal(self, kind, words):
        return self.assertRaises(kind, self.world.run_until, self.begin(words), 300).message

    def on_disk(self, path):
        return self.disk.open(f"/mnt/usb/backup/{path}").pread(1000, 0)

    def wait_for(self, disk):
        for _ in range(100):
            self.world.run(1.0)
            if self.status().disk == disk:
                return mirror_line(asdict(self.status()))
        self.fail(self.status())


class CommandTests(UsbCase):
    def test_deep_names(self):
        """Files below more folders than the disk takes come back too, also those that are sent in parts."""
        self.patch(sender, "PART_SIZE", 4)
        for depth in (150, 2000):
            self.put("d/" * depth + "small", content=b"1")
            self.put("e/" * depth + "large", content=b"in three parts")
        self.round()
        self.mirror("restore /mnt/usb/backup dfs:b")
        self.assertEqual(self.tree("b/"), self.tree("a/"))

    def test_too_many_names(self):
        """A folder at the limit is refused new files and subfolders.  Its other changes are copied."""
        self.put("sub/first")
        self.round()
        self.patch(store, "MAX_DIRECTORY_NAMES", 4)
        self.put("new", "other/new", "sub/second")
        self.put("old", content=b"new")
        self.delete("kept")
        self.round(1)
        self.assertEqual(self.status().refused, 2)
        self.assertEqual((self.on_disk("old"), self.on_disk("sub/second")), (b"new", b"sub/second"))
        self.assertFalse(self.disk.exists("/mnt/usb/backup/kept"))

    def test_all_commands(self):
        """A folder is written, checked, repaired, pruned and restored: whole, in part, and as of a time."""
        self.patch(sender, "PART_SIZE", 4)
        self.put("sub/long-file")
        self.round()
        before = self.tree("a/")
        self.world.run(2.0)
        self.put("old", content=b"new")
        self.delete("gone")
        self.round()
        self.assertEqual((self.on_disk("old"), self.on_disk("sub/long-file")), (b"new", b"sub/long-file"))

        self.disk.flip_bits("/mnt/usb/backup/sub/long-file", 5)
        self.disk.open("/mnt/usb/backup/stray", create=True).close()
        self.assertEqual(self.mirror("check m /mnt/usb/backup --repair", 1)["repaired"], 1)
        self.round()
        self.assertEqual(self.mirror("prune m /mnt/usb/backup --yes")["deleted"], 1)
        self.mirror("check m /mnt/usb/backup")

        self.mirror("restore /mnt/usb/backup dfs:b")
        self.assertEqual(self.tree("b/"), self.tree("a/"))
        self.mirror("restore /mnt/usb/backup/sub/long-file dfs:c")
        self.assertEqual(self.tree("c/"), {"long-file": b"sub/long-file"})
        self.out.truncate(0)
        self.out.seek(0)
        self.mirror("times /mnt/usb/backup")
        first = self.out.getvalue().split('"at": "')[1].partition('"')[0]
        self.mirror(f"restore /mnt/usb/backup/gone dfs:d --at {first}")
        self.assertEqual(self.tree("d/"), {"gone": before["gone"]})
        self.assertEqual(self.socket.holders, 0)

    def test_keep(self):
        """The past goes after the time of --keep, which the disk remembers."""
        self.round(more="--keep 2d")
        self.delete("gone")
        self.round()
        self.host.wall_offset = 2 * DAY
        self.round()
        self.mirror("restore /mnt/usb/backup dfs:b --at 47h")
        for day in (4, 5, 6):
            self.host.wall_offset = day * DAY
            self.round()
        self.refusal(HistoryGone, "restore /mnt/usb/backup dfs:c --at 5d")
        self.assertEqual(len(self.disk.list_folder(f"/mnt/usb/backup/{names.PAST}")), 3)
        for words in ("s3://backup --keep 2d", "/mnt/usb --keep 1h", "/mnt/usb --profile p", "/"):
            self.assertRaises(UsageError, parse, ["mirror", "run", "m", *words.split()])

    def test_refused_folders(self):
        """Nothing is written into an empty mount point, among other files, or onto a disk that was not prepared."""
        self.disk.open("/mnt/usb/letter.txt", create=True).close()
        self.assertEqual(self.refusal(CommandFailed, "run m /mnt/usb --once"), "/mnt/usb has other files")
        self.socket.pull()
        self.assertIn("no disk is mounted", self.refusal(CommandFailed, f"{RUN} --once"))
        self.socket.plug_in(self.disk)
        self.round()

        self.socket.pull()
        self.assertIn("no disk is mounted", self.refusal(Unavailable, f"{RUN} --once"))
        self.socket.plug_in(other := self.socket.new_disk())
        self.assertIn("has no backup of dfs", self.refusal(Unavailable, f"{RUN} --once"))
        self.assertEqual((other.list_folder("/mnt/usb"), self.socket.is_mount_point_empty), ([], True))

    def test_no_rights(self):
        """The advice for a folder that cannot be made works although it is missing, and fits a read-only disk."""
        for number, advice in ((errno.EACCES, "sudo mkdir -p /mnt/usb/backup;"), (errno.EROFS, "mount it writable")):

            def refuse(path, number=number):
                raise ReadOnly(path, os.strerror(number), number)

            self.patch(self.disk, "make_folders", refuse)
            error = self.assertRaises(CommandFailed, self.world.run_until, self.begin(f"{RUN} --once"), 300)
            self.assertIn(advice, error.hint)

    def test_disks_in_turn(self):
        """A disk that has missed rounds gets their changes and their deletes."""
        self.round()
        self.socket.plug_in(self.socket.new_disk())
        self.put("old", content=b"new")
        self.delete("gone")
        self.round(more="--take-over")
        self.socket.plug_in(self.disk)
        self.round()
        self.mirror("check m /mnt/usb/backup")

    def miss_a_round_after_loss(self, change):
        """Lose a/old, change it, and give the round to a new disk.  Then plug in the first, with the last copy."""
        self.round()
        lose_files(self, "a/old")
        change()
        self.socket.plug_in(self.socket.new_disk())
        self.round(more="--take-over")
        self.socket.plug_in(self.disk)
        for _ in range(2):
            self.assertEqual((self.round(1)["held_deletes"], self.on_disk("old")), (1, b"old"))
        self.mirror("confirm m")
        self.round()
        self.mirror("check m /mnt/usb/backup")

    def test_last_copy_is_not_deleted(self):
        """A disk that has missed the delete of a lost file keeps its copy until that is confirmed."""
        self.miss_a_round_after_loss(partial(self.delete, "old"))

    def test_last_copy_is_not_replaced(self):
        """A disk that has missed the replacement of a lost file keeps its copy until that is confirmed."""
        self.miss_a_round_after_loss(partial(self.put, "old", content=b"other"))

    def test_hold_outlasts_another_disk(self):
        """A delete that is held on one disk stays held, although another disk has finished a round since."""

        def delete_and_hold():
            self.delete("old")
            self.round(1)
            self.socket.plug_in(self.socket.new_disk())
            self.round(more="--take-over")
            self.put("later")

        self.miss_a_round_after_loss(delete_and_hold)

    def test_missed_mass_delete(self):
        """A disk that has missed the delete of most files keeps them."""
        self.round()
        self.delete("old", "gone")
        self.socket.plug_in(self.socket.new_disk())
        self.round(more="--take-over")
        self.socket.plug_in(self.disk)
        self.round()
        self.assertEqual((self.on_disk("old"), self.on_disk("gone")), (b"old", b"gone"))

    def test_lost(self):
        """A file that the cluster has lost comes back from the disk."""
        self.round()
        lose_files(self, "a/old")
        self.assertEqual(self.mirror("restore /mnt/usb/backup --lost")["files"], 1)
        self.assertEqual(self.do(self.fs.read("a/old")), b"old")

    def test_copy_in_the_mount_point(self):
        """A folder that was set up before its disk was mounted does not take that disk's turn when it is away."""
        self.patch(calls, "Setup", partial(Setup, drives=self.socket))
        self.socket.pull()
        target = Target("/mnt/usb/backup")
        unknown_mount_point = self.patch(self.socket, "lacks_its_disk", lambda path: False)
        self.assertIn("system's disk", " ".join(self.do(self.fs.mirrors.set_target("m", target))))
        self.mirror("run m --once")
        self.assertIsNone(self.status().disk)  # the system's disk is never safe to unplug
        failure = self.patch(removable, "note_shared_disk", refuse)
        self.refusal(Unavailable, "run m --once")
        self.assertEqual((self.status().problem, self.status().disk), ("the target fails", None))
        failure.restore()
        unknown_mount_point.restore()
        self.assertIn("system's disk", self.refusal(Unavailable, "run m --once"))

        unknown_mount_point.patch()
        self.socket.plug_in(self.disk)
        self.do(self.fs.mirrors.remove("m"))
        self.do(self.fs.mirrors.set_up("m", target, folder="a", encrypt=False))
        self.mirror("run m --once")
        self.socket.pull()
        self.put("new")
        self.assertIn("system's disk", self.refusal(Unavailable, "run m --once"))
        self.assertEqual(self.status().disk, "absent")

    def test_copy_now_without_target(self):
        """`change --now` does not deny that `dfs serve` runs a mirror, because its --mirror may."""
        error = self.assertRaises(BadRequest, self.do, self.fs.mirrors.copy_now("m"))
        self.assertIn("has no stored target", error.message)
        self.assertIn("--mirror", error.hint)

    def test_copy_now_while_away(self):
        """`change --now` promises no copy at once to a disk that is not there."""
        self.patch(calls, "Setup", partial(Setup, drives=self.socket))
        self.mirror("change m --to /mnt/usb")
        self.assertIn("does not run", self.refusal(BadRequest, "change m --now"))
        self.mirror("run m --once")
        self.socket.pull()
        self.refusal(Unavailable, "run m --once")
        target = self.do(self.fs.mirrors.find("m")).details.target
        self.do(self.fs.mirrors._change(m.ConfigureMirror, "m", None, target, m.TargetSecrets(), "nas", (), ()))
        self.do(targets.change(self.fs, parse(["mirror", "change", "m", "--now"])))
        self.assertIn("once its disk is mounted", self.out.getvalue())

    def test_change_while_away(self):
        """Settings can be changed without the disk.  Its mount point stays empty, although no fstab names it."""
        self.patch(calls, "Setup", partial(Setup, drives=self.socket))
        self.patch(self.socket, "lacks_its_disk", lambda path: False)
        self.mirror("change m --to /mnt/usb")
        self.socket.pull()
        self.mirror("change m --keep 3d")
        self.assertEqual((self.do(self.fs.mirrors.target("m")).keep, self.socket.is_mount_point_empty), (3 * DAY, True))
        self.assertIn("no disk is mounted", self.refusal(BadRequest, "change m --to /mnt/usb"))
        self.assertTrue(self.socket.is_mount_point_empty)

        self.socket.plug_in(self.disk)
        self.mirror("run m --once")
        self.mirror("check m")

    def test_status(self):
        """The status follows the disk.  One that is away is no error, and gets a round as soon as it is back."""
        running = self.begin("run m /mnt/usb/backup")
        self.assertIn("safe to unplug", self.wait_for("safe to unplug"))
        self.assertEqual(self.socket.holders, 0)
        self.socket.pull()
        self.put("new")
        self.assertRegex(
            self.wait_for("absent"), r"behind; the disk is not plugged in, and was last updated on [\d-]+$"
        )
        self.socket.plug_in(self.disk)
        self.wait_for("safe to unplug")
        self.assertEqual((self.status().state, self.on_disk("new")), ("current", b"new"))
        running.cancel()
        self.world.run(1.0)
        self.failureResultOf(running, CancelledError)

    def test_hanging_disk(self):
        """The owner is told of a disk that hangs, and the round goes on when it answers."""
        self.round()
        self.put("new")
        new = self.host.threads.serial_executor
        hanging = [new("hanging")]
        hanging[0].delay = HANG + 10
        self.patch(self.host.threads, "serial_executor", lambda name: hanging.pop() if hanging else new(name))
        self.round()
        self.assertIn("has not answered", self.errors.getvalue())

    def test_without_boto3(self):
        """A folder needs no package for S3."""
        modules = "dfs.client.backup.disk.service, dfs.client.sync.s3, dfs.cli.mirror.restoring"
        script = f"import sys, {modules}; sys.exit('botocore' in sys.modules)"
        self.assertEqual(subprocess.run([sys.executable, "-c", script], check=False).returncode, 0)


class AlarmTests(SynchronousTestCase):
    def alarm(self, disk, lag_days, failing_hours):
        mirror = m.Mirror("usb", "*", "", 7 * DAY * 1000, 1, position=2, report=m.MirrorReport("/mnt/usb/"))
        found = m.MirrorLag(mirror, lag_days * DAY * 1000, m.MirrorDetails(disk=disk))
        return feed_readers._alarm(found, failing_hours * 3_600_000)

    def test_away(self):
        """A disk may be away for the mirror's limit.  Then the alarm asks for it, and says what that costs."""
        self.assertEqual(self.alarm(m.RemovableState.ABSENT, 6, 100), "")
        self.assertRegex(self.alarm(m.RemovableState.ABSENT, 8, 0), "plug its disk in.*keep their space")

    def test_failing(self):
        """A disk that is there and fails, for example because it is full, raises the alarm after an hour."""
        for disk in m.RemovableState.SAFE_TO_UNPLUG, m.RemovableState.UNKNOWN:
            self.assertIn("has failed", self.alarm(disk, 0, 2))
