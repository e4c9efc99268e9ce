"""What stays as it is while the cluster goes through more runs than its tables list."""

from dfs.protocol import lineage
from dfs.serve.contents import SET_ASIDE
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.mix import SHORT_LIFETIMES
from dfs.simulation.serve.owner import record_of
from dfs.simulation.serve.test.test_data_disks import DataDiskCase
from dfs.simulation.serve.test.test_recovery import THREE

RUNS = 3


class AgeCase(DataDiskCase):
    def setUp(self):
        super().setUp()
        self.patch(lineage, "MAX_RUNS", RUNS)

    def grow_old(self, nas, *paths):
        for _ in range(RUNS + 1):
            self.power_cycle(nas, *paths)
            self.settle(4 * DEAD_AFTER)
            self.store()

    def problems(self):
        return [each.sentence for each in self.do(self.owner.health()).problems]


class OldStateTests(AgeCase):
    def test_folder_that_was_set_aside(self):
        """It opens no fork, and status goes on listing it."""
        nas, (away, *_), _ = self.five_disks()
        nas.pull(away)
        self.wait()
        self.boot(nas, *nas.drives)
        self.grow_old(nas, *nas.drives)
        self.assertEqual((self.problems(), self.superseded(nas)), ([], [f"{away}/{SET_ASIDE}"]))

    def test_disks_in_a_drawer(self):
        """One has a member, and one has only chunks.  Both are served again."""
        nas, (member, *_), (data, _) = self.five_disks()
        self.grow_old(nas, *(path for path in nas.drives if path not in (member, data)))
        self.boot(nas, *nas.drives)
        self.wait()
        self.assertEqual(self.problems(), [])

    def test_fork_outlives_the_runs(self):
        """One that was found in time stays open, and the advised command ends it."""
        nas = self.two_of_three_put_back()
        self.grow_old(nas, *nas.drives)
        self.assertEqual(len(self.forks()), 1)
        self.finish()
        self.assertEqual((self.names()[:3], self.kept(nas)), (["files/00", "files/01", "files/02"], [THREE]))

    def test_returning_disk_with_an_old_deleted_file(self):
        """The cluster still knows that it issued the file's id, so it erases the copy and calls nothing unknown."""
        self.owner.lifetimes = SHORT_LIFETIMES
        nas = self.machine(3)
        for _ in range(RUNS + 1):
            nas.start()
            self.wait(3.0)
        old = nas.drives[THREE]
        nas.pull(THREE)
        self.owner.replace(nas, THREE)
        self.wait()
        self.do(self.owner.delete(nas, "files/00"))
        self.wait()

        self.assertTrue(self.owner.ledger.holdings([old]).replicas)
        self.owner.bring_back(self.owner.shelf[0])
        self.wait()
        self.assertEqual((self.problems(), self.owner.ledger.holdings([old]).replicas), ([], set()))

    def test_machine_that_was_off(self):
        """It follows the others.  Its member is set aside, because nothing proves that Raft may overwrite it."""
        first, second, away = self.machine(2), self.machine(1), self.machine(1)
        self.settle()
        away.cut_power()
        for _ in range(RUNS + 1):
            second.cut_power()
            self.boot(first, *first.drives)
            self.boot(second, *second.drives)
            self.store()
        self.boot(away, *away.drives)
        self.wait()
        self.assertEqual((self.problems(), self.kept(away), len(self.superseded(away))), ([], [], 1))

    def test_recovery_beside_an_old_folder(self):
        """The folder is neither the base of the recovery, nor a branch that it gives up."""
        nas, (away, *_), _ = self.five_disks()
        nas.pull(away)
        self.wait()
        self.grow_old(nas, *nas.drives)
        names = self.names()
        lost = [path for path, drive in nas.drives.items() if record_of(drive).member and path != away][:2]
        self.boot(nas, *(path for path in nas.drives if path not in lost))
        self.recover(nas)
        self.assertEqual((self.names(), self.forks(), self.kept(nas)), (names, [], []))
