"""Reads without a round of heartbeats, where a quorum runs in one process (R47)."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.membership import AddLearner, Remove
from dfs.raft.test.shells import Cluster, node_of, outcome


def led_by_a(together: str, count: int = 3) -> Cluster:
    cluster = Cluster(count=count, together=together)
    cluster.propose(b"first")
    cluster.settle()
    cluster.world.run_until(node_of(cluster.leader()).transfer("a"))
    cluster.propose(b"second")
    cluster.settle()
    return cluster


def at_once(cluster: Cluster) -> str:
    """The members that would answer a read without a round."""
    return "".join(name for name, member in cluster.members.items() if member.node and member.node.reads_at_once)


class NeighbourTests(SynchronousTestCase):
    def test_quorum(self) -> None:
        """Only the leader reads at once, and only with a quorum in its own process."""
        for count, together, expected in (3, "abc", "a"), (3, "ac", "a"), (3, "a", ""), (3, "bc", ""), (5, "ab", ""):
            self.assertEqual(at_once(led_by_a(together, count)), expected, together)

    def test_learner(self) -> None:
        """A learner is no part of a quorum."""
        cluster = led_by_a("af")
        cluster.join("f")
        cluster.change(AddLearner("f", "f:1"))
        cluster.settle()
        self.assertEqual(at_once(cluster), "")

    def test_deposed(self) -> None:
        """A leader that sleeps through an election sees that its neighbour has left the term."""
        cluster = led_by_a("ab")
        cluster.isolate("a")
        cluster.members["a"].host.pause(60.0)
        cluster.world.run(5.0)
        cluster.propose(b"third")
        self.assertEqual(node_of(cluster.members["a"]).status().role, "leader")
        self.assertNotIn("a", at_once(cluster))

    def test_stopped(self) -> None:
        """A neighbour that has stopped no longer counts: it may be started in another process, and vote there."""
        cluster = led_by_a("ab")
        cluster.world.run_until(node_of(cluster.members["b"]).stop())
        self.assertEqual(at_once(cluster), "")

    def test_dropped(self) -> None:
        """Nor does one whose reactor has ended before it could stop."""
        cluster = led_by_a("ab")
        cluster.kill("b")
        self.assertEqual(at_once(cluster), "")

    def test_earlier_term(self) -> None:
        """A neighbour counts only for the term in which it follows."""
        cluster = led_by_a("ab")
        cluster.isolate("b")
        cluster.members["b"].host.pause(60.0)
        for leader, successor in "ac", "ca":
            cluster.world.run_until(node_of(cluster.members[leader]).transfer(successor))
            cluster.propose(b"more")
            cluster.settle("ac")
        self.assertEqual(at_once(cluster), "")

    def test_new_leader(self) -> None:
        """A new leader does not know what is committed before an entry of its own is."""
        cluster = led_by_a("abc")
        outcome(node_of(cluster.leader()).transfer("b"))
        cluster.world.run_until(lambda: node_of(cluster.members["b"]).status().role == "leader")
        for member in cluster.members.values():
            member.host.disk.freeze()
        cluster.world.run(0.2)
        self.assertEqual({node_of(member).status().leader for member in cluster.members.values()}, {"b"})
        self.assertEqual(at_once(cluster), "")

    def test_leader_leaves(self) -> None:
        """A leader that removes itself is no part of its quorum."""
        cluster = led_by_a("ab")
        cluster.isolate("c")
        outcome(node_of(cluster.leader()).change(Remove("a")))
        cluster.world.run(0.2)
        self.assertEqual((node_of(cluster.members["a"]).status().members, at_once(cluster)), (("b", "c"), ""))

    def test_not_applied(self) -> None:
        """A follower may have shown what is committed, so the leader must have applied that too."""
        cluster = led_by_a("abc")
        leader = cluster.leader()
        leader.host.disk.freeze()
        outcome(node_of(leader).propose(b"third"))
        cluster.world.run_until(lambda: b"third" in cluster.members["b"].store.now[1])
        self.assertEqual(at_once(cluster), "")
