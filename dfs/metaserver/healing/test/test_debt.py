"""Operators are told what lacks copies, how it goes and what holds it up; nothing is promised that is not known."""

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.background import housekeeping
from dfs.metaserver.healing.broken_links import AVOID_SECONDS, FORGET_SECONDS, MAX_LINKS, BrokenLinks
from dfs.metaserver.healing.debt import (
    MIN_SAMPLE_SECONDS,
    RATE_WINDOW,
    Debt,
    Meter,
    Work,
    allowed,
    limit_of,
    redundancy,
    seconds_left,
)
from dfs.metaserver.healing.rate_limit import RateLimit
from dfs.metaserver.leader.activity import REBALANCED
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.test.cluster import Chunk, Cluster
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, Disconnected, FileNotFound
from dfs.protocol.values import NodeState
from dfs.test.marks import slow

MIB = 1 << 20
SHORT = Debt(chunks=10, bytes=40 * MIB, single=1, lost=0, unplaceable=0, scanning=False)
BUSY = Work(backlog=5, copying=5, retrying=0, unplaceable=0, unplaceable_bytes=0, reason="")


def view(number: int, client_rate: int = 0, state: NodeState = NodeState.ALIVE) -> NodeView:
    return NodeView(number, "", state, 1, 1, 0, clients=bool(client_rate), client_rate=client_rate)


