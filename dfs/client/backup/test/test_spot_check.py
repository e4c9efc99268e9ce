"""The weekly test of a mirror, and the sample that it reads."""

import os
from collections import Counter

from twisted.internet.defer import CancelledError
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.admin.status import mirror_line
from dfs.client.backup import check
from dfs.client.backup.mirrors import Target
from dfs.client.backup.rounds import spot_check
from dfs.client.backup.target import sample
from dfs.client.backup.target.sample import MAX_BYTES, MAX_FILES, MAX_OF_FILE, Sample
from dfs.client.backup.target.state import STATE
from dfs.client.backup.test.test_lost import lose_files
from dfs.client.backup.test.test_removable import RUN as USB_RUN
from dfs.client.backup.test.test_removable import UsbCase
from dfs.client.backup.test.test_rounds import CHECK, RUN, MirrorCase
from dfs.client.backup.test.test_whole import RUN as WHOLE_RUN
from dfs.client.backup.test.test_whole import WholeCase
from dfs.client.errors import Unavailable
from dfs.client.sync.cluster import ToCluster
from dfs.client.sync.test.services import AMAZON
from dfs.client.sync.test.test_services import TARGET, ServiceCase
from dfs.health import ProblemKind
from dfs.metaserver.tables import mirrors as tables
from dfs.runtime.concurrency import pause

WEEK = 100.0  # seconds


def shorten_the_week(case):
    case.patch(tables, "FIRST_TEST_MS", 0)
    case.patch(tables, "TEST_PERIOD_MS", WEEK * 1000)


def alarms(case):
    case.world.run(15)
    return [each for each in case.do(case.fs.monitor.health()).problems if each.kind is ProblemKind.MIRROR]


def drawn(seed, sizes):
    found = Sample(bytes([seed]))
    for number, size in enumerate(sizes):
        found.offer(number, size)
    return found.drawn()


