"""Copies rise by themselves when a disk is added, if room for uploads is left."""

from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import CHUNK_SIZE
from dfs.simulation.serve.test.test_recovery import ONE, ServeCase


class FreeSpaceTests(ServeCase):
    def copies_after_growth(self, nas, name):
        """The file fills nine tenths of the only disk's room.  Then a large disk is added, and uploads must work."""
        self.write(name, bytes(10 * CHUNK_SIZE))
        self.wait()
        free = self.ask(lambda client: client.operator.nodes())[0].free
        nas.drives[ONE].files.volume.foreign = free - CHUNK_SIZE * 9 // 8
        nas.plug()
        nas.start()
        self.wait()
        self.store()
        return self.ask(lambda client: client.folders.coding()).policies[0].policy.scheme.pieces

    def test_files_would_just_fit(self):
        """Each new file would need a copy on the disk that is nearly full."""
        nas = self.machine(1)
        self.assertEqual(self.copies_after_growth(nas, "large"), 1)
        self.assertIn("too little free space for 2 copies", "".join(nas.messages))

    def test_folder_with_its_own_redundancy(self):
        """Its files get no further copy, so they need no room for one."""
        nas = self.machine(1)
        self.ask(lambda client: client.folders.set_redundancy("scratch", Scheme.copies(1)))
        self.assertEqual(self.copies_after_growth(nas, "scratch/large"), 2)
