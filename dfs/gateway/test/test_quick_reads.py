"""Lookups that the leader answers from recent records, on a simulated cluster."""

from dfs.gateway.test.simulated import BOX, GatewayCase, outcome
from dfs.metaserver.database import Database
from dfs.raft.node import RaftNode
from dfs.simulation.cluster.cluster import ClusterSettings


class RecentTests(GatewayCase):
    rounds = 0

    def count(self, owner, name):
        """A list that grows with each call of the method."""
        calls, method = [], getattr(owner, name)
        self.patch(owner, name, lambda *arguments: calls.append(None) or method(*arguments))
        return calls

    def test_lookups(self):
        """A known name needs no thread, and a round only where others vote.  Every change is seen at once."""
        self.assertEqual(outcome(self.s3.head_object, Key="a"), "404")
        self.s3.put_object(**BOX, Key="a", Body=b"first")
        self.assertEqual(self.get("a"), b"first")
        self.s3.put_object(**BOX, Key="a", Body=b"second")
        on_thread, rounds = self.count(Database, "_ask_noting"), self.count(RaftNode, "read_index")
        self.assertEqual(self.cluster.run(self.fs.stat("box/a")).size, 6)
        self.assertEqual((len(on_thread), len(rounds)), (0, self.rounds))
        self.assertEqual(self.get("a"), b"second")
        self.s3.delete_object(**BOX, Key="a")
        self.assertEqual(outcome(self.s3.head_object, Key="a"), "404")


class ThreeVotersTests(RecentTests):
    settings, rounds = ClusterSettings(meta_nodes=3), 1