class MeterTests(SynchronousTestCase):
    def test_rate(self) -> None:
        """The rate is that of the last seconds; what it was when last at work is remembered."""
        meter = Meter()
        self.assertEqual((meter.rate(0.0), meter.usual), (0, 0))
        for second in range(20):
            meter.add(MIB, float(second))
        self.assertAlmostEqual(meter.rate(19.0), MIB, delta=MIB // 5)
        self.assertEqual(meter.rate(19.0 + RATE_WINDOW + 1), 0)
        self.assertAlmostEqual(meter.usual, MIB, delta=MIB // 5)

    def test_a_moment_is_no_measurement(self) -> None:
        """What was at work for a moment only has no usual rate."""
        meter = Meter()
        meter.add(MIB, 0.0)
        meter.add(MIB, MIN_SAMPLE_SECONDS / 2)
        self.assertEqual(meter.usual, 0)


class WordsTests(SynchronousTestCase):
    """What limits, and how long it takes."""

    def limit(self, rate: int, pace: RateLimit, *views: NodeView, work: Work = BUSY, debt: Debt = SHORT) -> str:
        return limit_of(debt, work, rate, allowed(pace, views))

    def test_what_limits(self) -> None:
        """The setting that binds is named, and clients where something is left to them."""
        pace, nodes = RateLimit(node_rate=100 * MIB), [view(number) for number in range(4)]
        self.assertEqual(self.limit(190 * MIB, pace, *nodes), "DFS_NODE_MOVE_RATE")
        self.assertIn("DFS_REPAIR_STREAMS", self.limit(20 * MIB, pace, *nodes))
        self.assertEqual(self.limit(9 * MIB, RateLimit(100 * MIB, 10 * MIB), *nodes), "DFS_MOVE_RATE")
        busy = [view(number, 80 * MIB) for number in range(4)]
        self.assertIn("clients use", self.limit(99 * MIB, pace, *busy))
        aside = Work(0, 0, 0, 10, 40 * MIB, "no node has room")
        self.assertEqual(self.limit(0, pace, *nodes, work=aside), "no node has room")
        self.assertIn("failed", self.limit(0, pace, *nodes, work=Work(0, 0, 3, 0, 0, "")))

    def test_the_dead_move_nothing(self) -> None:
        """What the limits allow counts nodes that are alive, each move at two of them."""
        views = [view(1), view(2), view(3, state=NodeState.DEAD)]
        self.assertEqual(allowed(RateLimit(node_rate=10), views).rate, 10)

    def test_time_to_go(self) -> None:
        """How long it takes is told only where it is known: nothing while chunks are still counted, nothing where
        nothing moves or has a place."""
        self.assertEqual(seconds_left(SHORT, BUSY, 4 * MIB), 10.0)
        counting = Debt(10, 40 * MIB, 1, 0, 0, True)
        self.assertIsNone(seconds_left(counting, BUSY, 4 * MIB))
        self.assertIsNone(seconds_left(SHORT, BUSY, 0))
        self.assertIsNone(seconds_left(SHORT, Work(0, 0, 0, 10, 40 * MIB, "x"), 4 * MIB))
        self.assertEqual(seconds_left(SHORT, Work(5, 0, 0, 5, 20 * MIB, "x"), 4 * MIB), 5.0)
        self.assertIsNone(redundancy(counting, BUSY, 1, 1, allowed(RateLimit(), []), ()).left_ms)


class BrokenLinkTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.links = BrokenLinks()

    def fail_twice(self, source: int, target: int, now: float = 0.0) -> None:
        for _ in range(2):
            self.links.failed(source, target, now, is_unreachable=True)

    def test_reported(self) -> None:
        """S22: a pair is reported after several failures in a row for want of a connection; after a success, a death or
        a long time it is not."""
        heard = {1: 9.0, 2: 9.0, 3: 9.0, 4: 9.0}.__getitem__
        self.links.failed(1, 2, 0.0, is_unreachable=True)
        self.links.failed(1, 2, 0.0)
        self.assertEqual(self.links.reported(0.0, heard), [])
        self.fail_twice(1, 2)
        self.fail_twice(3, 4)
        self.assertEqual(self.links.reported(0.0, heard), [(1, 2), (3, 4)])
        self.links.succeeded(1, 2)
        self.assertEqual(self.links.reported(0.0, heard), [(3, 4)])
        self.assertEqual(self.links.reported(FORGET_SECONDS, heard), [])
        self.links.forget(4)
        self.assertEqual(self.links.reported(0.0, heard), [])

    def test_a_silent_node_is_in_no_pair(self) -> None:
        """S22: that nobody reaches a server that was killed says nothing about the network between them."""
        self.fail_twice(1, 2, 10.0)
        heard = {1: 14.0, 2: 9.0}
        self.assertEqual(self.links.reported(15.0, heard.__getitem__), [])
        heard[2] = 11.0
        self.assertEqual(self.links.reported(15.0, heard.__getitem__), [(1, 2)])

    def test_avoided_for_a_while(self) -> None:
        """S22: after any failure other pairs are tried first, and other sources where one fails with several
        targets."""
        self.links.failed(1, 2, 0.0)
        self.assertEqual(self.links.distrust(1, 2, 1.0), (True, False))
        self.links.failed(1, 3, 1.0)
        self.assertEqual(self.links.distrust(1, 2, 1.0), (True, True))
        self.assertEqual(self.links.distrust(1, 4, 1.0), (False, True))
        self.assertEqual(self.links.distrust(1, 2, AVOID_SECONDS), (False, False))

    def test_bounded(self) -> None:
        """So many pairs are remembered and no more; old ones make way for new ones."""
        for target in range(2 * MAX_LINKS):
            self.links.failed(1, target, 0.0)
        self.assertFalse(self.links.distrust(1, MAX_LINKS, 1.0)[0])
        self.links.failed(2, 1, FORGET_SECONDS)
        self.assertEqual(self.links.distrust(2, 1, FORGET_SECONDS), (True, False))
        self.assertEqual(self.links.distrust(1, 2, FORGET_SECONDS), (False, False))


class ClusterTests(SynchronousTestCase):
    """A leader tells."""

    def cluster(self, chunks: int) -> Cluster:
        cluster = Cluster()
        cluster.start(chunks)
        self.addCleanup(cluster.stop)
        return cluster

    def events(self, cluster: Cluster) -> list[tuple[m.EventKind, int, str]]:
        page = cluster.done(m.ListEvents(0, 1000), m.EventPage)
        return [(event.kind, event.count, event.detail) for event in page.events]

    @slow
    def test_set_aside_is_told_once(self) -> None:
        """S13: what has no place is in the log of events with its reason, once, however often it is tried again."""
        cluster = self.cluster(3)
        cluster.store("a")
        cluster.chunks[0].silent = True
        cluster.world.run(12.0)
        found = cluster.done(m.GetRedundancy(), m.Redundancy)
        self.assertEqual((found.chunks, found.aside, found.left_ms), (1, 1, None))
        self.assertEqual(found.limit, "too few disks: 3 copies need 3 working disks")
        self.assertIs(found.obstacle, m.RepairObstacle.TOO_FEW_DISKS)
        cluster.world.run(150.0)
        told = [each for each in self.events(cluster) if each[0] is m.EventKind.SET_ASIDE]
        self.assertEqual(told, [(m.EventKind.SET_ASIDE, 1, found.limit)])

    def test_a_drain_without_place(self) -> None:
        """S18: a drain that stands still for want of a place raises an alarm, until it is given one."""
        cluster = self.cluster(3)
        cluster.store("a")
        drain = cluster.done(m.ChangeNode("chunk-1", m.NodeChange.DRAIN, 0, False), m.NodeAnswer)
        assert drain.node is not None
        self.assertIn("cannot finish: some chunks need 3 disks, but there are only 2 other", drain.sentences[-1])
        self.assertEqual(drain.node.left_chunks, 1, "not counted yet is not none")
        cluster.world.run(10.0)
        (alarm,) = cluster.status(cluster.leader()).alarms
        self.assertIn("chunk-1 is stuck", alarm)
        removal = m.ChangeNode("chunk-1", m.NodeChange.REMOVE, 0, False)
        refused = self.assertRaises(BadRequest, cluster.done, removal, m.NodeAnswer)
        self.assertEqual(refused.message, "chunk-1 is still being drained (chunks left: 1)")
        cluster.done(m.ChangeNode("chunk-1", m.NodeChange.UNDRAIN, 0, False), m.NodeAnswer)
        cluster.world.run(5.0)
        self.assertEqual(cluster.status(cluster.leader()).alarms, ())
        change = m.ChangeNode("nobody", m.NodeChange.DRAIN, 0, False)
        error = self.assertRaises(FileNotFound, cluster.done, change, m.NodeAnswer)
        self.assertEqual((error.exit_code, error.message), (3, "there is no chunk server 'nobody'"))

    @slow
    def test_an_empty_folder(self) -> None:
        """S19: a chunk server that comes back with an empty folder is taken in, and an alarm says that the disk of its
        former one may not be mounted, until that is back or removed."""
        cluster = self.cluster(3)
        cluster.store("a")
        mounted = cluster.chunks[0]
        mounted.stop()
        empty = Chunk(cluster, 4)
        empty.name = mounted.name
        empty.start()
        cluster.world.run(5.0)
        self.assertEqual(cluster.status(cluster.leader()).alarms, ())
        cluster.world.run(15.0)
        (alarm,) = cluster.status(cluster.leader()).alarms
        self.assertIn("chunk-1 was started with another folder (chunks in the old one: 1)", alarm)
        former = f"chunk-1/{mounted.node}"
        self.assertEqual([each.subject for each in cluster.status(cluster.leader()).typed_alarms], [former])
        cluster.done(m.ChangeNode(former, m.NodeChange.REMOVE, 0, False), m.NodeAnswer)
        cluster.world.run(20.0)
        self.assertEqual(cluster.status(cluster.leader()).alarms, ())

    def test_who_stays_is_asked_what_it_holds(self) -> None:
        """S15, S18: where a removal is taken back, replicas that it had struck off count again at once, and an order to
        delete reaches them."""
        cluster = self.cluster(1)
        (chunk,) = cluster.chunks
        cluster.world.run(2.0)
        told = len(chunk.taken)
        for change in (m.NodeChange.DRAIN, m.NodeChange.UNDRAIN):
            cluster.world.run(2.0)
            self.assertEqual(len(chunk.taken), told)
            cluster.done(m.ChangeNode("chunk-1", change, 0, False), m.NodeAnswer)
        cluster.world.run(2.0)
        self.assertEqual(len(chunk.taken), told + 1)

    def test_two_folders_of_one_name(self) -> None:
        """S19: where a server came back with an empty folder its name means the living one; the other is named by its
        number, and nothing is removed that may not be meant."""
        cluster = self.cluster(2)
        former = cluster.chunks[0]
        former.silent = True
        cluster.world.run(8.0)
        new = Chunk(cluster, 9)
        new.name = former.name
        new.start()
        cluster.world.run(2.0)

        def change(name: str, change: m.NodeChange) -> int:
            return cluster.done(m.ChangeNode(name, change, 0, False), m.NodeAnswer).node.node

        error = self.assertRaises(BadRequest, change, "chunk-1", m.NodeChange.REMOVE)
        self.assertIn(f"chunk-1/{former.node} is dead, chunk-1/{new.node} is alive", error.message)
        self.assertEqual(change("chunk-1", m.NodeChange.DRAIN), new.node)
        self.assertEqual(change(f"chunk-1/{former.node}", m.NodeChange.REMOVE), former.node)

    @slow
    def test_a_pair_is_named(self) -> None:
        """S22: nodes that do not reach one another are named in an alarm while both reach us."""
        cluster = self.cluster(4)
        for number in range(4):
            cluster.store(f"f{number}")
        for chunk in cluster.chunks:
            chunk.code = Disconnected.code
        cluster.chunks[0].silent = True
        cluster.world.run(60.0)
        alarms = cluster.status(cluster.leader()).alarms
        self.assertTrue(any("cannot reach" in alarm for alarm in alarms), alarms)

    @slow
    def test_a_mended_pair_is_not_named(self) -> None:
        """S22: the alarm stays while probes fail, and ends soon after the link is back, although nothing is copied."""
        cluster = self.cluster(4)
        files = [cluster.store(f"f{number}") for number in range(4)]
        for chunk in cluster.chunks:
            chunk.code = Disconnected.code
        cluster.chunks[0].silent = True
        cluster.world.run(60.0)
        for file in files:
            cluster.done(m.DeleteFile(cluster.operation(), file.name, None), m.FileInfo)
        cluster.chunks[0].silent = False
        cluster.world.run(60.0)
        self.assertIn("cannot reach", str(cluster.status(cluster.leader()).alarms))
        for chunk in cluster.chunks:
            chunk.code = 0
        cluster.world.run(15.0)
        self.assertNotIn("cannot reach", str(cluster.status(cluster.leader()).alarms))

    def test_what_was_evened_outlives_the_leader(self) -> None:
        """What rebalancing moved is told from the log of events, whoever leads, and begins anew when it is started."""
        cluster = self.cluster(3)

        async def told(count: int) -> None:
            term = cluster.leader().term
            assert term is not None
            for _ in range(count):
                term.activity.add(m.EventKind.COPIED, 1, MIB, REBALANCED)
            await housekeeping.record_events(term)

        def rebalance(action: m.RebalanceAction) -> tuple[int, int]:
            found = cluster.done(m.Rebalance(action, 100, False), m.Rebalanced)
            return found.chunks, found.bytes

        self.assertEqual(rebalance(m.RebalanceAction.START), (0, 0))
        cluster.world.run_until(Deferred.fromCoroutine(told(3)))
        self.assertEqual(rebalance(m.RebalanceAction.LOOK), (3, 3 * MIB))
        former = cluster.leader()
        former.host.kill()
        cluster.leader((former,))
        self.assertEqual(rebalance(m.RebalanceAction.PAUSE), (3, 3 * MIB))
        cluster.world.run(2.0)
        self.assertIn("paused", cluster.done(m.GetRedundancy(), m.Redundancy).paused[0])
        rebalance(m.RebalanceAction.STOP)
        self.assertEqual(rebalance(m.RebalanceAction.START), (0, 0))
        former.restart()
