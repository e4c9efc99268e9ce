"""A leader without tables: what scripts cannot say of it."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.core import Config, RaftCore, SnapshotMark
from dfs.raft.core.test.cluster import Cluster, Node
from dfs.raft.core.types import Refusal
from dfs.raft.membership import Remove, encode_configuration
from dfs.raft.test.simulator.member_states import NoRandomness


class Slow(Cluster):
    """Snapshots begin and do not end."""

    def _send_snapshot(self, node: Node, core: RaftCore, member: str) -> None:
        core.snapshot_started(member, SnapshotMark(node.applied[-1].index, node.applied[-1].term))


class RemovalTests(SynchronousTestCase):
    """R56."""

    def test_somebody_could_lead(self) -> None:
        """R56 R39: the leader is not removed while, of those left, two lost their tables and the third lacks what they
        have compacted: they could commit that, and nobody could ever lead them."""
        cluster = Slow("abcd", NoRandomness(), config=Config("?"))
        cluster.elect("a")
        cluster.run(4)
        cluster.crash("d")
        cluster.do("a", "propose", [b"x"] * 5)
        cluster.run(6)
        for name in "abc":
            cluster.sync_state(name)
            cluster.compact(name, cluster.core(name).applied_index)
        for name in "bc":
            cluster.lose_tables(name)
            cluster.restart(name)
        cluster.restart("d")
        cluster.run(8)
        self.assertEqual(cluster.do("a", "change", Remove("a")).refusal, Refusal.NOT_CAUGHT_UP)


class LastResortTests(SynchronousTestCase):
    """R39."""

    def test_the_tables_come_while_it_leads(self) -> None:
        """R39: a snapshot that was whole when its sender died is switched to only after its receiver was elected as a
        last resort: it steps down, is elected as one that has tables, and commits in its own term."""
        cluster = Cluster("abc", NoRandomness(), config=Config("?"))
        cluster.elect("a")
        cluster.crash("c")
        cluster.do("a", "propose", [b"x", b"y"])
        cluster.run(4)
        cluster.sync_state("b")
        tables, mark = cluster.nodes["b"].applied.copy(), SnapshotMark(3, 1)
        cluster.compact("b", mark.index)
        cluster.lose_tables("b")
        cluster.crash("a")
        cluster.restart("b")
        core = cluster.core("b")
        self.assertTrue(core.install_snapshot(mark, encode_configuration(core.configuration)))
        cluster.restart("c")  # it needs what b has compacted: nobody can take over
        cluster.run(100)
        self.assertEqual((core.role, core.needs_snapshot), ("leader", True))
        cluster.nodes["b"].applied, cluster.nodes["b"].durable = tables, len(tables)
        cluster.invariants.installed("b", mark.index)
        cluster.do("b", "snapshot_installed", mark)
        cluster.run(40)
        self.assertEqual((core.role, core.own_term_committed), ("leader", True))
        self.assertEqual(cluster.core("c").applied_index, core.last_index)
