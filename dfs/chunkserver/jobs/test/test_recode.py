"""The pieces that RECODE makes.  The job as a whole runs in dfs.simulation.scenarios.coding."""

import hashlib
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.jobs.recode import is_proven, make_pieces
from dfs.protocol.errors import ReplicaCorrupt
from dfs.protocol.redundancy import Scheme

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
