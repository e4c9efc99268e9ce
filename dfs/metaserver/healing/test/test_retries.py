"""Drains, balance, pace, and copies that only better where a chunk lies."""

import random
from collections import Counter

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.healing import scans as scanning
from dfs.metaserver.healing.balance import Balance, Load
from dfs.metaserver.healing.drains import RESCAN_INTERVAL, Drains, Left
from dfs.metaserver.healing.pending import Copy
from dfs.metaserver.healing.planner import Planner
from dfs.metaserver.healing.rate_limit import MIN_SHARE_DIVISOR, RateLimit
from dfs.metaserver.healing.streams import Streams
from dfs.metaserver.healing.test.test_planner import GIB, view
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.placement.replication import Need, surplus
from dfs.metaserver.tables.queries import ChunkCopies, CodedChunk
from dfs.metaserver.tables.records import ChunkRecord
from dfs.metaserver.tables.schema import place
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import NodeState

MIB = 1 << 20


class MoveCase(SynchronousTestCase):
    """Chunks are told to the planner as looked at; no tables are needed."""

    def setUp(self) -> None:
        self.planner = self.make()
        self.told: list[tuple[int, int]] = []
        self.planner.on_surplus = self.told.append

    def make(self, pace: RateLimit | None = None) -> Planner:
        planner = Planner(random.Random(1).random, 1 << 32, rate_limit=pace)
        for number in range(1, 7):
            planner.node(view(number))
        return planner

    def found(self, nodes: tuple[int, ...], index: int = 0, retired: tuple[int, ...] = ()) -> None:
        chunk = ChunkCopies(1, index, 1, MIB, b"s" * 32, nodes, 3, retired)
        request = scanning.Request(None, b"", ((1, index),))
        self.planner.receive(scanning.Reply(request, None, (((1, index), chunk),)), 0.0)

    def plan(self, now: float = 0.0) -> list[Copy]:
        return self.planner.plan(now)


class ShardTests(MoveCase):
    """The first shard of a chunk has no holder."""

    def planned(self, others: list[tuple[int, ...]], retired: tuple[int, ...] = (), now: float = 0.0) -> list[Copy]:
        scheme = Scheme.parse(f"{len(others) - 1}+2")
        whole, *shards = (ChunkRecord(1, 1, True, MIB, b"s" * 32, nodes, ()) for nodes in ((), (), *others))
        key = (1, scheme.indexes(0)[0])
        shard = ChunkCopies(*key, 1, MIB, b"s" * 32, (), 1, retired, coded=CodedChunk(scheme, whole, tuple(shards)))
        self.plan(now)
        self.planner.receive(scanning.Reply(scanning.Request(None, b"", (key,)), None, ((key, shard),)), now)
        return self.plan(now)

    def test_beside_a_surplus_shard(self) -> None:
        """A disk with another shard takes it only if no other disk can, and that shard has a disk of its own (S62)."""
        for others, silent, targets in (
            ([(1,), (2,), (3, 4, 5)], 0, {6}),
            ([(1,), (2,), (3,), (4,), (5, 6)], 0, {5, 6}),
            ([(1,), (2,), (3,), (4,), (5, 6)], 5, {5}),
            ([(1,), (2,), (3,), (4,), (5, 6), (5, 6)], 0, set()),
        ):
            self.planner = self.make()
            if silent:
                self.planner.node(view(silent, NodeState.SUSPECT))
            found = {copy.target for copy in self.planned(others)}
            self.assertTrue(found <= targets and bool(found) == bool(targets), (others, found))

    def test_rebuilt_after_a_failed_restore(self) -> None:
        """A shard that a node cannot serve again is rebuilt from the others, at need on that very node (S62)."""
        for others, target in (([(1,), (2,), (3,), (4,)], 6), ([(1,), (2,), (3,), (4,), (6,)], 5)):
            self.planner = self.make()
            (copy,) = self.planned(others, retired=(5,))
            self.assertTrue(copy.is_restore)
            self.planner.result(copy.job, False, 0.0)
            (copy,) = self.planned(others, retired=(5,), now=5.0)
            self.assertEqual((copy.is_rebuild, copy.target), (True, target))


