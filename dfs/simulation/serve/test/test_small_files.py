"""An only disk survives damage to any of its files but those with chunks, tables or the log."""

from fnmatch import fnmatch

from dfs.simulation.cluster.disk_view import paths, peek
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.test.test_recovery import ONE, ServeCase

LARGE = ("*.seg", "*.chunk", "*/log-*", "*/tables-0*/*", "*/ballast")
TWICE = ("disk.json", "cluster.key", "chunks/identity", "chunks/founding", "metadata/tables/STORE")


class SmallFilesTests(ServeCase):
    def check_each(self, damage):
        """Each file in turn.  A copy that was not mended would end the disk when the other one is damaged."""
        nas = self.machine(1)
        files, stored = nas.drives[ONE].files, self.ask(self.owner.read_all)
        for path in paths(files, ROOT):
            if peek(files, path) and not any(fnmatch(path, pattern) for pattern in LARGE):
                nas.kill()
                damage(files, path)
                nas.start()
                self.wait(6.0)
                self.assertEqual((path, len(nas.launcher.nodes())), (path, 2), nas.messages)
                self.assertEqual(self.ask(self.owner.read_all), stored)
        for name in TWICE:
            self.assertEqual(peek(files, f"{ROOT}/{name}"), peek(files, f"{ROOT}/{name}.copy") or "missing")
        self.store()

    def test_flipped_bit(self):
        """The disk serves all its files, and takes new ones (S30)."""
        self.check_each(lambda files, path: files.flip_bits(path, min(12, len(peek(files, path)) - 1)))

    def test_bad_sector(self):
        """The same if the beginning of the file cannot be read (S30)."""
        self.check_each(lambda files, path: files.bad_sector(path, 0))

    def test_folders_of_a_release(self):
        """They get their copies at the first start."""
        nas = self.machine(1)
        nas.kill()
        files = nas.drives[ONE].files
        for name in TWICE[2:]:
            files.unlink(f"{ROOT}/{name}.copy")
        nas.start()
        self.wait(4.0)
        self.assertEqual([name for name in TWICE if not files.exists(f"{ROOT}/{name}.copy")], [])
