"""Idle members of one process send nothing, and notice as much and as soon as members that tick."""

from collections.abc import Callable

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.quiescence import CHECK_INTERVAL, QUIESCE_AFTER
from dfs.raft.test.shells import Cluster, node_of, outcome
from dfs.raft.test.test_node_local_members import led_by_a


def idle(together: str) -> Cluster:
    cluster = led_by_a(together)
    cluster.world.run(QUIESCE_AFTER + 2.0)
    return cluster


def messages_in(cluster: Cluster, seconds: float) -> int:
    cluster.sent.clear()
    cluster.world.run(seconds)
    return len(cluster.sent)


def seconds_until(cluster: Cluster, condition: Callable[[], object]) -> float:
    began = cluster.world.clock.now
    cluster.world.run_until(condition, 10.0)
    return cluster.world.clock.now - began


def has_other_leader(cluster: Cluster) -> bool:
    return any(node_of(cluster.members[name]).status().role == "leader" for name in "bc")


class QuiescenceTests(SynchronousTestCase):
    def test_only_all_together(self) -> None:
        """A member in another process needs heartbeats, and the leader needs its answers."""
        self.assertEqual(messages_in(idle("abc"), 10.0), 0)
        self.assertGreater(messages_in(idle("ab"), 1.0), 30)

    def test_first_proposal(self) -> None:
        """It waits for no tick, causes no election, and the members quiesce again."""
        cluster = idle("abc")
        leader = node_of(cluster.leader())
        term = leader.status().term
        answers = outcome(leader.propose(b"third"))
        self.assertLess(seconds_until(cluster, lambda: answers), cluster.config("a").tick)
        cluster.settle()
        cluster.world.run(QUIESCE_AFTER + 2.0)
        self.assertEqual((messages_in(cluster, 5.0), leader.status().term), (0, term))

    def test_leader_is_killed(self) -> None:
        """Its connections close, and the others elect at once."""
        cluster = idle("abc")
        cluster.kill("a")
        for name in "bc":
            node_of(cluster.members[name]).member_refused("a")
        self.assertLess(seconds_until(cluster, lambda: has_other_leader(cluster)), 2 * cluster.config("a").tick)

    def test_leader_fails(self) -> None:
        """Its connections stay open, as while its stop waits for a disk.  That takes one election time-out."""
        cluster = idle("abc")
        cluster.isolate("a")
        node_of(cluster.members["a"])._serves().silence()
        took = seconds_until(cluster, lambda: has_other_leader(cluster))
        self.assertLess(took, 2 * cluster.config("a").election_timeout)

    def test_leader_vanishes(self) -> None:
        """Even a leader that ends without any sign is replaced, and so is one that stands still alone."""
        ends: tuple[Callable[[Cluster], None], ...] = (
            lambda cluster: cluster.kill("a"),
            lambda cluster: cluster.members["a"].host.pause(60.0),
        )
        for end in ends:
            cluster = idle("abc")
            cluster.isolate("a")
            end(cluster)
            took = seconds_until(cluster, lambda: has_other_leader(cluster))  # noqa: B023 - called here only
            self.assertLess(took, 3 * CHECK_INTERVAL + 2 * cluster.config("a").election_timeout)

    def test_follower_stops(self) -> None:
        """The leader counts it as silent after an election time-out, and keeps sending heartbeats."""
        cluster = idle("abc")
        leader = node_of(cluster.leader())
        outcome(node_of(cluster.members["c"]).stop())
        took = seconds_until(cluster, lambda: not all(each.alive for each in leader.status().progress))
        self.assertLess(took, 1.2 * cluster.config("a").election_timeout)
        cluster.world.run(QUIESCE_AFTER + 2.0)
        self.assertGreater(messages_in(cluster, 1.0), 0)

    def test_cut_off(self) -> None:
        """A leader that finds its links broken at the next proposal steps down, and the others elect."""
        cluster = idle("abc")
        cluster.isolate("a")
        outcome(node_of(cluster.members["a"]).propose(b"lost"))
        took = seconds_until(cluster, lambda: has_other_leader(cluster))
        self.assertLess(took, 2 * cluster.config("a").election_timeout)
