"""A replica that becomes durable after its file has ended and was collected."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands
from dfs.metaserver.tables import queries
from dfs.metaserver.test.bench import Bench
from dfs.protocol.messages import AbortUpload, AddReplicas, CommitOutcome


class LateReplicaTests(SynchronousTestCase):
    def setUp(self):
        self.bench = bench = Bench()
        bench.upgrade()
        bench.nodes(4)
        granted = bench.create()
        self.file_id, self.generation = granted.file_id, granted.placements[0].generation
        bench.do(AbortUpload(bench.operation(), granted.file_id, granted.epoch))
        bench.do(commands.CollectGarbage(granted.file_id, tuple(commands.Freed(0, node) for node in (1, 2, 3))))
        self.assertEqual(self.to_delete(), None)

    def to_delete(self):
        """The nodes that will be ordered to delete the chunk."""
        store = self.bench.machine.store
        return queries.garbage(store, self.file_id) and queries.chunk(store, self.file_id, 0).tried

    def report(self, file_id, generation):
        self.bench.do(AddReplicas((self.bench.written(file_id, 0, generation, (4,)),)))

    def test_copy(self):
        """A copy that was under way becomes garbage."""
        self.report(self.file_id, self.generation)
        self.assertEqual(self.to_delete(), (4,))

    def test_put(self):
        """So does a put of the writer that gave up."""
        outcomes = self.bench.commit(self.bench.written(self.file_id, 0, self.generation))
        self.assertEqual((outcomes, self.to_delete()), ((CommitOutcome.GONE,), (1, 2, 3)))

    def test_forgotten_files_are_kept(self):
        """A generation that was not issued, or that a recovery has skipped, may be that of a forgotten file."""
        self.report(self.file_id, self.generation + 1)
        self.bench.do(commands.SkipIds())
        self.report(self.file_id, self.generation + 1)
        self.assertEqual(self.to_delete(), None)

    def test_reserved_id(self):
        """The bytes of a small file are durable before its commit."""
        reserved = self.bench.do(commands.ReserveRange(60))
        self.file_id = reserved.first + 1
        self.report(self.file_id, reserved.generation)
        self.assertEqual(self.to_delete(), None)
