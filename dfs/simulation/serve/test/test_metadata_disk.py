"""`dfs serve --metadata`."""

from dfs.health import advice
from dfs.runtime.disk_names import METADATA, disk_of, is_metadata_disk
from dfs.serve import metadata_disk
from dfs.serve.mounts import Hardware
from dfs.simulation.serve.drives import CAPACITY, ROOT
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.owner import record_of
from dfs.simulation.serve.test.test_recovery import ONE, THREE, TWO, ServeCase


class MetadataDiskTests(ServeCase):
    def seats(self):
        """The disks of the members, and that of the leader.  Each metadata disk is called "ssd"."""

        def disk(member):
            return "ssd" if is_metadata_disk(disk_of(member)) else disk_of(member)

        found = self.ask(lambda client: client.membership.members())
        return sorted(disk(member.name) for member in found.members), disk(found.leader)

    def problems(self):
        return " ".join(problem.summary for problem in self.do(self.owner.health()).problems)

    def advice(self):
        return [each.text for each in self.do(self.owner.health()).advice]

    def test_later(self):
        """Status advises it for large tables on spinning disks.  It then takes the place of a member, and leads, also
        after a boot.  When the flag is left out, the member moves back; and when it is given again, forth."""
        nas, advised = self.machine(3), "Put the metadata on an SSD."
        self.patch(advice, "LARGE_TABLES", 1)
        self.assertNotIn(advised, self.advice())
        nas.system.hardware = lambda device: Hardware(is_rotational=True)
        self.wait(DEAD_AFTER)
        self.assertIn(advised, self.advice())
        nas.metadata = nas.plug()
        for _ in range(2):
            self.boot(nas, *nas.drives)
            self.assertEqual((self.seats(), self.problems()), ((["nasa-1", "nasa-2", "ssd"], "ssd"), ""))
        self.assertNotIn(advised, self.advice())
        nas.leaves_out = True
        self.boot(nas, *nas.drives)
        self.assertEqual((self.seats()[0], self.problems()), (["nasa-1", "nasa-2", "nasa-3"], ""))
        self.assertIn("--metadata /mnt/4 is left out", "".join(nas.messages))
        self.assertIn("the metadata has moved from /mnt/4", nas.messages[-1])
        self.finish()

    def test_dies(self):
        """The cluster goes on, tells of it, and uses a new one in its place."""
        nas = self.machine(3, has_ssd=True)
        nas.pull(nas.metadata)
        self.wait(DEAD_AFTER)
        self.store()
        self.assertIn("/mnt/4", self.problems())
        self.wait(8 * DEAD_AFTER)
        self.assertEqual(self.seats()[0], ["nasa-1", "nasa-2", "nasa-3"])
        self.assertIn("/mnt/4", self.problems())
        nas.plug(nas.metadata)
        self.finish()

    def test_missing_at_boot(self):
        """The other two members serve, and the empty mount point gets nothing."""
        nas = self.machine(2, has_ssd=True)
        self.boot(nas, ONE, TWO)
        self.store()
        self.assertIn("othing is mounted at /mnt/3", self.problems())
        self.finish()

    def test_one_data_disk(self):
        """The two are a pair.  A start without the flag waits and says why, and a recovery then loses nothing."""
        nas = self.machine(1, has_ssd=True)
        self.assertEqual(self.seats(), (["nasa-1", "ssd"], "ssd"))
        nas.leaves_out = True
        self.boot(nas, ONE, TWO)
        self.assertFalse(self.is_serving())
        self.assertRegex(
            nas.messages[-1], "with `--metadata /mnt/2` added.* lost for good.*`dfs serve --recover /mnt/1`"
        )
        self.recover(nas)
        self.assertIn("It has every change", "".join(nas.messages))
        self.store()
        self.finish()

    def test_one_data_disk_outlives_it(self):
        """While the machine runs, the data disk goes on by itself."""
        nas = self.machine(1, has_ssd=True)
        nas.pull(TWO)
        self.wait()
        self.store()
        self.finish()

    def test_only_survivor(self):
        """A recovery refuses to pass over its member just because the flag was forgotten, and goes on from it."""
        nas = self.machine(3, has_ssd=True)
        nas.leaves_out = True
        nas.cut_power()
        nas.system.mounts.clear()
        for path in (THREE, nas.metadata):
            nas.mount(path)
        self.do(self.owner.recover(nas))
        self.assertIn("/mnt/4 has metadata too", nas.refusals[-1])
        nas.leaves_out = False
        self.recover(nas)
        self.assertIn("goes on from the metadata on /mnt/4", "".join(nas.messages))
        self.finish()

    def test_too_small(self):
        """It gets no member that would fill it, and status says how much is needed."""
        self.patch(metadata_disk, "tables_length", lambda files, pieces: CAPACITY)
        nas = self.machine(2, has_ssd=True)
        self.assertFalse(nas.drives[THREE].files.exists(f"{ROOT}/{METADATA}"))
        self.assertIn("/mnt/3 gets no metadata, because that needs 1.", self.problems())

    def test_keeps_failing(self):
        """It gets a member ever more rarely, so the names are not used up."""
        nas = self.machine(3, has_ssd=True)
        for _ in range(6):
            nas.pull(nas.metadata)
            self.wait(3 * DEAD_AFTER)
            nas.mount(nas.metadata)
            self.wait(2 * DEAD_AFTER)
        self.assertIn(record_of(nas.drives[nas.metadata]).member_number, (2, 3))

    def test_machine_joins_and_leaves(self):
        """The member of a machine that joins with one leads.  It leaves with the machine's last data disk, and the key
        is deleted from it."""
        self.machine(3)
        other = self.machine(1, has_ssd=True)
        self.settle()
        self.assertEqual(self.seats()[1], "ssd")
        self.assertTrue(self.do(self.owner.retire("nasb-1", 120.0)))
        self.wait()
        self.assertEqual((record_of(other.drives[TWO]).is_retired, other.state), (True, None))
        self.finish()
