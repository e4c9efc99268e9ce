"""Healing never stands still behind drains, slow nodes, lost chunks or lost events, and its debt is what it is."""

import random
from types import SimpleNamespace
from typing import Any, cast

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply.commands import DrainNode, NodeDrained
from dfs.metaserver.background import repair
from dfs.metaserver.healing import planner
from dfs.metaserver.healing.drains import RESCAN_INTERVAL, Drains
from dfs.metaserver.healing.pending import Copy
from dfs.metaserver.healing.planner import Planner
from dfs.metaserver.healing.scans import SWEEP
from dfs.metaserver.healing.test.test_planner import view
from dfs.metaserver.healing.test.test_scans import Table, chunk
from dfs.metaserver.healing.test.test_unplaceable import AsideCase
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables.queries import ChunkCopies
from dfs.metaserver.test.bench import Bench
from dfs.protocol.values import NodeState
from dfs.test.marks import slow

MANY = 60  # chunks: several times as many as are held in memory


class SweptTable(Table):
    """The sweep meets every chunk, as it does in the tables."""

    def _meets(self, scan: int, each: ChunkCopies) -> bool:
        return scan == SWEEP or super()._meets(scan, each)


class StallCase(AsideCase):
    def setUp(self) -> None:
        super().setUp()
        self.table = SweptTable()

    def first(self) -> Copy:
        """The first copy that is planned."""
        for _ in range(100):
            request = self.planner.request()
            if request is not None:
                self.planner.receive(self.table.answer(request), 0.0)
            if copies := self.planner.plan(0.0):
                return copies[0]
        self.fail("nothing is planned")


class DrainTests(StallCase):
    """Nodes 3, 4 and 5 leave, and hold more or less."""

    def leave(self, state: NodeState) -> None:
        for index, number in enumerate((3,) * 160 + (4,) * 130 + (5,) * 100):
            self.put(index, 1, number, 7, 8)
        for number in (3, 4, 5):
            self.planner.node(view(number, state, free=0))

    @slow
    def test_single_copies_behind_drains(self) -> None:
        """S13, S14, S18: single copies that had no place are healed soon after a node joins, while drains that wait for
        the same room are walked over again and again."""
        self.begin(full=tuple(range(3, 11)))
        self.planner.node(view(1, free=0))
        self.planner.node(view(12, free=0))
        behind = set(range(1_000, 1_000 + MANY))
        for index in behind:
            self.table.chunks[1, index] = chunk(index, 1, 12, wanted=2)
        self.leave(NodeState.DRAINING)
        self.heal(steps=800, pause=0.25)
        self.planner.node(view(1, NodeState.DEAD))
        self.heal(begin=200.0, steps=1_600, pause=0.25)
        self.planner.node(view(11))
        healed = self.heal(begin=600.0, steps=240, pause=0.25)
        self.assertEqual(behind - set(healed), set())

    def test_lost_events_behind_drained_nodes(self) -> None:
        """S12, S18: nodes that are drained and not removed yet are walked over no more, so that a scan for events that
        were lost begins."""
        self.begin()
        self.leave(NodeState.DRAINED)
        self.heal(steps=400, pause=0.25)
        self.put(1_000, MANY, 6, 7)
        for index in range(1_000, 1_000 + MANY):
            self.planner.short(1, index)
        healed = self.heal(begin=100.0, steps=400, pause=0.25)
        self.assertEqual(sorted(set(healed)), list(range(1_000, 1_000 + MANY)))

    def test_a_drain_not_walked_yet(self) -> None:
        """S18: a drain whose first walk is still to come holds up no other, however long the process runs."""
        now, drains = 1e6, Drains()
        drains.begin(3)
        drains.scanned(3, 10, True, (5,), True, now)
        drains.begin(4)
        self.assertEqual(drains.due(now + RESCAN_INTERVAL, False), [3, 4])


