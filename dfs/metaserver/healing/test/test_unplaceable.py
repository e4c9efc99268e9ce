"""What cannot be healed now stands in nobody's way, is told of, and is found again when something helps."""

import random

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.healing import scans as scanning
from dfs.metaserver.healing.pending import Copy
from dfs.metaserver.healing.planner import Planner
from dfs.metaserver.healing.test.test_planner import GIB, view
from dfs.metaserver.healing.test.test_scans import WINDOW, Table, chunk
from dfs.metaserver.healing.unplaceable import ROUND_SECONDS
from dfs.metaserver.placement.policy import NodeView, takes
from dfs.metaserver.tables.queries import Key
from dfs.protocol.messages import Healing
from dfs.protocol.values import NodeState
from dfs.test.marks import slow

STUCK = 300


class AsideCase(SynchronousTestCase):
    """Far more chunks than may be held in memory; nodes 1 and 2 are dead."""

    def setUp(self) -> None:
        self.patch(scanning, "PAGE", 4)
        self.table = Table()
        self.planner = Planner(random.Random(1).random, 1 << 32, max_backlog=WINDOW, max_to_read=WINDOW)

    def begin(self, full: tuple[int, ...] = ()) -> None:
        for number in range(1, 11):
            state = NodeState.DEAD if number in (1, 2) else NodeState.ALIVE
            self.planner.node(view(number, state, free=0 if number in full else 10 * GIB))

    def put(self, first: int, count: int, *nodes: int) -> None:
        """So many chunks on these nodes."""
        for index in range(first, first + count):
            self.table.chunks[1, index] = chunk(index, *nodes)

    def heal(self, begin: float = 0.0, steps: int = 1_000, pause: float = 0.05) -> list[int]:
        """Turn the wheel as the leader does; the indexes of the chunks that were copied, in their order.  A copy takes
        half a second, so the walks are far ahead of what is copied."""
        found: list[int] = []
        flying: list[tuple[float, Copy]] = []
        for step in range(steps):
            now = begin + step * pause
            while flying and flying[0][0] <= now:
                copy = flying.pop(0)[1]
                self.table.copied(copy)
                self.planner.result(copy.job, True, now, is_recorded=True)
            request = self.planner.request()
            if request is not None:
                self.planner.receive(self.table.answer(request), now)
            for copy in self.planner.plan(now):
                found.append(copy.chunk.index)
                flying.append((now + 0.5, copy))
        return found


class StandStillTests(AsideCase):
    def test_lost_ones_first(self) -> None:
        """S12, S13: behind more lost chunks than are held in memory every one that can be healed is healed, within
        the first walk over them and without the sweep."""
        self.put(0, STUCK, 1, 2)
        self.put(STUCK, 200, 1, 3, 4)
        self.begin()
        self.assertEqual(sorted(set(self.heal())), list(range(STUCK, STUCK + 200)))
        debt = self.planner.debt()
        self.assertEqual((debt.chunks, debt.lost, debt.unplaceable), (STUCK, STUCK, STUCK))

    def test_why(self) -> None:
        """Of each of them it can be told why it is not healed, also of those that are not held in memory."""
        self.put(0, STUCK, 1, 2)
        self.begin()
        self.heal()
        for key, each in self.table.chunks.items():
            found = self.planner.state_of(key, 50.0, each)
            self.assertEqual((found.healing, found.parts), (Healing.ASIDE, ("no copy is left on a working disk",)))

    def test_those_without_a_place_first(self) -> None:
        """S13: the same behind chunks that lie on all nodes with room; more urgent they may be, they are waited for by
        nobody."""
        self.put(0, STUCK, 1, 9, 10)
        self.put(STUCK, 200, 1, 3, 4)
        self.begin(full=(3, 4, 5, 6, 7, 8))
        self.assertEqual(sorted(set(self.heal())), list(range(STUCK, STUCK + 200)))
        self.assertEqual(self.planner.debt().unplaceable, STUCK)
        self.assertFalse(self.planner.is_short())

    @slow
    def test_rounds_end_and_pause(self) -> None:
        """S12, S13: what has no place is looked at again in rounds that come to their ends, and each is followed by a
        pause in proportion to how long it took."""
        self.put(0, STUCK, 1, 9, 10)
        self.begin(full=(3, 4, 5, 6, 7, 8))
        self.heal(steps=400)
        self.table.read = 0
        self.heal(begin=20.0, steps=20_000)
        rounds = self.table.read / STUCK
        self.assertGreater(rounds, 3)
        self.assertLess(rounds, 1_000 / ROUND_SECONDS)
        self.assertEqual(self.planner.debt().unplaceable, STUCK)


