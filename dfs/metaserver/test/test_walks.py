"""The leader's long jobs read what has changed or is due, and the next leader goes on where the last one was."""

from collections import Counter

from attrs import evolve
from twisted.internet.defer import Deferred, gatherResults
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands as c
from dfs.metaserver.background import sweep, walk
from dfs.metaserver.database import Database
from dfs.metaserver.healing import scans
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.tables import conversions, expiry, queries, schema
from dfs.metaserver.tables.records import NEVER, Stage, Walker
from dfs.metaserver.test.cluster import Cluster
from dfs.metaserver.test.counting import Counting
from dfs.protocol import messages as m
from dfs.protocol.messages.folders import NO_AGE_MS, Versioning
from dfs.protocol.messages.history import SetVersioning
from dfs.protocol.redundancy import Policy, Scheme
from dfs.protocol.values import ANYTHING, CHUNK_SIZE, file_digest
from dfs.test.marks import slow

MANY = 60
OF_FILES = (schema.FILES, schema.NAMES, schema.CHUNKS, schema.VERSIONS)
OF_JOBS = (schema.WALKS, schema.MARKS, schema.EXPIRY, schema.DUE_NAMES, schema.OVER_REPLICATED)


class WalkCase(SynchronousTestCase):
    def setUp(self):
        self.rows = rows = Counter()

        def ask(database, question, arguments):
            return question(Counting(database._machine.store, rows), *arguments)

        self.patch(Database, "_ask", ask)
        self.cluster = Cluster()
        self.cluster.start(chunks=4)
        self.addCleanup(self.cluster.stop)
        self.run_for = self.cluster.world.run

    @property
    def leader(self):
        return self.cluster.leader().term

    @property
    def tables(self):
        return self.leader.services.machine.store

    def until(self, is_so, seconds=60.0):
        end = self.cluster.world.clock.now + seconds
        while not is_so():
            self.assertLess(self.cluster.world.clock.now, end, "it has not happened in time")
            self.run_for(0.1)

    def elect(self):
        """The leader is killed and starts again, and the count of rows begins anew."""
        former = self.cluster.leader()
        former.host.kill()
        self.rows.clear()
        self.cluster.leader((former,))
        former.restart()

    def read(self, tables=OF_FILES):
        return sum(self.rows[table.letter] for table in tables)

    def do(self, kind, *fields):
        return self.cluster.done(kind(self.cluster.operation(), *fields), m.Done)

    def fill(self, *names):
        """Empty files, which replace those that have the names."""
        database, operation = self.leader.services.database, self.cluster.operation

        async def store(name):
            create = c.CreateUpload(operation(), name, 0, CHUNK_SIZE, 3, 2, 1, (), ANYTHING)
            granted = await database.propose(create, m.UploadGranted)
            commit = c.CommitFile(operation(), granted.file_id, granted.epoch, 0, 0, file_digest(b""), 1)
            await database.propose(commit, m.FileInfo)

        for first in range(0, len(names), 10):
            stored = [Deferred.fromCoroutine(store(name)) for name in names[first : first + 10]]
            self.cluster.world.run_until(gatherResults(stored))

    def fill_many(self, folder="big/"):
        self.fill(*(f"{folder}{number:03}" for number in range(MANY)))

    def set_policy(self, folder, word):
        scheme = Scheme.parse(word)
        self.do(m.SetPolicy, folder, Policy(scheme, scheme.pieces))

    def wait(self):
        """As `dfs redundancy --wait`, apart from chunks that wait."""

        def is_counted():
            coding = self.cluster.done(m.GetCoding(), m.Coding)
            return not (coding.is_counting or coding.healing.is_counting)

        self.until(is_counted)

    def copies(self):
        return Counter(file.replication for _, file in schema.FILES.page(self.tables, 1000))


