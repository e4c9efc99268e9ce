"""The past in the state machine: moments, snapshots, versions, locks and the feed."""

import contextlib
from random import Random

from attrs import evolve

from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply import table
from dfs.metaserver.apply.files import feed, snapshots
from dfs.metaserver.apply.test.test_folders import DAY, FolderCase
from dfs.metaserver.tables import expiry, folders, history, queries, schema
from dfs.metaserver.tables.overlay import Overlay
from dfs.metaserver.tables.schema import pin_of
from dfs.metaserver.tables.transaction import Transaction
from dfs.metaserver.test.bench import CHUNK
from dfs.metaserver.test.test_any_command import Strange
from dfs.protocol import errors
from dfs.protocol import messages as m
from dfs.protocol.levels import LEVEL_8
from dfs.protocol.messages import HistorySettings, Locking, Retention, Versioning
from dfs.protocol.values import ANYTHING, APPEND, FileSpec, Lock, LockMode, Properties, When
from dfs.simulation.checks.history import history_problem
from dfs.simulation.checks.sharing import sharing_problem
from dfs.simulation.checks.stored_bytes import stored_bytes_problem
from dfs.test.marks import slow

WALL = 1_700_000_000_000
GOVERNANCE, COMPLIANCE = LockMode.GOVERNANCE, LockMode.COMPLIANCE


class PastCase(FolderCase):
    """A step has two files here, and a page looks at three names."""

    def setUp(self):
        super().setUp()
        self.patch(snapshots, "NAMES_PER_ENTRY", 2)
        self.patch(history, "MAX_NAMES", 3)
        self.bench.upgrade()
        self.bench.do(c.SetClock(WALL))
        self.count()

    def put(self, name, replaces=ANYTHING):
        granted = self.bench.create(name, replaces=replaces)
        self.bench.write(granted, granted.placements[0])
        return self.bench.finish(granted.file_id, granted.epoch, 1)

    def now(self):
        return history.present_stamp(self.bench.machine.head)

    def wait(self, seconds):
        for _ in range(seconds):
            self.bench.time_ms += 1000
            self.bench.do(c.AdvanceTime())

    def configure(self, **settings):
        former = folders.get_folder(self.tables, "a/").settings.history
        self.do(m.SetHistory, "a/", HistorySettings(**settings), former)

    def tend(self):
        """All that a leader would do."""
        due = [at for at, file in queries.next_in_trash(self.tables, 256)]
        self.bench.do(c.PurgeTrash(tuple(due), False))
        while snapshots.due_ms(Transaction.for_reading(self.tables), "a/") <= self.bench.machine.head.time_ms:
            self.bench.do(c.TendHistory("a/"))
        for extents in queries.ended_lists(self.tables, 1000):
            self.bench.do(c.EndExtents(extents))

    def listing(self, stamp=None, delimiter=""):
        """Of a/, in small pages.  Raises HistoryGone."""
        found, token, when = {}, b"", None if stamp is None else When(stamp, "a/")
        while True:
            page = history.list_files(self.tables, m.ListFiles("a/", token, 2, delimiter, True, when))
            found |= {info.name: (info.origin or info.file_id, info.size, info.properties) for info in page.files}
            found |= dict.fromkeys(page.folders)
            if not (token := page.token):
                return found

    def versions(self, delimiter=""):
        found, page = [], m.VersionPage((), (), True, "", None)
        while page.more:
            page = history.list_versions(self.tables, m.ListVersions("a/", delimiter, page.after, page.after_id, 2))
            found += [*page.versions, *page.folders]
        return found


