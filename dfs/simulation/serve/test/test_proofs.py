"""What a client reads as a proof comes from the disk, although the server's cache has the good bytes."""

from dfs.chunkserver.files import reader
from dfs.client.admin.check import Damage
from dfs.simulation.cluster.disk_view import paths, peek
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.test.test_recovery import ONE, ServeCase


class ProofTests(ServeCase):
    def test_deep_check(self):
        """It finds rot that an ordinary read does not show yet (S11)."""
        files, found = self.machine(1).drives[ONE].files, []
        for path in paths(files, f"{ROOT}/chunks/segments"):
            files.flip_bits(path, peek(files, path).index(b"content"), hidden=True)
        self.assertEqual(self.ask(self.owner.read_all), {"files/00": b"content"})
        self.ask(lambda client: client.check("files/", found.append, deep=True))
        self.assertIn(Damage.CORRUPT, [each.damage for each in found])

    def test_backup(self):
        """A new backup of the metadata is read from the disk, because an older one ends for it."""
        self.machine(1)
        open_replica, reads = reader.open_replica, []
        self.patch(reader, "open_replica", lambda *words: reads.append(words[-1].from_disk) or open_replica(*words))
        self.ask(lambda client: client.backups.make())
        self.assertEqual(set(reads), {True})