class SourceTests(StallCase):
    def test_two_slow_nodes(self) -> None:
        """S13: behind more chunks than are held in memory of which every source is busy or away, those that idle nodes
        have are healed; and all of them once those nodes are free."""
        self.put(0, MANY, 1, 3, 4)
        self.put(MANY, MANY, 1, 5, 6)
        self.begin()
        self.occupy(2)
        self.assertEqual(sorted(self.heal()), list(range(MANY, 2 * MANY)))
        self.occupy(0)
        self.assertEqual(sorted(self.heal(begin=50.0, steps=4_000)), list(range(MANY)))
        self.assertEqual(self.planner.debt().chunks, 0)

    def occupy(self, streams: int) -> None:
        for number in (3, 4):
            self.planner._streams.busy[number] = streams
            self.planner._streams.changed.add(number)

    def test_last_copy_on_a_node_that_leaves(self) -> None:
        """S12, S18: a retired replica that is the last one is served again, whether its node leaves or not."""
        for state in (NodeState.ALIVE, NodeState.DRAINING, NodeState.MAINTENANCE):
            self.setUp()
            self.table.chunks[1, 0] = evolve(chunk(0, 1, 2), retired=(3,))
            self.begin()
            self.planner.node(view(3, state))
            copy = self.first()
            self.assertEqual((copy.is_restore, copy.source), (True, 3))


class DebtTests(StallCase):
    def test_lost_ones_once(self) -> None:
        """S13: lost chunks are each counted once after the sweep met them again, and no more once their files end."""
        self.patch(planner, "RECOUNT_SECONDS", 60.0)
        self.put(0, MANY, 1, 2)
        self.begin()
        self.heal()
        self.assertEqual(self.planner.debt().lost, MANY)
        for index in range(0, MANY, 4):
            del self.table.chunks[1, index]
        self.planner.sweeps.after[SWEEP] = b""
        self.heal(begin=50.0, steps=1_000, pause=0.5)
        self.assertEqual(self.planner.debt().lost, len(self.table.chunks))

    def test_after_a_failure(self) -> None:
        """S12, S13: a single copy that waits after a failure is counted all the while."""
        self.put(0, 1, 1, 3)
        self.begin()
        copy = self.first()
        self.planner.result(copy.job, False, 0.0)
        debt = self.planner.debt()
        self.assertEqual((debt.chunks, debt.single), (1, 1))


class LateWordTests(SynchronousTestCase):
    """The tables are ahead of what the planner was told of the nodes."""

    def test_a_second_drain(self) -> None:
        """S18: a drain that looked finished before word came of the next one is not."""
        bench = Bench()
        bench.nodes(5)
        bench.store_file("a", 3, (1, 2, 3, 4))  # one copy more than wanted: whole without node 1
        bench.do(DrainNode(1))
        told = bench.index
        leader = self.leader(bench, told)
        for number in range(1, 6):
            leader.repair_planner.node(view(number, NodeState.DRAINING if number == 1 else NodeState.ALIVE))
        bench.do(DrainNode(2))
        while leader.repair_planner.request() is not None:
            self.successResultOf(Deferred.fromCoroutine(repair.round(leader)))
        self.assertEqual(leader.repair_planner.drains.clean(), [(1, told)])
        self.assertEqual(bench.do(NodeDrained(1, told)).count, 0)

    def leader(self, bench: Bench, told: int) -> Leader:
        """Over the bench's tables; it heard of what happened up to ``told``."""

        async def read_stale(question: Any, *arguments: Any) -> Any:
            return question(bench.machine.store, *arguments)

        services = SimpleNamespace(
            roster=SimpleNamespace(numbers=lambda: range(1, 6)),
            database=SimpleNamespace(read_stale=read_stale),
            seconds=lambda: 0.0,
        )
        leader = SimpleNamespace(
            services=services,
            active=True,
            repair_planner=Planner(random.Random(1).random, 1 << 32),
            has_inventories=lambda: True,
            liveness=SimpleNamespace(heard_last=lambda number: 0.0),
            followed=told,
        )
        return cast(Leader, leader)