class ConversionTests(WalkCase):
    def test_election(self):
        """After an election `dfs redundancy --wait` returns, and a new file is converted, without a walk."""
        self.set_policy("", "3")
        self.fill_many()
        self.wait()
        self.elect()
        self.wait()
        self.assertEqual(self.read(), 0)
        self.cluster.store("new")
        self.set_policy("other/", "2")
        self.fill("other/from a writer who follows the former policy")
        self.until(lambda: self.copies() == {3: MANY + 1, 2: 1})

    def test_new_file_outlives_its_leader(self):
        """A file that differs from its policy is found by the next leader, which reads no other file."""
        self.fill_many()
        self.set_policy("two/", "2")
        self.run_for(3.0)
        self.fill("two/new")
        self.elect()
        self.wait()
        self.assertEqual(self.copies(), {3: MANY, 2: 1})
        self.assertLess(self.read(), 5)
        self.assertEqual(schema.MARKS.scan(self.tables, 1), [])

    def test_blocked_file_outlives_its_leader(self):
        """A file that cannot be coded yet is told of by each leader, until it has ended."""
        self.fill_many()
        self.cluster.store("coded/file")
        self.set_policy("coded/", "2+2")
        self.cluster.chunks[0].silent = True
        self.until(lambda: schema.MARKS.scan(self.tables, 1))
        self.elect()
        self.until(lambda: self.cluster.done(m.GetCoding(), m.Coding).waiting_bytes == CHUNK_SIZE)
        self.assertLess(self.read((schema.FILES,)), MANY // 2)

    def test_walk_keeps_its_place(self):
        """The next leader goes on with the walk for a new policy, and passes no file by."""
        for module, name, value in ((conversions, "PAGE_ROWS", 2), (walk, "MAX_PAGES", 1), (walk, "KEEP_EVERY", 1.0)):
            self.patch(module, name, value)
        self.fill_many()
        self.set_policy("", "2")
        self.until(lambda: self.copies()[2] > MANY * 3 // 4)
        self.elect()
        self.wait()
        self.assertEqual(self.copies(), {2: MANY})
        self.assertLess(self.read(), MANY)

    def test_long_file_is_recounted_whole(self):
        """If the leader dies between two commands that give a file more copies, the next one tells the healer of the
        remaining chunks."""
        granted = self.cluster.create("long", 2 * CHUNK_SIZE, 2)
        for placement in granted.placements:
            self.cluster.commit_chunk(granted.file_id, placement)
        file_id = self.cluster.finish(granted, 2).file_id
        self.run_for(3.0)
        half = c.SetCopies(4, (c.ChunkKey(file_id, 0),))
        self.cluster.world.run_until(Deferred.fromCoroutine(self.leader.services.database.propose(half, object)))
        self.elect()
        self.until(lambda: len(queries.chunk(self.tables, file_id, 1).nodes) == 4, 20.0)


class SweepTests(WalkCase):
    @slow
    def test_surplus_outlives_its_leader(self):
        """A surplus replica that the leader has not removed yet is found by the next, without a sweep of all chunks."""
        files = [self.cluster.store(f"file {number}") for number in range(3)]
        self.run_for(3.0)
        fewer = c.SetCopies(2, (c.ChunkKey(files[1].file_id, 0),))
        self.cluster.world.run_until(Deferred.fromCoroutine(self.leader.services.database.propose(fewer, object)))
        self.elect()
        self.until(lambda: len(queries.chunk(self.tables, files[1].file_id, 0).nodes) == 2, 30.0)
        self.assertEqual(schema.OVER_REPLICATED.scan(self.tables, 1), [])
        self.assertNotIn(scans.SWEEP, self.leader.repair_planner.sweeps.after)

    @slow
    def test_sweep_keeps_its_place(self):
        """The sweep for a node in a new rack is finished by the next leader, which does not read its beginning."""
        files = [self.cluster.store(f"file {number}").file_id for number in range(12)]
        self.run_for(3.0)
        self.patch(scans, "PAGE", 1)
        self.patch(sweep, "KEEP_EVERY", 0.5)
        self.cluster.chunks[0].rack, self.cluster.chunks[0].node = "new", 0
        self.until(lambda: schema.WALKS.get(self.tables, Walker.SWEEP).at > schema.place(files[4], 0))
        pages, read = [], queries.all_chunks_page
        self.elect()
        self.patch(queries, "all_chunks_page", lambda *words: pages.append(words[1]) or read(*words))
        self.until(lambda: schema.WALKS.get(self.tables, Walker.SWEEP).stage is Stage.RESTING)
        self.assertGreater(min(pages), schema.place(files[3], 0))
        for file_id in files:
            self.assertIn(self.cluster.chunks[0].node, queries.chunk(self.tables, file_id, 0).nodes)

    @slow
    def test_sweep_waits_for_heartbeats(self):
        """While the room on a node is not known, no page is read: no chunk would seem to have a better place there."""
        files = [self.cluster.store(f"file {number}").file_id for number in range(12)]
        self.run_for(3.0)
        self.patch(scans, "PAGE", 1)
        self.patch(sweep, "KEEP_EVERY", 0.5)
        self.cluster.chunks[0].rack, self.cluster.chunks[0].node = "new", 0
        self.until(lambda: schema.WALKS.get(self.tables, Walker.SWEEP).at > schema.place(files[0], 0))
        pages, read, knows_room = [], queries.all_chunks_page, sweep._knows_free_space
        self.patch(sweep, "_knows_free_space", lambda views: knows_room([evolve(view, total=0) for view in views]))
        self.elect()
        self.patch(queries, "all_chunks_page", lambda *words: pages.append(words[1]) or read(*words))
        self.run_for(5.0)
        self.assertEqual(pages, [])
        self.patch(sweep, "_knows_free_space", knows_room)
        self.until(lambda: pages)


class ExpiryTests(WalkCase):
    def set_rule(self, prefix, after_ms=0, **more):
        self.do(m.SetExpiry, "big/", m.Expiry((m.ExpiryRule(prefix, after_ms, **more),)), None)
        self.until(lambda: expiry.folder_due_ms(self.tables, "big/") > 0)

    @slow
    def test_only_due_names_are_read(self):
        """Files from before the rule and later ones expire in time, over an election, and no other name is read."""
        self.fill_many()
        self.fill("big/tmp/older")
        rules = m.ExpiryRule("big/tmp/", 20_000), m.ExpiryRule("big/", 10**10)
        self.do(m.SetExpiry, "big/", m.Expiry(rules), None)
        self.run_for(12.0)
        self.fill("big/tmp/newer")
        self.elect()
        self.until(lambda: queries.named(self.tables, "big/tmp/older") is None, 25.0)
        self.assertIsNotNone(queries.named(self.tables, "big/tmp/newer"))
        self.until(lambda: queries.named(self.tables, "big/tmp/newer") is None, 25.0)
        self.assertLess(self.read(), MANY // 2)
        self.assertEqual(len(schema.DUE_NAMES.scan(self.tables, 1000)), MANY)

    @slow
    def test_newest_versions(self):
        """A rule that keeps the newest versions reads only the names that have changed, however many versions these
        have."""
        self.patch(expiry, "COUNTING_REST_MS", 2_000)
        self.patch(expiry, "PAGE_ROWS", 3)
        self.do(SetVersioning, "big/", Versioning.ENABLED)
        self.fill_many()
        self.fill_many()
        self.set_rule("big/", older_after_ms=NO_AGE_MS, keep_older=4)
        self.until(lambda: expiry.next_name_ms(self.tables) == NEVER)
        for _ in range(7):
            self.fill("big/007")
        newest = schema.VERSIONS.page(self.tables, 4, "big/007\0")
        self.elect()
        self.until(lambda: expiry.next_name_ms(self.tables) == NEVER)
        self.assertEqual(schema.VERSIONS.page(self.tables, 10, "big/007\0"), newest)
        self.assertEqual(len(schema.VERSIONS.scan(self.tables, 1000)), MANY + 3)
        self.assertLess(self.read(), MANY)

    @slow
    def test_idle(self):
        """With policies and rules, but nothing due, these jobs read no table and propose nothing."""
        self.set_policy("", "3")
        self.fill_many()
        self.cluster.store("file")
        self.set_rule("big/", 10**10, uploads_after_ms=1000)
        self.wait()
        self.run_for(11.0)
        leader, proposed = self.leader, []
        leader.periodic[PeriodicJob.CLUSTER_TIME].stop()
        self.run_for(11.0)
        self.patch(leader.services.database, "check_space", proposed.append)
        self.rows.clear()
        self.run_for(60.0)
        self.assertEqual((self.read(OF_FILES + OF_JOBS), proposed), (0, []))
