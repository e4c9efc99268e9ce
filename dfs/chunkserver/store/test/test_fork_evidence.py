"""When a folder saves the position that a leader has told it (S85)."""

from twisted.internet.defer import Deferred

from dfs.chunkserver.store.fork_evidence import COMMIT_SECONDS, SAVE_INTERVAL, read_positions
from dfs.chunkserver.test.storecase import StoreCase
from dfs.disk import small_files
from dfs.protocol.lineage import Lineage, Run

RUNS = (Run(0), Run(7, 1, 1), Run(8, 9, 9))
GOLDEN_ONE = (
    "0100010000000000000007000000000000000100000000000000010000000000000000000000000000000000000000000000010000000000"
    "0000000000000000000000000000000000000200000000000000000000000000000000a36a8042"
)
GOLDEN_TWO = (
    "0200020001000000000000000700000000000000010000000000000001000000000000000000000000000000000000000000000001000000"
    "0000000000000000000000000000000000000000020000000000000000000000000000000000010000000000000008000000000000000900"
    "0000000000000900000000000000000000000000000000000000000000000100000000000000000000000000000000000000000000000a00"
    "00000000000000000000000000000041549387"
)


class ForkEvidenceTests(StoreCase):
    def setUp(self) -> None:
        super().setUp()
        self.fork_evidence = self.store.fork_evidence
        self.successResultOf(Deferred.fromCoroutine(self.fork_evidence.open()))

    def tell(self, changes: int, after: float = 1.0, stores: bool = False, runs: tuple[Run, ...] = RUNS[:2]) -> int:
        """Returns the changes that the file knows of."""
        if stores:
            self.store.numbers.settle(self.successResultOf(Deferred.fromCoroutine(self.store.numbers.take())))
        self.clock.advance(after)
        self.fork_evidence.observe_leader(Lineage(runs, 0, changes))
        return self.saved()

    def saved(self) -> int:
        return max((each.changes for each in read_positions(self.disk, self.layout)), default=0)

    def test_follows_what_is_stored(self) -> None:
        """The first commit is saved at once, later ones after a few seconds, and after a minute the disk rests."""
        saved = [self.tell(2), self.tell(2, stores=True), self.tell(3), self.tell(4, stores=True), self.tell(5)]
        saved += [self.tell(5, SAVE_INTERVAL), self.tell(6, COMMIT_SECONDS), self.tell(7, COMMIT_SECONDS)]
        self.assertEqual(saved, [0, 0, 3, 3, 3, 5, 6, 6])

    def test_new_run_and_stop(self) -> None:
        """Neither waits for the interval."""
        saved = [self.tell(2, stores=True), self.tell(10, stores=True, runs=RUNS), self.tell(11, runs=RUNS)]
        self.successResultOf(Deferred.fromCoroutine(self.store.close()))
        self.assertEqual([*saved, self.saved()], [2, 10, 10, 11])

    def test_old_runs(self) -> None:
        """An idle folder follows each new run, so the tables never forget all that its position names."""
        self.tell(2, stores=True)
        self.assertEqual(
            [self.tell(2, COMMIT_SECONDS), self.tell(2, COMMIT_SECONDS), self.tell(10, runs=RUNS)], [2, 2, 10]
        )

    def test_two_branches(self) -> None:
        """A folder that hears the leaders of two branches keeps a position of each, also over a restart.  It writes
        nothing while they only take turns."""
        self.tell(2, stores=True)
        one, other = (Lineage((*RUNS[:2], Run(number, 9, 2)), 0, 3) for number in (8, 9))
        for leader in (one, other):
            self.fork_evidence.observe_leader(leader, is_forked=True)
        restarted = self.reopened().fork_evidence
        self.successResultOf(Deferred.fromCoroutine(restarted.open()))
        self.assertEqual(restarted.positions, (one, other))

        self.disk.unlink(self.layout.position)
        for leader in (one, other, one):
            self.clock.advance(COMMIT_SECONDS)
            self.fork_evidence.observe_leader(leader, is_forked=True)
        self.assertEqual((self.fork_evidence.positions, self.saved()), ((one, other), 0))

    def test_golden(self) -> None:
        """S39: the files of one position and of several stay readable."""
        first, second = Lineage(RUNS[1:2], 0, 2), Lineage(RUNS[2:], 0, 10)
        for golden, positions in ((GOLDEN_ONE, (first,)), (GOLDEN_TWO, (first, second))):
            small_files.write_draft(self.disk, self.layout.position, bytes.fromhex(golden))
            small_files.publish(self.disk, self.layout.position)
            self.assertEqual(read_positions(self.disk, self.layout), positions)

    def test_dispensable(self) -> None:
        """A write that fails is tried again, and a damaged file counts as none."""
        self.disk.make_folders(draft := f"{self.layout.position}.new")
        self.assertEqual((self.tell(2, stores=True), self.store.disk.failure), (0, ""))
        self.disk.remove_tree(draft)
        self.assertEqual(self.tell(2, COMMIT_SECONDS), 2)
        file = self.disk.open(self.layout.position)
        file.pwrite([b"\xff"], 5)
        file.close()
        self.assertEqual(self.saved(), 0)
