"""The guide's answer for disks without room for a second copy, on a real MinIO."""

from bench.lab import move


class MoveTests(move.MoveCase):
    def test_four_disks(self) -> None:
        """Through kills of the import, of dfs and of MinIO, all versions arrive, and only locked ones stay behind."""
        self.story(4, 1800 << 20, 100, 6 << 20)
