"""When a folder saves the position that a leader has told it (S85)."""

from __future__ import annotations

from twisted.internet.defer import Deferred

from dfs.chunkserver.store.witness import EVERY, read_position
from dfs.chunkserver.test.storecase import StoreCase
from dfs.protocol.lineage import Lineage, Run

RUNS = (Run(0), Run(7, 1, 1), Run(8, 9, 9))


class WitnessTests(StoreCase):
    def setUp(self) -> None:
        super().setUp()
        self.witness = self.store.witness
        self.successResultOf(Deferred.fromCoroutine(self.witness.open()))

    def tell(self, changes: int, after: float = 1.0, stores: bool = False, runs: tuple[Run, ...] = RUNS[:2]) -> int:
        """Returns the changes that the file knows of."""
        if stores:
            self.store.numbers.settle(self.successResultOf(Deferred.fromCoroutine(self.store.numbers.take())))
        self.clock.advance(after)
        self.witness.told(Lineage(runs, 0, changes))
        return self.saved()

    def saved(self) -> int:
        return (read_position(self.disk, self.layout) or Lineage()).changes

    def test_follows_what_is_stored(self) -> None:
        """The first commit is saved at once, later ones after a minute, and then the disk rests."""
        saved = [self.tell(2), self.tell(2, stores=True), self.tell(3), self.tell(4, stores=True), self.tell(5)]
        saved += [self.tell(5, EVERY), self.tell(6, EVERY), self.tell(7, EVERY)]
        self.assertEqual(saved, [0, 0, 3, 3, 3, 5, 5, 5])

    def test_new_run_and_stop(self) -> None:
        """Neither waits for the minute."""
        saved = [self.tell(2, stores=True), self.tell(10, stores=True, runs=RUNS), self.tell(11, runs=RUNS)]
        self.successResultOf(Deferred.fromCoroutine(self.store.close()))
        self.assertEqual([*saved, self.saved()], [2, 10, 10, 11])

    def test_old_runs(self) -> None:
        """An idle folder follows each new run, so the tables never forget all that its position names."""
        self.tell(2, stores=True)
        self.assertEqual([self.tell(2, EVERY), self.tell(2, EVERY), self.tell(10, runs=RUNS)], [2, 2, 10])

    def test_dispensable(self) -> None:
        """A write that fails is tried again, and a damaged file counts as none."""
        self.disk.make_folders(draft := f"{self.layout.position}.new")
        self.assertEqual((self.tell(2, stores=True), self.store.disk.failure), (0, ""))
        self.disk.remove_tree(draft)
        self.assertEqual(self.tell(2, EVERY), 2)
        file = self.disk.open(self.layout.position)
        file.pwrite([b"\xff"], 5)
        file.close()
        self.assertEqual(self.saved(), 0)
