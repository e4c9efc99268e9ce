"""The shell: a member whose tables were lost and whose log was not is still one that counts."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.errors import NotLeader
from dfs.raft.test.shells import Cluster, Member, Store, node_of, outcome
from dfs.raft.test.test_node_handover import KIND, SNAPSHOT_PIECE, followers
from dfs.raft.test.test_node_membership import SMALL


class SlowPieces(Cluster):
    """Three members over a network on which a piece of a snapshot takes ``pause`` seconds."""

    pause = 0.3

    def carry(self, sender: str, member: str, payload: bytes) -> None:
        if payload[KIND] == SNAPSHOT_PIECE:
            self.world.clock.callLater(self.pause, super().carry, sender, member, payload)
        else:
            super().carry(sender, member, payload)


class LostTablesTests(SynchronousTestCase):
    """R39."""

    def setUp(self) -> None:
        """One member is down, the other follower is sent its tables anew."""
        cluster = self.cluster = SlowPieces(**SMALL)
        for number in range(20):
            cluster.propose(b"%60d" % number)
        cluster.settle()
        cluster.world.run(1.0)
        self.lost, self.away = followers(cluster)
        cluster.kill(self.away.name)
        cluster.kill(self.lost.name)
        self.lost.store = Store()
        cluster.start(self.lost.name)
        cluster.world.run_until(lambda: self.lost.store.receiving == 1, 5.0)

    def write(self, count: int) -> float:
        """The longest that one of so many proposals took."""
        longest, clock = 0.0, self.cluster.world.clock
        for number in range(count):
            began = clock.seconds()
            self.cluster.propose(b"more %d" % number)
            longest = max(longest, clock.seconds() - began)
        return longest

    def test_writes_go_on(self) -> None:
        """R39 R41: with a member down and another without tables writes take no longer than ever: that one stores and
        counts for them while its snapshot is on its way, and applies them from its own log after it."""
        self.assertTrue(node_of(self.lost).status().lacks_tables)
        self.assertLess(self.write(30), 0.05)
        self.assertEqual(self.lost.store.now[1], ())
        base = self.log_begins(self.lost)
        leader = self.cluster.leader()
        self.assertEqual(len(self.cluster.settle([leader.name, self.lost.name])), 50)
        self.assertEqual(self.log_begins(self.lost), base)

    def log_begins(self, member: Member) -> int:
        storage = node_of(member)._storage
        assert storage is not None
        return storage.base.index

    def test_alone_with_the_newest_entry(self) -> None:
        """R39 R58: the leader dies while the member without tables alone holds the newest entries: it is elected when
        nobody else was for a while, serves nobody, and the one that it gives its log to takes over."""
        self.write(3)
        self.cluster.kill(self.cluster.leader().name)
        self.cluster.start(self.away.name)
        node = node_of(self.lost)
        self.cluster.world.run_until(lambda: node.status().role == "leader", 10.0)
        refused = outcome(node.propose(b"not here")), outcome(node.read_index())
        self.cluster.world.run_until(lambda: node_of(self.away).status().role == "leader", 1.0)
        self.assertEqual([[type(error) for error in found] for found in refused], [[NotLeader], [NotLeader]])
        self.assertEqual(self.lost.leads, [])
        self.cluster.propose(b"after")
        state = self.cluster.settle([self.lost.name, self.away.name])
        self.assertEqual(state[20:], (b"more 0", b"more 1", b"more 2", b"after"))
