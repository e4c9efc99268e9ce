"""Two disks that take turns at one mount point, each as a mirror of its own."""

from functools import partial

from attrs import evolve
from twisted.internet.defer import CancelledError
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.backup import calls, turns
from dfs.client.backup.mirrors import Target
from dfs.client.backup.options import POLL_INTERVAL, Setup
from dfs.client.backup.test.released import set_up_as_released
from dfs.client.backup.test.test_lost import lose_files
from dfs.client.backup.test.test_removable import DAY, UsbCase
from dfs.client.errors import FileExists, Unavailable
from dfs.metaserver.background import feed_readers
from dfs.metaserver.tables.mirror_turns import as_shown
from dfs.protocol import messages as m

FOLDER = "/mnt/usb/backup"


class TurnsCase(UsbCase):
    """The mirror ``usb`` has copied a/ to ``disk``.  The disk ``second`` is new."""

    KEEP_DELETED = 0.0  # no trash tells what a disk has missed

    def setUp(self):
        super().setUp()
        self.patch(calls, "Setup", partial(Setup, drives=self.socket))
        self.do(self.fs.mirrors.remove("m"))
        self.second = self.socket.new_disk()

    def add(self, **more):
        self.do(self.fs.mirrors.set_up("usb", Target(FOLDER), **more))
        self.mirror("run usb --once")

    def add_as_released(self):
        set_up_as_released(self, "usb", Target(FOLDER))
        self.mirror("run usb --once")

    def add_second(self):
        self.socket.plug_in(self.second)
        self.mirror(f"change usb --to {FOLDER}")
        self.mirror("run usb-2 --once")

    def share_with_second(self):
        """Give the mirror ``usb`` the second disk too, as 0.7.0 did."""
        self.socket.plug_in(self.second)
        mirrors = self.fs.mirrors
        target = self.do(mirrors.find("usb")).details.target
        _, verdict = self.do(mirrors._test("usb", target, m.TargetSecrets(), prepares=True))
        target = evolve(target, folder_id=verdict.folder_id)
        self.do(mirrors._change(m.ConfigureMirror, "usb", None, target, m.TargetSecrets(), "", (), ()))
        self.mirror("run usb --once")

    def listed(self):
        return {each.name: each for each in self.do(self.fs.mirrors.list())}

    def keep_running(self, words):
        running = self.begin(words)
        self.addCleanup(self.failureResultOf, running, CancelledError)
        self.addCleanup(self.world.run, 1.0)
        self.addCleanup(running.cancel)


class TurnsTests(TurnsCase):
    def test_named_after_split(self):
        """A mirror that has split off does not take the disk of the one that it came from for its own."""
        self.add_as_released()
        self.share_with_second()
        self.put("new")
        self.mirror("run usb --once")
        self.socket.plug_in(self.disk)
        self.refusal(Unavailable, "run usb --once")
        self.mirror("run usb-2 --once")
        self.socket.plug_in(self.second)
        self.assertIn("holds the backup of the mirror usb,", self.refusal(Unavailable, "test usb-2"))

    def test_named_after_removal(self):
        """The disk of a removed mirror is read only by its address."""
        self.add()
        self.add_second()
        self.mirror("remove usb-2")
        self.assertIn("holds the backup of the mirror usb-2", self.refusal(Unavailable, "times usb"))

    def test_own_record(self):
        """A second disk gets the keys and settings of the first.  Each then loses all that was deleted meanwhile."""
        self.put("x", folder="camera/")
        self.add(leave_out=["camera"], alarm_after=2 * DAY)
        self.delete("gone")
        self.add_second()
        found = self.listed()["usb-2"]
        self.assertEqual((found.is_encrypted, found.left_out, found.alarm_seconds), (True, ("camera/",), 2 * DAY))
        self.assertEqual((found.state, self.listed()["usb"].state), ("current", "copying"))
        keys = [self.do(self.fs.mirrors.open_target(name)).secrets for name in ("usb", "usb-2")]
        self.assertEqual(keys[0], keys[1])

        self.socket.plug_in(self.disk)
        self.assertEqual(self.mirror("run usb --once")["deleted"], 1)
        self.mirror("check usb")

    def test_other_disk(self):
        """The other mirror's disk is not plugged in, is no problem, and is neither locked nor changed."""
        self.add(folder="a", encrypt=False)
        self.add_second()
        self.put("new")
        for name in ("lock", "rename", "unlink"):
            self.patch(self.second, name, lambda *_: self.fail("the other disk was touched"))
        for words in ("run usb --once", "check usb", "prune usb --yes"):
            self.assertIn("has the disk of the mirror usb-2", self.refusal(Unavailable, words))
        for words in ("test usb", "times usb", "times usb/a", "restore usb --all", "restore usb/a dfs:found"):
            self.assertIn("holds the backup of the mirror usb-2", self.refusal(Unavailable, words))
        self.assertTrue(self.mirror("test usb-2")["passed"])
        self.assertEqual((self.listed()["usb"].disk, self.listed()["usb"].problem), ("absent", ""))

    def test_change_between_two_looks(self):
        """A change of disks is seen at the next look, also in a long pause, and the disk that came gets its round."""
        self.add(folder="a", encrypt=False)
        self.add_second()
        self.keep_running("run usb --interval 1d")
        self.keep_running("run usb-2 --interval 1d")
        self.world.run(POLL_INTERVAL)
        for disk, here, away in ((self.disk, "usb", "usb-2"), (self.second, "usb-2", "usb")):
            self.put(here)
            self.socket.plug_in(disk)
            self.world.run(2 * POLL_INTERVAL)
            found = self.listed()
            self.assertEqual((found[here].state, found[here].disk), ("current", "safe to unplug"))
            self.assertEqual((found[away].state, found[away].disk, found[away].problem), ("copying", "absent", ""))
            self.assertEqual(disk.open(f"{FOLDER}/{here}").pread(100, 0), here.encode())

    def test_command_again(self):
        """The command adds no mirror for a disk that has one, and refuses settings that would go to the wrong one."""
        self.add(folder="a", encrypt=False)
        self.add_second()
        self.mirror(f"change usb --to {FOLDER}")
        self.mirror(f"change usb-2 --to {FOLDER}")
        self.assertIn("belongs to the mirror usb-2", self.refusal(FileExists, f"change usb --to {FOLDER} --keep 2d"))
        self.assertEqual(list(self.listed()), ["usb", "usb-2"])
        self.assertTrue(self.do(self.fs.mirrors.find("usb-2")).details.accepts_plain)

    def test_removed_for_space(self):
        """A disk whose mirror was removed gets it back by the same command, and nothing is copied again."""
        self.add()
        self.add_second()
        self.do(self.fs.mirrors.remove("usb"))
        self.socket.plug_in(self.disk)
        self.mirror(f"change usb-2 --to {FOLDER}")
        self.assertEqual(self.mirror("run usb --once")["files"], 0)
        self.mirror("check usb")


