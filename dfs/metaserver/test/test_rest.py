"""Routine jobs rest twenty times as long as they ran, and a backup that makes progress is not overdue."""

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.background import walk
from dfs.metaserver.cluster.own_tables import USUAL_PERIOD, scrub_period
from dfs.metaserver.healing import sweeps
from dfs.metaserver.requests import metadata_backups as backup_requests
from dfs.metaserver.requests.metadata_backups import BackupRequests
from dfs.metaserver.tables import metadata_backups, queries
from dfs.metaserver.test.test_walks import WalkCase
from dfs.protocol import messages as m
from dfs.runtime import rest
from dfs.runtime.rest import MAX_CREDIT, Rest
from dfs.test.marks import slow

DAY = 86_400.0


class RuleTests(SynchronousTestCase):
    def test_rest(self):
        """Short runs are free until they have used up the credit."""
        job = Rest()
        job.add(MAX_CREDIT / 20, 1000.0)
        self.assertEqual(job.left(1000.0), 0.0)
        job.add(5.0, 1000.0)
        self.assertEqual([job.left(1000.0), job.left(1100.0)], [100.0, 0.0])

    def test_scrub_of_the_tables(self):
        """A long pass stretches the usual period, but not a shorter one that the owner has set, nor "never"."""
        cases = (USUAL_PERIOD, 60.0), (USUAL_PERIOD, 2 * DAY), (7 * DAY, 2 * DAY), (0.0, 2 * DAY)
        self.assertEqual([scrub_period(*case) for case in cases], [USUAL_PERIOD, 40 * DAY, 7 * DAY, 0.0])


class LeaderTests(WalkCase):
    def setUp(self):
        self.patch(walk, "ROUTINE_MS", 1000)
        self.patch(sweeps, "ROUTINE_MS", 1000)
        super().setUp()

    @slow
    def test_sweep_and_walk(self):
        """Their routine runs are due every second here, but wait while they owe a rest."""
        read_page, begun = walk._read_page, []

        async def slowly(leader, *arguments):
            begun.append("walk")
            await deferLater(leader.services.runtime.reactor, 0.1)
            return await read_page(leader, *arguments)

        read_chunks = queries.all_chunks_page
        self.patch(queries, "all_chunks_page", lambda *words: begun.append("sweep") or read_chunks(*words))
        self.patch(walk, "_read_page", slowly)
        self.cluster.store("file")
        self.run_for(10.0)
        self.assertEqual(set(begun), {"walk", "sweep"})

        self.patch(rest, "REST_RATIO", 10**6)
        self.run_for(6.0)
        begun.clear()
        self.run_for(6.0)
        self.assertEqual(begun, [])

    def test_backup_that_makes_progress(self):
        """The time for which a backup is due stands still while the tables are read, and counts if that stops."""
        self.patch(metadata_backups, "HOUR_MS", 1)
        self.patch(backup_requests, "STALLED_AFTER", 3.0)
        self.patch(m, "TABLES_PIECE", 10)
        self.cluster.store("file")

        leader = self.leader
        requests = BackupRequests(leader.services, lambda: leader, lambda: (0, 0))

        def do(coroutine):
            return self.cluster.world.run_until(Deferred.fromCoroutine(coroutine))

        def due_seconds():
            return round(do(requests.backups(m.GetBackups())).due_ms / 1000)

        due_seconds()
        self.run_for(1.0)
        do(requests.open(m.OpenTables(bytes(16))))
        offset = 0
        for _ in range(3):
            self.run_for(2.0)
            offset += len(do(requests.read(m.ReadTables(bytes(16), offset))).data)
        self.assertEqual(due_seconds(), 1)
        self.run_for(3.0)
        self.assertEqual(due_seconds(), 10)

    def test_change_of_redundancy_that_waits(self):
        """The wait of such a change counts although the backup is not due yet.  That of a new file does not."""
        leader = self.leader
        requests = BackupRequests(leader.services, lambda: leader, lambda: (0, 0))
        newest = leader.services.machine.head.index
        self.patch(metadata_backups, "newest_index", lambda store: newest)

        def state_after_a_while():
            for seconds in (0.0, 2.0):
                self.run_for(seconds)
                state = self.cluster.world.run_until(Deferred.fromCoroutine(requests.backups(m.GetBackups())))
            return state.is_due, round(state.due_ms / 1000)

        self.cluster.store("file")
        self.assertEqual(state_after_a_while(), (False, 0))
        self.set_policy("a/", "2")
        self.assertEqual(state_after_a_while(), (False, 2))
