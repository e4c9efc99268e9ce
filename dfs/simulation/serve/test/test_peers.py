"""Machines with --peers form one cluster, and never a second one."""

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver import server as chunk_server
from dfs.metaserver import server as meta_server
from dfs.protocol.connecting.dial import connect
from dfs.protocol.errors import BadRequest, Forbidden
from dfs.protocol.interfaces import Identity
from dfs.protocol.levels import OLDEST_LEVEL
from dfs.protocol.messages import AskPeer, GetStatus, ProblemKind
from dfs.protocol.values import Purpose, Role
from dfs.serve import index_memory, peers
from dfs.simulation.serve.launcher import DEAD_AFTER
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

        self.assertEqual(self.do(look()), (["pod-0-2", "pod-1-1", "pod-2-1"], {"files/00": b"text"}))

    def test_lack_of_memory(self):
        """A server that the kernel has killed for it is a problem of its machine."""
        first = self.pods[0]
        self.start(*self.pods)
        self.world.run_until(lambda: first.is_announced)
        start, node = next(iter(first.launcher.running.values()))
        node.kill()
        start.lacked_memory = True
        self.world.run(20)
        (problem,) = self.do(self.owner.health()).problems
        self.assertEqual((problem.kind, problem.subject), (ProblemKind.MEMORY, first.host.ip))

    def test_indexes_fill_the_memory(self):
        """The machine whose indexes are about to is named before any server is killed."""
        first = self.pods[0]
        first.index_memory = 1
        self.patch(index_memory, "MIN_WORTH_A_WARNING", 0)
        self.start(*self.pods)
        self.world.run_until(lambda: first.is_announced)
        self.assertTrue(self.do(self.owner.store(first, b"text")))
        self.world.run(20)
        (problem,) = self.do(self.owner.health()).problems
        self.assertEqual((problem.kind, problem.subject), (ProblemKind.MEMORY, first.host.ip))
        self.assertIn("is running out of memory", problem.summary)

    def test_other_side_of_a_fork(self):
        """The recovery is finished with the new member, although the peers have named those that still serve (S85)."""
        first, second, third = self.pods
        self.start(*self.pods)
        self.world.run_until(lambda: all(pod.is_announced for pod in self.pods))
        image = self.owner.take_image()
        self.assertTrue(self.do(self.owner.store(first, b"theirs")))
        self.world.run(2)
        for pod in self.pods:
            pod.cut_power()
        for pod in first, second:
            self.owner.put_back(image, pod, ["/mnt/1"], True)
        self.start(first, second)
        self.assertTrue(self.do(self.owner.store(first, b"ours")))
        third.start()
        self.world.run(30)
        self.assertTrue(self.do(self.owner.choose(other_branch=True)))
        self.world.run(30)
        self.assertEqual(self.do(self.owner.problems(ProblemKind.FORKED)), [])
        self.assertEqual(self.do(self.owner.names()), ["files/00", "files/01"])
        self.assertNotIn(0, [pod.state.config.epoch for pod in self.pods])

    def test_ready_after_lost_volume(self):
        """A rolling update stops the next pod once this one is ready, so its lost member must be replaced by then."""
        first, second, third = self.pods
        self.start(*self.pods)
        self.world.run_until(lambda: all(pod.is_announced for pod in self.pods))
        first.cut_power()
        first.plug("/mnt/1")
        first.start()
        self.world.run_until(lambda: first.is_announced, 110)
        second.kill()
        self.assertTrue(self.do(self.owner.store(third, b"text")))

    def test_too_old(self):
        """A machine that is refused as too old is a problem of its own kind.  It keeps its member, although a machine
        without one is there, and belongs again as soon as it is upgraded (S39)."""
        self.pods.append(ServedMachine(self.world, "pod-3"))
        first, _, old, spare = self.pods
        spare.peers = first.peers + (spare.host.ip,)
        spare.plug()
        self.start(*self.pods[:3])
        self.world.run_until(lambda: all(pod.is_announced for pod in self.pods[:3]))
        spare.start()
        self.world.run_until(lambda: spare.is_announced)

        async def look():
            async with self.owner.client(first) as client:
                health = await client.monitor.health()
                return [member.name for member in health.layout.members], [each.kind for each in health.problems]

        def identity(role, name, *more):
            return Identity(role, name, *more, level=OLDEST_LEVEL - name.startswith(old.name))

        members, problems = self.do(look())
        patches = [self.patch(server, "Identity", identity) for server in (chunk_server, meta_server)]
        old.start()
        self.world.run(4 * DEAD_AFTER)
        self.assertEqual(self.do(look()), (members, ["too-old", *problems]))
        self.assertTrue(self.do(self.owner.store(first, b"text")))
        for patch in patches:
            patch.restore()
        old.start()
        self.world.run_until(lambda: old.is_announced)
        self.assertEqual(self.do(look()), (members, problems))

    def test_another_secret(self):
        """A single machine makes its cluster, and invites only those who have its secret."""
        first, friend, stranger = self.pods
        first.peers, stranger.secret = (first.host.ip,), b"another"
        self.start(*self.pods)
        self.world.run(15)
        self.assertEqual((friend.state.cluster, stranger.state.key), (first.state.cluster, b""))
        self.assertIn(f"{first.host.ip} has another DFS_PEER_SECRET", stranger.messages[-1])
        self.assertEqual(friend.messages.count(f"the peer {stranger.host.ip} has another DFS_PEER_SECRET"), 1)
        self.assertIn(f"the peer {first.host.ip} has other --peers", "".join(friend.messages))

    def test_no_secret(self):
        """A guest gets no invitation, and a client at the wrong port is told so."""
        first, guest = self.pods[0], Identity(Role.CLIENT, "guest", b"", b"", b"")
        first.start()
        self.world.run(1)

        async def ask(request):
            connection = await connect(self.pods[1].host.runtime, f"{first.host.ip}:7000", guest, Purpose.CONTROL)
            await connection.call(request, 5)

        self.assertRaises(Forbidden, self.do, ask(AskPeer(True)))
        self.assertIn("--peers", self.assertRaises(BadRequest, self.do, ask(GetStatus())).message)

    def test_not_listed(self):
        """After `kubectl scale` all name only the first, which would make a second cluster if it returned empty."""
        first, second, _ = self.pods
        first.peers = second.peers = (first.host.ip,)
        self.start(first, second)
        self.world.run(15)
        self.assertEqual((first.is_announced, second.state.key), (True, b""))
        self.assertIn("this one too", second.messages[-1])

    def test_two_clusters(self):
        """A machine does not become ready while a peer has another cluster, also if a silent one delays the answers."""
        first, second, third = self.pods
        first.peers, second.peers = (first.host.ip,), (second.host.ip,)
        self.start(first, second)
        self.world.run_until(lambda: first.is_announced and second.is_announced)
        second.peers = third.peers
        slow = self.patch(peers, "CONNECT_TIMEOUT", 10.0)  # longer than a start takes
        third.cut_power()
        second.start()
        self.world.run(15)
        self.assertFalse(second.is_announced)
        slow.restore()
        first.kill()
        self.world.run_until(lambda: second.is_announced, 15)

    def test_grow(self):
        """One machine becomes three and then five.  New ones wait for the old ones, also where they are most."""
        for number in (3, 4):
            self.pods.append(ServedMachine(self.world, f"pod-{number}"))
            self.pods[-1].plug()
        for before, after in ((0, 1), (1, 3), (3, 5)):
            pods = self.pods[:after]
            for pod in pods:
                pod.kill()
                pod.peers, pod.secret = tuple(each.host.ip for each in pods), b"secret %d" % after
            self.start(*pods[before:])
            self.world.run(5)
            self.assertEqual(any(pod.state.key for pod in pods[before:]), not before)
            self.start(*pods[:before])
            self.world.run_until(lambda pods=pods: all(pod.is_announced for pod in pods), 110)
            self.assertTrue(self.do(self.owner.store(pods[-1], b"text")))

        async def read():
            async with self.owner.client() as client:
                return list((await self.owner.read_all(client)).values())

        self.assertEqual(self.do(read()), [b"text"] * 3)