class NeedTests(MoveCase):
    def test_drained_node_does_not_count(self) -> None:
        """A chunk on a node that is drained gets another place, from the draining node too if it must (S18)."""
        self.planner.node(view(1, NodeState.DRAINING))
        self.found((1, 2, 3))
        (copy,) = self.plan()
        self.assertEqual((copy.urgency, copy.target in (4, 5, 6)), (Need.LEAVING, True))
        self.assertEqual(self.planner.debt().chunks, 0)

    def test_order_of_need(self) -> None:
        """One copy first, then two, then what is drained, then what lies too close (S13, S20)."""
        self.planner = self.make(RateLimit())
        for number, rack in ((1, "a"), (2, "a"), (3, "b"), (4, "c"), (5, "d")):
            self.planner.node(evolve(view(number), rack=rack))
        self.planner.node(view(6, NodeState.DRAINING))
        self.found((1, 2, 3), 1)
        self.found((3, 4, 6), 2)
        self.found((4, 5), 3)
        self.found((3,), 4)
        order = []
        for now in range(20):
            for copy in self.plan(float(now)):
                order.append(copy.chunk.index)
                self.planner.result(copy.job, True, float(now))
        self.assertEqual(order, [4, 3, 2, 1])

    def test_rack_that_has_no_better(self) -> None:
        """Too close is only what could lie better: with one rack for all nothing moves (S20)."""
        self.found((1, 2, 3))
        self.assertEqual(self.plan(), [])

    def test_levels_of_racks(self) -> None:
        """Replicas keep apart at the first level of the label first, then at the next (S20)."""
        racks = {1: "dc1/r1", 2: "dc1/r2", 3: "dc1/r3", 4: "dc2/r1", 5: "dc2/r1", 6: "dc2/r2"}
        for number, rack in racks.items():
            self.planner.node(evolve(view(number), rack=rack))
        self.found((1, 2, 3))
        (copy,) = self.plan()
        self.assertIn(copy.target, (4, 5, 6))
        self.planner.result(copy.job, True, 0.0)
        self.found((1, 4, 5), 1)
        (copy,) = self.plan()
        self.assertIn(copy.target, (2, 3, 6))

    def test_surplus_is_told(self) -> None:
        """What has too many sound replicas is passed on to the trimmer; a node that just came back does not count
        until it is settled (S03)."""
        self.planner.node(NodeView(4, "", NodeState.ALIVE, 20 * GIB, 10 * GIB, 0, settled=False))
        self.found((1, 2, 3, 4))
        self.assertEqual(self.told, [])
        self.planner.node(view(4))
        request = self.planner.request()
        assert request is not None
        self.assertEqual(request.scan, 4)
        self.found((1, 2, 3, 4))
        self.assertEqual(self.told, [(1, 0)])

    def test_quarantine_makes_nobody_give(self) -> None:
        """The trim takes the replica of the node that has the most recorded, as the balance counts it, and not of one
        whose disk is full of what it gave up: a rebalancing would never end (S17)."""
        views = {
            number: NodeView(number, "", NodeState.ALIVE, 20 * GIB, free * GIB, 0, held=held * GIB)
            for number, free, held in ((1, 8, 12), (2, 2, 9), (3, 11, 9), (4, 12, 8))
        }
        self.assertEqual(surplus((1, 2, 3, 4), 3, views), (1, (2, 3, 4)))

    def test_what_was_trimmed_is_served_again(self) -> None:
        """A chunk that is short and was trimmed somewhere is taken back from there before it is copied; a node that
        cannot is not asked twice (S16)."""
        self.found((1, 2), retired=(5,))
        (copy,) = self.plan()
        self.assertEqual((copy.source, copy.target, copy.is_restore), (5, 5, True))
        self.planner.result(copy.job, False, 0.0)
        self.plan(5.0)
        self.found((1, 2), retired=(5,))
        (copy,) = self.plan(5.0)
        self.assertFalse(copy.is_restore)
        self.assertNotEqual(copy.target, 5)

    def test_last_copy_in_quarantine(self) -> None:
        """Nothing else is left of it: it is served again from quarantine (S16)."""
        for number in (1, 2, 3):
            self.planner.node(view(number, NodeState.DEAD))
        self.found((1, 2, 3), retired=(5,))
        (copy,) = self.plan()
        self.assertTrue(copy.is_restore)

    def test_last_copy_in_quarantine_after_a_failure(self) -> None:
        """S12, S16: a copy of the chunk failed, and what it was copied from died meanwhile: the copy in quarantine is
        asked for at once, whatever the chunk waits for; if that fails it waits as any other."""
        self.found((1, 2))
        (copy,) = self.plan()
        self.planner.result(copy.job, False, 0.0)
        for number in (1, 2):
            self.planner.node(view(number, NodeState.DEAD))
        self.found((1, 2), retired=(5,))
        (copy,) = self.plan()
        self.assertTrue(copy.is_restore)
        self.planner.result(copy.job, False, 0.0)
        self.found((1, 2), retired=(5,))
        self.assertEqual(self.plan(), [])
        self.plan(5.0)
        self.found((1, 2), retired=(5,))
        (copy,) = self.plan(5.0)
        self.assertTrue(copy.is_restore)

    def test_pair_that_failed(self) -> None:
        """Two nodes that do not reach one another are not tried together again while another source is there (S22)."""
        self.planner.node(view(5, free=0))
        self.planner.node(view(6, free=0))
        self.planner.node(view(3, free=0))
        self.found((1, 2))
        (first,) = self.plan()
        self.planner.result(first.job, False, 0.0)
        self.plan(1.0)
        self.found((1, 2))
        (second,) = self.plan(1.0)
        self.assertEqual({first.source, second.source}, {1, 2})

    def test_source_that_fails_with_everyone(self) -> None:
        """A source whose copies fail at once is the idlest of all; after two targets others go first (S22)."""
        self.planner.node(view(3, free=0))
        sources = []
        for now in (0.0, 10.0, 20.0):
            self.found((1, 2))
            (copy,) = self.plan(now)
            sources.append(copy.source)
            self.planner.result(copy.job, copy.source != 1, now)
            self.planner.node(view(copy.target, free=0))
            self.plan(now + 9)
        self.assertEqual(sources, [1, 1, 2])

    def test_short_suspicion(self) -> None:
        """S03: a node that is suspect for a moment is walked over to the end, for its surplus and its old labels."""
        self.planner.node(evolve(view(4), rack="elsewhere"))
        self.planner.node(evolve(view(4, NodeState.SUSPECT), rack="elsewhere"))
        self.planner.node(evolve(view(4), rack="elsewhere"))
        request = self.planner.request()
        assert request is not None
        self.assertEqual(request.scan, 4)

    def test_sweep(self) -> None:
        """A sweep reads a page at a time, and meanwhile the planner does not say that it is still counting."""
        self.planner.sweeps.after[scanning.SWEEP] = b""
        for now, after in ((0.0, b""), (1.0, place(1, 5))):
            self.plan(now)
            request = self.planner.request()
            assert request is not None
            self.assertEqual((request.scan, request.after), (scanning.SWEEP, after))
            self.assertFalse(self.planner.debt().scanning)
            self.planner.receive(scanning.Reply(request, None if after else place(1, 5), ()), now)
            self.plan(now)
            self.assertIsNone(self.planner.request())
        self.assertIsNone(self.planner.swept_to(b""))

    def test_place_of_a_sweep(self) -> None:
        """The place that is kept lies before each chunk that still waits for a better rack."""
        for number in range(1, 7):
            self.planner.node(evolve(view(number), rack="a" if number < 4 else "b"))
        self.planner.sweeps.after[scanning.SWEEP] = place(9, 0)
        self.assertEqual(self.planner.swept_to(b""), place(9, 0))
        self.found((1, 2, 3), index=7)
        self.assertEqual(self.planner.swept_to(b""), place(1, 6))
        self.assertEqual(len(self.plan()), 1)
        del self.planner.sweeps.after[scanning.SWEEP]
        self.assertEqual(self.planner.swept_to(b""), place(1, 6))


class DrainTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.drains = Drains()
        self.drains.begin(1)

    def walk(self, *left: int, index: int = 10, now: float = 0.0) -> None:
        self.drains.scanned(1, index, True, (), False, now)
        self.drains.scanned(1, index + 5, False, left, True, now)

    def test_finished_as_of_the_first_page(self) -> None:
        """A walk that found nothing left is finished as of its beginning, not its end (S18)."""
        self.walk()
        self.assertEqual(self.drains.clean(), [(1, 10)])
        self.assertEqual(self.drains.clean(), [])

    def test_something_left(self) -> None:
        """What is left is counted; the next walk comes when nothing waits, or after a while."""
        self.assertIsNone(self.drains.left(1))
        self.walk(5, 6)
        self.assertEqual(self.drains.clean(), [])
        self.assertEqual(self.drains.left(1), Left(2, 11))
        self.drains.copied(1, 5)
        self.assertEqual(self.drains.left(1), Left(1, 6))
        self.assertEqual(self.drains.due(2.0, False), [])
        self.assertEqual(self.drains.due(2.0, True), [1])
        self.assertEqual(self.drains.due(RESCAN_INTERVAL, False), [1])
        self.assertEqual(self.drains.rate(1, 5.0), 1)

    def test_ended(self) -> None:
        """A node that is taken back is walked over no more."""
        self.drains.end(1)
        self.walk()
        self.assertEqual((self.drains.clean(), self.drains.due(1000.0, True), 1 in self.drains), ([], [], False))


