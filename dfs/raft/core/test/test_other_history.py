"""A majority was put back to an older state, and has used a term again (S85)."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.core import Config
from dfs.raft.core.test.cluster import Cluster
from dfs.raft.messages import AppendReply, AppendRequest
from dfs.raft.test.simulator.member_states import NoRandomness


def history(*payloads, is_committed=False):
    """A member that has the no-op of term 1 and then these commands, and its entries."""
    cluster = Cluster("abc", NoRandomness(), config=Config("?"))
    cluster.elect("a")
    cluster.run(4)
    cluster.do("a", "propose", payloads)
    cluster.settle()
    cluster.run(4 * is_committed)
    return cluster.core("b"), tuple(cluster.nodes["b"].disk.entries)


class OtherHistoryTests(SynchronousTestCase):
    def setUp(self):
        _, self.theirs = history(b"their run", b"same", b"more")

    def append(self, core, previous, last=4):
        """Returns the replies."""
        core.step("c", AppendRequest(core.term, previous, 1, 4, 1, self.theirs[previous:last]))
        readies = list(iter(core.take_ready, None))
        sent = [each.message for ready in readies for each in (*ready.messages_now, *ready.messages_after)]
        return [each for each in sent if isinstance(each, AppendReply)]

    def test_uncommitted_entries_go(self):
        """Wherever the leader begins.  The new term makes it forget what it has counted."""
        for previous, last in (3, 4), (2, 4), (1, 4), (1, 2):
            core, _ = history(b"our run", b"same")
            self.assertEqual(self.append(core, previous, last), [])
            self.assertEqual((core.state.log.last_index, core.commit_index, core.term), (1, 1, 2))
            self.append(core, 1)
            self.assertEqual((core.state.log.last_checksum, core.commit_index), (self.theirs[-1].checksum, 4))

    def test_committed_entries_stay(self):
        """Nothing is appended to them, and nothing is acknowledged."""
        for previous in 3, 2, 1:
            core, ours = history(b"our run", b"same", is_committed=True)
            self.assertEqual(self.append(core, previous), [])
            self.assertEqual((core.state.log.last_checksum, core.commit_index, core.term), (ours[-1].checksum, 3, 1))

    def test_same_history(self):
        """Equal checksums let the entries in, wherever the leader begins."""
        for previous in 3, 2, 1:
            core, _ = history(b"their run", b"same")
            self.append(core, previous)
            self.assertEqual((core.state.log.last_checksum, core.commit_index), (self.theirs[-1].checksum, 4))