class ModelTests(PastCase):
    NAMES = ("a/1", "a/2", "a/d/1", "a/d/2", "a/e/1", "b/1")
    has_feed = True

    def check_due_time(self, before_ms):
        """TendHistory has work at the folder's due time, and none earlier.  That time changes only with a touch."""
        due_ms = snapshots.due_ms(Transaction.for_reading(self.tables), "a/")
        touched = self.bench.machine.touched.take()
        if touched is not None and "a/" not in touched and before_ms[1] == self.bench.machine.head.keep_ms:
            self.assertEqual(due_ms, before_ms[0])
        for time_ms in {max(self.bench.machine.head.time_ms, min(each, 1 << 50)) for each in (due_ms - 1, due_ms)}:
            overlay = Overlay(self.tables)
            state = Transaction(overlay, evolve(self.bench.machine.head, time_ms=time_ms))
            snapshots.maintain_history(state, c.TendHistory("a/"))
            self.assertEqual(bool(overlay.batch().changes), due_ms <= time_ms)
        return due_ms, self.bench.machine.head.keep_ms

    def change(self, random):
        name, other = random.choice(self.NAMES), random.choice(self.NAMES)
        ids = [at for at, _ in schema.FILES.page(self.tables, 1000)] or [1]
        version = random.choice(self.versions() or [m.Version(name, 0, True, 0, None)])
        label = f"s{random.randrange(3)}"
        random.choice([
            *[lambda: self.put(name)] * 3,
            lambda: self.put(name, APPEND),
            lambda: self.copy(name, other),
            lambda: self.do(m.DeleteFile, name, None),
            lambda: self.do(m.DeleteFile, None, random.choice(ids)),
            lambda: self.do(m.RenameFile, name, other, True),
            lambda: self.do(m.RenameFolder, *random.sample(["a/d/", "a/e/"], 2), True),
            lambda: self.do(m.SetProperties, name, 0, Properties(random.randrange(1, 9)), None),
            lambda: self.do(m.RestoreFile, random.choice(ids), random.choice(["", name]), ANYTHING),
            lambda: self.do(m.MarkDeleted, name, 0),
            lambda: self.do(m.EraseVersion, version.name, version.version_id, False),
            lambda: self.do(m.CreateSnapshot, "a/", label, random.choice([None, *list(self.seen)[-5:]]), None),
            lambda: self.do(m.DropSnapshot, "a/", label, False),
            lambda: self.configure(window_ms=random.choice([0, 3000, DAY, DAY]), feed=self.has_feed),
            lambda: self.bench.do(c.SetTrashTime(random.choice([0, 2000]))),
            lambda: self.wait(1),
            self.tend,
        ])()  # fmt: skip

    def play(self, seed, modes):
        random, self.seen, compared = Random(seed), {}, 0
        self.configure(feed=True)
        began = self.now()
        due = None, None
        for step in range(250):
            if modes and not step % 25:
                self.do(m.SetVersioning, "a/", random.choice(modes))
            with contextlib.suppress(errors.DFSError):
                self.change(random)
            due = self.check_due_time(due)
            self.seen[self.now()] = self.listing(), self.listing(None, "/")
            pinned = [each.stamp for each in history.list_snapshots(self.tables, "a/").snapshots]
            floor = history.floor_of(history.getter(self.tables), "a/", self.bench.machine.head)
            exact = [stamp for stamp in self.seen if stamp >= floor]
            for stamp in (*pinned, exact[0], random.choice(exact)):
                self.assertEqual((self.listing(stamp), self.listing(stamp, "/")), self.seen[stamp], step)
                compared += stamp != self.now()
            self.assertEqual(history_problem(self.tables) or sharing_problem(self.tables), "", step)
            self.assertEqual(stored_bytes_problem(self.tables), "", step)
        self.assertGreater(compared, 250)
        self.check_feed(began)
        self.drop_all()

    def check_feed(self, began):
        names = {}
        for change in history.list_changes(self.tables, m.ListChanges("a/", began)).changes:
            if change.kind is not m.ChangeKind.ERASED:
                names[change.name] = change.size if change.kind is m.ChangeKind.PUT else None
        self.assertEqual(
            {name: size for name, size in names.items() if size is not None},
            {name: size for name, (_, size, _) in self.listing().items()},
        )

    def drop_all(self):
        for version in self.versions():
            self.do(m.EraseVersion, version.name, version.version_id, False)
        for name in self.names():
            self.do(m.DeleteFile, name, None)
        for snapshot in history.list_snapshots(self.tables, "a/").snapshots:
            self.do(m.DropSnapshot, "a/", snapshot.label, False)
        self.configure()
        self.wait(3)
        self.tend()
        for name in ("FILES", "FORMER", "VERSIONS", "NULL_VERSIONS", "IN_WINDOW", "IN_SNAPSHOT", "FEED", "USAGE"):
            self.assertEqual(schema.TABLES[name].scan(self.tables, 1), [], name)

    def test_due_time_without_feed(self):
        """A feed has each change touch the folder's own row, which would hide that another table is not watched."""
        self.has_feed = False
        self.seen = {}
        random = Random(3)
        due = None, None
        for step in range(200):
            if not step % 20:
                self.configure(window_ms=3000)
                self.wait(4)
                self.tend()
                due = self.check_due_time(due)
            with contextlib.suppress(errors.DFSError):
                self.change(random)
            due = self.check_due_time(due)

    @slow
    def test_without_versions(self):
        """After any changes, each exact moment and each snapshot reads as the present did; dropped, nothing is left."""
        self.play(1, ())

    @slow
    def test_with_versions(self):
        """The same while versioning is enabled and suspended by turns."""
        self.play(2, (Versioning.ENABLED, Versioning.ENABLED, Versioning.SUSPENDED))


