"""Drafts in the state machine: what the past keeps of a file that stays open."""

import contextlib
from random import Random

from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply.files import drafts
from dfs.metaserver.apply.test.test_folders import DAY
from dfs.metaserver.apply.test.test_past import COMPLIANCE, WALL, PastCase
from dfs.metaserver.tables import history, queries, schema
from dfs.metaserver.test.bench import CHUNK
from dfs.protocol import errors
from dfs.protocol import messages as m
from dfs.protocol.values import ANYTHING, Draft, FileSpec, Properties, StoreReason
from dfs.simulation.checks.history import history_problem
from dfs.simulation.checks.sharing import sharing_problem
from dfs.test.marks import slow

FIRST = Draft(StoreReason.SYNCED, False)
NEXT = Draft(StoreReason.SYNCED, True)
UNASKED = Draft(StoreReason.UNASKED, True)
LAST = Draft(StoreReason.CLOSED, True)
MINUTE = 60_000


class DraftCase(PastCase):
    def setUp(self):
        super().setUp()
        self.bench.do(c.SetTrashTime(7 * DAY, MINUTE))

    def write(self, draft, name="a/1"):
        """Store a file, and return its id."""
        shape = name, None, CHUNK, 3, 2, 7, ((1, 2, 3),), ANYTHING
        granted = self.bench.do(c.CreateUpload(self.bench.operation(), *shape, spec=draft and FileSpec(draft=draft)))
        self.bench.write(granted, granted.placements[0])
        return self.bench.finish(granted.file_id, granted.epoch, 1).file_id

    def later(self, minutes):
        self.wait(60 * minutes)
        self.tend()

    def shown(self, stamp=None):
        return self.listing(stamp)["a/1"][0]

    def kept(self):
        """The ids of the former states that can be read, the oldest first."""
        self.assertEqual(history_problem(self.tables) or sharing_problem(self.tables), "")
        return [row.number for _, row in schema.FORMER.page(self.tables, 100, "a/1\0")]

    def version_files(self):
        return [each.info.file_id for each in reversed(self.versions()) if each.info]


class DraftTests(DraftCase):
    def test_what_is_kept(self):
        """The states before the open and at the close stay, and the first draft of each hour.  No moment is refused."""
        self.patch(drafts, "KEPT_EVERY", 2 * MINUTE * 1000)
        self.configure(window_ms=30 * DAY)
        before, first, second = self.write(None), self.write(FIRST), self.write(NEXT)
        moment = self.now()
        third = self.write(NEXT)
        self.assertEqual((self.kept(), self.shown(moment)), ([before, first, second], second))
        self.assertEqual([each.file_id for each in self.bench.trash()], [before, first])

        self.later(2)
        hourly, _, closed, _ = self.write(NEXT), self.write(NEXT), self.write(LAST), self.write(None)
        self.assertIn(third, self.kept())
        self.later(1)
        self.assertEqual((self.kept(), self.shown(moment)), ([before, first, hourly, closed], first))

    def test_trash_time_covers_the_gap(self):
        """A moment stays exact for the whole trash time, although the draft that it showed is gone."""
        self.bench.do(c.SetTrashTime(3 * MINUTE, 1000))
        first, _ = self.write(FIRST), self.write(NEXT)
        self.later(2)
        moment = self.now()
        self.write(LAST)
        self.later(2)
        self.assertEqual(self.shown(moment), first)
        self.later(1)
        self.assertRaises(errors.HistoryGone, self.listing, moment)

    def test_snapshot(self):
        """A draft that a snapshot shows, as that of a backup's round, stays exactly as long as the snapshot."""
        self.configure(window_ms=30 * DAY)
        first, _, shown = self.write(FIRST), self.write(NEXT), self.write(NEXT)
        stamp = self.do(m.CreateSnapshot, "a/", "round", None, None).stamp
        self.write(NEXT)
        self.later(1)
        self.assertEqual((self.kept(), self.shown(stamp)), ([first, shown], shown))
        self.do(m.DropSnapshot, "a/", "round", False)
        self.tend()
        self.assertEqual((self.kept(), self.shown(stamp)), ([first], first))

    def test_others_close_it(self):
        """A draft stays as a version if anything but its own open file takes its name, as after a killed mount."""
        self.do(m.SetVersioning, "a/", m.Versioning.ENABLED)
        for change in (
            lambda: self.write(None),
            lambda: self.write(FIRST),
            lambda: self.do(m.DeleteFile, "a/1", None),
            lambda: self.do(m.RenameFile, "a/2", "a/1", True),
        ):
            self.write(None, "a/2")
            _, draft = self.write(FIRST), self.write(NEXT)
            change()
            self.later(1)
            self.assertIn(draft, self.kept())
            self.assertIn(draft, self.version_files())

    def test_closed_state_is_never_dropped(self):
        """A writer that claims to continue supersedes no closed state."""
        _, closed = self.write(FIRST), self.write(NEXT)
        self.bench.do(m.CloseDraft("a/1", closed))
        self.write(NEXT)
        self.later(1)
        self.assertIn(closed, self.kept())

    def test_no_version(self):
        """Of an open file, S3 lists the closed states and the present one.  The null version stays."""
        null = self.write(None)
        self.do(m.SetVersioning, "a/", m.Versioning.ENABLED)
        _, _, present = self.write(FIRST), self.write(NEXT), self.write(NEXT)
        self.do(m.SetProperties, "a/1", 0, Properties(5), None)
        self.assertEqual(self.version_files(), [null, present])
        self.assertEqual(history.version_file(history.getter(self.tables), "a/1", 0)[0], null)
        closed, newer = self.write(LAST), self.write(None)
        self.assertEqual(self.version_files(), [null, closed, newer])

    def test_feed(self):
        """The feed has each draft, marked as one.  A close adds one unmarked change, however often it is repeated."""
        self.configure(feed=True)
        began = self.now()
        outdated, present = self.write(FIRST), self.write(NEXT)
        for file_id in (outdated, present, present):
            self.bench.do(m.CloseDraft("a/1", file_id))
        self.write(FIRST)
        self.do(m.RenameFile, "a/1", "a/2", True)
        changes = history.list_changes(self.tables, m.ListChanges("a/", began)).changes
        self.assertEqual([each.is_draft for each in changes], [True, True, False, True, False, False])
        self.assertEqual(queries.oldest_open_drafts(self.tables, 1), [])

    def test_default_retention(self):
        """What a program syncs is locked at once.  An unasked store is locked when it is closed, by whatever."""
        self.do(m.SetVersioning, "a/", m.Versioning.ENABLED)
        self.do(m.SetLocking, "a/", m.Locking(COMPLIANCE, DAY))
        synced, _, closed = self.write(FIRST), self.write(UNASKED), self.write(UNASKED)
        self.bench.do(m.CloseDraft("a/1", closed))
        deleted = self.write(UNASKED)
        self.do(m.DeleteFile, "a/1", None)
        self.assertEqual(self.version_files(), [synced, closed, deleted])
        for each in self.versions()[1:]:
            self.assertRaises(errors.Locked, self.do, m.EraseVersion, "a/1", each.version_id, True)

    def test_locked_draft(self):
        """A draft that somebody has locked stays as a locked version."""
        self.do(m.SetVersioning, "a/", m.Versioning.ENABLED)
        self.do(m.SetLocking, "a/", m.Locking())
        _, locked = self.write(FIRST), self.write(NEXT)
        self.do(m.SetLock, "a/1", None, m.Retention(COMPLIANCE, WALL + DAY), None, False)
        present = self.write(NEXT)
        self.assertEqual(self.version_files(), [locked, present])
        self.assertRaises(errors.Locked, self.do, m.EraseVersion, "a/1", self.versions()[1].version_id, True)

    def test_undo(self):
        """A restored draft is an ordinary file."""
        _, draft, _ = self.write(FIRST), self.write(NEXT), self.write(NEXT)
        self.do(m.RestoreFile, draft, "", ANYTHING)
        self.write(NEXT)
        self.later(1)
        self.assertIn(draft, [each.file_id for each in self.bench.trash()])


