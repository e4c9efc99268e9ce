"""Tests of what a snapshot holds in memory."""

from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.kv import before_images, snapshot
from dfs.kv.before_images import BeforeImages
from dfs.kv.errors import SnapshotTooOld
from dfs.kv.interfaces import Batch
from dfs.kv.memory import MemoryStore


class SnapshotMemoryTests(SynchronousTestCase):
    """Before-images are bounded by what is overwritten ahead of the position."""

    def setUp(self) -> None:
        self.store = MemoryStore()
        self.store.apply(Batch({b"%03d" % i: b"old" for i in range(100)}))
        self.snapshot = self.store.snapshot()

    def test_one_image_a_key(self) -> None:
        """However often a key is overwritten, one image of it is held (S33)."""
        for round_number in range(50):
            self.store.apply(Batch({b"%03d" % i: b"%d" % round_number for i in range(10)}))
        self.assertEqual(self.snapshot.image_count, 10)

    def test_images_go_as_they_are_passed(self) -> None:
        """What was delivered is held no longer, and what lies behind the position is never saved."""
        self.store.apply(Batch({b"%03d" % i: b"new" for i in range(100)}))
        self.assertEqual(len(self.snapshot.read(60)), 10)
        self.assertEqual(self.snapshot.image_count, 90)
        self.store.apply(Batch({b"000": b"newer", b"0001": b"behind"}))
        self.assertEqual(self.snapshot.image_count, 90)

    def test_nothing_is_held_after_the_end(self) -> None:
        """After the last slice, and after the close, nothing is saved any more."""
        self.assertEqual(len(self.snapshot.read(1 << 20)), 100)
        self.store.apply(Batch({b"zzz": b"", b"000": None}))
        self.assertEqual((self.snapshot.image_count, self.snapshot.read(10)), (0, []))
        self.snapshot.close()
        again = self.store.snapshot()
        again.close()
        self.store.apply(Batch({b"zzz": b"1"}))
        self.assertEqual((again.image_count, again.is_open, again.read(10)), (0, False, []))

    def test_too_old(self) -> None:
        """Past its bound a view drops its images, and fails instead of ending early.  The store goes on."""
        self.patch(snapshot, "MAX_IMAGES", 5000)
        self.store.apply(Batch({b"%03d" % i: b"new" for i in range(10)}))
        self.assertEqual(self.snapshot.read(1), [(b"000", b"old")])
        self.store.apply(Batch({b"%03d" % i: b"newer" for i in range(100)}))
        self.assertEqual((self.snapshot.is_too_old, self.snapshot.image_count), (True, 0))
        self.assertRaises(SnapshotTooOld, self.snapshot.read, 60)
        self.snapshot.close()
        self.assertEqual(self.store.snapshot().read(1), [(b"000", b"newer")])


class PackedImagesTests(SynchronousTestCase):
    def test_isolation(self) -> None:
        """A view gives its moment, although keys change again after their images were packed."""
        self.patch(before_images, "RUN_BYTES", 2000)
        self.patch(before_images, "BLOCK_IMAGES", 3)
        self.patch(snapshot, "MAX_SKIPPED", 2)
        for seed in range(60):
            draw, store = Random(seed), MemoryStore()
            expected = {b"%d" % key: draw.randbytes(draw.randrange(4)) for key in draw.sample(range(200), 100)}
            store.apply(Batch(dict(expected)))
            view, found = store.snapshot(), []
            while (pairs := view.read(draw.randrange(40))) or view.has_paused:
                found += pairs
                keys = draw.sample(range(200), draw.randrange(40))
                store.apply(Batch({b"%d" % key: draw.choice((None, draw.randbytes(3))) for key in keys}))
            self.assertEqual(found, sorted(expected.items()), seed)

    def test_size(self) -> None:
        """New keys take a tenth of the memory of their objects, and all of it is given back."""
        images, count = BeforeImages(), 2 * (before_images.RUN_BYTES // (before_images.IMAGE_OVERHEAD + 9) + 1)
        for number in range(count):
            images.add(b"F" + number.to_bytes(8, "big"), None)
        self.assertLess(images.size, count * before_images.IMAGE_OVERHEAD / 10)
        while images.first() is not None:
            images.drop_first()
        self.assertEqual((images.count, images.size), (0, 0))
