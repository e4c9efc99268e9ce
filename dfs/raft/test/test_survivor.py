"""One member goes on alone."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.core.types import SnapshotMark
from dfs.raft.errors import StorageCorrupt
from dfs.raft.membership import AddLearner, Promote, fits, with_learner
from dfs.raft.survivor import EPOCH, can_replay, epoch_of, go_on_alone, log_end, next_epoch
from dfs.raft.test.shells import Cluster, Member


class SurvivorTests(SynchronousTestCase):
    def lose_majority(self, **settings):
        """Returns what all had agreed on; c is stopped, and a and b are gone."""
        self.cluster = cluster = Cluster(**settings)
        for number in range(40):
            cluster.propose(b"%d" % number)
        agreed = cluster.settle()
        cluster.world.run(2.0)
        for name in "abc":
            cluster.crash(name)
        self.survivor = cluster.members.pop("c")
        self.survivor.host.restart()
        return agreed

    def start_survivor(self):
        self.cluster.members["s"] = Member("s", self.survivor.host, store=self.survivor.store)
        self.cluster.joined["s"] = "s:1"
        self.cluster.start("s")

    def test_goes_on(self):
        """It keeps all that it had, compacted or not, applies the given command first, and can get new members."""
        for settings in ({}, {"trailing_entries": 0, "sync_interval": 0.2}):
            agreed = self.lose_majority(**settings)
            self.assertEqual(go_on_alone(self.survivor.host.disk, "/raft", "s", b"skip"), 1)
            self.start_survivor()
            self.cluster.propose(b"later")
            self.cluster.join("d")
            self.cluster.change(AddLearner("d", "d:1"))
            self.assertEqual(self.cluster.change(Promote("d")).voters, ("d", "s"))
            self.assertEqual(self.cluster.settle(["s", "d"]), (*agreed, b"skip", b"later"))

    def test_repeated(self):
        """It may be done again, as after a crash; the old names stay used up, and the epoch only rises."""
        self.lose_majority()
        disk = self.survivor.host.disk
        self.assertEqual([go_on_alone(disk, "/raft", "s", b"skip", known) for known in (0, 0, 8)], [1, 2, 8])
        end = log_end(disk, "/raft")
        self.assertEqual((epoch_of(end.term), end.configuration.removed), (8, ("a", "b", "c")))
        self.start_survivor()
        self.cluster.propose(b"later")

    def test_can_replay(self):
        """Only from an entry that the log holds: not from its boundary, from another term or from beyond its end."""
        self.lose_majority(trailing_entries=5, sync_interval=0.2)
        disk = self.survivor.host.disk
        end = log_end(disk, "/raft")
        marks = (SnapshotMark(index, term) for index in range(end.index + 2) for term in (end.term, end.term + 1))
        self.assertTrue(0 < end.base < end.index)
        self.assertEqual(
            [mark for mark in marks if can_replay(disk, "/raft", mark)],
            [SnapshotMark(index, end.term) for index in range(end.base + 1, end.index + 1)],
        )

    def test_again_and_again(self):
        """The names that are used up never leave it without room for new members."""
        self.lose_majority()
        disk = self.survivor.host.disk
        for number in range(100):
            go_on_alone(disk, "/raft", f"{number:040}", b"")
            alone = log_end(disk, "/raft").configuration
            self.assertTrue(fits(with_learner(alone, "d" * 40, "d:1")), number)

    def test_no_log(self):
        """A folder without a log is refused, and no member is founded in it."""
        self.lose_majority()
        self.assertRaises(StorageCorrupt, go_on_alone, self.survivor.host.disk, "/other", "s", b"")
        self.assertFalse(self.survivor.host.disk.exists("/other"))


class EpochTests(SynchronousTestCase):
    def test_chance(self):
        """It keeps two survivors apart, and the term stays exact in JSON, also above an epoch that 0.4.0 chose."""
        known = 300_000_000
        one, other = (next_epoch(known, chance) for chance in (0.0, 0.999))
        self.assertTrue(known < one < other < 2**53 // EPOCH)
