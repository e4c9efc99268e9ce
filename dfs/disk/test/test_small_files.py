"""Small files that are kept twice."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk import small_files
from dfs.disk.errors import DiskFull
from dfs.simulation.world.host import World


class DraftTests(SynchronousTestCase):
    def test_full_disk(self):
        """The sound copy stays, and no draft is left."""
        disk = World(1).host("nas").disk
        disk.make_folders("/data")
        small_files.write_both(disk, "/data/file", b"content")
        disk.unlink("/data/file.copy")
        disk.fill(0)
        small_files.mend(disk, "/data/file", b"content")
        self.assertEqual((disk.list_folder("/data"), small_files.read_file(disk, "/data/file")), (["file"], b"content"))

    def test_earlier_draft_stays(self):
        """It may be the sign that a folder is half made."""
        disk = World(1).host("nas").disk
        disk.make_folders("/data")
        small_files.write_draft(disk, "/data/file", b"")
        disk.fill(0)
        self.assertRaises(DiskFull, small_files.write_draft, disk, "/data/file", b"content")
        self.assertEqual(disk.list_folder("/data"), ["file.new"])
