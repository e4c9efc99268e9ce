"""Stores before-images compactly: the former values of keys that changed before a snapshot's reader reached them.

A snapshot of large tables is read for an hour, and each upload meanwhile leaves about six images.  As Python objects
they would take a kilobyte, although most only say that a key was absent.  So images are sorted and compressed in runs,
and a block of a run is unpacked when the reader reaches it.

A key that changes again after its image was packed gets a second image.  Each carries the number of its run, and the
oldest one counts.
"""

import marshal
import zlib
from heapq import heappop, heappush

IMAGE_OVERHEAD = 160
"""Bytes of the Python objects of an image that is not packed."""
RUN_BYTES = 2 << 20
"""Bytes of new images after which all loose ones are packed."""
BLOCK_IMAGES = 256
"""Images that are compressed together."""

type Image = tuple[bytes, int, bytes | None]
"""A key, the number of the run, and the former value.  None stands for an absent key."""


def _size(image: Image) -> int:
    return IMAGE_OVERHEAD + len(image[0]) + len(image[2] or b"")


class BeforeImages:
    """
    The former values of changed keys.  They are added in any order, and taken in key order.

    :ivar count: how many are held.
    :ivar size: the bytes of memory that they take.
    """

    def __init__(self) -> None:
        self.count = self.size = 0
        self._loose: list[Image] = []  # a heap
        self._packed: list[tuple[bytes, bytes]] = []  # a heap of blocks, each after its first key
        self._run = self._run_size = 0
        self._keys_of_run: set[bytes] = set()

    def was_just_added(self, key: bytes) -> bool:
        """Whether the current run has an image of this key.  If so, another must not be added."""
        return key in self._keys_of_run

    def add(self, key: bytes, value: bytes | None) -> None:
        image = key, self._run, value
        self._keys_of_run.add(key)
        self._push(image)
        self.count += 1
        self._run_size += _size(image)
        if self._run_size > RUN_BYTES:
            self._pack()

    def first(self) -> Image | None:
        """The oldest image of the lowest key, or None if there are no images."""
        while self._packed and (not self._loose or self._packed[0][0] <= self._loose[0][0]):
            key, block = heappop(self._packed)
            self.size -= IMAGE_OVERHEAD + len(key) + len(block)
            for image in marshal.loads(zlib.decompress(block)):
                self._push(image)
        return self._loose[0] if self._loose else None

    def drop_first(self) -> None:
        """Forget all images of the key that :meth:`first` has just given."""
        key = self._loose[0][0]
        while self._loose and self._loose[0][0] == key:
            self.size -= _size(heappop(self._loose))
            self.count -= 1

    def _push(self, image: Image) -> None:
        heappush(self._loose, image)
        self.size += _size(image)

    def _pack(self) -> None:
        images = sorted(self._loose)
        self._loose = []
        self.size -= sum(map(_size, images))
        for at in range(0, len(images), BLOCK_IMAGES):
            key = images[at][0]
            block = zlib.compress(marshal.dumps(images[at : at + BLOCK_IMAGES]), 1)
            heappush(self._packed, (key, block))
            self.size += IMAGE_OVERHEAD + len(key) + len(block)
        self._run += 1
        self._run_size = 0
        self._keys_of_run = set()
