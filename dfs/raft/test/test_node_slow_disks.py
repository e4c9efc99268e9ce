"""Disks that stall, spin up or hang (R12), and how much of the log is kept for members that lag."""

from collections.abc import Iterable
from typing import Any

from twisted.logger import formatEvent, globalLogPublisher
from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.codec import decode_message
from dfs.raft.messages import SnapshotPiece
from dfs.raft.run_loop import HANG_TIMEOUT, SPIN_DOWN_SECONDS
from dfs.raft.test.shells import Cluster, Member, node_of, outcome

SEGMENT = 1 << 14


class SlowDiskTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.lines: list[str] = []
        globalLogPublisher.addObserver(self.observe)  # type: ignore[arg-type]
        self.addCleanup(globalLogPublisher.removeObserver, self.observe)
        self.cluster = Cluster()
        self.cluster.propose(b"one")
        self.leader = self.cluster.leader()
        self.others = [member for member in self.cluster.members.values() if member is not self.leader]
        self.term = node_of(self.leader).status().term

    def observe(self, event: Any) -> None:
        self.lines.append(formatEvent(event))

    def reasons(self) -> list[str]:
        return [line.partition(": ")[2] for line in self.lines if " steps down " in line]

    def stall(self, members: Iterable[Member], seconds: float) -> list[Any]:
        """Their disks stand still under a proposal, whose outcome is returned."""
        for member in members:
            member.host.disk.freeze()
            self.cluster.world.clock.callLater(seconds, member.host.disk.thaw)
        answer = outcome(node_of(self.leader).propose(b"stalled"))
        self.cluster.world.run(seconds + 0.2)
        return answer

    def assert_no_election(self) -> None:
        self.assertEqual({node_of(each).status().term for each in self.cluster.members.values()}, {self.term})
        self.assertEqual(self.reasons(), [])

    def test_stalls(self) -> None:
        """R12: stalls of 8 s cause no election and fail no proposal, on whichever disks they are."""
        for members in [self.leader], [self.leader], self.others, [self.leader, self.others[0]]:
            self.assertIsInstance(self.stall(members, 8.0)[0], bytes)
            self.cluster.world.run(10.0)
        self.assert_no_election()

    def test_slow_disk(self) -> None:
        """R12: after ten seconds the leader hands over to a member whose disk keeps up, and logs why."""
        self.leader.host.disk.freeze()
        outcome(node_of(self.leader).propose(b"slow"))
        self.cluster.world.run_until(self.reasons, 11.0)
        self.cluster.world.run(0.2)  # less than an election time-out
        self.assertIsNot(self.cluster.leader(timeout=0.01), self.leader)
        self.assertEqual(self.reasons(), ["its disk does not keep up with the others"])
        self.leader.host.disk.thaw()
        self.cluster.propose(b"two")
        self.assertEqual(self.cluster.settle(), (b"one", b"slow", b"two"))

    def test_always_slow(self) -> None:
        """R12: a disk that takes seconds for every sync loses the lead too."""
        for _ in range(8):
            self.stall([self.leader], 3.0)
        self.assertIsNot(self.cluster.leader(), self.leader)

    def test_nobody_could_do_better(self) -> None:
        """R12: while no quorum of the others keeps up, the leader stays."""
        self.assertIsInstance(self.stall([self.leader, self.others[0]], 40.0)[0], bytes)
        self.assert_no_election()

    def test_hang(self) -> None:
        """R12: but not with a disk that hangs for good."""
        self.stall([self.leader, *self.others], HANG_TIMEOUT + 1)
        self.assertEqual(self.reasons(), ["its disk has not answered for 60 s"])

    def test_spin_up(self) -> None:
        """R12: after a rest the leader's disk may take 25 s, although the others answer at once."""
        self.cluster.world.run(SPIN_DOWN_SECONDS + 1)
        self.assertIsInstance(self.stall([self.leader], 25.0)[0], bytes)
        self.assert_no_election()

    def test_other_reasons(self) -> None:
        """The log also tells of a transfer, and of a lost quorum."""
        self.cluster.world.run_until(node_of(self.leader).transfer(self.others[0].name), 5.0)
        self.cluster.isolate(self.others[0].name)
        self.cluster.world.run(1.0)
        self.assertEqual(self.reasons(), [f"it was asked to hand over to {self.others[0].name}", "no quorum answered"])


