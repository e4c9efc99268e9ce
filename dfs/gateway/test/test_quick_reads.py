"""Reads that are answered from memory: lookups by the leader, and small contents by the gateway."""

from dfs.client.small.requests import SharedRequests
from dfs.gateway.memory import CACHE_ENTRY_BYTES, ContentCache
from dfs.gateway.test.simulated import BOX, GatewayCase, outcome
from dfs.metaserver.database import Database
from dfs.protocol.messages import Right, Rule
from dfs.raft.node import RaftNode
from dfs.simulation.cluster.cluster import ClusterSettings


class CountingCase(GatewayCase):
    def count(self, owner, name):
        """A list that grows with each call of the method."""
        calls, method = [], getattr(owner, name)
        self.patch(owner, name, lambda *arguments: calls.append(None) or method(*arguments))
        return calls


class CacheTests(CountingCase):
    def test_never_stale(self):
        """A second read needs no chunk server, yet it obeys rights, ranges, a replacement and a delete."""
        gets, stranger = self.count(SharedRequests, "get"), self.boto(self.user("ann"))
        self.s3.put_object(**BOX, Key="a", Body=b"first")
        self.assertEqual((self.get("a"), self.get("a"), len(gets)), (b"first", b"first", 1))
        self.assertEqual(self.get("a", Range="bytes=1-2"), b"ir")
        self.assertEqual(outcome(stranger.get_object, Key="a"), "AccessDenied")
        self.s3.put_object(**BOX, Key="a", Body=b"other")
        self.assertEqual(self.get("a"), b"other")
        self.s3.delete_object(**BOX, Key="a")
        self.assertEqual(outcome(self.s3.get_object, Key="a"), "NoSuchKey")

    def test_needs_read(self):
        """A user who may see a file but not read it gets no bytes from the cache."""
        blind = self.boto(self.user("ann", Rule("box/", Right.WRITE | Right.LIST | Right.DELETE)))
        self.s3.put_object(**BOX, Key="a", Body=b"first")
        self.assertEqual(self.get("a"), b"first")
        self.assertEqual(blind.head_object(**BOX, Key="a")["ContentLength"], 5)
        for more in ({}, {"Range": "bytes=0-4"}, {"VersionId": "null"}):
            self.assertEqual(outcome(blind.get_object, Key="a", **more), "AccessDenied")

    def test_bound(self):
        """The object that was not read for the longest time makes room."""
        self.gateway.services.http.memory.cache = ContentCache(2 * (1 + CACHE_ENTRY_BYTES))
        for key in "abc":
            self.s3.put_object(**BOX, Key=key, Body=key.encode())
        gets, fetched = self.count(SharedRequests, "get"), []
        for key in "abacab":
            self.assertEqual(self.get(key), key.encode())
            fetched.append(len(gets))
        self.assertEqual(fetched, [1, 2, 2, 3, 3, 4])


class RecentTests(CountingCase):
    rounds = 0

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
