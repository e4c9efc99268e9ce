"""Placement: strict where it must be, spread where it can be."""

import random
from collections import Counter
from collections.abc import Callable, Collection, Iterable

from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.placement.policy import NodePool, NodeView, has_free_space
from dfs.protocol.values import MAX_CHUNK_SIZE, NodeState
from dfs.test.marks import slow
from dfs.test.properties import given, settings

GIB = 1 << 30


def view(
    number: int, rack: str = "", state: NodeState = NodeState.ALIVE, free: int = 50 * GIB, streams: int = 0
) -> NodeView:
    return NodeView(number, rack, state, 100 * GIB, free, streams)


def place(
    nodes: Iterable[NodeView],
    count: int,
    exclude: Collection[int],
    draw: Callable[[], float],
    racks: Collection[str] = (),
    need: int = MAX_CHUNK_SIZE,
) -> tuple[int, ...]:
    """One choice among the nodes that have room for ``need`` bytes."""
    return NodePool(node for node in nodes if has_free_space(node, need)).draw(count, exclude, draw, racks)


views = st.builds(
    view,
    st.integers(1, 8),
    st.sampled_from(["", "r1", "r2", "r3"]),
    st.sampled_from(list(NodeState)),
    st.sampled_from([0, 0, GIB, 50 * GIB]),
    st.integers(0, 3),
)


clusters = st.lists(views, unique_by=lambda view: view.number)


class PlacementTests(SynchronousTestCase):
    """One choice."""

    @slow
    def test_rules(self) -> None:
        """Never two on one node, never an excluded, full, dead or retired one; as many as there is room for; a rack
        twice only when every placeable one is used (S20)."""

        @settings(max_examples=300)
        @given(
            st.lists(views, unique_by=lambda v: v.number), st.integers(0, 5), st.sets(st.integers(1, 8)), st.integers()
        )
        def holds(nodes: list[NodeView], count: int, exclude: set[int], seed: int) -> None:
            chosen = place(nodes, count, exclude, random.Random(seed).random, need=1)
            by_number = {node.number: node for node in nodes}
            room = [
                node
                for node in nodes
                if node.number not in exclude and node.free > 0 and node.state in (NodeState.ALIVE, NodeState.SUSPECT)
            ]
            self.assertEqual(len(set(chosen)), len(chosen))
            self.assertEqual(len(chosen), min(count, len(room)))
            self.assertLessEqual(set(chosen), {node.number for node in room})
            alive = [node for node in room if node.state is NodeState.ALIVE]
            picked = [by_number[number] for number in chosen]
            self.assertGreaterEqual(sum(node in alive for node in picked), min(count, len(alive)))
            if len(alive) >= count:
                racks = {node.rack for node in alive}
                self.assertEqual(len({node.rack for node in picked}), min(count, len(racks)))

        holds()

    def test_same_draws_same_nodes(self) -> None:
        """S20: the same draws place alike on every machine."""
        nodes = [view(n, f"r{n % 3}", free=n * 10 * GIB, streams=n % 2) for n in range(1, 8)]
        deep = [view(n, f"dc{n % 2}/r{n % 5}", free=n * 10 * GIB) for n in range(1, 9)]
        draw = random.Random(20).random
        self.assertEqual([place(nodes, 3, (), draw) for _ in range(6)], VECTORS)
        self.assertEqual([place(nodes, 2, (7,), draw, racks=("r0", "r1")) for _ in range(2)], RACK_VECTORS)
        self.assertEqual([place(deep, 4, (), draw) for _ in range(6)], DEEP_VECTORS)
        there = ("dc1/r1", "dc1/r3", "dc0/r2")
        self.assertEqual([place(deep, 2, (3,), draw, racks=there) for _ in range(3)], DEEP_RACK_VECTORS)

    def test_never_the_same_three(self) -> None:
        """Over many chunks every node serves, as primary too, and no set of three dominates."""
        nodes = [view(number) for number in range(1, 7)]
        draw = random.Random(3).random
        placed = [place(nodes, 3, (), draw) for _ in range(2000)]
        sets = Counter(frozenset(each) for each in placed)
        self.assertEqual(len(sets), 20)
        self.assertLess(max(sets.values()), 2 * 2000 / 20)
        primaries = Counter(each[0] for each in placed)
        self.assertGreater(min(primaries.values()), 2000 / 6 / 2)

    def test_weight(self) -> None:
        """Emptier and less busy nodes are drawn more often, in proportion."""
        nodes = [view(1, free=80 * GIB), view(2, free=20 * GIB), view(3, free=80 * GIB, streams=3)]
        draw = random.Random(4).random
        first = Counter(place(nodes, 1, (), draw)[0] for _ in range(3000))
        self.assertGreater(first[1], 2.5 * first[2])
        self.assertGreater(first[1], 2.5 * first[3])
        self.assertEqual(view(1, free=0).weight, 1)

    def test_suspect_only_if_needed(self) -> None:
        """A suspect node is taken only when the alive ones do not suffice."""
        nodes = [view(1), view(2), view(3, state=NodeState.SUSPECT)]
        draw = random.Random(5).random
        self.assertEqual({frozenset(place(nodes, 2, (), draw)) for _ in range(50)}, {frozenset((1, 2))})
        self.assertEqual(set(place(nodes, 3, (), draw)), {1, 2, 3})


VECTORS = [(5, 4, 6), (5, 6, 7), (5, 7, 6), (6, 7, 5), (6, 7, 5), (4, 6, 5)]
RACK_VECTORS = [(5, 6), (5, 6)]
DEEP_VECTORS = [(7, 8, 6, 5), (6, 5, 8, 7), (8, 7, 6, 5), (6, 7, 5, 8), (8, 5, 7, 6), (6, 7, 4, 5)]
DEEP_RACK_VECTORS = [(6, 5), (8, 5), (6, 7)]


class SlowNodeTests(SynchronousTestCase):
    """Node 0 is behind a slow link."""

    def drawn(self, racks):
        nodes = [NodeView(n, rack, NodeState.ALIVE, 1 << 40, 1 << 39, 0, is_slow=not n) for n, rack in enumerate(racks)]
        return {0 in NodePool(nodes).draw(3, (), lambda draw=draw: draw) for draw in (0.0, 0.5, 0.99)}

    def test_passed_over(self):
        """It gets nothing while others suffice."""
        self.assertEqual(self.drawn("aabb"), {False})
        self.assertEqual(self.drawn("aaa"), {True})

    def test_racks_count_more(self):
        """It gets its replica where no other node is in its rack (S20)."""
        self.assertEqual(self.drawn("abbb"), {True})
