"""Medium files that are coded in memory and travel in batches, in a simulated cluster."""

from attrs import evolve

from dfs.client.small import shards
from dfs.client.upload import stripe
from dfs.codec import erasure
from dfs.simulation.scenarios.test.case import ScenarioCase

PLAIN = "a batch of shards is stored or replaced"


class CodedBatchScenarios(ScenarioCase):
    def test_writer_with_bad_memory(self):
        """Parity that was made wrongly fails the writer's proof, and the file is coded again (S68)."""
        write_parity, spoilt = erasure.write_parity, []

        def wrongly(slices, outputs):
            write_parity(slices, outputs)
            if not spoilt:
                spoilt.append(outputs)
                outputs[-1][7] ^= 1

        self.patch(erasure, "write_parity", wrongly)
        self.play("S68", PLAIN)
        self.assertEqual(len(spoilt), 1)

    def test_memory_changes_after_the_proof(self):
        """A byte that changes once its shard is proven fails its CRC at the server (S68)."""
        code, spoilt = stripe.code, []

        def then_spoil(*arguments):
            sha256, made = code(*arguments)
            if len(spoilt) < 3:
                spoilt.append(made)
                made[-1].blocks[0].pieces[0][7] ^= 1
            return sha256, made

        self.patch(stripe, "code", then_spoil)
        self.play("S68", PLAIN)
        self.assertEqual(len(spoilt), 3)

    def test_wrong_hash(self):
        """Metadata refuses a commit that differs from the servers' receipts (S68)."""
        commit, sent = shards.CommitShards, []

        def altered(chunk, receipts):
            sent.append(chunk)
            wrong = evolve(chunk.shards[0], sha256=bytes(32))
            return commit(evolve(chunk, shards=(wrong, *chunk.shards[1:])), receipts)

        self.patch(shards, "CommitShards", altered)
        self.play("S68", PLAIN)
        self.assertEqual(len(sent), 3)
