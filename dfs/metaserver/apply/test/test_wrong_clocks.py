"""A wall clock that was wrong for a while does no lasting harm to moments, ages, locks and times of change."""

from itertools import product
from random import Random

from attrs import evolve

from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply.cluster import clock as rules
from dfs.metaserver.apply.test.test_folders import DAY, FolderCase
from dfs.metaserver.apply.test.test_past import COMPLIANCE, GOVERNANCE, WALL, PastCase
from dfs.metaserver.tables import clock, expiry, history
from dfs.metaserver.tables.mirrors import list_mirrors
from dfs.metaserver.tables.records import FORMER_MAX_CLOCKS, FileRecord, History
from dfs.protocol import errors
from dfs.protocol import messages as m
from dfs.protocol.messages import Locking, Retention, Versioning
from dfs.test.marks import slow

HOUR, YEAR = 3_600_000, 365 * DAY


class ClockCase(PastCase):
    def setUp(self):
        super().setUp()
        self.right_offset = WALL - self.bench.machine.head.time_ms
        self.error = 0

    def right(self):
        return self.bench.machine.head.time_ms + self.right_offset

    def start(self, error=0, outage=0):
        """A leader begins after an outage, with a clock that is ahead by ``error``."""
        self.right_offset, self.error = self.right_offset + outage, error
        self.bench.do(c.SetClock(self.right() + error))

    def stamp(self, wall_ms):
        return history.get_moment(self.tables, m.GetMoment("a/", wall_ms, ""), self.right() + self.error).stamp

    def second(self, wall_ms):
        return self.stamp(wall_ms) // 10**6

    def mark(self):
        """The right time and its second of cluster time, with a second of calm on each side."""
        self.wait(1)
        found = self.right(), self.bench.machine.head.time_ms // 1000
        self.wait(1)
        return found