class ModelTests(DraftCase):
    def change(self, random):
        name, other = random.choices(["a/1", "a/2"], [4, 1], k=2)
        ids = [at for at, _ in schema.FILES.page(self.tables, 1000)] or [1]
        version = random.choice(self.versions() or [m.Version(name, 0, True, 0, None)])
        label = f"s{random.randrange(3)}"
        random.choice([
            *[lambda: self.write(NEXT, name)] * 12,
            *[lambda: (self.wait(1), self.tend())] * 3,
            lambda: self.write(random.choice([None, FIRST, LAST]), name),
            lambda: self.bench.do(m.CloseDraft(name, random.choice(ids[-2:]))),
            lambda: self.do(m.DeleteFile, None, random.choice(ids)),
            lambda: self.do(m.RenameFile, name, other, True),
            lambda: self.do(m.SetProperties, name, 0, Properties(random.randrange(1, 9)), None),
            lambda: self.do(m.RestoreFile, random.choice(ids), random.choice(["", name]), ANYTHING),
            lambda: self.do(m.EraseVersion, version.name, version.version_id, False),
            lambda: self.do(m.CreateSnapshot, "a/", label, None, None),
            lambda: self.do(m.DropSnapshot, "a/", label, False),
            lambda: self.configure(window_ms=random.choice([0, 6000, DAY])),
            lambda: self.bench.do(c.SetTrashTime(random.choice([0, 5000]), 1000)),
        ])()  # fmt: skip

    @slow
    def test_any_changes(self):
        """A snapshot is exact.  Any other moment that is not refused shows each name in a state that it had shortly
        before.
        """
        self.patch(drafts, "KEPT_EVERY", 4_000_000)
        random = Random(1)
        seen = {}
        coarse = 0
        for step in range(400):
            if step in (150, 300):
                self.do(m.SetVersioning, "a/", m.Versioning.ENABLED if step == 150 else m.Versioning.SUSPENDED)
            with contextlib.suppress(errors.DFSError):
                self.change(random)
            seen[self.now()] = self.listing()
            self.assertEqual(history_problem(self.tables) or sharing_problem(self.tables), "", step)
            for snapshot in history.list_snapshots(self.tables, "a/").snapshots:
                self.assertEqual(self.listing(snapshot.stamp), seen[snapshot.stamp], step)

            floor = history.floor_of(history.getter(self.tables), "a/", self.bench.machine.head)
            stamp = random.choice([each for each in seen if each >= floor])
            found = self.listing(stamp)
            self.assertEqual(set(found), set(seen[stamp]), step)
            recent = [each for each in seen if each <= stamp]
            recent = [each for each in recent if each >= stamp - 2 * drafts.KEPT_EVERY] or recent[-1:]
            for name, state in found.items():
                self.assertIn(state, [seen[each].get(name) for each in recent], step)
            coarse += found != seen[stamp]
        self.assertGreater(coarse, 10)
