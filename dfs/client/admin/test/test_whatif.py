"""whatif: the losses of a loss is what a walk over every chunk by hand gives."""

from collections import Counter
from itertools import combinations

from attrs import evolve
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.admin.survey import Part
from dfs.client.admin.whatif import AllLosses, Losses, WhatIf
from dfs.protocol.messages import BACKUP_NAME, FileInfo, SurveyedChunk, SurveyedNode
from dfs.protocol.values import FileId, Generation, NodeState
from dfs.test.marks import slow
from dfs.test.properties import given, settings

NODES = 5
DEAD = 5  # the number of the node that is dead already

holders = st.frozensets(st.integers(1, NODES), max_size=4)
files = st.lists(st.lists(holders, min_size=1, max_size=4), max_size=6)


def nodes() -> dict[int, SurveyedNode]:
    return {
        number: SurveyedNode(
            number, f"n{number}", "a:1", NodeState.DEAD if number == DEAD else NodeState.ALIVE, f"r{number % 2}"
        )
        for number in range(1, NODES + 1)
    }


def parts(layout: list[list[frozenset[int]]], replication: int = 3) -> list[Part]:
    """Each chunk as a part of its own, 10 bytes long."""
    found = []
    for number, chunks in enumerate(layout, 1):
        info = FileInfo(f"f{number}", FileId(number), 10 * len(chunks), bytes(32), replication, 10, len(chunks), 0)
        for index, where in enumerate(chunks):
            chunk = SurveyedChunk(index, Generation(1), 10, bytes(32), tuple(sorted(where)))
            found.append(Part(info, (chunk,), nodes(), last=index + 1 == len(chunks)))
    return found


def losses(
    layout: list[list[frozenset[int]]], lost: frozenset[int], drains: bool = False, places: int = NODES
) -> Losses:
    fold = WhatIf(lambda node: node.number in lost, places, drains)
    for part in parts(layout):
        fold.take(part)
    return fold.losses


class WhatIfTests(SynchronousTestCase):
    """One question."""

    def test_one_file(self) -> None:
        """Two of three holders lost: one copy is left, and two are to be made."""
        found = losses([[frozenset((1, 2, 3))]], frozenset((1, 2)))
        self.assertEqual((found.files_single, found.chunks_single, found.to_copy), (1, 1, 20))
        self.assertEqual((found.files_lost, found.names), (0, []))

    def test_lost(self) -> None:
        """All readable holders lost: the file is named, counted once, and nothing can be copied."""
        found = losses([[frozenset((1, 2, DEAD))] * 2, [frozenset((3, 4))]], frozenset((1, 2)))
        self.assertEqual((found.files_lost, found.chunks_lost, found.bytes_lost), (1, 2, 20))
        self.assertEqual((found.names, found.already_lost, found.to_copy), (["f1"], 0, 10))

    def test_backups(self) -> None:
        """A backup of the metadata is left only if every chunk of it could still be read."""
        fold = WhatIf(lambda node: node.number == 1, NODES)
        holders = [[{2}, {1}], [{DEAD}, {2}], [{1, 2}, {3}], [{2}]]
        for part in parts([[frozenset(each) for each in chunks] for chunks in holders]):
            fold.take(part if part.info.name == "f4" else evolve(part, info=evolve(part.info, name=BACKUP_NAME)))
        self.assertEqual((fold.backups, fold.backups_left), (3, 1))

    def test_dead_already(self) -> None:
        """What cannot be read now is not blamed on the question."""
        found = losses([[frozenset((DEAD,))]], frozenset((1,)))
        self.assertEqual((found.already_lost, found.chunks_lost), (1, 0))

    def test_drain_loses_nothing(self) -> None:
        """A drained node can be read until all is copied, also where it holds the only copy."""
        found = losses([[frozenset((1,))]], frozenset((1,)), drains=True)
        self.assertEqual((found.chunks_lost, found.chunks_single, found.to_copy), (0, 0, 30))

    def test_no_place(self) -> None:
        """Where fewer nodes are left than a chunk wants copies, it has no place for one of them."""
        for places, count in ((2, 1), (3, 0)):
            layout = [[frozenset((1, 2, 3))], [frozenset((2, 3, 4))]]
            found = losses(layout, frozenset((1,)), drains=True, places=places)
            self.assertEqual((found.chunks_short, found.chunks_without_place), (1, count))

    @slow
    def test_any_layout(self) -> None:
        """Whatever lies where: counts are those of a walk over every chunk."""

        @settings(max_examples=150)
        @given(files, st.frozensets(st.integers(1, NODES)))
        def check(layout: list[list[frozenset[int]]], lost: frozenset[int]) -> None:
            found = losses(layout, lost)
            chunks = [where - {DEAD} for chunks in layout for where in chunks]
            left = [where - lost for where in chunks]
            self.assertEqual(found.chunks_lost, sum(bool(now) and not now - lost for now in chunks))
            self.assertEqual(found.chunks_single, sum(len(then) == 1 for then in left))
            self.assertEqual(found.to_copy, sum(10 * max(0, 3 - len(then)) for then in left if then))
            lost_files = [any(where - {DEAD} and not where - {DEAD} - lost for where in chunks) for chunks in layout]
            self.assertEqual(found.files_lost, sum(lost_files))

        check()


class SurveyTests(SynchronousTestCase):
    """Every single node and every pair in one pass."""

    @slow
    def test_as_one_by_one(self) -> None:
        """The pass over all losses gives what asking for each node and each pair gives."""

        @settings(max_examples=150)
        @given(files)
        def check(layout: list[list[frozenset[int]]]) -> None:
            fold = AllLosses()
            for part in parts(layout):
                fold.take(part)
            alone = {number: losses(layout, frozenset((number,))).chunks_lost for number in range(1, NODES)}
            self.assertEqual({number: fold.lost[number] for number in alone}, alone)
            pairs = Counter({(pair.one, pair.other): count for pair, count in fold.pairs_lost.items()})
            for one, other in combinations(range(1, NODES), 2):
                together = losses(layout, frozenset((one, other))).chunks_lost
                self.assertEqual(pairs[one, other], together - alone[one] - alone[other])

        check()
