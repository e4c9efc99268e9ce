"""A chunk changes its scheme only on a proof that still holds."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands as c
from dfs.metaserver.tables import queries
from dfs.metaserver.test.bench import CHUNK, Bench, sha
from dfs.protocol.messages import AddReplicas, ChunkCommit, DeleteFile, DurableReplica
from dfs.protocol.redundancy import Scheme

CODE = Scheme(2, 2)


class CodingCase(SynchronousTestCase):
    """One chunk with copies on the nodes 1 to 3.  The nodes 1 to 4 are on one machine, 5 to 8 on the next, ..."""

    def setUp(self):
        self.bench = Bench()
        self.bench.upgrade()
        for number in range(12):
            name = f"disk-{number + 1}"
            self.bench.do(c.RegisterNode(name, name.encode().ljust(16, b"."), f"m{number // 4}:{number}", ""))
        self.file_id = self.bench.store_file("a").file_id
        self.store = self.bench.machine.store
        self.generation = self.record(0).generation

    def record(self, index):
        return queries.chunk(self.store, self.file_id, index)

    def add(self, index, node, length, number=0, sha256=None):
        number = self.bench.numbers[node] = number or self.bench.numbers.get(node, 0) + 1
        replicas = (DurableReplica(node, number),)
        piece = ChunkCommit(self.file_id, index, self.generation, length, sha256 or sha(index), replicas)
        self.bench.do(AddReplicas((piece,)))
        return c.PlacedPiece(index, node, number)

    def write(self, nodes, scheme=CODE):
        """Have the pieces of a scheme written and recorded."""
        places = list(zip(scheme.indexes(0), nodes, strict=True))
        self.bench.do(c.BeginPieces(self.file_id, 0, tuple(c.PlacedPiece(*place, 0) for place in places)))
        return tuple(self.add(*place, CHUNK // scheme.data) for place in places)

    def switch(self, pieces, scheme=CODE, per_machine=2):
        return self.bench.do(c.SwitchScheme(self.file_id, 0, scheme, per_machine, pieces)).count

    def assert_refused(self, pieces):
        self.assertEqual((self.switch(pieces), self.record(0).scheme, len(self.record(0).nodes)), (0, None, 3))


class AdoptionTests(CodingCase):
    def test_unrecorded_shards(self):
        """Unknown shards are recorded if they fit their chunk.  K of them are adopted, and nothing is retired (S65)."""
        first, wrong, _, last = CODE.indexes(0)
        pieces = self.add(first, 5, CHUNK // 2), self.add(last, 6, CHUNK // 2)
        self.add(wrong, 7, CHUNK // 3)
        self.assertEqual((self.record(last).nodes, self.record(wrong)), ((6,), None))
        outdated = (pieces[0], c.PlacedPiece(last, 6, 9))
        for given, count in ((pieces[:1] * 2, 0), (outdated, 0), (pieces, 1)):
            self.assertEqual(self.bench.do(c.AdoptScheme(self.file_id, 0, CODE, given)).count, count)
        self.assertEqual((self.record(0).scheme, self.record(0).nodes), (CODE, (1, 2, 3)))
        self.assertEqual([index for _, index in queries.short_page(self.store)], list(CODE.indexes(0)[1:3]))


class SwitchTests(CodingCase):
    def test_switch(self):
        """Shards count for nothing before the switch; with it the copies are retired (S63)."""
        pieces = self.write((1, 2, 5, 6))
        self.assertIsNone(queries.copies(self.store, self.file_id, pieces[0].index))
        self.assertEqual(self.switch(pieces), 1)
        self.assertEqual((self.record(0).nodes, queries.copies(self.store, self.file_id, 0)), ((), None))
        self.assertEqual(queries.copies(self.store, self.file_id, pieces[0].index).others, (2, 5, 6))
        self.assertEqual([node for node, _, _ in queries.retired_page(self.store)], [1, 2, 3])
        self.assertEqual((queries.short_page(self.store), self.bench.machine.head.chunks), ([], 1))

    def test_numbers(self):
        """A shard that was made anew or lost since the proof stops the switch (S63)."""
        pieces = self.write((1, 2, 5, 6))
        self.add(pieces[2].index, 5, CHUNK // 2)
        self.assert_refused(pieces)
        self.assert_refused(pieces[:2] + pieces[3:])

    def test_machines(self):
        """A machine with more shards than its limit stops the switch (S63)."""
        self.assert_refused(self.write((1, 2, 4, 5)))

    def test_one_disk(self):
        """Two shards on one disk stop the switch."""
        self.assert_refused(self.write((1, 1, 5, 6)))

    def test_node_leaves(self):
        """A shard on a node that is being drained stops the switch."""
        pieces = self.write((1, 2, 5, 6))
        self.bench.do(c.DrainNode(6))
        self.assert_refused(pieces)

    def test_races_a_trim(self):
        """A trim that comes after the switch is refused, and so is a switch back that relies on a trimmed copy."""
        copies = [c.PlacedPiece(0, node, self.bench.numbers[node]) for node in (1, 2, 3)] + [self.add(0, 4, CHUNK)]
        survivors = tuple(DurableReplica(each.node, each.number) for each in copies[1:])
        trim = c.RetireReplicas((c.Retirement(self.file_id, 0, self.generation, 1, copies[0].number, survivors),))
        self.switch(self.write((1, 2, 5, 6)))
        self.assertEqual(self.bench.do(trim).taken, ())
        self.assertEqual(self.switch(tuple(copies[1:]), Scheme.copies(3), 3), 0)

    def test_retired_copy_does_not_return(self):
        """A copy that waits for its removal counts again only under a new number."""
        number = self.bench.numbers[3]
        self.switch(self.write((1, 2, 5, 6)))
        self.add(0, 3, CHUNK, number)
        self.assertEqual(self.record(0).nodes, ())
        self.add(0, 3, CHUNK)
        self.assertEqual(self.record(0).nodes, (3,))

    def test_hash_of_a_shard_is_fixed(self):
        """Once a shard is in force, one with other bytes is not recorded, even if the shard is lost."""
        pieces = self.write((1, 2, 5, 6))
        self.switch(pieces)
        index = pieces[0].index
        self.bench.do(c.RemoveReplicas(1, 99, (c.Lost(self.file_id, index, pieces[0].number),)))
        self.bench.do(c.BeginPieces(self.file_id, 0, (c.PlacedPiece(index, 9, 0),)))
        self.add(index, 9, CHUNK // 2, sha256=sha(7))
        self.assertEqual((self.record(index).nodes, queries.short_page(self.store)), ((), [(self.file_id, index)]))

    def test_coded_chunk_lives(self):
        """A coded chunk wants no copies, but its record stays when the node of its last copy is removed."""
        self.switch(self.write((5, 6, 9, 10)))
        self.bench.do(c.TrimmedReplicas(tuple(c.Trimmed(node, self.file_id, 0, 1) for node in (1, 2, 3))))
        self.add(0, 3, CHUNK)
        for command in (c.NodeDied(3), c.RemoveNode(3), c.ForgetReplicas(3, (c.ChunkKey(self.file_id, 0),))):
            self.bench.do(command)
        self.assertIsNotNone(self.record(0))
        self.assertEqual((self.record(0).scheme, self.record(0).nodes), (CODE, ()))

    def test_shard_of_a_deleted_file(self):
        """A shard that is reported after its file was deleted and collected becomes garbage (S60)."""
        self.bench.do(DeleteFile(self.bench.operation(), "a", None))
        self.bench.do(c.CollectGarbage(self.file_id, tuple(c.Freed(0, node) for node in (1, 2, 3))))
        self.assertEqual(self.bench.machine.head.garbage, 0)
        index = self.add(CODE.indexes(0)[0], 7, CHUNK // 2).index
        self.assertEqual((self.bench.machine.head.garbage, self.record(index).tried), (1, (7,)))
