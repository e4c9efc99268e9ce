"""Disks without a member: they are witnesses of metadata that is put back, and are put back themselves (S85)."""

from dfs.chunkserver.server import ChunkServer
from dfs.runtime.disk_names import CHUNKS
from dfs.simulation.cluster.disk_view import remove_file
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.owner import record_of
from dfs.simulation.serve.test.test_forks import ForkCase


class DataDiskCase(ForkCase):
    def five_disks(self):
        """Returns the machine, the paths of its members, and the others."""
        nas = self.machine(5)
        members = [path for path, drive in nas.drives.items() if record_of(drive).member]
        self.assertEqual(len(members), 3)
        return nas, members, [path for path in nas.drives if path not in members]

    def held(self, nas, path):
        """The ids of the files of which this disk has a replica."""
        name, servers = record_of(nas.drives[path]).name, (node.program for node in nas.launcher.nodes())
        (store,) = (each.store for each in servers if isinstance(each, ChunkServer) and each.config.node == name)
        return {each.file_id for each in store.index.page(b"", 99)[0]}

    def upload(self, *names, content=b""):
        """One client stores them, so all but the first have reserved ids."""

        async def work(client):
            return [(await client.upload(content or name.encode(), name, replication=5)).file_id for name in names]

        return self.ask(work)


class ForkEvidenceTests(DataDiskCase):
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
        self.assertTrue(self.do(self.owner.choose(other_branch=False)))
        self.wait()
        found = self.ask(self.owner.read_all)
        self.assertEqual(([found.get(name) for name in names], self.forks()), ([name.encode() for name in names], []))
        self.boot(nas, *nas.drives)
        self.assertEqual(self.forks(), [])

    def test_without_a_witness(self):
        """The ids of the lost files were skipped, so their replicas are not taken for those of ended files (S85)."""
        nas, members, others = self.five_disks()
        image = self.owner.take_image()
        (lost,) = self.upload("lost", content=bytes(200_000))
        self.owner.put_back(image, nas, members, with_memory=True)
        for path in others:
            remove_file(nas.drives[path].files, f"{ROOT}/{CHUNKS}/position")
        self.boot(nas, *members)
        self.ask(lambda client: client.upload(bytes(200_000), "issues/its/generation"))
        self.boot(nas, *nas.drives)
        self.assertEqual((self.forks(), lost in self.held(nas, others[0])), ([], True))


class BehindTests(DataDiskCase):
    def test_taken_up_again(self):
        """It gets the files that it lacks, and deletes those that have ended since (S85)."""
        nas, _, (behind, _) = self.five_disks()
        kept, ended = self.upload("kept", "ended")
        image = self.owner.take_image()
        self.boot(nas, *nas.drives)  # so that its numbers go beyond what the image has reserved
        (new,) = self.upload("new")
        self.ask(lambda client: client.delete("ended"))
        self.ask(lambda client: client.history.empty_trash())
        self.wait()
        self.assertNotIn(ended, self.held(nas, behind))
        self.put_back(image, nas, behind, with_memory=False)
        self.assertEqual(self.held(nas, behind) & {kept, ended, new}, {kept, new})
        self.assertEqual([each.sentence for each in self.do(self.owner.health()).problems], [])
