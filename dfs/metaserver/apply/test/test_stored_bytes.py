"""Stored bytes count once, for the best of what holds them, and the plan of a purge tells what that frees."""

import contextlib
from random import Random

from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply.files import stored_bytes
from dfs.metaserver.apply.test import test_past
from dfs.metaserver.apply.test.test_folders import DAY
from dfs.metaserver.leader import purge_plan
from dfs.metaserver.leader.purge_plan import PurgePlan
from dfs.metaserver.leader.space import PADDING
from dfs.metaserver.tables import folders, queries, schema
from dfs.metaserver.tables.records import MAX_CLAIMING_FOLDERS, NEVER
from dfs.metaserver.tables.stored_bytes import largest_in_trash, of_folder, total
from dfs.metaserver.test.bench import CHUNK
from dfs.protocol import errors
from dfs.protocol import messages as m
from dfs.protocol.messages.space import TrashedName
from dfs.protocol.values import ANYTHING, APPEND
from dfs.simulation.checks.stored_bytes import stored_bytes_problem
from dfs.test.marks import slow


class StoredCase(test_past.PastCase):
    def setUp(self):
        super().setUp()
        self.bench.do(c.SetTrashTime(DAY))

    def compose(self, name, *sources):
        return self.bench.do(c.ComposeFile(self.bench.operation(), name, sources, ANYTHING, None, 0))

    def edit(self, name):
        """Replace the first chunk of a file by one that no other file has."""
        self.put(name, APPEND)
        size = queries.readable_file(self.tables, queries.named(self.tables, name)).size
        self.compose(name, m.Source(name, 0, size - CHUNK, CHUNK), m.Source(name, 0, CHUNK, size - 2 * CHUNK))

    def settle(self):
        while (head := self.bench.machine.head).unsettled or head.counted_to != NEVER:
            self.bench.do(c.CountStored())
        self.assertEqual(stored_bytes_problem(self.tables), "")

    def chunks(self, folder=None):
        """Those of the names, the versions, the history and the trash."""
        self.settle()
        stored = total(self.bench.machine.head) if folder is None else of_folder(self.tables, folder)
        return tuple(each / CHUNK for each in (stored.names, stored.versions, stored.history, stored.trash))

    def plan(self):
        plan = PurgePlan(None)
        while not plan.is_whole:
            plan.extend(self.tables)
        return plan

    def purge(self, files):
        self.bench.do(c.PurgeTrash(tuple(files), True))
        while lists := queries.ended_lists(self.tables, 1):
            self.bench.do(c.EndExtents(*lists))


class CountTests(StoredCase):
    def test_edits(self):
        """A former state counts with the bytes that only it shows, and is named as their source."""
        self.patch(stored_bytes, "MIN_RANKED_BYTES", CHUNK)
        self.bench.store_file("a/image", 20)
        for _ in range(10):
            self.edit("a/image")
        self.assertEqual(self.chunks(), (21, 0, 0, 9))
        self.assertEqual(folders.get_folder(self.tables, "a/").past.trashed_bytes, 9 * CHUNK)
        self.assertEqual(largest_in_trash(self.tables), (TrashedName("a/image", 9 * CHUNK),))

    def test_copies(self):
        """Shared bytes pass to the trash with their last name, and come back with a restored one."""
        original = self.put("a/1")
        self.compose("b/1", m.Source("a/1"))
        self.do(m.DeleteFile, "a/1", None)
        self.assertEqual((self.chunks("a/"), self.chunks("b/")), ((0, 0, 0, 0), (1, 0, 0, 0)))
        self.do(m.DeleteFile, "b/1", None)
        self.assertEqual(self.chunks(), (0, 0, 0, 1))
        self.do(m.RestoreFile, original.file_id, "", ANYTHING)
        self.assertEqual((self.chunks("a/"), self.chunks("b/")), ((1, 0, 0, 0), (0, 0, 0, 0)))

    def test_versions_and_history(self):
        """The quota counts the sizes that versions show, and the disks what they store."""
        self.do(m.SetVersioning, "b/", m.Versioning.ENABLED)
        self.configure(window_ms=10 * DAY)
        for name in ("a/1", "b/1"):
            self.bench.store_file(name, 4)
            self.edit(name)
            self.edit(name)
        self.purge(each for each, _ in queries.next_in_trash(self.tables, 99))
        self.assertEqual((self.chunks("a/"), self.chunks("b/")), ((5, 0, 1, 0), (5, 1, 0, 0)))
        past = folders.get_folder(self.tables, "b/").past
        self.assertEqual((past.version_bytes, past.version_space), (18 * CHUNK, CHUNK))

    def test_many_folders(self):
        """The record of a content stays bounded, and its bytes count once, however many folders show them."""
        self.put("a/1")
        names = [f"copy{number}/1" for number in range(2 * MAX_CLAIMING_FOLDERS)]
        for name in names:
            self.compose(name, m.Source("a/1"))
        for name in ("a/1", *names):
            self.assertEqual(self.chunks(), (1, 0, 0, 0))
            self.do(m.DeleteFile, name, None)
        self.assertEqual(self.chunks(), (0, 0, 0, 1))


