"""Deleted files that end early."""

from types import SimpleNamespace

from attrs import evolve
from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.watermarks import watermarks_of
from dfs.metaserver.apply import commands
from dfs.metaserver.background import space
from dfs.metaserver.healing.debt import Debt
from dfs.metaserver.leader.space import Margins, ReturningSpace
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.tables import queries
from dfs.metaserver.test.bench import CHUNK, Bench
from dfs.protocol.messages import DeleteFile
from dfs.protocol.values import ANYTHING, Draft, FileSpec, NodeState, StoreReason
from dfs.runtime.options import WriteQuorum

TOTAL = 1 << 40
MARKS = watermarks_of(TOTAL)
MAJORITY = WriteQuorum("majority")
NO_DEBT = Debt(0, 0, 0, 0, 0, False)


def view(number, state=NodeState.ALIVE, total=TOTAL, is_awaited=False):
    return NodeView(number, "", state, total, total, 0, is_awaited=is_awaited)


class FreeSpaceTests(SynchronousTestCase):
    def waiting(self, missing, others=(), debt=NO_DEBT, stuck=0, quorum=MAJORITY, drafts=0):
        """The names that still wait, where the first disk is so many chunks below the mark of the trash.

        :param others: the views of further disks, which are empty.
        :param stuck: how many of the chunks without redundancy have no place.
        :param drafts: how many drafts of a file ``x`` come to the trash after those files.
        """
        bench = Bench()
        bench.nodes(3)
        bench.do(commands.SetTrashTime(60_000))
        for name in "abcde":
            bench.store_file(name)
            bench.do(DeleteFile(bench.operation(), name, None))
            bench.time_ms += 1
        if drafts:
            bench.upgrade()
            for _ in range(drafts + 1):
                shape = "x", None, CHUNK, 3, 2, 7, ((1, 2, 3),), ANYTHING
                spec = FileSpec(draft=Draft(StoreReason.SYNCED, True))
                granted = bench.do(commands.CreateUpload(bench.operation(), *shape, spec=spec))
                bench.write(granted, granted.placements[0])
                bench.finish(granted.file_id, granted.epoch, 1)
        store = bench.machine.store
        database = SimpleNamespace(
            read_stale=lambda query, *arguments: succeed(query(store, *arguments)),
            propose=lambda command, _: succeed(bench.do(command)),
        )
        disk = SimpleNamespace(total=TOTAL, used=5 * CHUNK, available=MARKS.trash - missing * CHUNK)
        disks = {1: disk}
        for each in others:
            disks[each.number] = SimpleNamespace(total=each.total, used=0, available=each.total, trouble="")
        roster = SimpleNamespace(entry=disks.get, watermarks=lambda entry: MARKS)
        planner = SimpleNamespace(
            lacks_free_space=lambda: bool(debt.bytes), debt=lambda: debt, unplaceable_singles=lambda: stuck
        )
        config = SimpleNamespace(write_quorum=quorum)
        leader = SimpleNamespace(
            active=True,
            leases=None,
            views=lambda: (view(1), *others),
            services=SimpleNamespace(database=database, roster=roster, config=config, seconds=lambda: 1.0),
            write_quorum=lambda copies: 1,
            head=SimpleNamespace(read_stale=lambda: database.read_stale(queries.head)),
            ended_lists=SimpleNamespace(read_stale=lambda: succeed([])),
            run=lambda job: succeed(None),
            repair_planner=planner,
            returning=ReturningSpace(),
            feature_level=SimpleNamespace(has=lambda level: True),
            is_freeing_space=lambda: False,
        )
        self.successResultOf(Deferred.fromCoroutine(space.round(leader)))
        return "".join(each.name for each in bench.trash())

    def test_unequal_disks(self):
        """With two copies a small disk holds as much as a large one, and gets as much back."""
        disks = [SimpleNamespace(total=total, used=400 << 20, available=0) for total in (512 << 20, TOTAL)]
        disks[1].available = TOTAL // 2
        roster = SimpleNamespace(entry=disks.__getitem__, watermarks=lambda entry: watermarks_of(entry.total))
        margins = Margins(roster, [SimpleNamespace(number=each, state=NodeState.ALIVE) for each in (0, 1)])
        self.assertEqual([margins.could_help(length << 20, 400 << 20, 2) for length in (50, 100)], [False, True])
        self.assertTrue(margins.could_help(200 << 20, 1 << 40, 2), "a sparse file hides what the disks get back")

    def test_worth_the_trash(self):
        """A small disk ends the trash if the present files then fit, or if some have no redundancy."""
        disks = [SimpleNamespace(total=TOTAL, used=0, available=free) for free in (MARKS.healing, TOTAL, TOTAL)]
        roster = SimpleNamespace(entry=disks.__getitem__, watermarks=lambda entry: MARKS)
        views = [SimpleNamespace(number=each, state=NodeState.ALIVE) for each in range(3)]
        margins = Margins(roster, views, 1000)
        for debt, expected in (
            ({"bytes": 1000}, True),
            ({"bytes": 1001}, False),
            ({"bytes": 1001, "single": 1}, True),
            ({"scanning": True}, False),
        ):
            self.assertIs(margins.is_worth_the_trash(evolve(NO_DEBT, **debt)), expected, debt)

    def test_disk_that_is_expected_back(self):
        """A reboot or an election costs no deleted file.  A disk that is dead for good does."""
        for other, expected in (
            (view(2, NodeState.SUSPECT), "abcde"),
            (view(2, NodeState.MAINTENANCE), "abcde"),
            (view(2, NodeState.DEAD, is_awaited=True), "abcde"),
            (view(2, total=0), "abcde"),
            (view(2, NodeState.DEAD), "bcde"),
        ):
            self.assertEqual(self.waiting(1, [other]), expected, other)

    def test_single_copies_with_a_place(self):
        """While healing fills a new disk, a small one that is full of present files costs no deleted file."""
        debt = evolve(NO_DEBT, bytes=TOTAL, single=5)
        left = [self.waiting(1, [view(2), view(3)], debt, stuck) for stuck in (0, 1)]
        self.assertEqual(left, ["abcde", "bcde"])

    def test_accepted_single_copies(self):
        """An owner who goes on with one copy beside a disk that is too small keeps the trash."""
        debt = evolve(NO_DEBT, bytes=TOTAL, single=5)
        left = [self.waiting(1, [view(2)], debt, 5, quorum) for quorum in (MAJORITY, WriteQuorum("count", 1))]
        self.assertEqual(left, ["bcde", "abcde"])

    def test_no_more_than_is_missing(self):
        """A full disk takes the oldest deleted files along, in three copies each, and leaves the others."""
        left = [self.waiting(missing) for missing in (0, 1, 3, 4, 5)]
        self.assertEqual(left, ["abcde", "bcde", "bcde", "cde", "cde"])

    def test_drafts_go_first(self):
        """Drafts give way before any deleted file, although they are younger."""
        self.assertEqual([self.waiting(missing, drafts=1) for missing in (0, 1, 4)], ["abcdex", "abcde", "bcde"])
