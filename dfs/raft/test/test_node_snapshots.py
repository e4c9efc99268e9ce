"""The shell: members that compact their logs and send each other snapshots."""

from functools import partial
from typing import Any

from twisted.internet.task import deferLater
from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.interfaces import ISnapshotSource
from dfs.raft.membership import AddLearner
from dfs.raft.test.shells import Cluster, ListMachine, Member, node_of
from dfs.raft.test.test_node_handover import KIND, SNAPSHOT_PIECE


class SnapshotTests(SynchronousTestCase):
    """Compaction every few entries, and snapshots for those who fall behind."""

    def small(self, seed: int = 1) -> Cluster:
        return Cluster(seed, trailing_entries=5, sync_interval=0.1, piece_length=64)

    def left_behind(self, cluster: Cluster) -> Member:
        """A follower that was killed; the log has gone on without it, and was compacted."""
        behind = next(member for member in cluster.members.values() if member is not cluster.leader())
        cluster.kill(behind.name)
        for number in range(60):
            cluster.propose(b"entry %d" % number)
        cluster.world.run(1.0)
        return behind

    def test_lagging_follower(self) -> None:
        """S32 R20 R39: a follower behind the compacted log gets a snapshot in pieces, then the log."""
        cluster = self.small()
        cluster.propose(b"first")
        cluster.settle()
        behind = self.left_behind(cluster)
        cluster.start(behind.name)
        self.assertEqual(len(cluster.settle()), 61)
        pieces = [payload for _, member, payload in cluster.sent if member == behind.name and payload[5] == 5]
        self.assertGreater(len(pieces), 10)
        cluster.propose(b"after")
        self.assertEqual(cluster.settle()[-1], b"after")

    def test_snapshot_while_writing_with_losses(self) -> None:
        """S32 R40: lost pieces are sent again while writes go on."""
        for seed in range(3):
            cluster = self.small(seed)
            cluster.propose(b"first")
            behind = next(m for m in cluster.members.values() if m is not cluster.leader())
            cluster.crash(behind.name)
            for number in range(40):
                cluster.propose(b"entry %d" % number)
            cluster.world.run(1.0)
            cluster.drop_share = 0.1
            cluster.start(behind.name)
            for number in range(40):
                node_of(cluster.leader()).propose(b"more %d" % number).addErrback(lambda _: None)  # type: ignore[unused-awaitable]
                cluster.world.run(0.05)
            cluster.drop_share = 0.0
            state = cluster.settle(timeout=60.0)
            self.assertEqual(state[1:41], tuple(b"entry %d" % number for number in range(40)))

    def test_crash_while_receiving(self) -> None:
        """R37: a follower that loses power at any moment of a transfer restarts and catches up."""
        for moment in range(12):
            cluster = self.small(moment)
            cluster.propose(b"first")
            behind = next(m for m in cluster.members.values() if m is not cluster.leader())
            cluster.crash(behind.name)
            for number in range(30):
                cluster.propose(b"entry %d" % number)
            cluster.world.run(1.0)
            cluster.start(behind.name)
            cluster.world.run(0.06 + moment * 0.004)
            cluster.crash(behind.name)
            cluster.start(behind.name)
            self.assertEqual(len(cluster.settle()), 31, f"moment {moment}")

    def test_log_overtakes_the_transfer(self) -> None:
        """R39: the leader dies within a transfer and the next one has the log that was missing: what came of the
        snapshot is thrown away, and does not take room until there is another."""
        cluster = Cluster(trailing_entries=5, sync_interval=0.1, piece_length=64, start=False)
        for name, trailing in (("a", 5), ("b", 10_000), ("c", 5)):
            cluster.start(name, wait=False, trailing_entries=trailing)
        cluster.propose(b"first")
        if cluster.leader().name != "a":
            cluster.world.run_until(node_of(cluster.leader()).transfer("a"), 5.0)
        cluster.kill("c")
        for number in range(30):
            cluster.propose(b"entry %d" % number)
        cluster.world.run(1.0)
        behind = cluster.start("c")
        cluster.world.run_until(lambda: behind.store.receiving == 1, 5.0)
        cluster.kill("a")
        self.assertEqual(len(cluster.settle(["b", "c"])), 31)
        cluster.world.run_until(lambda: behind.store.receiving == 0, 0.05)

    def test_bad_snapshot(self) -> None:
        """R38: a snapshot that fails its checks is refused and the former state stays."""
        cluster = self.small()
        cluster.propose(b"first")
        cluster.settle()
        cluster.world.run(1.0)
        behind = next(m for m in cluster.members.values() if m is not cluster.leader())
        cluster.kill(behind.name)
        for number in range(30):
            cluster.propose(b"entry %d" % number)
        cluster.world.run(1.0)
        behind.store.fail_commit = True
        cluster.start(behind.name)
        cluster.world.run(2.0)
        self.assertEqual(behind.store.now[1], (b"first",))
        behind.store.fail_commit = False
        self.assertEqual(len(cluster.settle()), 31)

    def test_a_snapshot_that_cannot_be_made(self) -> None:
        """S33: a leader that cannot make a snapshot tries again after ever longer rests and says so; once it can, the
        member that needed it catches up."""
        cluster = self.small()
        behind = self.left_behind(cluster)
        tries: list[float] = []

        def fail(machine: ListMachine) -> ISnapshotSource:
            tries.append(cluster.world.clock.now)
            raise OSError("no room")

        patched = self.patch(ListMachine, "open_snapshot", fail)
        cluster.start(behind.name)
        cluster.world.run(60.0)
        self.assertLess(len(tries), 12)
        (progress,) = [each for each in node_of(cluster.leader()).status().progress if each.name == behind.name]
        self.assertIn("no room", progress.trouble)
        patched.restore()
        self.assertEqual(len(cluster.settle(timeout=120.0)), 60)
        cluster.world.run(0.5)
        self.assertEqual({each.trouble for each in node_of(cluster.leader()).status().progress}, {""})

    def test_one_that_takes_nothing(self) -> None:
        """S33: a member that answers heartbeats and no piece of a snapshot, for its tables' disk hangs, is told of."""
        cluster = self.small()
        behind = self.left_behind(cluster)
        carry = cluster.carry

        def lose_pieces(sender: str, member: str, payload: bytes) -> None:
            if member != behind.name or payload[KIND] != SNAPSHOT_PIECE:
                carry(sender, member, payload)

        self.patch(cluster, "carry", lose_pieces)
        cluster.start(behind.name, wait=False)
        cluster.world.run(60.0)
        (progress,) = [each for each in node_of(cluster.leader()).status().progress if each.name == behind.name]
        self.assertEqual((progress.alive, progress.trouble), (True, "it does not accept the snapshot: check its disk"))

    def test_memory_of_a_transfer_is_bounded(self) -> None:
        """R42: a follower that takes pieces and never answers costs the leader a window and no more."""
        cluster = self.small()
        cluster.propose(b"first")
        leader = cluster.leader()
        behind = next(m for m in cluster.members.values() if m is not leader)
        cluster.crash(behind.name)
        for number in range(100):
            cluster.propose(b"entry %d" % number)
        cluster.world.run(1.0)
        cluster.cut.add((behind.name, leader.name))
        cluster.start(behind.name)
        node = node_of(leader)
        most = 0
        for _ in range(100):
            cluster.world.run(0.05)
            most = max(most, node._running.sender.buffered)
            cluster.propose(b"on")
        self.assertLessEqual(most, 4 * 64)
        cluster.cut.clear()
        cluster.settle(timeout=60.0)

    def test_silent_follower_gets_a_window(self) -> None:
        """R42: a follower that never acknowledges is sent no more than its window, while the others take everything."""
        cluster = Cluster()
        cluster.propose(b"first")
        leader = cluster.leader()
        silent, other = (member for member in cluster.members.values() if member is not leader)
        cluster.cut.add((silent.name, leader.name))
        del cluster.sent[:]
        for _ in range(120):
            cluster.propose(b"x" * 50_000)
        sent = {
            member.name: sum(len(payload) for _, to, payload in cluster.sent if to == member.name)
            for member in (silent, other)
        }
        self.assertGreater(sent[other.name], 120 * 50_000)
        self.assertLess(sent[silent.name], 2 << 20)

    def test_slow_disk_at_the_end(self) -> None:
        """R40: a follower whose disk takes long for the last pieces gets one snapshot and catches up; it is not sent
        another because it says that it has more than it says a moment later."""
        cluster = Cluster(trailing_entries=5, sync_interval=0.1, piece_length=256, segment_length=1 << 14)
        clock = cluster.world.clock
        in_order = partial(clock.callLater, 0.001, cluster._deliver)
        cluster.carry = in_order  # type: ignore[assignment, method-assign]
        behind = self.left_behind(cluster)
        opened: list[object] = []
        open_snapshot = ListMachine.open_snapshot

        def opening(machine: ListMachine) -> Any:
            opened.append(machine)
            return open_snapshot(machine)

        self.patch(ListMachine, "open_snapshot", opening)
        cluster.start(behind.name)
        running = node_of(behind)._running
        assert running is not None
        applier = running._receiver._applier
        run, free = applier.run, [0.0]

        def slowly(function: Any, *arguments: Any) -> Any:
            if function.__name__ != "_write":
                return deferLater(clock, max(0.0, free[0] - clock.seconds()), run, function, *arguments)
            free[0] = max(free[0], clock.seconds()) + 0.4
            return deferLater(clock, free[0] - clock.seconds(), run, function, *arguments)

        self.patch(applier, "run", slowly)
        for number in range(150):
            cluster.propose(b"more %d" % number)
            cluster.world.run(0.1)
        self.assertEqual(len(opened), 1)
        self.assertLess(node_of(cluster.leader()).status().applied_index - node_of(behind).status().applied_index, 5)

    def test_one_that_waits_its_turn_is_quiet(self) -> None:
        """R42: while one newcomer's snapshot is on its way, another that needs one too costs its leader a few messages
        a heartbeat, not as many as the network takes."""
        cluster = Cluster(count=1, trailing_entries=3, sync_interval=0.1, piece_length=64, segment_length=1 << 11)
        for number in range(40):
            cluster.propose(b"entry %d" % number)
        cluster.world.run(1.0)
        cluster.join("b")
        cluster.join("c")
        carry = cluster.carry

        def without_pieces(sender: str, member: str, payload: bytes) -> None:
            if member != "b" or payload[5] != 5:
                carry(sender, member, payload)

        cluster.carry = without_pieces  # type: ignore[method-assign]
        cluster.change(AddLearner("b", "b:1"))
        cluster.world.run(0.3)
        cluster.change(AddLearner("c", "c:1"))
        del cluster.sent[:]
        cluster.world.run(2.0)
        config = cluster.config("a")
        heartbeats = 2.0 / (config.heartbeat_ticks * config.tick)
        self.assertIsNone(cluster.members["c"].store.now[1] or None)
        self.assertLess(len([one for one in cluster.sent if one[:2] == ("a", "c")]), 4 * heartbeats)
        cluster.carry = carry  # type: ignore[method-assign]
        cluster.settle()

    def test_compaction_bounds_the_disk(self) -> None:
        """The log's disk space is bounded by what trails behind the durable state."""
        cluster = self.small()
        for number in range(300):
            cluster.propose(b"%d" % number * 100)
        cluster.world.run(1.0)
        for member in cluster.members.values():
            segments = [name for name in member.host.disk.list_folder("/raft") if name.startswith("log-")]
            self.assertLessEqual(len(segments), 2)
