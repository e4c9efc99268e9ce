"""Erasure coding on real processes."""

import contextlib
import os

from dfs.test.functional.cluster import RealClusterCase

MIB = 1 << 20


class CodingTests(RealClusterCase):
    timeout = 600

    def stored(self):
        """Bytes of the chunk files on all disks."""
        total = 0
        for path in (path for name in self.pids() if name.startswith("chunk") for path in self.chunk_files(name)):
            with contextlib.suppress(FileNotFoundError):  # deleted since it was listed
                total += os.path.getsize(path)
        return total

    def schemes(self, name):
        return {chunk.get("scheme", "copies") for chunk in self.document("stat", "--name", name)["chunks"]}

    def test_six_disks(self):
        """S60, S63: at 4+2 a file takes half of what three copies take, also if every process is killed while it is
        coded; it is read with two disks off; and the command refuses what does not fit or is less safe."""
        self.up(meta=1, chunks=6)
        path = self.local("big", 24 * MIB + 5 * 65_537)
        self.upload(path, "media/big", "--chunk-size", "1MiB")
        self.assertIn("these fit: 4+2, 5+1", self.dfs("redundancy", "media", "6+2", code=1))
        self.assertIn("add --yes", self.dfs("redundancy", "media", "5+1", code=2))
        self.assertIn("top folders only", self.dfs("redundancy", "media/deep", "4+2", code=2))
        self.assertIn("stored as 4+2: each byte takes 1.50", self.dfs("redundancy", "media", "auto"))
        self.until(lambda: self.stored() > 3.05 * os.path.getsize(path) or "4+2" in self.schemes("media/big"), "shards")
        self.kill(*self.pids())
        self.heal()
        self.assertIn("No file waits", self.dfs("redundancy", "--wait"))
        self.assertEqual(self.schemes("media/big"), {"4+2"}, self.dfs("stat", "--name", "media/big"))
        self.until(lambda: self.stored() <= 1.55 * os.path.getsize(path), "the end of the copies", 120)
        self.dfs("fsck", "--deep")
        self.assertRegex(self.dfs("status"), r"1 folder set separately; room for about [1-9]")
        self.kill("chunk-2", "chunk-5")
        self.assert_same("media/big", path)
        self.upload(path, "media/again")
        self.heal()
        self.dfs("rm", "media/big", "media/again")
        self.until(lambda: not self.stored(), "the end of the shards")
