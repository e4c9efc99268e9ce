"""A consistent view of a store, read in slices while writes go on.

Problem: a follower needs the state as of one index; the tables may be gigabytes,
and applying must not wait.  Design: the view is a position in key
order.  What lies below it was delivered.  Before a batch changes a key at or above
it, the key's former value (or its absence) is saved once: its *before-image*.  A
slice is the live range merged with the images, which are dropped as the position
passes them.

Each key that is overwritten, deleted or inserted ahead of the position costs memory.
When the images take more than MAX_IMAGES, the view is *too old*: it drops them, and
cannot be read any more.

Rejected: multi-version concurrency of Berkeley DB (DB_MULTIVERSION): it holds the
versions in the page cache, fails when the cache is full, and no other engine has it.
"""

from collections.abc import Callable, Generator, Iterable
from contextlib import closing
from typing import Protocol

from zope.interface import implementer

from dfs.kv.before_images import BeforeImages, Image
from dfs.kv.errors import SnapshotOpen, SnapshotTooOld
from dfs.kv.interfaces import IStoreSnapshot

MAX_IMAGES = 64 << 20
"""Bytes of memory for the before-images of a view."""
MAX_SKIPPED = 10_000
"""New keys that one read passes over.  Millions may lie side by side, and a long call counts as a hang."""

type Pair = tuple[bytes, bytes]
type Former = tuple[bytes, bytes | None]
"""A key and its value at the moment of the view.  None stands for a key that came later."""


class Walk(Protocol):
    """A function that lazily yields the store's present pairs with key >= start, in ascending order."""

    def __call__(self, start: bytes) -> Generator[Pair]: ...


@implementer(IStoreSnapshot)
class StoreSnapshot:
    """A view of a store at one moment.  The store calls :meth:`before_change` ahead of each batch."""

    def __init__(self, walk: Walk, get: Callable[[bytes], bytes | None], check: Callable[[], None]) -> None:
        self._walk = walk
        self._get = get
        self._check = check
        self._position: bytes | None = b""
        self._images = BeforeImages()
        self.is_too_old = self.has_paused = False

    @property
    def is_open(self) -> bool:
        """
        Whether the view has not been closed.  One that was read to its end is still open, but saves no more images.
        """
        return self._walk is not _closed_walk

    @property
    def image_count(self) -> int:
        """How many before-images are held now."""
        return self._images.count

    def before_change(self, keys: Iterable[bytes]) -> None:
        """Save the present values of keys that are about to change, unless the reader has passed them or they are saved
        already.
        """
        position = self._position
        if position is None:
            return
        for key in keys:
            if key >= position and not self._images.was_just_added(key):
                self._images.add(key, self._get(key))
        if self._images.size > MAX_IMAGES:
            self.is_too_old = True
            self._finish()

    def read(self, limit: int) -> list[Pair]:
        self._check()
        if self.is_too_old:
            raise SnapshotTooOld("too many records changed while it was read; it needs a time with fewer changes")
        self.has_paused = False
        if self._position is None:
            return []
        pairs: list[Pair] = []
        total = skipped = 0
        with closing(self._merged(self._position)) as merged:
            for key, value in merged:
                if value is None:
                    skipped += 1
                    if skipped > MAX_SKIPPED:
                        self._position = key
                        self.has_paused = True
                        return pairs
                    continue
                total += len(key) + len(value)
                if pairs and total > limit:
                    self._position = key
                    return pairs
                pairs.append((key, value))
        self._finish()
        return pairs

    def close(self) -> None:
        self._finish()
        self._walk = _closed_walk

    def _merged(self, position: bytes) -> Generator[Former]:
        """Yield the snapshot's pairs from ``position`` on: the live pairs, overridden by their before-images.  An image
        is dropped only when the pair after it is asked for.
        """
        image = self._images.first()
        with closing(self._walk(position)) as live:
            for pair in live:
                is_changed = False
                while image is not None and image[0] <= pair[0]:
                    is_changed = image[0] == pair[0]
                    image = yield from self._deliver(image)
                if not is_changed:
                    yield pair
        while image is not None:
            image = yield from self._deliver(image)

    def _deliver(self, image: Image) -> Generator[Former, None, Image | None]:
        """Yield an image's key and value, drop it, and return the next image."""
        key, _, value = image
        yield key, value
        self._images.drop_first()
        return self._images.first()

    def _finish(self) -> None:
        self._position = None
        self._images = BeforeImages()


def _closed_walk(start: bytes) -> Generator[Pair]:
    yield from ()


class SnapshotSlot:
    """Holds the one snapshot that a store may have open."""

    def __init__(self) -> None:
        self._view: StoreSnapshot | None = None

    def open(self, walk: Walk, get: Callable[[bytes], bytes | None], check: Callable[[], None]) -> StoreSnapshot:
        """Open a new snapshot.  Raises SnapshotOpen if one is open already."""
        if self._view is not None and self._view.is_open:
            raise SnapshotOpen("a snapshot of this store is open already; close it first")
        self._view = StoreSnapshot(walk, get, check)
        return self._view

    def before_change(self, keys: Iterable[bytes]) -> None:
        """Let the open view save the old values of these keys.  Call this before each batch."""
        if self._view is not None:
            self._view.before_change(keys)

    def close(self) -> None:
        """Close the open snapshot, if any, because its store is closing."""
        if self._view is not None:
            self._view.close()
