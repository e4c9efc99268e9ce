"""A chunk that its writer has coded is committed only in a state that is as safe as a converted one."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands as c
from dfs.metaserver.apply.chunks import stripes
from dfs.metaserver.apply.table import level_needed
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.test.bench import Bench, NodeStates, sha
from dfs.protocol.errors import BadRequest
from dfs.protocol.levels import LEVEL
from dfs.protocol.messages import (
    AbortUpload,
    AddReplicas,
    ChunkCommit,
    CodedCommit,
    CommitOutcome,
    DeleteFile,
    DurableReplica,
    NewUpload,
    SetPolicy,
    WrittenShard,
)
from dfs.protocol.messages.table import for_level
from dfs.protocol.redundancy import Policy, Scheme

CODE, LENGTH = Scheme(2, 2), 128 << 10


class StripeCase(SynchronousTestCase):
    """The nodes 1 to 4 are on one machine, and 5 to 8 on another."""

    def setUp(self):
        self.bench = Bench()
        self.bench.upgrade()
        self.store = self.bench.machine.store
        for number in range(8):
            name = f"disk-{number + 1}"
            self.bench.do(c.RegisterNode(name, name.encode().ljust(16, b"."), f"m{number // 4}:{number}", ""))
        self.set_policy(CODE)

    def set_policy(self, scheme):
        self.bench.do(SetPolicy(self.bench.operation(), "", Policy(scheme, 2)))


class StripeTests(StripeCase):
    def written(self, nodes=(1, 2, 5, 6), scheme=CODE, quorum=2):
        """The commit of the only chunk of a new upload."""
        shape = "d/a", LENGTH, LENGTH, 3, quorum, 7, (nodes,)
        granted = self.bench.do(c.CreateUpload(self.bench.operation(), *shape, striped=c.Striped(scheme, 1)))
        shards = tuple(WrittenShard(sha(node), node, 1) for node in nodes)
        return CodedCommit(granted.file_id, 0, granted.placements[0].generation, LENGTH, sha(0), scheme, shards)

    def commit(self, command):
        return self.bench.do(command).outcomes[0]

    def assert_refused(self, command):
        self.assertEqual(self.commit(command), CommitOutcome.STALE)
        self.assertFalse(queries.chunk(self.store, command.file_id, 0).committed)

    def test_commit(self):
        """One entry records the chunk and all its shards, and repeating it changes nothing (S68)."""
        command = self.written()
        self.assertEqual([self.commit(command), self.commit(command)], [CommitOutcome.COMMITTED] * 2)
        self.assertEqual(queries.copies(self.store, command.file_id, CODE.indexes(0)[0]).others, (2, 5, 6))
        self.assertEqual((queries.short_page(self.store), self.bench.machine.head.chunks), ([], 1))
        self.assertEqual(self.bench.finish(command.file_id, 1, 1, LENGTH).size, LENGTH)

    def test_fast_hashes(self):
        """They end the record, and a member or client of level 5 gets the bytes that it knows (S39)."""
        plain, fast = self.written(), (b"a" * 16, b"b" * 16)
        command = evolve(plain, fast_hashes=fast)
        self.assertEqual((level_needed(plain, 0), level_needed(command, 0)), (5, 6))
        self.commit(command)
        record, codec = queries.chunk(self.store, command.file_id, 0), schema.CHUNKS.codec
        released = codec.encode(evolve(record, fast_hashes=()))
        self.assertEqual(codec.encode(record), released + b"\0\2" + b"".join(fast))
        self.assertEqual(codec.decode(released).fast_hashes, ())
        page = queries.list_chunks(self.store, bytes(16), command.file_id, 0, 1, NodeStates())
        self.assertEqual(page.chunks[0].fast_hashes, fast)
        self.assertEqual(for_level(page, 5).chunks, (evolve(page.chunks[0], fast_hashes=()),))

    def test_too_few_fast_hashes(self):
        """A commit with fast hashes for only some data shards is refused."""
        self.assertRaises(BadRequest, self.commit, evolve(self.written(), fast_hashes=(bytes(16),)))

    def test_every_shard(self):
        """A shard that is missing, or on another node than was allocated, stops the commit (S68)."""
        command = self.written()
        self.assert_refused(evolve(command, shards=command.shards[:3]))
        self.assert_refused(evolve(command, shards=(*command.shards[:3], WrittenShard(sha(7), 7, 1))))

    def test_machines(self):
        """The leader may allocate more shards to a machine than the policy says, but not below its level (S68)."""
        self.assertEqual(self.commit(self.written((1, 2, 3, 5))), CommitOutcome.COMMITTED)
        self.patch(stripes, "CROWDING_LEVEL", LEVEL + 1)
        self.assert_refused(self.written((1, 2, 3, 5)))

    def test_node_leaves(self):
        """A shard on a node that is being drained stops the commit."""
        command = self.written()
        self.bench.do(c.DrainNode(6))
        self.assert_refused(command)

    def test_quorum(self):
        """One parity shard is enough for a write quorum of two copies, but not for one of three (S68)."""
        self.set_policy(weak := Scheme(2, 1))
        self.assert_refused(self.written((1, 2, 5), weak, quorum=3))
        self.assertEqual(self.commit(self.written((1, 2, 5), weak)), CommitOutcome.COMMITTED)

    def test_policy_changed(self):
        """Shards of a scheme that the folder no longer has are refused."""
        command = self.written()
        self.set_policy(Scheme.copies(3))
        self.assert_refused(command)

    def test_fenced(self):
        """Shards are refused once another writer has resumed the upload, or their chunk was placed again."""
        resumed, replaced = self.written(), self.written()
        self.bench.do(c.ResumeUpload(self.bench.operation(), resumed.file_id, ()))
        (placement,) = self.bench.do(c.ReplaceChunk(replaced.file_id, 1, 0, replaced.generation, (1, 3, 7))).placements
        self.assert_refused(resumed)
        self.assert_refused(replaced)
        self.assertEqual((placement.scheme, queries.chunk(self.store, replaced.file_id, 0).tried), (None, (2, 5, 6)))

    def test_after_collection(self):
        """Shards that were written after their upload was collected become garbage again."""
        command = self.written()
        self.bench.do(AbortUpload(self.bench.operation(), command.file_id, 1))
        self.bench.do(c.CollectGarbage(command.file_id, tuple(c.Freed(0, node) for node in (1, 2, 5, 6))))
        self.assertIsNone(queries.garbage(self.store, command.file_id))
        self.assertEqual(self.commit(command), CommitOutcome.GONE)
        self.assertIsNotNone(queries.garbage(self.store, command.file_id))
        self.assertEqual(queries.chunk(self.store, command.file_id, CODE.indexes(0)[3]).tried, (6,))


class ReservedStripeTests(StripeCase):
    """One entry makes the file of a reserved id from its shards."""

    def setUp(self):
        super().setUp()
        self.range = self.bench.do(c.ReserveRange(2))
        self.id = self.range.first + 1

    def file(self, at=0, nodes=(1, 2, 5, 6), **changes):
        file_id, shards = self.id + 2 * at, tuple(WrittenShard(sha(node), node, 1 + at) for node in nodes)
        chunk = CodedCommit(file_id, 0, self.range.generation + at, LENGTH, sha(0), CODE, shards)
        reserved = c.ReservedUpload(file_id, LENGTH, 3, 2, nodes, NewUpload(f"d/{at}", LENGTH))
        return c.CodedFile(reserved, evolve(chunk, **changes))

    def create(self, *files):
        return [each.name for each in self.bench.do(c.CreateCodedFiles(self.bench.operation(), 7, files)).outcomes]

    def abandon(self):
        return self.bench.do(c.AbandonReserved(self.id, (1, 2, 5, 6))).in_time

    def test_each_alone(self):
        """A file whose shards are refused leaves nothing, and takes no other along (S68)."""
        self.bench.do(c.DrainNode(3))
        leaving = self.file(1, (1, 2, 3, 5))
        self.assertEqual(self.create(self.file(), leaving, self.file(2)), ["FINISHED", "STALE", "FINISHED"])
        head = self.bench.machine.head
        self.assertEqual((head.files, head.chunks, head.uploads, queries.short_page(self.store)), (2, 2, 0, []))
        self.assertTrue(self.bench.do(c.AbandonReserved(leaving.reserved.file_id, (1, 2, 3, 5))).in_time)

    def test_not_as_granted(self):
        """Another generation, length, index or scheme, or a missing shard, makes no file (S68)."""
        wrong = {"generation": 99, "length": LENGTH - 1, "index": 1, "scheme": Scheme(3, 1), "file_id": self.id + 2}
        wrong["shards"] = self.file().chunk.shards[:3]
        self.assertEqual(self.create(*(self.file(**{field: value}) for field, value in wrong.items())), ["STALE"] * 6)
        self.assertEqual(self.create(self.file()), ["FINISHED"])

    def test_used_once(self):
        """A commit that comes again brings no deleted file back, and an abort ends no file (S26, S36)."""
        self.assertEqual([self.create(self.file()), self.abandon()], [["FINISHED"], False])
        self.assertIsNone(queries.garbage(self.store, self.id))
        self.assertTrue(queries.chunk(self.store, self.id, 0).committed)
        self.bench.do(DeleteFile(self.bench.operation(), "d/0", None))
        self.assertEqual([self.create(self.file()), self.bench.machine.head.files], [["STALE"], 0])

    def test_abandoned(self):
        """An abandoned id is never committed, and is garbage at once and only once (S26)."""
        self.assertEqual([self.abandon(), self.abandon(), self.create(self.file())], [True, True, ["STALE"]])
        self.assertEqual(queries.chunk(self.store, self.id, 0).tried, (1, 2, 5, 6))
        self.assertEqual(self.bench.machine.head.garbage, 1)

    def test_found_by_an_inventory(self):
        """A shard is garbage once its range is closed, and not while its commit may come (S16)."""
        shard = ChunkCommit(self.id, CODE.indexes(0)[3], self.range.generation, 9, sha(6), (DurableReplica(6, 1),))
        self.bench.do(AddReplicas((shard,)))
        self.assertIsNone(queries.garbage(self.store, self.id))
        self.bench.time_ms += 2000
        self.bench.do(c.CloseRange(self.range.first, None))
        self.bench.do(AddReplicas((shard,)))
        self.assertEqual(queries.chunk(self.store, self.id, shard.index).tried, (6,))
        self.assertIsNotNone(queries.garbage(self.store, self.id))
