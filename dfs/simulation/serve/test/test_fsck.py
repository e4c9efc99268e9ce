"""`dfs fsck` right after a recovery, when the metadata does not know yet where the added files lie."""

from dfs.cli.admin.fsck import closing
from dfs.client.admin import fsck
from dfs.client.admin.check import Damage
from dfs.metaserver.leader import inventories
from dfs.protocol.redundancy import Scheme
from dfs.runtime.disk_names import METADATA
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.test.test_recovery import ONE, ServeCase


class CountingTests(ServeCase):
    def recover_and_check(self, counting_seconds):
        """Returns the report of a deep check of a file that is newer than the restored backup."""
        nas = self.machine(3)
        self.ask(lambda client: client.backups.make())
        self.write("later/file", b"later" * 1000)
        nas.kill()
        for drive in nas.drives.values():
            drive.files.remove_tree(f"{ROOT}/{METADATA}")
        self.patch(inventories, "QUIET_SECONDS", counting_seconds)
        self.do(self.owner.recover(nas))
        return self.ask(lambda client: client.check("later/", lambda finding: None, deep=True))

    def test_check_waits(self):
        """It then reads all copies of that file."""
        report = self.recover_and_check(fsck.INVENTORY_PATIENCE / 2)
        self.assertEqual((report.exit_code, report.replicas, report.uncounted_disks), (0, 3, 0))

    def test_counting_takes_long(self):
        """The check ends, and tells the owner not to delete the file."""
        report = self.recover_and_check(fsck.INVENTORY_PATIENCE * 3)
        self.assertEqual(report.damages, {Damage.UNSOUND: 1})
        self.assertIn("delete nothing", closing(report, "", False))
        self.assertIn("still counting the data on 3 disks", closing(report, "", False))


class MissingDiskTests(ServeCase):
    def test_copy_is_on_a_machine_that_is_off(self):
        """The restored backup does not know that, so the advice is to bring the disk back.  That makes it whole."""
        nas, other = self.machine(1), self.machine(1)
        self.ask(lambda client: client.folders.set_redundancy("later/", Scheme.copies(1)))
        for number in range(8):
            self.write(f"later/{number}", b"later" * 1000)
        self.ask(lambda client: client.backups.make())
        other.cut_power()
        nas.kill()
        nas.drives[ONE].files.remove_tree(f"{ROOT}/{METADATA}")
        self.recover(nas)
        self.assertIn("bring back any missing disk first", closing(self.check(), "", False))

        other.start()
        self.settle(10 * DEAD_AFTER)
        self.assertEqual(self.check().damages, {})

    def check(self):
        return self.ask(lambda client: client.check("later/", lambda finding: None))
