"""Followers apply in batches.  Scripts give each message a turn of its own, so they cannot show this."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.core import Config
from dfs.raft.core.test.cluster import Cluster
from dfs.raft.test.simulator.member_states import NoRandomness


class BatchTests(SynchronousTestCase):
    def test_heartbeat_among_entries(self):
        """A follower keeps up although every heartbeat is followed by more entries in the same turn."""
        cluster = Cluster("abc", NoRandomness(), config=Config("?"))
        cluster.elect("a")
        leader, follower = cluster.core("a"), cluster.core("b")
        for _ in range(20):
            leader.tick()
            leader.propose([b"x"])
            cluster.turn("a")
            for packet in [each for each in cluster.network if each.to == "b"]:
                cluster.network.remove(packet)
                follower.step("a", packet.message)
            cluster.turn("b")
            cluster.settle()
        self.assertLessEqual(leader.commit_index - follower.applied_index, 3)