class SampleTests(SynchronousTestCase):
    def test_bounds(self):
        """A sample is bounded in files and in bytes, and has files of any size."""
        self.assertEqual(len(drawn(1, [10] * 1000)), MAX_FILES)
        self.assertEqual(len(drawn(1, [1 << 40] * 1000)), MAX_BYTES // MAX_OF_FILE)

    def test_fair(self):
        """Early and late files are drawn alike, also where the bytes allow only few."""
        for size in (10, 1 << 40):
            halves = Counter(number // 200 for seed in range(100) for number in drawn(seed, [size] * 400))
            self.assertLess(abs(halves[0] - halves[1]), 0.1 * halves.total())


class FolderTests(MirrorCase):
    def setUp(self):
        super().setUp()
        shorten_the_week(self)

    def damage(self, name, content):
        properties = self.do(self.fs.stat(name)).properties
        self.do(self.fs.upload(content, name, replace=True, replication=1, properties=lambda: properties))

    def test_once_a_week(self):
        """A running mirror tests by itself.  The date outlasts its process, and is shown."""
        running = self.begin(RUN)
        self.world.run(10)
        first = self.status().tested_ms
        self.assertIn("tested on 20", mirror_line(self.mirror("list")))
        running.cancel()
        self.assertRaises(CancelledError, self.world.run_until, running, 10)

        running = self.begin(RUN)
        self.world.run(WEEK / 2)
        self.assertEqual(self.status().tested_ms, first)
        self.world.run(WEEK / 2)
        self.assertApproximates(self.status().tested_ms - first, WEEK * 1000, 3000)
        self.assertEqual((self.status().test_problem, alarms(self)), ("", []))
        running.cancel()
        self.assertRaises(CancelledError, self.world.run_until, running, 10)

    def test_finding(self):
        """Damage is a problem.  Neither a later sample nor a quick check ends it, but a repair does."""
        self.round()
        self.damage("b/old", b"odd")
        self.do(self.fs.delete("b/gone"))
        self.world.run(WEEK)
        self.round()
        self.assertIn("2 missing or damaged files at the target, among them a/gone", mirror_line(self.mirror("list")))
        self.assertIn("dfs mirror check m dfs:b/ --repair", alarms(self)[0].sentence)

        self.delete("old", "gone")
        self.world.run(WEEK)
        before = self.status().tested_ms
        self.round()
        self.mirror(f"{CHECK} --quick")
        self.assertGreater(self.status().tested_ms, before)
        self.assertIn("a/gone", self.status().test_problem)
        self.damage("b/kept", b"kelp")
        self.mirror(CHECK, 1)
        self.assertIn("a/kept", self.status().test_problem)
        self.mirror(f"{CHECK} --repair")
        self.assertEqual((self.status().test_problem, alarms(self)), ("", []))

    def test_no_false_alarm(self):
        """Files that have changed since the round, and one that the source has lost, are not held against the copy."""
        self.put("lost")
        self.round()
        lose_files(self, "a/lost")
        self.world.run(WEEK)
        test_folder = spot_check._test_folder

        async def change_first(copy, paths):
            await self.fs.upload(b"new", "a/old", replace=True, replication=1)
            await self.fs.delete("a/gone")
            return await test_folder(copy, paths)

        self.patch(spot_check, "_test_folder", change_first)
        self.round()
        test = self.do(self.fs.mirrors.find("m")).details.test
        self.assertEqual((test.files, test.wrong), (1, 0))

    def test_check_without_damage(self):
        """A check holds neither a file that the source has lost against the copy, nor one that has changed."""
        self.round()
        lose_files(self, "a/kept")
        self.put("old", content=b"new")
        self.mirror(CHECK, 1)
        self.assertEqual(self.status().test_problem, "")

    def test_long_file(self):
        """A long file is read in parts."""
        self.patch(sample, "MAX_OF_FILE", 2)
        self.round()
        self.assertEqual(self.status().test_problem, "")
        lose_files(self, "b/kept")
        self.world.run(WEEK)
        self.round()
        self.assertIn("a/kept", self.status().test_problem)


class AllBucketsTests(WholeCase):
    def test_buckets(self):
        """The sample comes from all buckets.  A copy without its state is a finding, because no restore finds it."""
        shorten_the_week(self)
        self.put("x", folder="b/")
        self.put("loose", folder="")
        self.round()
        test = self.do(self.fs.mirrors.find("all")).details.test
        self.assertEqual((test.files, test.wrong), (5, 0))
        self.do(self.far.delete("backup/b/" + STATE))
        self.world.run(WEEK)
        self.round()
        self.assertIn("b/" + STATE, self.status().test_problem)

    def test_check_of_a_copy_without_state(self):
        """A check too finds that no restore would find a bucket."""
        shorten_the_week(self)
        self.round()
        self.do(self.far.delete("backup/a/" + STATE))
        self.mirror("check all dfs:backup --from source", 1)
        self.assertIn("a/" + STATE, self.status().test_problem)

    def test_after_the_round(self):
        """A test that is due while the buckets are compared in full waits for them, so that it has files to judge."""
        self.round()
        shorten_the_week(self)
        self.put("slow")
        self.do(self.far.delete("backup/" + STATE))
        copy = ToCluster._copy

        async def copy_slowly(route, change, advance):
            await pause(self.host.runtime.reactor, 40)
            return await copy(route, change, advance)

        self.patch(ToCluster, "_copy", copy_slowly)
        running = self.begin(WHOLE_RUN)
        self.world.run(80)
        self.assertEqual(self.do(self.fs.mirrors.find("all")).details.test.files, 4)
        running.cancel()
        self.assertRaises(CancelledError, self.world.run_until, running, 10)


class UsbTests(UsbCase):
    def test_when_plugged_in(self):
        """A disk that was away when its test was due is tested once it is back, before it is safe to unplug."""
        shorten_the_week(self)
        running = self.begin(USB_RUN)
        self.wait_for("safe to unplug")
        self.world.run(5)
        before = self.status().tested_ms
        self.socket.pull()
        self.disk.flip_bits("/mnt/usb/backup/old", 1)
        self.world.run(2 * WEEK)
        self.assertEqual((self.status().tested_ms, self.status().test_problem), (before, ""))

        self.socket.plug_in(self.disk)
        self.assertIn("1 missing or damaged file at the target, among them a/old", self.wait_for("safe to unplug"))
        running.cancel()
        self.assertRaises(CancelledError, self.world.run_until, running, 10)

    def test_pulled_meanwhile(self):
        """A disk that is pulled during the test is not called damaged."""
        self.round()
        shorten_the_week(self)
        is_same = spot_check._is_same

        async def pull_first(copy, path):
            self.socket.pull()
            return await is_same(copy, path)

        self.patch(spot_check, "_is_same", pull_first)
        self.assertRaises(Unavailable, self.round)
        self.assertIsNone(self.status().tested_ms)

    def test_pulled_during_a_check(self):
        """A disk that is pulled during a check is not called damaged either."""
        shorten_the_week(self)
        self.round()
        check_folder = check._check_folder

        async def pull_first(*arguments):
            self.socket.pull()
            return await check_folder(*arguments)

        self.patch(check, "_check_folder", pull_first)
        self.assertRaises(Unavailable, self.mirror, "check m /mnt/usb/backup")
        self.assertEqual(self.status().test_problem, "")


class StretchTests(UsbCase):
    def test_every_byte(self):
        """Each test goes on where the last has stopped, so damage at the end of a long file is found in time."""
        self.patch(spot_check, "READ_LENGTH", 4)
        self.patch(sample, "MAX_OF_FILE", 4)
        self.patch(sample, "MAX_BYTES", 8)
        self.put("long", content=bytes(16))
        self.round()
        self.disk.flip_bits("/mnt/usb/backup/long", 15)
        shorten_the_week(self)
        tests = []
        for _ in range(4):
            self.round()
            test = self.do(self.fs.mirrors.find("m")).details.test
            tests.append((test.next_name, test.next_offset, test.example))
            self.world.run(WEEK)
        self.assertEqual(tests, [("a/long", 0, ""), ("a/long", 8, ""), ("a/old", 0, "a/long"), ("", 0, "a/long")])


class ServiceTests(ServiceCase):
    def test_as_printed(self):
        """A flipped bit at an S3 service is found, and the command of the problem mends it."""
        self.serve(AMAZON)
        run = f"run m {TARGET} --once --endpoint-url {os.environ['AWS_ENDPOINT_URL']}"
        self.mirror(run)
        (stored,) = (each for key, each in self.service.objects().items() if key.endswith("/old"))
        stored.body = b"ole"
        shorten_the_week(self)
        self.mirror(run)
        (problem,) = alarms(self)
        self.assertEqual(self.mirror(problem.advice[0].lines()[0].removeprefix("dfs mirror "))["repaired"], 1)
        self.assertEqual(alarms(self), [])

    def test_found_by_a_check(self):
        """Damage that a check finds at a stored target is a problem before any weekly test, until a check passes."""
        self.serve(AMAZON)
        self.do(self.fs.mirrors.set_target("m", Target(TARGET, self.service.url, "key", "secret")))
        self.mirror("run m --once")
        (stored,) = (each for key, each in self.service.objects().items() if key.endswith("/old"))
        stored.body = b"ole"
        self.mirror("check m", 1)
        self.assertIn("1 missing or damaged file at the target, among them a/old", self.status().test_problem)
        self.world.run(10)
        self.assertIn("dfs mirror check m --repair", alarms(self)[0].sentence)

        stored.body = b"old"
        self.mirror("check m")
        self.assertEqual((self.status().test_problem, alarms(self)), ("", []))
