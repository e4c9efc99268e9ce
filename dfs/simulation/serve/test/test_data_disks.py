"""Disks without a member: they are witnesses of metadata that is put back, and are put back themselves (S85)."""

from dfs.simulation.serve.owner import record_of
from dfs.simulation.serve.test.test_forks import ForkCase


class DataDiskCase(ForkCase):
    def five_disks(self):
        """Returns the machine, the paths of its members, and the others."""
        nas = self.machine(5)
        members = [path for path, drive in nas.drives.items() if record_of(drive).member]
        self.assertEqual(len(members), 3)
        return nas, members, [path for path in nas.drives if path not in members]

    def upload(self, *names):
        """One client stores them, so all but the first have reserved ids."""

        async def work(client):
            return [(await client.upload(name.encode(), name, replication=5)).file_id for name in names]

        return self.ask(work)


class WitnessTests(DataDiskCase):
    def test_all_members_are_put_back(self):
        """Only the data disks know better.  Their files are kept, and the advised command brings them back (S85)."""
        nas, members, _ = self.five_disks()
        self.upload("small/a", "small/b")
        image, names = self.owner.take_image(), ["small/c", "small/d", "small/e"]
        self.assertTrue(any(file_id % 2 for file_id in self.upload(*names)))
        self.wait(5.0)
        self.put_back(image, nas, *members)
        self.assertEqual(len(self.forks()), 1)
        self.wait(120.0)
        self.assertTrue(self.do(self.owner.choose(other_side=False)))
        self.wait()
        found = self.ask(self.owner.read_all)
        self.assertEqual(([found.get(name) for name in names], self.forks()), ([name.encode() for name in names], []))
        self.boot(nas, *nas.drives)
        self.assertEqual(self.forks(), [])
