"""Marks and due times: no change of the tables leaves work that only a walk over all files would find."""

import contextlib
from random import Random

from attrs import evolve

from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply.files import due
from dfs.metaserver.apply.test import test_past
from dfs.metaserver.apply.test.test_past import GOVERNANCE, WALL, PastCase
from dfs.metaserver.tables import conversions, expiry, schema, walks
from dfs.metaserver.tables.clock import DAY_MS
from dfs.metaserver.tables.records import NEVER, Check, Stage, Walker
from dfs.protocol import errors
from dfs.protocol import messages as m
from dfs.protocol.redundancy import Policy, Scheme
from dfs.simulation.checks.walks import walks_problem
from dfs.test.marks import slow

RULES = (
    m.ExpiryRule("a/", 9000),
    m.ExpiryRule("a/d/", 4000, older_after_ms=3000),
    m.ExpiryRule("a/", 0, older_after_ms=2000, keep_older=1),
    m.ExpiryRule("a/e", 0, lone_markers=True),
)


class WalksCase(PastCase):
    def set_policy(self, folder, word):
        self.do(m.SetPolicy, folder, word and Policy(Scheme.parse(word), 9))

    def set_rules(self, *rules):
        self.bench.do(c.SetExpiry(self.bench.operation(), "a/", m.Expiry(rules), None, WALL))

    def kept(self):
        return walks.read_conversions_walk(self.tables)

    def walk(self):
        """What a leader does, apart from converting."""
        found = conversions.walk(self.tables, (0, 0), False, self.kept().folder)
        self.assertIsNone(found.next)
        self.bench.do(c.MarkFiles(tuple(each[0] for each in found.recounted)))
        self.bench.do(c.KeepPlace(Walker.CONVERSIONS, evolve(self.kept(), stage=Stage.RESTING, due_ms=10**12)))

    def review(self):
        for file_id in walks.marked(self.tables, Check.SCHEME, 0, 1000):
            found = conversions.walk(self.tables, (file_id, 0), True)
            for _, _, copies in found.recounted:
                self.bench.do(c.SetCopies(copies, (c.ChunkKey(file_id, 0),)))
            self.bench.do(c.UnmarkFiles((c.Mark(Check.SCHEME, file_id, found.mark),)))

    def schedule(self):
        while self.bench.do(c.ScheduleNames("a/")).count:
            pass

    def look(self):
        """The versions of the names that are due."""
        rules, now_ms = expiry.get_expiry(self.tables, "a/"), self.bench.time_ms
        looks = [expiry.VersionScan(name) for name in expiry.due_names(self.tables, now_ms)]
        while not all(each.is_over for each in looks):
            expiry.read_versions(self.tables, rules, looks, now_ms)
        return c.PostponeNames(tuple(c.DueName(each.name, each.index, each.due_ms) for each in looks))


class RandomTests(WalksCase):
    NAMES, change = test_past.ModelTests.NAMES, test_past.ModelTests.change
    has_feed = True

    @slow
    def test_nothing_is_missed(self):
        """Whatever happens to files, versions, policies and rules, what differs is marked and what expires is due."""
        self.patch(due, "NAMES_PER_ENTRY", 2)
        random, self.seen, looked = Random(1), {}, c.PostponeNames(())
        for step in range(500):
            if not step % 50:
                self.do(m.SetVersioning, "a/", m.Versioning.SUSPENDED if step % 150 else m.Versioning.ENABLED)
                self.set_rules(*random.sample(RULES, 2))
                self.set_policy(random.choice(["", "a/", "b/"]), random.choice(["2", "4", None]))
                self.walk()
            with contextlib.suppress(errors.DFSError):
                self.change(random)
            self.bench.do(c.ScheduleNames("a/"))
            if not step % 3:
                self.bench.do(looked)  # three changes late
                looked = self.look()
                self.review()
            self.assertEqual(walks_problem(self.tables), "", step)


class MarkTests(WalksCase):
    def test_marked_again(self):
        """A file that is marked after the leader has looked at it keeps its mark."""
        self.set_policy("", "2")
        file_id = self.put("a/1").file_id
        seen = c.Mark(Check.SCHEME, file_id, conversions.walk(self.tables, (file_id, 0), True).mark)
        self.bench.do(c.MarkFiles((file_id,)))
        self.assertEqual(self.bench.do(c.UnmarkFiles((seen,))).count, 0)

    def test_file_that_follows_its_policy(self):
        """A small file with the right number of copies costs no mark."""
        self.set_policy("", "4+2")
        self.put("a/1")
        self.assertEqual(schema.MARKS.scan(self.tables, 1), [])

    def test_policy_changes_during_a_walk(self):
        """The walk begins anew for both folders, and the place of the former one is refused."""
        self.walk()
        self.set_policy("a/", "2")
        ended = evolve(self.kept(), stage=Stage.RESTING)
        self.set_policy("b/", "2")
        self.assertEqual(self.bench.do(c.KeepPlace(Walker.CONVERSIONS, ended)).count, 0)
        self.assertEqual((self.kept().stage, self.kept().folder), (Stage.TRACING, ""))

    def test_shared_bytes_lose_a_file(self):
        """Bytes that followed two folders may be lowered when one file has ended, so a walk comes within a day."""
        self.set_policy("b/", "4")
        self.put("a/1")
        self.bench.do(c.FollowFolder(self.copy("a/1", "b/1").file_id, 0))
        self.walk()
        self.do(m.DeleteFile, "a/1", None)
        self.assertEqual(self.kept().due_ms, self.bench.time_ms + DAY_MS)


class DueTests(WalksCase):
    def test_deleted_file(self):
        """A file that is gone leaves no due time behind."""
        self.put("a/1")
        self.put("a/2")
        self.set_rules(RULES[0])
        self.schedule()
        self.do(m.DeleteFile, "a/1", None)
        self.assertEqual(expiry.due_names(self.tables, 10**9), ["a/2"])

    def test_locked_version(self):
        """A version is not looked at during its retention, nor under a legal hold until that is lifted."""
        self.do(m.SetVersioning, "a/", m.Versioning.ENABLED)
        self.do(m.SetLocking, "a/", m.Locking())
        version = self.put("a/1").version_id
        self.put("a/1")
        self.set_rules(m.ExpiryRule("a/", 0, older_after_ms=1000))
        self.schedule()
        for is_held in (True, False):
            self.do(m.SetLock, "a/1", version, m.Retention(GOVERNANCE, WALL + DAY_MS), is_held, False)
            self.wait(2)
            self.bench.do(self.look())
            names_ms = expiry.next_name_ms(self.tables)
            self.assertTrue(names_ms == NEVER if is_held else DAY_MS <= names_ms < NEVER, names_ms)
