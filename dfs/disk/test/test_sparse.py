"""Holes, on the real disk."""

import os
from itertools import pairwise
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.real import RealDisk
from dfs.disk.sparse import BLOCK, write_sparse


class SparseTests(SynchronousTestCase):
    def setUp(self):
        self.file = RealDisk().open(self.mktemp(), create=True)
        self.addCleanup(self.file.close)

    def test_bytes(self):
        """The file has the bytes however they are cut, and whatever it held before."""
        random = Random(1)
        for _ in range(100):
            runs = (random.choice((b"\0", b"x")) * random.choice((1, 999, BLOCK, 2 * BLOCK + 1)) for _ in range(6))
            content = b"".join(runs)
            cuts = sorted([0, len(content), *random.choices(range(len(content)), k=3)])
            self.file.truncate(7 + len(content))
            write_sparse(self.file, [memoryview(content)[start:end] for start, end in pairwise(cuts)], 7)
            self.assertTrue(self.file.pread(len(content), 7) == content)

    def test_space(self):
        """Zeros between other bytes take no space."""
        write_sparse(self.file, [memoryview(b"a" + bytes(64 * BLOCK) + b"z")], 0)
        self.assertLess(os.stat(self.file.path).st_blocks * 512, 3 * BLOCK)
