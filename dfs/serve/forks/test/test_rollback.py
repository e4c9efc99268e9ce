"""Which members may start, of those that were put back to an older state."""

from itertools import permutations

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.lineage_file import NOTHING, MemberLineage
from dfs.protocol.lineage import Lineage
from dfs.raft.membership import Configuration
from dfs.raft.survivor import LogEnd
from dfs.serve.forks.rollback import held_back, in_the_way


def member(*voters):
    return MemberLineage(Lineage(), Lineage(index=1), LogEnd(1, 1, Configuration(voters), 0))


class HeldBackTests(SynchronousTestCase):
    def test_logs_with_different_voters(self):
        """The SSD could be elected with a vote of a member that does not know it.  One of the two waits (S85)."""
        behind = {"one": member("one", "three", "two"), "ssd": member("one", "ssd", "three")}
        for first, second in permutations(behind):
            self.assertEqual(held_back({name: behind[name] for name in (first, second)}, {}), {second})
            self.assertEqual(held_back({second: behind[second]}, {first: behind[first]}), {second})

    def test_minority(self):
        """Two of five may start, to catch up."""
        behind = dict.fromkeys("abc", member(*"abcde"))
        self.assertEqual(held_back(behind, {}), {"c"})

    def test_empty_member_comes_last(self):
        """It waits in the place of a member with entries, and is stopped if it was started first."""
        stale = member(*"abc")
        self.assertEqual(held_back({"b": NOTHING, "c": stale}, {}), {"b"})
        self.assertEqual(in_the_way({"c": stale}, {"b": NOTHING}), {"b"})

    def test_empty_member_is_not_in_the_way(self):
        """It goes on if the waiting member could start beside it, or could not start without it either."""
        self.assertEqual(in_the_way({"c": member(*"abcde")}, {"b": NOTHING}), set())
        self.assertEqual(in_the_way({"c": member(*"abc")}, {"a": member(*"abc"), "b": NOTHING}), set())
