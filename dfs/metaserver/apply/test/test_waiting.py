"""Deleted files wait: readable by their id, and restored where somebody wants them back."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.test.bench import CHUNK, CLUSTER, Bench, NodeStates
from dfs.protocol.errors import FileExists, FileNotFound
from dfs.protocol.messages import DeleteFile, RestoreFile, TrashCause, TrashCut


class WaitingTests(SynchronousTestCase):
    """With a waiting time of a minute."""

    def setUp(self):
        self.bench = Bench()
        self.bench.nodes(3)
        self.bench.do(commands.SetTrashTime(60_000))

    def delete(self, name, file_id=None):
        return self.bench.do(DeleteFile(self.bench.operation(), name, file_id))

    def counts(self):
        head = self.bench.machine.head
        return head.files, head.file_bytes, head.waiting, head.waiting_bytes, head.garbage

    def waiting(self):
        return [each.name for each in self.bench.trash()]

    def end(self, early=False):
        files = [each.file_id for each in self.bench.trash()]
        return self.bench.do(commands.PurgeTrash(tuple(files), early)).count

    def test_readable(self):
        """The name is gone, and whoever has the file open reads on."""
        file = self.bench.store_file("a")
        self.delete("a")
        store = self.bench.machine.store
        for name, file_id in (("a", None), (None, file.file_id)):
            self.assertRaises(FileNotFound, queries.get_file, store, name, file_id)
        self.assertEqual(len(queries.list_chunks(store, CLUSTER, file.file_id, 0, 10, NodeStates()).chunks), 1)
        self.assertEqual(self.counts(), (0, 0, 1, CHUNK, 0))

    def test_cut_is_recorded(self):
        """Files that the leader ends early are added up, until their time would have been over."""
        cuts = []
        for name, pause_ms in (("a", 0), ("b", 1_000), ("c", 61_000)):
            for _ in range(pause_ms // 1_000):
                self.bench.time_ms += 1_000
                self.bench.do(commands.AdvanceTime())
            self.bench.store_file(name)
            self.bench.do(commands.PurgeTrash((self.delete(name).file_id,), True, TrashCause.DISKS))
            cuts.append(schema.TRASH_CUT.get(self.bench.machine.store))
        expected = (1, 61_000), (2, 62_000), (1, 123_000)
        self.assertEqual(cuts, [TrashCut(TrashCause.DISKS, *each) for each in expected])

    def test_end(self):
        """It ends when its time is over, or early where a disk runs short; then it is garbage."""
        self.bench.store_file("a")
        self.delete("a")
        self.assertEqual(self.end(), 0)
        self.assertEqual(self.end(early=True), 1)
        self.assertEqual((self.counts(), self.waiting()), ((0, 0, 0, 0, 1), []))
        file = self.bench.store_file("b")
        self.delete("b")
        self.delete(None, file.file_id)
        self.assertEqual(self.counts(), (0, 0, 0, 0, 2))

    def test_restore(self):
        """A deleted file gets its name again; a replaced one another name, for its own is taken."""
        file = self.bench.store_file("a")
        self.delete("a")
        new = self.bench.store_file("a")
        self.assertRaises(FileExists, self.bench.do, RestoreFile(self.bench.operation(), file.file_id, ""))
        restored = self.bench.do(RestoreFile(self.bench.operation(), file.file_id, "old"))
        self.assertEqual((restored.name, restored.file_id, restored.digest), ("old", file.file_id, file.digest))
        self.assertEqual(self.counts(), (2, 2 * CHUNK, 0, 0, 0))
        self.delete("a")
        self.bench.do(RestoreFile(self.bench.operation(), new.file_id, ""))
        self.assertEqual(queries.get_file(self.bench.machine.store, "a", None).file_id, new.file_id)
        self.assertRaises(FileNotFound, self.bench.do, RestoreFile(self.bench.operation(), new.file_id, ""))

    def test_restored_is_not_ended(self):
        """What was restored meanwhile is left alone by the end of its waiting."""
        file = self.bench.store_file("a")
        self.delete("a")
        self.bench.do(RestoreFile(self.bench.operation(), file.file_id, ""))
        self.assertEqual(self.bench.do(commands.PurgeTrash((file.file_id,), True)).count, 0)
        self.assertEqual(self.counts(), (1, CHUNK, 0, 0, 0))
