"""The reconciler keeps the limits for a machine possible."""

from types import SimpleNamespace

from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.messages import NodeChange
from dfs.serve.actions import Actor
from dfs.serve.plan import Observation, make_plan
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World


class RetirementTests(SynchronousTestCase):
    def test_chosen_by_a_person(self):
        """After a machine is retired, the codes that a person has set can be written again, and stay that person's."""
        cluster = SimulatedCluster(World(1), ClusterSettings(meta_nodes=1, chunk_servers=6, disks=4))
        cluster.start()
        do = cluster.run
        do(cluster.wait_ready())
        client = do(cluster.client().enter())
        actor = Actor(SimpleNamespace(config=SimpleNamespace(epoch=0)), None, None, self.fail)

        async def limits():
            await cluster.sleep(10.0)
            nodes, members = tuple(await client.operator.nodes()), await client.membership.members()
            coding, backups = await client.folders.coding(), await client.backups.state()
            seen = Observation("", 0, 30.0, (), {}, (), nodes, members, (), {}, coding, backups)
            await actor.carry_out(make_plan(seen).actions, seen, None, client)
            policies = (await client.folders.coding()).policies
            return [(each.policy.per_machine, each.policy.automatic) for each in policies]

        for folder in ("", "box"):
            do(client.folders.set_redundancy(folder, "2+2"))
        for change, limit in ((NodeChange.DRAIN, 2), (NodeChange.REMOVE, 4)):
            for name in ("chunk-5", "chunk-6"):
                do(client.operator.change(name, change))
            self.assertEqual(do(limits()), [(limit, False)] * 2)
