"""The life of a cluster of `dfs serve`, with default settings, on ext4 and in network namespaces.

An S3 client on a host of its own writes and verifies all the time.
"""

import os
import shutil
import signal
import time
from collections.abc import Sequence
from pathlib import Path

from bench.lab.case import CLIENT, LabCase
from bench.lab.disks import LoopDisk
from bench.lab.network import address
from dfs.gateway.notify.test.receiver import Receiver
from dfs.serve.launching import EXIT_TIMEOUT
from dfs.test.functional.served import Served, Traffic


class StoryTests(LabCase):
    timeout = 1800

    def boot(self, host: int, disks: Sequence[LoopDisk], *flags: str) -> Served:
        home = os.path.join(self.folder, f"home-{len(self.served)}")
        words = [*flags, *(str(disk.path) for disk in disks)]
        return self.start(words, self.on(host), HOME=home, XDG_CONFIG_HOME=home)

    def is_whole(self) -> bool:
        status = self.status()
        return (
            len(self.seats()) == 3 and not status["alarms"] and self.run_dfs("fsck", "--dir", self.dir).returncode == 0
        )

    def verify(self, traffic: Traffic, host: int) -> None:
        traffic.client = self.s3(f"http://{address(host)}:9000")
        count = len(traffic.stored) + 1  # a gateway that restarts, as after a recovery, first ends the upload under way
        self.until(lambda: len(traffic.stored) > count, "a further object")
        for name in list(traffic.stored):
            traffic.verify(name)
        self.assertEqual(traffic.wrong, [])

    def test_story(self) -> None:
        """One disk becomes four, a disk is replaced, everything moves, two machines join and the first goes off."""
        disks = [self.disk(f"disk{number}") for number in range(1, 5)]
        self.dir = str(disks[0].path)
        served = self.serving(self.boot(1, disks[:1]))
        self.assertIn("Files have 1 copy", served.out)
        traffic, hook = Traffic(self.s3(f"http://{address(1)}:9000"), pause=0.5), Receiver(self, address(CLIENT))
        self.addCleanup(traffic.stop)
        self.dfs("notify", "add", f"http://{hook.address}/hook")
        self.until(lambda: len(traffic.stored) > 10, "some objects")
        served.stop()
        served = self.serving(self.boot(1, disks))
        self.assertIn("Files have 3 copies", served.out)
        self.until(lambda: self.live_copies(f"traffic/{traffic.stored[0]}") == [3], "three copies", 120)
        self.until(self.is_whole, "three copies of everything", 120)
        self.until(lambda: "keeps running after the loss of any one disk" in self.dfs("status", "-v"), "the promise")

        dying, seats = disks[1], self.seats()
        self.assertTrue((dying.path / "metadata").is_dir())
        dying.shut_down()
        self.until(lambda: any(str(dying.path) in str(call[2]) for call in hook.calls), "the webhook", 120)
        self.until(lambda: len(self.seats()) == 3 and self.seats() != seats, "another member", 120)
        self.until(lambda: self.run_dfs("fsck", "--dir", self.dir).returncode == 0, "healing", 120)
        dying.unmount()
        self.until(lambda: "should be mounted" in served.errors, "the word of the empty mount point", 120)
        self.assertEqual(os.listdir(dying.path), [])
        names = self.disk_names()
        disks[1] = self.disk("spare")
        self.remount(disks[1], dying.path)
        self.until(lambda: len(self.disk_names()) == 4 and self.disk_names() != names, "the replacement", 120)
        self.until(self.is_whole, "the end of all alarms", 120)

        self.power_off(served)
        disks.reverse()
        for number, disk in enumerate(disks):
            self.remount(disk, Path(self.folder, f"elsewhere{number}"))
        shutil.rmtree(self.environment["XDG_CONFIG_HOME"])
        self.dir, begun = str(disks[0].path), time.monotonic()
        served = self.serving(self.boot(2, disks))
        print(f"\nserves again after {time.monotonic() - begun:.1f} s")
        self.verify(traffic, 2)

        for host in (3, 4):
            theirs = [self.disk(f"host{host}-{number}") for number in (1, 2)]
            self.serving(self.boot(host, theirs, "--join", self.dfs("invite").strip()))
        self.until(lambda: len({seat.rpartition("-")[0] for seat in self.seats()}) == 3, "spread members", 120)
        self.until(lambda: not self.document("whatif", "--lose", address(2))["files_lost"], "spread copies", 300)
        self.lab.path([2], [1, 3, 4, 5], loss=1.0)
        self.power_off(served)
        self.dir = str(theirs[0].path)
        self.verify(traffic, 3)
        print(f"{len(traffic.stored)} objects verified; {traffic.refused} requests failed while nothing served")

    def test_two_disks(self) -> None:
        """One dies under load, and uploads go on by themselves.  Alone it does not pass for the current one.  A new
        disk in its place gets all files (S58, S69)."""
        dying, other = disks = [self.disk(f"disk{number}") for number in (1, 2)]
        self.dir = str(other.path)
        served = self.serving(self.boot(1, disks))
        traffic = Traffic(self.s3(f"http://{address(1)}:9000"), pause=0.2)
        self.addCleanup(traffic.stop)
        self.until(lambda: len(traffic.stored) > 10, "some objects")
        dying.shut_down()
        begun, count = time.monotonic(), len(traffic.stored)
        self.until(lambda: len(traffic.stored) > count + 3, "further objects", 120)
        print(f"\ngoes on after {time.monotonic() - begun:.0f} s")
        self.assertIn("New files get only one copy", self.run_dfs("status", "--dir", self.dir).stdout.decode())
        self.verify(traffic, 1)

        self.power_off(served)
        other.unmount()
        dying.replug()  # a mount through its former device gets the dead file system while anything holds that
        stale = self.boot(1, disks)
        self.until(lambda: "dfs serve --recover" in stale.errors, "the advice")
        self.power_off(stale)
        dying.unmount()
        other.mount()
        disks[0] = self.disk("spare")
        self.remount(disks[0], dying.path)
        self.serving(self.boot(1, disks))
        self.until(lambda: "Every file survives the loss of any one disk" in str(self.status()), "two copies", 120)
        self.assertEqual(len(self.seats()), 2)
        self.verify(traffic, 1)
        self.assertNotIn("Traceback", "".join(each.errors for each in self.served))

    def test_one_of_two_disks_hangs(self) -> None:
        """Its member still answers, but can store nothing.  The other goes on, and both are used again later (S69)."""
        self.environment["DFS_DEAD_AFTER"] = "8"
        other, hanging = disks = [self.disk(f"disk{number}") for number in (1, 2)]
        self.dir = str(other.path)
        self.serving(self.boot(1, disks))
        traffic = Traffic(self.s3(f"http://{address(1)}:9000"), pause=0.2)
        self.addCleanup(traffic.stop)
        self.until(lambda: len(traffic.stored) > 10, "some objects")
        hanging.freeze()
        self.addCleanup(hanging.thaw)
        count = len(traffic.stored)
        self.until(lambda: len(traffic.stored) > count + 3, "further objects", 180)
        hanging.thaw()
        self.until(lambda: "Every file survives the loss of any one disk" in str(self.status()), "two copies", 120)
        self.verify(traffic, 1)

    def test_two_members_lost(self) -> None:
        """Of four disks, two with members die. One command, and users, keys and properties are there."""
        disks = [self.disk(f"disk{number}") for number in range(1, 5)]
        self.dir, url = str(disks[3].path), f"http://{address(1)}:9000"
        self.serving(self.boot(1, disks))
        traffic = Traffic(self.s3(url), pause=0.5)
        self.addCleanup(traffic.stop)
        anna = self.s3(url, self.document("user", "add", "anna", "--allow", "traffic/:all"))
        anna.put_object(Bucket="traffic", Key="hers", Body=b"text", Metadata={"colour": "red"})
        self.until(lambda: len(traffic.stored) > 10, "some objects")
        for disk in [disk for disk in disks if (disk.path / "metadata").is_dir()][:2]:
            disk.shut_down()
        self.until(lambda: self.status()["leader"] is None, "the end of the majority")
        done = self.run_dfs("serve", "--recover", *(str(disk.path) for disk in disks))
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn(b"may be missing", done.stderr)
        self.verify(traffic, 1)
        self.assertEqual(anna.get_object(Bucket="traffic", Key="hers")["Metadata"], {"colour": "red"})

    def test_empty_mount_points(self) -> None:
        """With no disk mounted, no new cluster is made, and a frozen disk keeps nothing from serving."""
        disks = [self.disk(f"disk{number}") for number in range(1, 5)]
        self.dir, words = str(disks[3].path), [str(disk.path) for disk in disks]
        self.serving(self.start(words, self.on(1))).stop()
        for disk in disks:
            disk.unmount()
        refused = self.start(words, self.on(1))
        self.assertEqual((refused.process.wait(60), [os.listdir(each) for each in words]), (2, [[]] * 4))
        waiting = self.start(["--existing", *words], self.on(1))
        self.until(lambda: "waiting" in waiting.errors, "the word that it waits")
        for disk in disks:
            disk.mount()
        self.serving(waiting).stop()
        disks[0].freeze()
        served = self.start(words, self.on(2))
        self.addCleanup(disks[0].thaw)  # before the processes are waited for
        self.serving(served)
        self.dfs("put", "-", "a", data=b"while a disk hangs")

    def test_frozen_disk(self) -> None:
        """Threads that hang on a frozen disk keep no other disk from serving, nor from a stop or a kill and a start."""
        disks = [self.disk(f"disk{number}") for number in range(1, 5)]
        self.dir = str(disks[3].path)
        words = ["--processes", "2", *(str(disk.path) for disk in disks)]
        served = self.serving(self.start(words, self.on(1)))
        traffic = Traffic(self.s3(f"http://{address(1)}:9000"), pause=0.5)
        self.addCleanup(traffic.stop)
        for disk, number in ((disks[0], signal.SIGTERM), (disks[1], signal.SIGKILL)):
            disk.freeze()
            try:
                self.until(lambda: self.status().get("alarms"), "the alarm", 120)
                self.verify(traffic, 1)
                served.process.send_signal(number)
                self.assertEqual(served.process.wait(60), 0 if number == signal.SIGTERM else -number)
                served = self.start(words, self.on(1))
                self.addCleanup(disk.thaw)  # before the processes are waited for
                self.serving(served)
                self.verify(traffic, 1)
            finally:
                disk.thaw()
            self.until(self.is_whole, "the end of all alarms", 120)

    def test_frozen_record(self) -> None:
        """A write of the supervisor's own record that hangs keeps `dfs serve` neither from ending nor from starting."""
        one, frozen = self.disk("disk1"), self.disk("disk2")
        self.dir, words = str(one.path), [str(one.path), str(frozen.path)]
        self.serving(self.start(words, self.on(1))).stop()
        frozen.freeze()
        try:
            hanging = self.start(words, self.on(1))  # each start writes the record
            self.until(lambda: "does not answer" in hanging.errors, "the write that hangs", 60)
            hanging.process.terminate()
            self.assertEqual(hanging.process.wait(EXIT_TIMEOUT), 0)
            served = self.start(words, self.on(1))
            self.until(lambda: "still locked" in served.errors or served.process.poll(), "the word of the lock", 30)
            self.assertIsNone(served.process.poll(), served.errors)
        finally:
            frozen.thaw()
        self.serving(served)

    def test_dead_disk_is_let_go(self) -> None:
        """A disk that fails under a chunk server and a member can be unmounted while their process goes on."""
        disks = [self.disk(f"disk{number}") for number in range(1, 5)]
        self.dir = str(disks[3].path)
        served = self.serving(self.start(["--processes", "2", *(str(disk.path) for disk in disks)], self.on(1)))
        storage, traffic = served.pid_of("storage"), Traffic(self.s3(f"http://{address(1)}:9000"), pause=0.5)
        self.addCleanup(traffic.stop)
        disks[0].shut_down()
        self.until(disks[0].unmount_if_free, "an ordinary umount", 120)
        self.assertEqual(served.pid_of("storage"), storage)
        self.verify(traffic, 1)