class MomentTests(PastCase):
    def test_trash_alone(self):
        """With nothing set the trash gives the past, renames too; a moment is refused once a file of it has ended."""
        self.bench.do(c.SetTrashTime(2000))
        self.store("a/1", "a/2")
        stamp, then = self.now(), self.listing()
        self.do(m.RenameFile, "a/1", "a/2", True)
        self.assertEqual(self.listing(stamp), then)
        self.assertEqual([each.name for each in self.bench.trash()], ["a/2"])
        self.wait(2)
        self.tend()
        self.assertRaises(errors.HistoryGone, self.listing, stamp)

    def test_due_in_trash(self):
        """The leader's query reads the files whose time is over, and others only as far as it asks for them."""
        self.bench.do(c.SetTrashTime(2000))
        self.store("a/1", "a/2", "a/3")
        for name in "a/1", "a/2", "a/3":
            self.do(m.DeleteFile, name, None)
            self.wait(1)
        files = queries.next_in_trash(self.tables, 3)
        second_ends_ms = files[1][1].ends_ms

        for now_ms, at_least, limit, count in (
            (0, 0, 3, 0),
            (0, 1, 3, 1),
            (0, 3, 2, 2),
            (second_ends_ms - 1, 0, 3, 1),
            (second_ends_ms, 1, 3, 2),
            (second_ends_ms, 0, 1, 1),
        ):
            self.assertEqual(queries.due_in_trash(self.tables, now_ms, at_least, limit), files[:count])

    def test_floor_is_its_own(self):
        """What ends in another folder makes no moment of this one inexact, even while this one is empty."""
        self.configure(window_ms=DAY)
        self.store("a/1", "b/1")
        stamp, then = self.now(), self.listing()
        self.do(m.DeleteFile, "b/1", None)
        self.do(m.DeleteFile, "a/1", None)
        self.assertEqual(self.listing(stamp), then)

    def test_window_binds_users(self):
        """Neither a delete by id, nor a short disk, nor the removal of the folder ends what a window holds."""
        self.bench.do(c.SetTrashTime(DAY))
        self.configure(window_ms=DAY)
        marker, file_id = self.store("a/", "a/1")
        stamp, then = self.now(), self.listing()
        for each in (file_id, file_id, marker):
            self.do(m.DeleteFile, None, each)
        self.assertRaises(errors.BadRequest, self.do, m.DeleteFile, None, file_id)
        self.bench.do(c.PurgeTrash((file_id, marker), True))
        self.tend()
        self.assertEqual(self.listing(stamp), then)
        self.do(m.DropHistory, "a/", self.now())
        self.tend()
        self.assertEqual(schema.FILES.scan(self.tables, 1), [])

    def test_purge_takes_stand_ins(self):
        """Emptying the trash frees the bytes of a file that was renamed before it was deleted."""
        self.bench.do(c.SetTrashTime(DAY))
        (file_id,) = self.store("a/1")
        self.do(m.RenameFile, "a/1", "a/2", False)
        self.do(m.DeleteFile, "a/2", None)
        self.do(m.PurgeFile, file_id)
        self.tend()
        self.assertIsNotNone(queries.garbage(self.tables, file_id))

    def test_wall_time(self):
        """A wall time finds its stamp, also across an outage, in which cluster time stands still."""
        self.configure(window_ms=DAY)
        self.wait(1)
        self.put("a/1")
        self.wait(1)
        self.bench.do(c.SetClock(WALL + DAY))
        self.put("a/2")
        self.wait(1)
        for wall_ms, count in ((WALL + 999, 0), (WALL + 1000, 1), (WALL + DAY - 1, 1), (WALL + DAY, 2)):
            moment = history.get_moment(self.tables, m.GetMoment("a/", wall_ms, ""))
            self.assertEqual((len(self.listing(moment.stamp)), moment.is_exact), (count, True), wall_ms - WALL)
        self.assertFalse(history.get_moment(self.tables, m.GetMoment("a/", WALL - 1, "")).is_exact)

    def test_schedule(self):
        """A schedule takes a snapshot each period and keeps its count; others and locked ones stay."""
        self.do(m.CreateSnapshot, "a/", "mine", None, None)
        self.configure(schedules=(m.Schedule(2000, 2),))
        self.tend()
        self.do(m.LockSnapshot, "a/", "every-2s-20231114T221320Z", None, True, False)
        for _ in range(8):
            self.wait(1)
            self.tend()
        labels = [each.label[-7:] for each in history.list_snapshots(self.tables, "a/").snapshots]
        self.assertEqual(labels, ["mine", "221320Z", "221326Z", "221328Z"])

    def test_gap_in_the_feed(self):
        """The feed keeps a bounded number of rows, and a reader who is further behind is told so."""
        self.patch(feed, "FEED_ROWS", 2)
        self.configure(feed=True)
        stamps = [(self.put(f"a/{number}"), self.now())[1] for number in range(4)]
        self.tend()
        self.assertRaises(errors.HistoryGone, history.list_changes, self.tables, m.ListChanges("a/", stamps[0]))
        page = history.list_changes(self.tables, m.ListChanges("a/", stamps[1]))
        self.assertEqual(([each.name for each in page.changes], page.position), (["a/2", "a/3"], stamps[3]))


