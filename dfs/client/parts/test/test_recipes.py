"""A client stores the recipes that it owes before it closes."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.messages import Done, GetRecipe
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World


class CloseTests(SynchronousTestCase):
    def test_shared_connections(self):
        """That includes those of a client that shares its connections, such as the one with which a mount stores."""
        cluster = SimulatedCluster(World(1), ClusterSettings(meta_nodes=1, chunk_servers=3))
        cluster.start()
        cluster.run(cluster.wait_ready())

        async def write_and_close():
            client = await cluster.client().enter()
            patient = client.with_patience(3600.0)
            await patient.upload(b"bytes", "d/file")
            await patient.copy("d/file", "d/first")
            await patient.copy("d/file", "d/second")
            await client.close()
            return await (await cluster.client().enter())._context.ask(GetRecipe("d/second"), object)

        self.assertEqual(cluster.run(write_and_close()), Done())
