"""Members whose own loop is too busy to tick on time (R10, R11)."""

from collections.abc import Iterable

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.test.shells import Cluster, Member, node_of

TURNS = (0.15, 0.2, 0.25, 0.3, 0.4)
"""Seconds for one turn of a busy loop."""


def overload(cluster: Cluster, members: Iterable[Member], turn: float, turns: int) -> None:
    """Their timers fire only once in each turn."""
    for _ in range(turns):
        for member in members:
            member.host.pause(turn)
        cluster.world.run(turn)


def terms(cluster: Cluster) -> set[int]:
    return {node_of(member).status().term for member in cluster.members.values()}


class OverloadTests(SynchronousTestCase):
    def test_one_process(self) -> None:
        """Members that share a busy loop, in which a message takes two turns, keep their leader."""
        for turn in (*TURNS, 1.0, 3.0):
            cluster = Cluster()
            cluster.propose(b"one")
            before, cluster.latency = terms(cluster), 2 * turn - 0.01
            overload(cluster, cluster.members.values(), turn, 40)
            self.assertEqual(terms(cluster), before, turn)
            self.assertEqual(node_of(cluster.leader()).status().role, "leader", turn)

    def test_busy_leader(self) -> None:
        """A busy leader sends a heartbeat in each turn, so followers on other machines do not campaign."""
        for turn in TURNS:
            cluster = Cluster()
            cluster.propose(b"one")
            before = terms(cluster)
            overload(cluster, [cluster.leader()], turn, 40)
            self.assertEqual(terms(cluster), before, turn)

    def test_lost_leader(self) -> None:
        """A busy leader that is cut off still steps down, and busy followers still elect another."""
        for turn in (*TURNS, 1.0, 3.0):
            cluster = Cluster()
            cluster.propose(b"one")
            former = cluster.leader()
            cluster.isolate(former.name)
            overload(cluster, cluster.members.values(), turn, 12)
            self.assertNotEqual(node_of(former).status().role, "leader", turn)
            overload(cluster, cluster.members.values(), turn, 40)
            roles = [node_of(member).status().role for member in cluster.members.values()]
            self.assertIn("leader", roles, turn)
