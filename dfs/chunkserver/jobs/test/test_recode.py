"""The pieces that RECODE makes.  The job as a whole runs in dfs.simulation.scenarios.coding."""

import hashlib
from random import Random
from types import SimpleNamespace

from twisted.internet.defer import maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.jobs.recode import Recoding, is_proven, make_pieces
from dfs.protocol.blocks import cut_blocks
from dfs.protocol.errors import ReplicaCorrupt
from dfs.protocol.messages import Job, JobKind, PieceOrder, Recode
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import Target
from dfs.runtime.budget import Budget

CHUNK = bytearray(Random(1).randbytes(1001))
KNOWN = len(CHUNK), hashlib.sha256(CHUNK).digest()
INDEXES = Scheme(3, 2).indexes(0)


class MakePiecesTests(SynchronousTestCase):
    def setUp(self):
        self.made = make_pieces({0: [CHUNK]}, *KNOWN, INDEXES)

    def test_repair(self):
        """Each shard comes out the same from three others, in whichever order they were read (S62)."""
        for lost in INDEXES:
            others = {index: self.made[index][0] for index in reversed(INDEXES) if index != lost}
            others.popitem()
            self.assertEqual(make_pieces(others, *KNOWN, [lost]), {lost: self.made[lost]})

    def test_wrong_source(self):
        """Nothing is made from shards that do not give the committed hash (S62)."""
        found = {index: self.made[index][0] for index in INDEXES[1:4]} | {INDEXES[3]: [bytes(334)]}
        self.assertRaises(ReplicaCorrupt, make_pieces, found, *KNOWN, [INDEXES[0]])

    def test_proof_with_gaps(self):
        """Any three shards or more pass a proof, unless one of them is wrong (S65)."""
        shards = {index: self.made[index][0] for index in INDEXES if index != INDEXES[1]}
        self.assertTrue(is_proven(shards, *KNOWN))
        self.assertFalse(is_proven(shards | {INDEXES[0]: [bytes(334)]}, *KNOWN))
        self.assertFalse(is_proven({index: shards[index] for index in INDEXES[3:]}, *KNOWN))


class Store:
    """Holds the bytes and the footer's hash of each shard, by index.  All CRCs are right."""

    def __init__(self, held):
        self.held = held

    async def open_in_turns(self, ref, wanted):
        assert wanted.from_disk, "a proof must not be content with the cache"
        content, sha256 = b"".join(self.held[ref.index][0]), self.held[ref.index][1]

        async def read(offset, length):
            return cut_blocks(memoryview(content), offset)

        return SimpleNamespace(footer=SimpleNamespace(length=len(content), sha256=sha256), read=read, close=list)


class ProofTests(SynchronousTestCase):
    def setUp(self):
        self.made = make_pieces({0: [CHUNK]}, *KNOWN, INDEXES)

    def prove(self, changed, indexes=INDEXES):
        """The code of the result, and the shards that it blames."""
        sources = tuple(PieceOrder(index, Target(1, "here", "here:1"), self.made[index][1]) for index in indexes)
        job = Job(1, JobKind.RECODE, 1, 0, 1, *KNOWN, (), None, recode=Recode(sources))
        runtime = SimpleNamespace(reactor=Clock(), budget=Budget(1), threads=SimpleNamespace(run=maybeDeferred))
        result = self.successResultOf(Recoding(runtime, Store(self.made | changed), None, 1, job).run())
        return result.code, [each.index for each in result.recoded.failed]

    def test_culprit(self):
        """A shard with other bytes, or with another hash in its footer, fails the proof and is named (S63)."""
        self.assertEqual(self.prove({}), (0, []))
        for indexes in (INDEXES, INDEXES[1:]):
            for index in indexes:
                parts, sha256 = self.made[index]
                for wrong in (([bytes(334)], sha256), (parts, bytes(32))):
                    self.assertEqual(self.prove({index: wrong}, indexes), (ReplicaCorrupt.code, [index]))