class VersionTests(PastCase):
    def summary(self):
        return [(each.version_id, each.is_latest, each.info and each.info.file_id) for each in self.versions()]

    def test_as_in_s3(self):
        """Writes and deletes stack up; erasing the newest uncovers the next; suspension replaces the null version."""
        null = self.put("a/1")
        self.do(m.SetVersioning, "a/", Versioning.ENABLED)
        second = self.put("a/1")
        marker = self.do(m.MarkDeleted, "a/1", 0)
        older = [(second.version_id, False, second.file_id), (0, False, null.file_id)]
        self.assertEqual(self.summary(), [(marker.version_id, True, None), *older])
        request = m.GetFile("a/1", None, when=When(version_id=marker.version_id))
        self.assertRaises(errors.DeleteMarker, history.get_file, self.tables, request)
        self.assertRaises(errors.FolderNotEmpty, self.do, m.RemoveFolder, "a/")
        self.do(m.EraseVersion, "a/1", marker.version_id, False)
        self.assertEqual(self.files(), (evolve(second, restored_ms=WALL),))
        self.do(m.SetVersioning, "a/", Versioning.SUSPENDED)
        third = self.put("a/1")
        self.assertEqual(self.summary(), [(0, True, third.file_id), older[0]])
        self.do(m.DeleteFile, "a/1", None)
        self.assertEqual(self.summary(), [(0, True, None), older[0]])

    def stack(self):
        """The ids of three versions of a/1, the newest first.  The one in the middle is the null version."""
        ids = []
        for versioning in (Versioning.ENABLED, Versioning.SUSPENDED, Versioning.ENABLED):
            self.do(m.SetVersioning, "a/", versioning)
            ids.insert(0, self.put("a/1").version_id)
        return ids

    def next_page(self, page, limit):
        return history.list_versions(self.tables, m.ListVersions("a/", "", page.after, page.after_id, limit))

    def test_null_version_keeps_its_place(self):
        """A null version that gets its name back between two pages is on the second, also once it is replaced again."""
        newest, *rest = self.stack()
        page = self.next_page(m.VersionPage((), (), True, "", None), 1)
        for change in (lambda: self.do(m.EraseVersion, "a/1", newest, False), lambda: self.put("a/1")):
            change()
            self.assertEqual([each.version_id for each in self.next_page(page, 9).versions], rest)
            self.assertEqual(history_problem(self.tables), "")

    def test_page_ends_at_a_null_version(self):
        """If that is erased, the next page repeats nothing.  Expiry counts versions, and would erase one too many."""
        *_, oldest = self.stack()
        page = self.next_page(m.VersionPage((), (), True, "", None), 2)
        self.do(m.EraseVersion, "a/1", 0, False)
        self.assertEqual([each.version_id for each in self.next_page(page, 9).versions], [oldest])

    def test_folders_in_listings(self):
        """With a delimiter a folder is listed once, even if it has only delete markers."""
        self.do(m.SetVersioning, "a/", Versioning.ENABLED)
        for name in ("a/d/1", "a/d/2", "a/e/1", "a/f/1", "a/f/1"):
            self.do(m.MarkDeleted, name, 0)
        self.assertEqual(self.versions("/"), ["a/d/", "a/e/", "a/f/"])

    def test_quota(self):
        """Older versions count for the quota until they are erased, also those that a rename leaves."""
        self.do(m.SetVersioning, "a/", Versioning.ENABLED)
        self.do(m.SetQuota, "a/", 2 * CHUNK)
        first, _ = self.put("a/1"), self.put("a/1")
        self.assertRaises(errors.QuotaExceeded, self.put, "a/1")
        self.assertRaises(errors.QuotaExceeded, self.do, m.RenameFile, "a/1", "a/2", False)
        self.do(m.EraseVersion, "a/1", first.version_id, False)
        self.put("a/1")