class UpgradeTests(TurnsCase):
    """Disks that shared one mirror in 0.7.0."""

    KEEP_DELETED = 3600.0

    def check_split(self, **more):
        self.add(**more)
        self.delete("gone")
        self.share_with_second()
        self.socket.plug_in(self.disk)
        self.assertIn("usb-2", self.refusal(Unavailable, "run usb --once"))
        result = self.mirror("run usb-2 --once")
        self.assertEqual((result["files"], result["deleted"]), (0, 1))
        self.mirror("check usb-2")
        self.socket.plug_in(self.second)
        self.assertEqual(self.mirror("run usb --once")["files"], 0)
        self.mirror("check usb")

    def test_all_buckets(self):
        """The disk that has missed rounds gets a mirror of its own, and nothing is copied again."""
        self.add = self.add_as_released
        self.check_split()

    def test_one_bucket(self):
        """So does one with the copy of one bucket."""
        self.check_split(folder="a", encrypt=False)

    def test_last_copy(self):
        """The new mirror keeps the last copy of a file that was lost and replaced while its disk was away."""
        self.add(folder="a", encrypt=False)
        lose_files(self, "a/old")
        self.put("old", content=b"other")
        self.share_with_second()
        self.socket.plug_in(self.disk)
        self.refusal(Unavailable, "run usb --once")
        self.assertEqual((self.mirror("run usb-2 --once", 1)["held_deletes"], self.on_disk("old")), (1, b"old"))


def record(name, lag_days, disk=m.RemovableState.ABSENT, address="/mnt/usb"):
    mirror = m.Mirror(name, "*", "", 7 * DAY * 1000, 1, position=2, report=m.MirrorReport(f"{address}/"))
    return m.MirrorLag(mirror, lag_days * DAY * 1000, m.MirrorDetails(m.MirrorTarget(address), disk=disk))


class RuleTests(SynchronousTestCase):
    def alarms(self, *mirrors):
        return [each.mirror.name for each in mirrors if feed_readers._alarm(as_shown(each, list(mirrors)), 0)]

    def test_alarms(self):
        """The alarm time holds for the disk that is most up to date.  The one in the drawer has 90 days."""
        for first, second, expected in ((0, 89, []), (0, 91, ["b"]), (8, 40, ["a"]), (8, 8, ["a", "b"])):
            self.assertEqual(self.alarms(record("a", first), record("b", second)), expected)
        self.assertEqual(self.alarms(record("a", 0), record("b", 8, address="/mnt/other")), ["b"])

    def test_not_safe_beside_a_write(self):
        """No mirror says that the disk is safe to unplug while another writes to it."""
        mirrors = [record("a", 0, m.RemovableState.SAFE_TO_UNPLUG), record("b", 0, m.RemovableState.WRITING)]
        self.assertIs(as_shown(mirrors[0], mirrors).details.disk, m.RemovableState.ABSENT)

    def test_names(self):
        """A further disk gets the first free number, whichever mirror the command names."""
        mirrors = [record("usb", 0), record("usb-2", 0)]
        for name, expected in (
            ("usb", "usb-3"),
            ("usb-2", "usb-3"),
            ("d-2026", "d-2026-2"),
            ("x" * 64, "x" * 60 + "-2"),
        ):
            self.assertEqual(turns.next_name(mirrors, name), expected)