class MomentTests(ClockCase):
    def test_other_moments_stay(self):
        """Each moment with a right clock, and each in an outage, means the same after any wrong clocks."""
        for seed in range(12):
            self.setUp()
            random, marks = Random(seed), [self.mark()]
            for _ in range(8):
                if random.random() < 0.6:
                    self.start(random.choice([-50 * YEAR, -3 * YEAR, -9 * DAY, 90 * DAY, 50 * YEAR]))
                    self.wait(random.randrange(1, 9))
                    self.start()
                else:
                    marks.append((self.right() + HOUR // 2, self.now() // 10**6))
                    self.start(outage=HOUR)
                marks.append(self.mark())
                self.assertEqual([(at, self.second(at)) for at, _ in marks], marks, seed)

    def test_before_the_beginning(self):
        """A time before the founding is no moment after it, although a clock has shown still earlier times."""
        self.start(-3 * YEAR)
        self.wait(9)
        self.start()
        self.wait(1)
        self.assertEqual(self.stamp(WALL - 7 * DAY), 0)

    def test_during_a_wrong_clock(self):
        """Such a moment is found by the time that was shown then, and afterwards by the right time too."""
        for error in (-3 * YEAR, 50 * YEAR):
            self.wait(1)
            self.start(error)
            at, second = self.mark()
            self.assertEqual(self.second(at + error), second)
            self.start()
            self.wait(1)
            self.assertEqual((self.second(at + error), self.second(at)), (second, second))
        self.assertRaises(errors.BadRequest, self.stamp, self.right() + YEAR)

    def test_shown_twice(self):
        """Of two moments at which the clock showed a time, that of the brief wrong clock loses."""
        self.wait(100)
        before = self.mark()
        self.wait(69)
        self.start(-72_000)
        self.wait(5)
        self.start(70_000)
        self.wait(5)
        self.start()
        self.wait(65)
        after = self.mark()
        self.assertEqual((self.second(before[0]), self.second(after[0])), (before[1], after[1]))

    def test_shown_in_an_outage(self):
        """A brief wrong clock that showed a time of an outage does not move the other times of that outage."""
        self.start(3 * HOUR)
        self.wait(5)
        self.start()
        self.wait(60)
        end, second = self.right(), self.now() // 10**6
        self.start(outage=5 * HOUR)
        self.wait(60)
        self.start(-4 * HOUR)
        self.wait(5)
        self.start()
        self.wait(1)
        self.assertEqual([self.second(end + hours * HOUR // 2) for hours in (1, 4, 9)], [second] * 3)

    def test_just_before_an_outage(self):
        """The last seconds before a power cut are in no entry.  They keep their place, however long a clock erred."""
        self.start(3 * HOUR)
        self.wait(60)
        self.start()
        self.wait(5)
        end, second = self.right(), self.now() // 10**6
        self.start(outage=5 * HOUR)
        self.wait(1)
        self.assertEqual(self.second(end + 1500), second)

    @slow
    def test_off_every_night(self):
        """A moment keeps its meaning through more starts than 0.6.0 had rows for."""
        self.bench.upgrade()
        at, second = self.mark()
        for _ in range(FORMER_MAX_CLOCKS + 10):
            self.start(outage=8 * HOUR)
            self.bench.time_ms += 1000
        self.assertEqual(self.second(at), second)

    def test_restless_clock(self):
        """A clock that jumps more often than the table has rows leaves the older rows there."""
        self.bench.upgrade()
        self.patch(rules, "MAX_CLOCKS", 5)
        marks = []
        for _ in range(2):
            marks.append(self.mark())
            self.wait(60)
            self.start(outage=DAY)
        for error in (YEAR, 0) * 5:
            self.start(error)
            self.wait(1)
        self.assertEqual(len(clock.read(self.tables)), 5)
        self.assertEqual([(at, self.second(at)) for at, _ in marks], marks)

    def test_time_of_change(self):
        """A name does not inherit its time of change from a clock that was far ahead."""
        self.do(m.SetVersioning, "a/", Versioning.ENABLED)
        for name in ("a/1", "a/2"):
            self.put(name)
            self.start(50 * YEAR)
            self.do(m.RenameFile, name, name + "x", False)
        self.start()
        self.assertLessEqual(self.put("a/1x").last_change_ms, self.right())
        self.assertEqual(self.do(m.MarkDeleted, "a/2x", 0).changed_ms, self.right())


class MirrorTests(ClockCase):
    def test_lag(self):
        """A mirror that stands still is behind, although the clock was far ahead when it was added."""
        self.start(50 * YEAR)
        self.do(m.AddMirror, "copy", "a/", "admin", HOUR)
        self.start()
        self.wait(3)
        self.assertEqual([each.lag_ms for each in list_mirrors(self.tables, self.right())], [3000])


class ExpiryTests(ClockCase):
    def setUp(self):
        super().setUp()
        self.rules = m.Expiry((m.ExpiryRule("a/", 5000),))
        self.do(c.SetExpiry, "a/", self.rules, None, WALL)

    def expired(self):
        """How many files the leader finds.  The rule agrees with it, whichever files it is asked about."""
        names, now_ms = [info.name for info in self.files()], self.bench.machine.head.time_ms
        found = expiry.expired_files(self.tables, self.rules, names, now_ms)
        everything = tuple(info.file_id for info in self.files())
        self.assertEqual(self.bench.do(c.ExpireFiles("a/", self.right() + self.error, everything)).count, len(found))
        return len(found)

    def test_on_time(self):
        """A file expires at its age, whatever the clock shows when it is stored and afterwards, also if renamed."""
        for first, second in product((0, -3 * YEAR, 50 * YEAR), repeat=2):
            self.start(first)
            self.put("a/1")
            self.start(second)
            self.wait(4)
            self.do(m.RenameFile, "a/1", "a/2", False)
            self.assertEqual(self.expired(), 0)
            self.wait(1)
            self.assertEqual(self.expired(), 1)

    def test_before_stamps(self):
        """A file of an early release has its age by the first clock, also after a rename."""
        file = FileRecord("a/1", 1, bytes(32), 1, 1, 1, WALL - DAY, 1)
        time_ms = self.bench.machine.head.time_ms + 7
        for each in (file, evolve(file, since=self.now(), history=History(aged_from=0))):
            self.assertEqual(clock.file_age_ms(each, time_ms, self.right_offset), DAY + 7)


class UpgradeTests(FolderCase):
    def test_first_clock_ahead(self):
        """A file from before there were stamps does not expire because the clock is ahead at the upgrade."""
        stored = self.store("a/1")
        self.do(c.SetExpiry, "a/", m.Expiry((m.ExpiryRule("a/", 5000),)), None, 8)
        self.bench.upgrade()
        self.bench.do(c.SetClock(YEAR))
        self.assertEqual(self.bench.do(c.ExpireFiles("a/", YEAR, stored)).count, 0)
        for passed, count in (4000, 0), (1000, 1):
            self.bench.time_ms += passed
            self.assertEqual(self.bench.do(c.ExpireFiles("a/", self.bench.time_ms - 992, stored)).count, count)


class LockTests(ClockCase):
    def setUp(self):
        super().setUp()
        self.do(m.SetVersioning, "a/", Versioning.ENABLED)
        self.do(m.SetLocking, "a/", Locking(COMPLIANCE, 5000))

    def lock(self, until_ms, mode=COMPLIANCE):
        return self.do(m.SetLock, "a/1", self.version, Retention(mode, until_ms), None, False).lock

    def erase(self):
        return self.do(m.EraseVersion, "a/1", self.version, False)

    def assert_lasts(self, seconds):
        self.wait(seconds - 2)
        self.assertIn("until 2023-11-", str(self.assertRaises(errors.Locked, self.erase)))
        self.wait(2)
        self.erase()

    def test_default(self):
        """A default lock lasts its length, whatever the clock showed, also if it gets its name back meanwhile."""
        for error in (50 * YEAR, 30 * DAY, -3 * YEAR, -50 * YEAR):
            self.start(error)
            self.version = self.put("a/1").version_id
            self.start()
            self.do(m.EraseVersion, "a/1", self.do(m.MarkDeleted, "a/1", 0).version_id, False)
            self.assert_lasts(5)

    def test_void_date(self):
        """A date that no lock could have had by the right clock is void.  Saying it again changes nothing, and a right
        date may replace it unless that shortens the lock."""
        for is_replaced in (False, True):
            self.start(50 * YEAR)
            self.version = self.put("a/1").version_id
            until_ms = self.lock(self.right() + self.error + 8000).until_ms
            self.start()
            self.lock(until_ms)
            self.assertRaises(errors.Locked, self.lock, self.right() + 7000)
            if is_replaced:
                self.lock(self.right() + 9000)
            self.assert_lasts(8 + is_replaced)

    def test_typed_date(self):
        """A date that may be meant as it stands holds, although the wrong clock made it look near."""
        self.start(YEAR)
        self.version = self.put("a/1").version_id
        self.lock(self.right() + YEAR + 6000)
        self.start()
        self.wait(9)
        self.assertRaises(errors.Locked, self.erase)

    def test_clock_never_set(self):
        """A right date is refused, because it would stand for decades of cluster time."""
        self.do(m.SetLocking, "a/", Locking())
        self.version = self.put("a/1").version_id
        self.start(-50 * YEAR)
        self.assertIn("shows 1973", str(self.assertRaises(errors.BadRequest, self.lock, WALL + DAY, GOVERNANCE)))


class ComplaintTests(ClockCase):
    def complaint(self, later=0):
        wall_ms = self.right() + self.error + later
        return clock.describe_problem(clock.read(self.tables), self.now() + 1000 * later, wall_ms)

    def test_jumps(self):
        """A clock that is plainly wrong is reported for a day, or until it is right again."""
        for error, said in (
            (-HOUR, "went back from 2023-11-14 22:13 UTC to 2023-11-14 21:13 UTC"),
            (-3 * YEAR, "went back from 2023-11-14 22:13 UTC to 2020-11-14 22:13 UTC"),
            (2 * YEAR, "jumped ahead from 2023-11-14 22:13 UTC to 2025-11-13 22:13 UTC"),
            (50 * YEAR, "jumped ahead from 2023-11-14 22:13 UTC to 2073-11-01 22:13 UTC"),
        ):
            self.setUp()
            self.wait(1)
            self.start(error)
            self.wait(3)
            self.assertEqual((self.complaint(), self.complaint(DAY)), (said, ""))
            self.start()
            self.assertEqual(self.complaint(), "")

    def test_never_set(self):
        """That is reported for as long as it lasts."""
        self.start(-50 * YEAR)
        self.assertEqual({self.complaint(), self.complaint(9 * DAY)}, {"shows the year 1973"})
        self.start()
        self.assertEqual(self.complaint(), "")

    def test_routine(self):
        """Outages and small corrections are nothing to report."""
        for error, outage in ((0, 200 * DAY), (-30_000, 0), (30_000, 0), (0, 200 * DAY)):
            self.wait(1)
            self.start(error, outage)
            self.assertEqual(self.complaint(), "")
