"""Shared memory and the files of chunk servers, for a client on their machine in a simulated cluster."""

from attrs import evolve

from dfs.client.small import shared
from dfs.client.upload import stripe
from dfs.protocol.messages import FinishOutcome, PutShared, UploadsFinished
from dfs.simulation.scenarios import neighbours
from dfs.simulation.scenarios.coded_batches import MEDIUM, put_all, warmed
from dfs.simulation.scenarios.scenario import Scenario, run_scenario
from dfs.simulation.scenarios.test.case import SEED, ScenarioCase
from dfs.simulation.scenarios.test.test_coded_batches import PLAIN


class NeighbourScenarios(ScenarioCase):
    def test_disk_key(self):
        """The same on encrypted disks (S83)."""
        self.play("S83", "files of every length take the short ways", encrypted=True)

    def test_own_files(self):
        """The same without segments (S83)."""
        self.play("S83", "files of every length take the short ways", segments=False)

    def test_faults_of_batches(self):
        """What a batch of shards survives over sockets, it survives in shared memory (S68)."""
        for name in (
            "a disk is away for a batch of shards",
            "two coded files want one name",
            "the scheme changes under a batch of shards",
            "the answer for a batch of shards is lost",
            "a server is killed under a batch of shards",
            "the leader is killed under a batch of shards",
            "a rebuild from a batch of shards",
        ):
            self.play("S68", name, short_ways=True)

    def test_memory_changes_after_the_proof(self):
        """A byte that changes once its shard is proven fails its CRC at the server (S83)."""
        code, spoilt = stripe.code, []

        def then_spoil(body, scheme):
            sha256, made = code(body, scheme)
            if len(spoilt) < 3:
                spoilt.append(made)
                made[-1].blocks[0].pieces[0][7] ^= 1
            return sha256, made

        self.patch(stripe, "code", then_spoil)
        self.play("S68", PLAIN, short_ways=True)
        self.assertEqual(len(spoilt), 3)

    def test_id_of_another_writer(self):
        """A client cannot store under an id that another was granted, and does not spoil that upload either (S83)."""
        answers = []

        async def script(env):
            _, client = await warmed(env)
            thief, offer = await env.cluster.client().enter(), client._context.shared_memory.offer
            described, sent = shared._described, []
            self.patch(shared, "_described", lambda file: sent.append(described(file)) or sent[-1])

            async def after_the_thief(pieces, put):
                async def both(memory):
                    stolen = (evolve(sent[-1], sha256=bytes(32)),)
                    ask = thief._context.mutate(lambda operation: PutShared(operation, memory, stolen), UploadsFinished)
                    answers.append((await ask).outcomes)
                    answers.append(await put(memory))
                    return answers[-1]

                return await offer(pieces, both)

            self.patch(client._context.shared_memory, "offer", after_the_thief)
            await put_all(env, client, [MEDIUM], "d/wanted/")

        self.assertEqual(run_scenario(Scenario("S83", "", script, neighbours.BESIDE), SEED).violations, ())
        self.assertEqual(list(map(list, answers)), [[FinishOutcome.GONE], [FinishOutcome.FINISHED]])
