"""Who may be which chunk server."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver import database
from dfs.metaserver.apply.commands import Command, RegisterNode
from dfs.metaserver.apply.table import encode_command
from dfs.metaserver.test.cluster import Chunk, Cluster
from dfs.protocol import messages as m
from dfs.protocol.errors import Forbidden, NodeRemoved, error_of
from dfs.protocol.levels import LEVEL_10
from dfs.protocol.lineage import Lineage, Run
from dfs.protocol.messages import failures
from dfs.protocol.values import NodeState
from dfs.test.marks import slow


class RegistrationTests(SynchronousTestCase):
    """One cluster a test; suspect after 3 s of virtual time."""

    def cluster(self, chunks: int) -> Cluster:
        cluster = Cluster()
        cluster.start(chunks)
        self.addCleanup(cluster.stop)
        return cluster

    def clone(self, cluster: Cluster, of: Chunk) -> Chunk:
        """The same folder, run by another process on another host."""
        clone = Chunk(cluster, 9)
        clone.name, clone.incarnation, clone.boot = of.name, of.incarnation, b"another process!"
        clone.start()
        return clone

    def test_a_clone_is_refused(self) -> None:
        """S19: a folder copied to another host and started there is refused and told, while the first one lives."""
        cluster = self.cluster(2)
        original = cluster.chunks[0]
        clone = self.clone(cluster, original)
        cluster.world.run(8.0)
        self.assertEqual(clone.node, 0)
        self.assertIn("was also started at", clone.refused[0].message)
        self.assertEqual(original.refused, [])
        status = cluster.status()
        self.assertIn(original.address, {server.address for server in status.chunk_servers})
        self.assertIn("was also started at", " ".join(status.alarms))

        # The advice: stop the clone, then restart the copy that the cluster uses.
        clone.stop()
        original.stop()
        original.host.restart()
        original.boot = b"its next process"
        original.start()
        cluster.world.run(8.0)
        self.assertEqual(cluster.status().alarms, ())

    def test_a_node_that_moved_is_let_in(self) -> None:
        """A folder that moved to another host for good is the same node, once the former process is silent."""
        cluster = self.cluster(2)
        original = cluster.chunks[0]
        file = cluster.store("a", durable=2)
        original.silent = True
        moved = self.clone(cluster, original)
        moved.number = original.number
        cluster.world.run(8.0)
        self.assertEqual(moved.node, original.node)
        self.assertEqual(moved.refused, [])
        told = f"{original.name} is at {moved.address} now, and the cluster still knows it at {original.address}"
        self.assertIn(told, moved.put_off)
        self.assertEqual(cluster.status().alarms, ())
        server = next(server for server in cluster.status().chunk_servers if server.name == original.name)
        self.assertEqual((server.address, server.state), (moved.address, NodeState.ALIVE))
        self.assertEqual(cluster.replicas(file)[original.name], "ALIVE")

    def test_all_moved_at_once(self) -> None:
        """Members that were started again never heard the old address, so they do not wait for it to be suspect."""
        cluster = Cluster(configure=lambda config: evolve(config, suspect_after=10.0, dead_after=30.0))
        cluster.start(1)
        self.addCleanup(cluster.stop)
        (original,) = cluster.chunks
        original.silent = True
        for meta in cluster.metas:
            meta.host.kill()
            meta.restart()
        moved = self.clone(cluster, original)
        cluster.world.run(6.0)
        self.assertEqual((moved.node, moved.refused), (original.node, []))

    def test_a_rack_of_control_characters(self) -> None:
        """S43: a label that no terminal shows is refused."""
        cluster = self.cluster(1)
        chunk = Chunk(cluster, 9)
        chunk.rack = "r1\x1b"
        chunk.start()
        cluster.world.run(2.0)
        self.assertIn("is not a valid rack name", chunk.refused[0].message)
        self.assertEqual(len(cluster.status().chunk_servers), 1)

    def test_two_processes_at_one_address(self) -> None:
        """S19: a beat of a process that another one followed under the same folder is refused, with an alarm."""
        cluster = self.cluster(2)
        former = cluster.chunks[0]
        clone = Chunk(cluster, 9)
        clone.name, clone.incarnation, clone.boot = former.name, former.incarnation, b"another process!"
        clone.address = former.address
        clone.start()
        cluster.world.run(3.0)
        self.assertIn("two processes", former.refused[0].message)
        self.assertIn("two processes", " ".join(cluster.status().alarms))

    def test_the_same_registration_is_no_entry(self) -> None:
        """A node that registers again as it is recorded costs no entry of the log; a new leader asks each to."""
        cluster = self.cluster(3)
        old = cluster.leader()
        old.host.kill()
        new = cluster.leader(others=(old,))
        proposed: list[Command] = []

        def encode(time_ms: int, command: Command) -> bytes:
            proposed.append(command)
            return encode_command(time_ms, command)

        self.patch(database, "encode_command", encode)
        cluster.world.run(1.5)
        term = new.term
        assert term is not None
        self.assertEqual({term.state(number) for number in term.services.roster.numbers()}, {NodeState.ALIVE})
        self.assertEqual([command for command in proposed if isinstance(command, RegisterNode)], [])


class ForgottenFolderTests(SynchronousTestCase):
    """The refusal of a folder as removed is the proof that it may be erased."""

    def setUp(self) -> None:
        self.cluster = Cluster()
        self.addCleanup(self.cluster.stop)

    def listed(self) -> list[m.NodeInfo]:
        """The nodes of the name chunk-1."""
        return [each for each in self.cluster.done(m.ListNodes(0, 100), m.NodePage).nodes if each.name == "chunk-1"]

    def change(self, change: m.NodeChange) -> None:
        self.cluster.done(m.ChangeNode("chunk-1", change, 0, False), m.NodeAnswer)

    def until_dead(self, chunk: Chunk) -> None:
        chunk.silent = True
        self.cluster.world.run_until(lambda: self.listed()[-1].state is NodeState.DEAD, 30.0)
        self.cluster.world.run(0.5)  # the leader's opinion comes a moment before the record

    def forget_dead(self, chunk: Chunk) -> None:
        self.until_dead(chunk)
        self.change(m.NodeChange.REMOVE)
        self.cluster.world.run_until(lambda: not self.listed(), 30.0)

    def forget_live(self, chunk: Chunk) -> None:
        """It is silent in the end, so it has not heard of that."""
        self.change(m.NodeChange.DRAIN)
        self.cluster.world.run_until(lambda: self.listed()[0].state is NodeState.DRAINED, 30.0)
        chunk.silent = True
        self.change(m.NodeChange.REMOVE)
        self.cluster.world.run_until(lambda: not self.listed(), 30.0)

    def is_readmitted(self, chunk: Chunk) -> bool:
        """Let it speak until it is refused as removed.  Returns whether it was a node once more before that."""
        number, chunk.silent = chunk.node, False
        self.cluster.world.run_until(lambda: bool(chunk.refused), 30.0)
        self.assertIsInstance(chunk.refused[0], NodeRemoved)
        return chunk.node != number

    def started(self) -> Chunk:
        self.cluster.start(2)
        return self.cluster.chunk("chunk-1")

    def test_forgotten_alive(self) -> None:
        """The process that the leader has inspected is refused at once."""
        chunk = self.started()
        self.forget_live(chunk)
        self.assertFalse(self.is_readmitted(chunk))

    def test_refusal_in_a_mixed_cluster(self) -> None:
        """A chunk server of 0.8.0 gets a code that it knows.  This release takes that refusal for a removal too."""
        codes, start = [], Chunk.start

        def start_older(chunk: Chunk) -> None:
            chunk.level = LEVEL_10
            start(chunk)

        self.patch(failures, "error_of", lambda code, *rest: codes.append(code) or error_of(code, *rest))
        self.patch(Chunk, "start", start_older)
        chunk = self.started()
        self.forget_live(chunk)
        self.is_readmitted(chunk)
        self.assertEqual(codes[-1], Forbidden.code)

    def test_forgotten_dead(self) -> None:
        """It is inspected first, even if its process is the same (S85)."""
        chunk = self.started()
        self.forget_dead(chunk)
        self.assertTrue(self.is_readmitted(chunk))

    def test_started_again(self) -> None:
        """The folder may have been anywhere in between (S85)."""
        chunk = self.started()
        self.forget_live(chunk)
        chunk.boot = b"started again..."
        self.assertTrue(self.is_readmitted(chunk))

    def test_has_served_another_branch(self) -> None:
        """That counts also if the owner has already chosen against that branch (S85)."""
        chunk = self.started()
        self.forget_live(chunk)
        chunk.position = Lineage((Run(5, 1),), 9, 9)
        self.cluster.done(m.EndForks((m.Fork(chunk.position, "elsewhere"),)), m.Done)
        number, chunk.silent = chunk.node, False
        self.cluster.world.run_until(lambda: chunk.node != number or bool(chunk.refused), 30.0)
        self.assertEqual(chunk.refused, [])

    def test_inventory_after_a_fork(self) -> None:
        """During a fork the replicas of ended files count as unknown, so a removal needs a new count afterwards."""
        chunk = self.started()
        fork = m.Fork(Lineage((Run(5, 1),), 9, 9), "elsewhere")
        self.cluster.done(m.ReportWitness(fork), m.Done)
        self.cluster.world.run(5.0)
        chunk.taken.clear()
        self.cluster.done(m.EndForks((fork,)), m.Done)
        self.cluster.world.run(5.0)
        self.assertEqual(len(chunk.taken), 1)

    @slow
    def test_name_is_only_borrowed(self) -> None:
        """A forgotten folder takes its name from a silent successor, which gets it back afterwards."""
        old = self.started()
        self.forget_dead(old)
        successor = Chunk(self.cluster, 9)
        successor.name = old.name
        successor.start()
        self.cluster.world.run_until(lambda: bool(successor.node), 30.0)
        self.until_dead(successor)
        self.assertTrue(self.is_readmitted(old))

        successor.silent = False
        self.cluster.world.run(5.0)
        self.assertEqual([(each.node, each.state) for each in self.listed()], [(successor.node, NodeState.ALIVE)])