class BalanceTests(MoveCase):
    def test_fat_and_lean(self) -> None:
        """An overfull node gives to those below the mean, and all above the mean give to a new disk."""
        balance = Balance([Load(1, 100, 90), Load(2, 100, 50), Load(3, 100, 40), Load(4, 0, 0)], 200)
        self.assertEqual((balance.targets, balance.left_bytes), ({1: {2, 3}}, 30))
        balance = Balance([Load(node, 1000, 500 * (node < 13)) for node in range(1, 14)], 50)
        self.assertEqual(balance.targets, {node: {13} for node in range(1, 13)})

    def test_threshold_is_exact(self) -> None:
        """Nodes move chunks as soon as one is farther from the mean than the threshold, above it or below it."""
        for held, targets in ((10, {}), (-10, {}), (12, {1: {2, 3}}), (-12, {2: {1}, 3: {1}})):
            loads = [Load(1, 10_000, 500 + held), Load(2, 10_000, 500 - held // 2), Load(3, 10_000, 500 - held // 2)]
            self.assertEqual(Balance(loads, 1).targets, targets)

    def test_new_disk_fills_from_its_machine(self) -> None:
        """Each of three machines has a copy.  The disk beside the new one gives, although it is below the mean and the
        other machines are overfull."""
        disks = {1: ("a", 50), 2: ("b", 80), 3: ("c", 80), 4: ("a", 30)}
        for node, (machine, _) in disks.items():
            self.planner.node(evolve(view(node), rack=machine))
        self.planner.balance = Balance([Load(node, 100, held, at) for node, (at, held) in disks.items()], 50)
        self.found((1, 2, 3), 1)
        self.assertEqual([(copy.urgency, copy.target) for copy in self.plan()], [(Need.BALANCE, 4)])

    def test_budget(self) -> None:
        """A node gives no more than its surplus in one scan, although its recorded bytes have not fallen yet."""
        loads = [Load(node, 100 * MIB, 50 * MIB + {1: 2 * MIB, 4: -2 * MIB}.get(node, 0)) for node in range(1, 7)]
        moved = 0
        for index in range(1, 6):
            self.planner.rebalance(Balance(loads, 1), 0.0)
            self.found((1, 2, 3), index)
            for copy in self.plan():
                moved += copy.chunk.length
                self.planner.result(copy.job, True, 0.0)
        self.assertEqual(moved, 2 * MIB)

    def test_moves_from_fat_to_lean(self) -> None:
        """A chunk of a overfull node is copied to a underfull one; one that already has too many is not."""
        loads = [Load(number, 100, 90 if number == 1 else 10) for number in range(1, 7)]
        self.planner.balance = Balance(loads, 100)
        self.found((1, 2, 3), 1)
        self.found((2, 3, 4), 2)
        (copy,) = self.plan()
        self.assertEqual((copy.urgency, copy.chunk.index), (Need.BALANCE, 1))
        self.planner.balance = None
        self.planner.result(copy.job, True, 0.0)
        self.found((1, 2, 3), 3)
        self.assertEqual(self.plan(1.0), [])


class PaceTests(MoveCase):
    def test_rate(self) -> None:
        """Moves keep the rate: a chunk more than the second's share is waited for (S13)."""
        self.planner = self.make(RateLimit(node_rate=MIB // 2))
        for index in range(40):
            self.found((1, 2), index)
        began = 0
        for tick in range(200):
            for copy in self.plan(tick / 10):
                began += 1
                self.planner.result(copy.job, True, tick / 10)
        self.assertLessEqual(began, 2 + 20 * 2 // 2)
        self.assertGreaterEqual(began, 12)

    def test_whole_cluster(self) -> None:
        """The limit of all together holds whatever the nodes may."""
        pace = RateLimit(cluster_rate=MIB)
        pace.began(1, 2, 2 * MIB, 0.0)
        self.assertEqual([pace.is_open(now) for now in (0.0, 0.9, 1.1)], [False, False, True])

    def test_what_clients_leave(self) -> None:
        """Moves get what clients leave of a node's rate, all of it where they are idle, and never less than a share."""
        pace = RateLimit(node_rate=8 * MIB)
        told = [pace.rate_of(client_rate) // MIB for client_rate in (0, MIB, 2 * MIB, 7 * MIB, 100 * MIB)]
        self.assertEqual(told, [8, 7, 6, 8 // MIN_SHARE_DIVISOR, 8 // MIN_SHARE_DIVISOR])
        self.assertEqual(RateLimit().rate_of(5), 0)

    def test_clients_first(self) -> None:
        """Where clients want the node it moves at a fraction, and with fewer streams (S23)."""
        pace = RateLimit(node_rate=MIB)
        pace.began(1, 2, MIB * 3 // 2, 0.0)
        self.assertEqual(pace.wait(1, 0, 0.6), 0)
        pace.began(1, 2, MIB, 0.6)
        self.assertGreater(pace.wait(1, MIB, 1.0 + 1 / MIN_SHARE_DIVISOR), 0)
        self.assertEqual(self.streams_of_clients(2), 1)

    def test_last_copy_first(self) -> None:
        """Clients come second while a chunk has one live copy only: each node moves with all its streams, and at all of
        its rate (S13)."""
        self.assertEqual(self.streams_of_clients(1), 2)
        streams = Streams(1, RateLimit(node_rate=MIB))
        node = evolve(view(1), clients=3, client_rate=MIB)
        streams.begin(Copy(1, 1, 2, ChunkCopies(1, 0, 1, MIB * 3 // 2, b"", (1,), 3), 1), 0.0)
        self.assertGreater(streams.wait(node, 0.6), 0)
        streams.changed.clear()
        streams.yield_to_clients(False, {1: node, 2: view(2)})
        self.assertEqual((streams.wait(node, 0.9), streams.changed), (0, {1}))

    def streams_of_clients(self, live: int) -> int:
        """How many moves begin at a node that clients use, where chunks have so many live copies."""
        for number in range(1, 7):
            self.planner.node(evolve(view(number), clients=3))
        for index in range(10):
            self.found((1, 2)[:live], index)
        busy: Counter[int] = Counter()
        for copy in self.plan():
            busy.update((copy.source, copy.target))
        return max(busy.values())