class RestoreTests(PastCase):
    def setUp(self):
        super().setUp()
        self.bench.do(c.SetTrashTime(DAY))

    def fill_quota(self, count):
        self.do(m.SetVersioning, "a/", Versioning.ENABLED)
        self.do(m.SetQuota, "a/", count * CHUNK)
        return [self.put("a/1") for _ in range(count)]

    def test_deleted_version_counts_once(self):
        """A deleted version loses its marker, so the folder holds as much as before, and its past stays readable."""
        (first,) = self.fill_quota(1)
        before = self.now(), self.listing()
        self.do(m.DeleteFile, "a/1", None)
        deleted = self.now()
        self.do(m.RestoreFile, first.file_id, "")
        self.assertEqual([(each.version_id, each.is_latest) for each in self.versions()], [(first.version_id, True)])
        self.assertEqual((self.listing(before[0]), self.listing(deleted), self.listing()), (before[1], {}, before[1]))

    def test_replaced_version_at_the_quota(self):
        """A version gets its own name back whatever the quota says.  Another name and new bytes are refused."""
        first, second = self.fill_quota(2)
        self.assertRaises(errors.QuotaExceeded, self.do, m.RestoreFile, first.file_id, "a/2")
        self.do(m.RestoreFile, first.file_id, "", second.file_id)
        self.assertEqual(([info.file_id for info in self.files()], len(self.versions())), ([first.file_id], 3))
        self.assertRaises(errors.QuotaExceeded, self.put, "a/2")

    def test_trash_is_no_way_round_the_quota(self):
        """An erased version is not counted any more, so it comes back only if it fits."""
        first, _ = self.fill_quota(2)
        self.do(m.EraseVersion, "a/1", first.version_id, False)
        self.put("a/1")
        self.assertRaises(errors.QuotaExceeded, self.do, m.RestoreFile, first.file_id, "", ANYTHING)

    def test_restored_files_last(self):
        """However a file comes back, a rule of expiry counts its age from then on, also after a rename."""
        self.do(m.SetVersioning, "a/", Versioning.ENABLED)
        for name in ("a/restored", "a/unmarked", "a/reverted", "b/trashed"):
            self.put(name)
        stored = {info.name: info.file_id for info in self.files()}
        self.put("a/reverted")
        self.wait(5)
        self.do(m.DeleteFile, "a/restored", None)
        self.do(m.DeleteFile, "b/trashed", None)
        self.do(m.EraseVersion, "a/unmarked", self.do(m.MarkDeleted, "a/unmarked", 0).version_id, False)
        for name in ("a/restored", "a/reverted", "b/trashed"):
            self.do(m.RestoreFile, stored[name], "", ANYTHING)
        self.do(m.RenameFile, "b/trashed", "a/trashed", False)
        self.do(c.SetExpiry, "a/", m.Expiry((m.ExpiryRule("a/", 2000),)), None, WALL)
        for count in (0, 4):
            self.wait(1)
            self.assertEqual(self.bench.do(c.ExpireFiles("a/", WALL + DAY, tuple(stored.values()))).count, count)


