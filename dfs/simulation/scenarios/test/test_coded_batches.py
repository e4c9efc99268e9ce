"""Medium files that are coded in memory and travel in batches, in a simulated cluster."""

from attrs import evolve

from dfs.client.small import shards
from dfs.client.upload import stripe
from dfs.codec import erasure
from dfs.simulation.scenarios.test.case import ScenarioCase

PLAIN = "a batch of shards is stored or replaced"


class CodedBatchScenarios(ScenarioCase):
    def test_one_entry(self):
        """Files share their log entries, and are durable when they are acknowledged (S68)."""
        self.play("S68", "coded files share a log entry")

    def test_every_length(self):
        """Bytes in memory are coded from 64 KiB on, unless copies are asked for (S68)."""
        self.play("S68", "bytes in memory are coded at every length")

    def test_disk_away(self):
        """Copies stand in while a disk is away, and are converted later (S68)."""
        self.play("S68", "a disk is away for a batch of shards")

    def test_older_server(self):
        """Medium files keep their batches during an upgrade, as copies (S39)."""
        self.play("S39", "a chunk server knows no batches of shards")

    def test_server_hangs(self):
        """The writer gives its batch up, and the shards are deleted (S68)."""
        self.play("S68", "a server hangs under a batch of shards")

    def test_read_together(self):
        """Medium files share their gets, and a server that hangs delays a read only briefly (S60)."""
        self.play("S60", "coded files are read together")

    def test_one_name_twice(self):
        """The entry that makes the files checks the name again (S46)."""
        self.play("S68", "two coded files want one name")

    def test_policy_changes(self):
        """The entry that makes the files checks the folder's scheme again (S68)."""
        self.play("S68", "the scheme changes under a batch of shards")

    def test_lost_answer(self):
        """A file whose commit was not answered takes effect once (S26)."""
        self.play("S68", "the answer for a batch of shards is lost")

    def test_server_killed(self):
        """An upload goes on when a chunk server dies (S68)."""
        self.play("S68", "a server is killed under a batch of shards")

    def test_leader_killed(self):
        """An upload goes on when the leader dies (S68)."""
        self.play("S68", "the leader is killed under a batch of shards")

    def test_interrupted(self):
        """Shards under a reserved id are kept while it may be committed, and no longer (S15)."""
        self.play("S68", "a batch of shards is interrupted")

    def test_rebuild(self):
        """Files come back from packed shards on encrypted disks, with their properties (S68)."""
        self.play("S68", "a rebuild from a batch of shards")

    def test_writer_with_bad_memory(self):
        """Parity that was made wrongly fails the writer's proof, and the file is coded again (S68)."""
        parity, spoilt = erasure.parity, []

        def wrongly(slices, positions, multiply=None):
            made = parity(slices, positions, multiply)
            if not spoilt:
                spoilt.append(made)
                made[-1][7] ^= 1
            return made

        self.patch(erasure, "parity", wrongly)
        self.play("S68", PLAIN)
        self.assertEqual(len(spoilt), 1)

    def test_memory_changes_after_the_proof(self):
        """A byte that changes once its shard is proven fails its CRC at the server (S68)."""
        code, spoilt = stripe.code, []

        def then_spoil(body, scheme):
            sha256, made = code(body, scheme)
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