class PlanTests(StoredCase):
    def test_as_many_states_as_it_takes(self):
        """Each former state of a large file frees only its own bytes, and those behind the last gain stay."""
        self.bench.store_file("a/image", 20)
        for _ in range(5):
            self.edit("a/image")
        self.do(m.RenameFile, "a/image", "a/disk", False)
        self.assertEqual(self.plan().freed, 4 * (CHUNK + PADDING))
        self.purge(self.plan().files_for(3 * 2 * CHUNK))
        self.assertEqual(self.chunks(), (21, 0, 0, 2))
        self.purge(self.plan().files_for(1 << 40))
        self.assertEqual((self.chunks(), self.bench.machine.head.stand_ins), ((21, 0, 0, 0), 1))

    def test_history_takes_over(self):
        """A file that a snapshot shows frees nothing, so it stays in the trash."""
        self.put("a/old")
        self.do(m.CreateSnapshot, "a/", "daily", None, None)
        new = self.put("a/new")
        for name in ("a/old", "a/new"):
            self.do(m.DeleteFile, name, None)
        self.assertEqual(self.plan().files_for(1 << 40), [new.file_id])


class ModelTests(StoredCase):
    """Random changes, with steps so small that most lists take several entries."""

    NAMES = test_past.ModelTests.NAMES
    has_feed = False
    change = test_past.ModelTests.change

    def setUp(self):
        self.patch(stored_bytes, "begin", lambda state: None)  # as in the tables of an older release
        self.patch(stored_bytes, "MAX_PASSED", 2)
        self.patch(stored_bytes, "FILES_PER_ENTRY", 3)
        self.patch(purge_plan, "STEP_ROWS", 2)
        self.patch(purge_plan, "PAGE_FILES", 2)
        super().setUp()
        self.seen = {}

    def contents(self):
        return sum(file.size + PADDING for _, file in schema.FILES.page(self.tables, 9999) if not file.extents)

    def play(self, seed):
        random = Random(seed)
        for step in range(300):
            with contextlib.suppress(errors.DFSError):
                if random.random() < 0.7:
                    self.change(random)
                else:
                    self.put(random.choice(self.NAMES), APPEND)
            if step > 60 and random.random() < 0.4:
                self.bench.do(c.CountStored())
            if step > 120 and not step % 10:
                self.settle()
            if not step % 50:
                self.purge(())
                plan, before = self.plan(), self.contents()
                self.purge(plan.files_for(1 << 40))
                self.assertEqual(before - self.contents(), plan.freed)

    @slow
    def test_counts_and_plans(self):
        """The counts equal a recount, also after a migration beside changes.  A purge frees just what its plan said."""
        self.play(1)

    @slow
    def test_with_versions(self):
        """The same where replaced files become versions."""
        self.do(m.SetVersioning, "a/", m.Versioning.ENABLED)
        self.play(2)