class FilterTests(PastCase):
    def test_checked_again(self):
        """A file or a version that has lost its tag since the leader looked stays, though a longer rule covers it."""
        self.do(m.SetVersioning, "a/", Versioning.ENABLED)
        self.put("a/1")
        present = self.put("a/1")
        tagged = m.ExpiryRule("a/", 1, older_after_ms=1, filter=m.ExpiryFilter.of([("k", "v")]))
        rules = m.Expiry((tagged, m.ExpiryRule("a/", DAY, older_after_ms=DAY)))
        self.do(c.SetExpiry, "a/", rules, None, WALL)
        self.wait(1)
        older = self.versions()[1]
        commands = [
            c.ExpireVersions("a/", rules, (c.OldVersion("a/1", older.version_id, older.changed_ms, 0),)),
            c.ExpireFiles("a/", WALL + DAY, (present.file_id,)),
        ]
        for value, count in ("other", 0), ("v", 1):
            for each in self.versions():
                self.do(m.SetProperties, "a/1", 0, Properties().changed({"dfs.s3.tag.k": value}), None, each.version_id)
            self.assertEqual([self.bench.do(command).count for command in commands], [count, count])


class RemovedWithVersionsTests(PastCase):
    """The top folder a/ has versions, and is public.  It has a quota, properties, and rules for files and versions."""

    RULES = (m.ExpiryRule("a/", DAY), m.ExpiryRule("a/x", DAY, older_after_ms=DAY))
    PROPERTIES = Properties().changed({"dfs.s3.cors": "new"})
    ALL = (True, True, RULES, Versioning.ENABLED, [DAY])
    RESTORED = (False, *ALL[1:])
    FOR_VERSIONS = (False, False, (m.ExpiryRule("a/x", 0, older_after_ms=DAY),), Versioning.ENABLED, [DAY])

    def setUp(self):
        super().setUp()
        self.store("a/1")
        self.do(m.SetVersioning, "a/", Versioning.ENABLED)
        self.do(m.SetQuota, "a/", DAY)
        self.do(c.SetExpiry, "a/", m.Expiry(self.RULES), None, WALL)
        self.do(m.SetFolderProperties, "a/", self.PROPERTIES, Properties())
        self.do(m.SetPublic, "a/", None, m.Right.READ.value, None)

    def settings(self):
        found = folders.get_folder(self.tables, "a/").settings
        quotas = [each.quota for each in folders.list_usage(self.tables, "a/", b"").folders if each.quota]
        rules = expiry.get_expiry(self.tables, "a/").rules
        return bool(found.public.rules("a/")), found.properties == self.PROPERTIES, rules, found.versioning, quotas

    def remove(self):
        self.do(m.DeleteFile, "a/1", None)
        self.do(m.RemoveFolder, "a/", True)

    def test_marker_and_files_deleted(self):
        """Only what governs the versions stays, also for the next folder of that name."""
        self.store("a/")
        for name in ("a/", "a/1"):
            self.assertEqual(self.settings(), self.ALL)
            self.do(m.DeleteFile, name, None)
        self.store("a/", "a/2")
        self.assertEqual(self.settings(), self.FOR_VERSIONS)

    def test_emptied_is_not_removed(self):
        """A folder without a marker keeps all while it is empty, and after a removal that was refused."""
        self.do(m.DeleteFile, "a/1", None)
        self.assertRaises(errors.FolderNotEmpty, self.do, m.RemoveFolder, "a/")
        self.assertEqual(self.settings(), self.ALL)

    def test_rest_ends_with_the_last_version(self):
        """Even if the erasing gives a file its name back on the way."""
        self.remove()
        self.configure(window_ms=DAY)
        for version in self.versions():
            self.assertEqual(self.settings(), self.FOR_VERSIONS)
            self.do(m.EraseVersion, version.name, version.version_id, False)
        self.assertEqual(self.settings(), (False, False, (), Versioning.OFF, []))

    def erase_all(self):
        for version in self.versions():
            self.do(m.EraseVersion, version.name, version.version_id, False)

    def test_removed_again(self):
        """What a removed folder has got since ends with the next removal."""
        self.remove()
        self.store("a/1")
        self.do(m.SetPublic, "a/", None, m.Right.READ.value, None)
        self.remove()
        self.assertEqual(self.settings(), self.FOR_VERSIONS)
        self.do(c.SetExpiry, "a/", m.Expiry(self.RULES), None, WALL)
        self.do(m.RemoveFolder, "a/", True)
        self.assertEqual(self.settings(), self.FOR_VERSIONS)
        self.assertRaises(errors.FileNotFound, self.do, m.RemoveFolder, "a/", True)

    def test_made_again(self):
        """A new file or a new setting makes the folder again.  It then keeps all when it is empty."""
        for make in (
            lambda: self.store("a/2"),
            lambda: self.do(m.SetLocking, "a/", Locking()),
            lambda: self.do(m.SetQuota, "a/", DAY),
        ):
            self.setUp()
            self.remove()
            make()
            self.erase_all()
            self.assertEqual((self.versions(), self.settings()), ([], self.FOR_VERSIONS))

    def test_undo(self):
        """All but public access comes back, for as long as versions hold the files."""
        self.remove()
        self.wait(2)
        self.tend()
        (removal,) = folders.get_folder(self.tables, "a/").removals
        self.do(m.RestoreSettings, "a/", removal.stamp)
        self.assertEqual((removal.was_public, self.settings()), (True, self.RESTORED))

    def test_renamed_and_back(self):
        """The settings go along both ways."""
        self.do(m.RenameFolder, "a/", "b/", False)
        self.assertEqual(self.settings(), self.FOR_VERSIONS)
        self.do(m.RenameFolder, "b/", "a/", False)
        self.assertEqual(self.settings(), self.RESTORED)

    def test_another_folder_takes_the_name(self):
        """Its rules do not come over the versions that are left."""
        self.do(c.SetExpiry, "a/", m.Expiry(()), None, WALL)
        self.remove()
        self.store("b/1")
        self.do(c.SetExpiry, "b/", m.Expiry((m.ExpiryRule("b/", 0, older_after_ms=1),)), None, WALL)
        self.do(m.RenameFolder, "b/", "a/", False)
        self.assertEqual(self.settings()[2], ())