class ReturnTests(AsideCase):
    @slow
    def test_room_brings_back(self) -> None:
        """S14: once a node has room all are healed that had no place, without a nudge."""
        self.put(0, STUCK, 1, 9, 10)
        self.begin(full=(3, 4, 5, 6, 7, 8))
        self.assertEqual(self.heal(), [])
        self.planner.node(view(5))
        self.assertEqual(sorted(self.heal(begin=50.0, steps=2_000)), list(range(STUCK)))
        self.assertEqual((self.planner.debt().chunks, self.planner.work().unplaceable), (0, 0))

    def test_a_node_brings_back(self) -> None:
        """S01, S13: lost chunks, of which only some are held in memory, are healed when one of their nodes returns;
        those that still have none are counted on."""
        self.put(0, STUCK, 1, 2)
        self.put(STUCK, STUCK, 2)
        self.begin()
        self.assertEqual(self.heal(), [])
        self.planner.node(evolve(view(1), settled=False))
        found = self.heal(begin=50.0, steps=3_000)
        self.assertEqual(sorted(set(found)), list(range(STUCK)))
        debt = self.planner.debt()
        self.assertEqual((debt.chunks, debt.lost, debt.unplaceable), (STUCK, STUCK, STUCK))

    def test_the_last_that_died_returns(self) -> None:
        """S01: the same where it is the node whose walk counted them, and none of them is held in memory."""
        self.put(0, WINDOW, 1)
        self.begin()
        self.heal()
        self.put(WINDOW, STUCK, 1, 2)
        for state in (NodeState.ALIVE, NodeState.DEAD):
            self.planner.node(view(2, state))
        self.heal(begin=50.0)
        self.planner.node(evolve(view(2), settled=False))
        self.assertEqual(sorted(set(self.heal(begin=100.0, steps=3_000))), list(range(WINDOW, WINDOW + STUCK)))

    def test_nobody_walks_for_the_lost(self) -> None:
        """S13: lost chunks that are not held are read no more until a node returns."""
        self.put(0, STUCK, 1, 2)
        self.begin()
        self.heal()
        self.table.read = 0
        self.heal(begin=50.0, steps=5_000)
        self.assertLess(self.table.read, 6 * WINDOW)


class SlowSourceTests(AsideCase):
    def test_it_holds_up_nobody(self) -> None:
        """S13: behind far more single copies on a slow node than are held in memory, what idle nodes hold is healed
        meanwhile; and all of them are healed in the end."""
        self.put(0, STUCK, 1, 3)
        self.put(STUCK, 100, 1, 4, 5)
        self.begin()
        for _ in range(2):
            self.planner._streams.busy[3] = self.planner._streams.busy.get(3, 0) + 1
        self.planner._streams.changed.add(3)
        self.assertEqual(sorted(self.heal(steps=2_000)), list(range(STUCK, STUCK + 100)))
        debt = self.planner.debt()
        self.assertEqual((debt.chunks, debt.single, debt.unplaceable), (STUCK, STUCK, 0))
        self.planner._streams.busy[3] = 0
        self.planner._streams.changed.add(3)
        healed = self.heal(begin=100.0, steps=20_000)
        self.assertEqual(sorted(set(healed)), list(range(STUCK)))
        self.assertEqual(self.planner.debt().chunks, 0)

    def test_it_dies(self) -> None:
        """S01: single copies that were not held in memory when their node died are counted as lost, each once."""
        self.put(0, STUCK, 1, 3)
        self.begin()
        self.planner._streams.busy[3] = 2
        self.planner._streams.changed.add(3)
        self.heal()
        self.planner.node(view(3, NodeState.DEAD))
        self.heal(begin=50.0)
        debt = self.planner.debt()
        self.assertEqual((debt.chunks, debt.lost, debt.unplaceable), (STUCK, STUCK, STUCK))


class AnyTests(AsideCase):
    """Nodes die, return, fill up and get room in any order, with little memory."""

    def look(self, states: dict[int, NodeView]) -> tuple[list[Key], int]:
        """Chunks that could be given a copy now; and how many are lost."""
        could, lost = list[Key](), 0
        for key, each in self.table.chunks.items():
            live = sum(states[node].state is NodeState.ALIVE for node in each.nodes)
            has_place = any(node not in each.nodes and takes(one) for node, one in states.items())
            lost += not live
            if live < each.wanted and live and has_place:
                could.append(key)
        return could, lost

    @slow
    def test_all_that_can_be_healed(self) -> None:
        """S12, S13, S14: whatever happened, some minutes later each chunk has its copies that can have them, and those
        without any are counted as lost, each once."""
        for seed in (1, 2, 3, 1010):  # the last one looks again at a chunk that was counted as lost
            chance = random.Random(seed)
            self.setUp()
            states = {number: view(number) for number in range(1, 11)}
            for index in range(150):
                self.put(index, 1, *chance.sample(range(1, 11), chance.choice((1, 2, 3, 3))))
            self.planner.start(tuple(states.values()))
            now = 0.0
            for _ in range(6):
                for number in chance.sample(range(1, 11), chance.randrange(1, 6)):
                    is_dead, is_full = chance.random() < 0.5, chance.random() < 0.6
                    state = NodeState.DEAD if is_dead else NodeState.ALIVE
                    states[number] = evolve(view(number, state, free=0 if is_full else GIB), settled=False)
                    self.planner.node(states[number])
                    self.heal(begin=now, steps=chance.choice((0, 3, 50)))
                    now += 5.0
                self.heal(begin=now, steps=1_500, pause=0.2)
                now += 300.0
                could, lost = self.look(states)
                self.assertEqual((seed, could), (seed, []))
                self.assertEqual((seed, self.planner.debt().lost), (seed, lost))
