"""The warning before the indexes fill the memory."""

from types import SimpleNamespace

from twisted.trial.unittest import SynchronousTestCase

from dfs.serve.index_memory import PER_PIECE, IndexMemory

AVAILABLE = 100_000_000 * PER_PIECE


def disks(millions, length=0):
    return [SimpleNamespace(chunks=millions * 500_000, bytes=length // 2)] * 2


class WarningTests(SynchronousTestCase):
    def test_comes_early_and_stays(self):
        """It begins at nine tenths, and a few deletes do not end it."""
        memory = IndexMemory(AVAILABLE)
        warned = [bool(memory.warning("nas", disks(millions))) for millions in (89, 91, 86, 84, 89)]
        self.assertEqual(warned, [False, True, True, False, False])

    def test_wording_is_steady(self):
        """Or each upload would add a line to the log."""
        memory = IndexMemory(AVAILABLE)
        first, second, third = (memory.warning("nas", disks(millions)) for millions in (91, 92, 95))
        self.assertEqual(first, second)
        self.assertNotEqual(first, third)

    def test_segments_count(self):
        """The segments of the stored bytes count beside the indexes."""
        self.assertIn("its 89.0 million copies", IndexMemory(AVAILABLE).warning("nas", disks(89, 100 << 40)))

    def test_small_indexes(self):
        """They are not blamed where the transfers were given all the memory."""
        self.assertEqual(IndexMemory(0).warning("nas", [SimpleNamespace(chunks=1000, bytes=1 << 30)]), "")
