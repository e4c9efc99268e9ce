"""The sums in memory give the answers of the table, and read little of it."""

from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.kv.interfaces import Batch
from dfs.kv.memory import MemoryStore
from dfs.metaserver.tables import replica_sums, schema
from dfs.metaserver.tables.records import ReplicaRecord
from dfs.metaserver.tables.replica_sums import ReplicaSums
from dfs.protocol.digests import digest_of, replica_hash
from dfs.protocol.messages import RangeDigest
from dfs.test.marks import slow

NODE, BLOCK, IDS = 2, 8, 400


class SumsTests(SynchronousTestCase):
    def setUp(self):
        self.patch(replica_sums, "BLOCK_REPLICAS", BLOCK)
        self.patch(replica_sums, "MAX_BLOCK", 4 * BLOCK)
        self.store, self.sums = MemoryStore(), ReplicaSums()
        self.held = {}  # the number, by file id

    def record(self, file_id, number, node=NODE):
        """None removes the replica."""
        key = schema.REPLICAS.key(node, file_id, 0)
        originals = {key: self.store.get(key)}
        changes = {key: number and schema.REPLICAS.codec.encode(ReplicaRecord(number, 1))}
        self.store.apply(Batch(changes))
        self.sums.follow(originals, changes)
        if node == NODE:
            self.held[file_id] = number

    def reported(self, after, upto):
        inside = [(each, 0, number) for each, number in self.held.items() if number and after < each <= upto]
        return RangeDigest(schema.place(upto, 0), len(inside), digest_of(sum(replica_hash(*each) for each in inside)))

    def take_inventory(self, step=BLOCK):
        for after in range(0, IDS, step):
            reported = self.reported(after, after + step)
            self.assertTrue(self.sums.is_recorded(self.store, NODE, schema.place(after, 0), reported))

    def agrees(self, after, upto):
        middle = (after + upto) // 2
        reported = self.reported(after, middle), self.reported(middle, upto)
        return self.sums.are_recorded(self.store, NODE, schema.place(after, 0), reported)

    @slow
    def test_any_changes(self):
        """After adds, removes and new numbers, any long range agrees, unless the node has one replica otherwise."""
        random = Random(1)
        for file_id in range(1, IDS):
            self.record(file_id, file_id)
        self.take_inventory()
        for number in range(IDS, 3 * IDS):
            self.record(random.randrange(1, IDS), random.choice([None, number]), random.choice([1, NODE, NODE, 3]))
            after, upto = random.randrange(IDS // 4), random.randrange(IDS // 2, IDS)
            self.assertTrue(self.agrees(after, upto))

            file_id = random.choice([after + 1, upto, random.randint(after + 1, upto)])
            recorded = self.held[file_id]
            self.held[file_id] = random.choice([None, recorded + 1]) if recorded else 1
            self.assertFalse(self.agrees(after, upto))
            self.held[file_id] = recorded

    def test_disk_that_is_filled(self):
        """A block that healing has made too long proves nothing, until the next inventory has learned it again."""
        self.take_inventory()
        for file_id in range(1, IDS):
            self.record(file_id, file_id)
        self.assertFalse(self.agrees(0, IDS))
        self.take_inventory(step=5)
        self.assertTrue(self.agrees(0, IDS))

    def test_blocks_go_with_their_replicas(self):
        """The sums of a node without replicas shrink to one empty block."""
        for file_id in range(1, IDS):
            self.record(file_id, file_id)
        self.take_inventory()
        for file_id in Random(2).sample(range(1, IDS), IDS - 1):
            self.record(file_id, None)
        self.assertEqual(self.sums._nodes[NODE].counts, [0])
