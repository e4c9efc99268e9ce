"""Machines with --peers form one cluster, and never a second one."""

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.owner import Owner
from dfs.simulation.world.host import World


class PeerTests(SynchronousTestCase):
    def setUp(self):
        self.world = World(1)
        self.owner = Owner(self.world)
        self.pods = self.owner.machines = [ServedMachine(self.world, f"pod-{number}") for number in range(3)]
        for pod in self.pods:
            pod.peers = tuple(each.host.ip for each in self.pods)
            pod.plug()

    def tearDown(self):
        self.assertEqual([each for pod in self.pods for each in (*pod.defects, *pod.refusals)], [])

    def start(self, *pods):
        for pod in pods:
            pod.start()

    def do(self, coroutine):
        return self.world.run_until(Deferred.fromCoroutine(coroutine))

    def test_first_returns_empty(self):
        """It waits while the others are silent, and then replaces its own disk in their cluster."""
        first, *others = self.pods
        self.start(*self.pods)
        self.world.run_until(lambda: any(pod.is_announced for pod in self.pods))
        self.assertTrue(self.do(self.owner.store(first, b"text")))
        for pod in self.pods:
            pod.cut_power()
        first.plug("/mnt/1")
        first.start()
        self.world.run(60)
        self.assertEqual(first.state.key, b"")
        self.start(*others)
        self.world.run_until(lambda: first.is_announced and not first.state.absent(), 110)

        async def look():
            async with self.owner.client(first) as client:
                return sorted(node.name for node in await client.operator.nodes()), await self.owner.read_all(client)

        self.assertEqual(self.do(look()), (["pod-0-2", "pod-1-1", "pod-2-1"], {"files/0": b"text"}))

    def test_another_secret(self):
        """A single machine makes its cluster, and invites only those who have its secret."""
        first, friend, stranger = self.pods
        first.peers, stranger.secret = (first.host.ip,), b"another"
        self.start(*self.pods)
        self.world.run(15)
        self.assertEqual((friend.state.cluster, stranger.state.key), (first.state.cluster, b""))
        self.assertIn(f"{first.host.ip} has another DFS_PEER_SECRET", stranger.told[-1])
