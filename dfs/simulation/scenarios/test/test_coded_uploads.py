"""Writers that code their chunks themselves, in a simulated cluster."""

from attrs import evolve

from dfs.client.upload import stripe
from dfs.codec import erasure
from dfs.protocol.connection.buffers import is_free
from dfs.simulation.scenarios.test.case import ScenarioCase


class CodedUploadScenarios(ScenarioCase):
    def test_writer_with_bad_memory(self):
        """Parity that was made wrongly fails the writer's proof, and the chunk is written as copies (S68)."""
        write_parity, spoilt = erasure.write_parity, []

        def wrongly(slices, outputs):
            write_parity(slices, outputs)
            if not spoilt:
                spoilt.append(outputs)
                outputs[-1][7] ^= 1

        self.patch(erasure, "write_parity", wrongly)
        self.play("S68", "a writer codes a chunk")
        self.assertEqual(len(spoilt), 1)

    def test_memory_changes_after_the_proof(self):
        """A byte that changes once its shard is proven fails its CRC, and the chunk is written as copies (S68)."""
        code, spoilt = stripe.code, []

        def then_spoil(*arguments):
            sha256, shards = code(*arguments)
            if not spoilt:
                spoilt.append(shards)
                shards[-1].blocks[0].pieces[0][7] ^= 1
            return sha256, shards

        self.patch(stripe, "code", then_spoil)
        self.play("S68", "a writer codes a chunk")
        self.assertEqual(len(spoilt), 1)

    def test_parity_is_freed_once_sent(self):
        """The upload has given that memory to the next chunk, so nothing may hold the parity until the commit."""
        parity, commit, made, held = erasure.parity, stripe.CommitShards, [], []

        def noted(*arguments):
            made.extend(shards := parity(*arguments))
            return shards

        def looked(*arguments):
            held.append(sum(not is_free(each) for each in made))
            return commit(*arguments)

        self.patch(erasure, "parity", noted)
        self.patch(stripe, "CommitShards", looked)
        self.play("S68", "a writer codes a chunk")
        self.assertEqual((bool(made), held), (True, [0]))

    def test_wrong_hash(self):
        """Metadata refuses a commit that differs from the servers' receipts, and the chunk is written as copies."""
        commit, sent = stripe.CommitShards, []

        def altered(chunk, receipts):
            sent.append(chunk)
            wrong = evolve(chunk.shards[0], sha256=bytes(32))
            return commit(evolve(chunk, shards=(wrong, *chunk.shards[1:])), receipts)

        self.patch(stripe, "CommitShards", altered)
        self.play("S68", "a writer codes a chunk")
        self.assertEqual(len(sent), 1)
