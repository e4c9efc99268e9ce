"""Where holes free their space.  The figures are those of real file systems; bench/lab/test_holes.py mounts them."""

import os
from types import SimpleNamespace

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk import holes


class HoleTests(SynchronousTestCase):
    def frees_space(self, block, inodes, folders):
        """Decide for the file /disk/segments/1.  ``folders`` has the length and the allocated bytes of its folders."""
        stats = {
            path: SimpleNamespace(st_size=length, st_blocks=allocated // 512)
            for path, (length, allocated) in zip(("/disk/segments", "/disk"), folders, strict=False)
        }
        system = SimpleNamespace(
            fstatvfs=lambda descriptor: SimpleNamespace(f_bsize=block, f_files=inodes),
            stat=lambda path: stats[str(path)],
            path=SimpleNamespace(abspath=os.path.abspath, ismount=lambda path: str(path) == "/disk"),
        )
        self.patch(holes, "os", system)
        return holes.frees_space(0, "/disk/segments/1")

    def test_kinds(self):
        """Only a file system that allots single pages, and is not btrfs, gets holes."""
        for kind, block, inodes, folders, expected in (
            ("ext4", 4096, 9, [(4096, 4096)], True),
            ("ext4, with extended attributes", 4096, 9, [(4096, 8192)], True),
            ("ext4, with large folders", 4096, 9, [(65536, 69632), (65536, 69632)], True),
            ("XFS", 4096, 9, [(30, 0)], True),
            ("bigalloc", 4096, 9, [(4096, 16384)], False),
            ("bigalloc, with many segments", 4096, 9, [(65536, 65536), (4096, 65536)], False),
            ("btrfs, or an overlay on it", 4096, 0, [(10, 0)], False),
            ("ZFS", 131072, 9, [(3, 512)], False),
        ):
            self.assertEqual(self.frees_space(block, inodes, folders), expected, kind)
