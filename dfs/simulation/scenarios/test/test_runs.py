"""What runs of small copies and shards cost, and what they prove, in a simulated cluster."""

from collections import Counter

from attrs import evolve
from twisted.internet.defer import succeed

from dfs.chunkserver.files.segment_format import BODY
from dfs.chunkserver.files.segment_writer import SegmentWriter
from dfs.chunkserver.jobs import run
from dfs.chunkserver.store.packed import PackedReplicas
from dfs.chunkserver.transfer.traffic import RATE_WINDOW_SECONDS
from dfs.protocol.messages import RebalanceAction
from dfs.simulation.cluster.replica_view import SEGMENTS
from dfs.simulation.scenarios import runs
from dfs.simulation.scenarios.scenario import Scenario, run_scenario
from dfs.simulation.scenarios.test.case import SEED, ScenarioCase
from dfs.simulation.world.disk import SimulatedFile


class RunTests(ScenarioCase):
    def setUp(self):
        self.runs = []  # source, target and number of pieces
        perform = run.Run.perform

        async def noting(this, jobs):
            results = await perform(this, jobs)
            target = jobs[0].recode.outputs[0].target if jobs[0].recode else jobs[0].targets[0]
            self.runs.append((this._store.disk.node, target.name, len(results)))
            return results

        self.patch(run.Run, "perform", noting)

    def perform(self, script, **settings):
        result = run_scenario(Scenario("S12", "runs", script, evolve(runs.FOUR, **settings), heals=False), SEED)
        self.assertEqual(result.violations, ())

    def test_cost(self):
        """Under a disk key too, a healed piece costs a fraction of a sync and of a read, on all disks together."""
        calls = Counter()

        def count(operation):
            call = getattr(SimulatedFile, operation)

            def counting(file, *arguments):
                calls[operation] += file.path.startswith(SEGMENTS)
                return call(file, *arguments)

            return self.patch(SimulatedFile, operation, counting)

        async def script(env):
            await runs.with_new_disk(env)
            await env.sleep(3 * RATE_WINDOW_SECONDS)  # runs are short while the uploads show in the clients' rate
            calls["pieces"] = len(runs.lacking(env))
            patches = count("pread"), count("sync")
            env.cluster.chunks[runs.OLD].crash()
            await runs.healed(env)
            for patch in patches:
                patch.restore()
            await env.check_readable()

        self.patch(PackedReplicas, "summarise", lambda packed: succeed(0))  # simulated segments fill up within a run
        self.perform(script, encrypted=True)
        self.assertGreater(calls["pieces"], runs.CODED_FILES)
        self.assertLess(calls["sync"], calls["pieces"] / 4, calls)
        self.assertLess(calls["pread"], calls["pieces"] * 3 / 4, calls)  # most of them read an encrypted file's header

    def test_read_back(self):
        """A piece that the target's disk spoils behind the kernel's cache does not count, and is made again."""
        write = SegmentWriter._write
        disks = {}

        def spoiling(writer, segment, group):
            locations = write(writer, segment, group)
            if len(group) > 2 and (disk := disks.pop(id(writer), None)):
                disk.flip_bits(segment.file.path, locations[1].offset + BODY + 7, hidden=True)
            return locations

        async def script(env):
            new = await runs.with_new_disk(env)
            disks[id(new.program.store.packed._writer)] = new.host.disk
            env.cluster.chunks[runs.OLD].crash()
            await runs.healed(env)
            self.assertEqual((new.program.store.damage.corrupt, env.replicas.half(runs.NEW)), (1, []))

        self.patch(SegmentWriter, "_write", spoiling)
        self.perform(script)

    def test_balance(self):
        """A new disk is filled in runs."""

        async def script(env):
            new = await runs.with_new_disk(env)
            for node in env.cluster.chunks.values():
                node.host.disk.capacity = 1 << 27
            await (await env.client.enter()).operator.rebalance(RebalanceAction.START, 1)
            await env.until(lambda: len(new.program.store.index) > 16, 60.0, "the new disk has replicas")
            await env.sleep(1.0)
            await env.check_readable()

        self.perform(script)
        self.assertGreater(max(count for _, _, count in self.runs), 8)
