"""`dfs redundancy --wait` in a simulated cluster."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.files.redundancy import _progress, _wait
from dfs.simulation.scenarios.coding import SIX, chunks
from dfs.simulation.scenarios.scenario import Scenario, run_scenario
from dfs.test.marks import slow


class WaitTests(SynchronousTestCase):
    @slow
    def test_another_number_of_copies(self):
        """It returns when the copies are made or removed, and gives up with the reason when they have no place."""
        seen = []

        async def story(env):
            await env.put("d/a", 70_000)
            client = await env.client.enter()
            for copies in ("5", "2", "6"):
                if copies == "6":
                    env.cluster.chunks["chunk-6"].kill()
                await client.folders.set_redundancy("d", copies)
                coding = await _wait(client, env.client.host.runtime.reactor)
                seen.append(([len(chunk.record.nodes) for chunk in chunks(env)], _progress(coding)))
            env.cluster.start()

        self.assertEqual(run_scenario(Scenario("S60", "copies", story, SIX), 1).violations, ())
        self.assertEqual(seen[:2], [([count], "No file waits for a conversion.") for count in (5, 2)])
        self.assertRegex(seen[2][1], r"of 1 chunk are still to be made or removed: \w")