class LockTests(PastCase):
    def setUp(self):
        super().setUp()
        self.do(m.SetVersioning, "a/", Versioning.ENABLED)
        self.do(m.SetLocking, "a/", Locking(COMPLIANCE, 5000, DAY))
        self.version = self.put("a/1").version_id

    def erase(self, bypass=True):
        return self.do(m.EraseVersion, "a/1", self.version, bypass)

    def lock(self, mode, until_ms, bypass=False):
        return self.do(m.SetLock, "a/1", self.version, Retention(mode, until_ms), None, bypass)

    def test_both_clocks(self):
        """A wall clock that jumps ahead frees nothing, and neither does cluster time while the date is not reached."""
        self.bench.do(c.SetClock(WALL + 3650 * DAY))
        self.assertRaises(errors.Locked, self.erase)
        self.bench.do(c.SetClock(WALL - DAY))
        self.wait(6)
        self.assertRaises(errors.Locked, self.erase)
        self.bench.do(c.SetClock(WALL + 6000))
        self.erase(False)

    def test_compliance(self):
        """It can be extended up to the folder's limit, and never weakened."""
        self.assertEqual(self.lock(COMPLIANCE, WALL + 9000).lock, Lock(COMPLIANCE, WALL + 9000))
        for mode, until_ms in ((COMPLIANCE, WALL + 8000), (GOVERNANCE, WALL + 9000), (LockMode.NONE, 0)):
            self.assertRaises(errors.Locked, self.lock, mode, until_ms, True)
        self.assertRaises(errors.BadRequest, self.lock, COMPLIANCE, WALL + 2 * DAY)
        self.assertRaises(errors.Locked, self.do, m.SetVersioning, "a/", Versioning.SUSPENDED)

    def test_governance_and_hold(self):
        """A copy asks for its own lock.  Bypass gets past governance, and not past a legal hold."""
        spec = FileSpec(Lock(GOVERNANCE, WALL + DAY, True))
        self.assertRaises(errors.BadRequest, self.do, c.ComposeFile, "b/1", (m.Source("a/1"),), 0, None, 8, spec)
        self.version = self.do(c.ComposeFile, "a/1", (m.Source("a/1"),), ANYTHING, None, 8, spec).version_id
        self.assertRaises(errors.Locked, self.erase)
        self.do(m.SetLock, "a/1", None, None, False, False)
        self.assertRaises(errors.Locked, self.erase, False)
        self.erase()

    def test_lock_stays_behind(self):
        """A rename or a restore leaves the locked version where it was, and takes no lock to another folder."""
        self.assertIsNone(self.do(m.RenameFile, "a/1", "b/1", False).lock)
        self.do(m.RestoreFile, history.version_file(history.getter(self.tables), "a/1", self.version)[0], "b/2")
        self.assertRaises(errors.Locked, self.erase)

    @slow
    def test_every_command(self):
        """No command ends a version in compliance mode, with the trash purged early and the clock ten years ahead."""
        self.do(m.SetLocking, "a/", Locking())
        self.lock(COMPLIANCE, WALL + 365 * DAY)
        content, strange = self.files()[0].file_id, Strange(0)
        self.bench.do(c.SetClock(WALL + 3650 * DAY))
        strange.bench, drawn = self.bench, strange.value

        def aimed(name, kind):
            locked = history.version_file(history.getter(self.tables), "a/1", self.version)[0]
            aims = {"name": "a/1", "folder": "a/", "target": strange.random.choice(("a/1", "b/")), "prefix": "a/"}
            aims |= {"version_id": self.version, "file_id": locked, "files": locked, "wall_ms": WALL + 3650 * DAY}
            is_plain = not hasattr(kind, "kind") and not hasattr(kind, "fields")
            return aims[name] if is_plain and name in aims and strange.random.random() < 0.9 else drawn(name, kind)

        strange.value = aimed
        for codec in [*table.CODECS.values()] * 6:
            if codec.cls is not c.RemoveReplicas:  # it only records that a disk has lost a replica
                strange.apply(codec.cls(*(aimed(field.name, field.kind) for field in codec.layout.fields)))
            file = history.version_file(history.getter(self.tables), "a/1", self.version)[1]
            self.assertEqual((file.size, file.spec.lock.mode), (CHUNK, COMPLIANCE), codec.cls)
            self.assertIsNotNone(queries.copies(self.tables, content, 0), codec.cls)
        self.assertEqual(history_problem(self.tables) or sharing_problem(self.tables), "")


class DefaultTests(FolderCase):
    def test_only_at_its_level(self):
        """A member of 0.6.0 refuses a default, so all do until the level is pinned."""
        fields = ("", HistorySettings(1000), HistorySettings())
        self.bench.do(c.PinMember(pin_of(LEVEL_8), bytes(16)))
        self.assertRaises(errors.BadRequest, self.do, m.SetHistory, *fields)
        self.assertIsNone(folders.get_folder(self.tables, "a/").default_history)

        self.bench.upgrade()
        self.do(m.SetHistory, *fields)
        self.assertEqual(folders.get_folder(self.tables, "a/").history, HistorySettings(1000))