class KeptLogTests(SynchronousTestCase):
    """A member is away while six segments are written."""

    def away(self, backlog: int, trailing_length: int = SEGMENT) -> None:
        cluster = Cluster(trailing_length=trailing_length, sync_interval=0.1, piece_length=2048, window_pieces=1)
        self.cluster = cluster
        cluster.propose(b"first")
        cluster.settle()
        self.leader = cluster.leader()
        self.behind, self.third = (member for member in cluster.members.values() if member is not self.leader)
        node_of(self.leader).allow_backlog(lambda: backlog)
        cluster.kill(self.behind.name)
        self.write()

    def write(self) -> None:
        for _ in range(24):
            self.cluster.propose(bytes(SEGMENT // 5))
        self.cluster.world.run(0.3)

    def offsets(self) -> list[int]:
        """Of the pieces of snapshots that were sent."""
        messages = (decode_message(payload) for _, _, payload in self.cluster.sent)
        return [message.offset for message in messages if isinstance(message, SnapshotPiece)]

    def segments(self, member: Member) -> int:
        return sum(name.startswith("log-") for name in member.host.disk.list_folder("/raft"))

    def come_back(self) -> None:
        self.cluster.start(self.behind.name)
        self.cluster.settle()

    def test_trailing_length(self) -> None:
        """Every member keeps so many bytes, whatever the number of entries."""
        self.away(backlog=0, trailing_length=3 * SEGMENT)
        self.assertEqual([self.segments(self.leader), self.segments(self.third)], [4, 4])

    def test_backlog(self) -> None:
        """Within the backlog the member needs no snapshot.  Then the log shrinks again."""
        self.away(backlog=8 * SEGMENT)
        self.come_back()
        self.assertEqual(self.offsets(), [])
        self.write()
        self.assertEqual(self.segments(self.leader), 2)

    def test_beyond_the_backlog(self) -> None:
        """Nothing is kept for a member that will need a snapshot anyway."""
        self.away(backlog=3 * SEGMENT)
        self.write()
        self.assertEqual(self.segments(self.leader), 2)
        self.come_back()
        self.assertNotEqual(self.offsets(), [])

    def in_transfer(self) -> None:
        self.away(backlog=0)
        self.cluster.start(self.behind.name)
        self.cluster.world.run_until(lambda: max(self.offsets(), default=0) > 4096, 5.0)
        self.cluster.sent.clear()

    def test_transfer_over_an_election(self) -> None:
        """R40: a snapshot goes on where it was if the same member leads again."""
        self.in_transfer()
        cluster, term = self.cluster, node_of(self.leader).status().term
        cluster.isolate(self.behind.name)
        for former, successor in (self.leader, self.third), (self.third, self.leader):
            cluster.world.run_until(node_of(former).transfer(successor.name), 5.0)
            cluster.world.run(0.5)
            self.write()
        cluster.cut.clear()
        cluster.settle()
        self.assertEqual(node_of(self.leader).status().term, term + 2)
        self.assertGreater(min(self.offsets()), 0)

    def test_transfer_over_a_stall(self) -> None:
        """R41: the log after a snapshot is kept while its receiver is silent, so the transfer need not begin again."""
        self.in_transfer()
        self.cluster.isolate(self.behind.name)
        self.cluster.world.run(8.0)
        self.write()
        self.cluster.cut.clear()
        self.cluster.settle()
        self.assertGreater(min(self.offsets()), 0)
