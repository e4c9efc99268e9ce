"""A simulated file's bytes, and which of them would survive a crash.

``content`` is what the process reads.  Each change since the last sync is kept with
what it replaced, so that a crash can undo all of them and then let any subset of
them happen after all, torn at sector boundaries: that is what a page cache does.
Syncing just forgets the changes, so a file at rest costs its bytes once.

After a failed sync the changes so far are *lost*: later syncs make later changes
durable, never these (S31; Rebello et al., ATC 2020), though they are read until the crash.
"""

import random
from collections.abc import Callable

from attrs import define

SECTOR = 512
BLOCK = 4096  # what a hole frees at least


@define(eq=False)
class Change:
    """A write (``content`` at ``offset``) or a truncation (``content`` is None, to ``offset``).

    :ivar before: the bytes from ``offset`` that it replaced or cut.
    :ivar length_before: the file's length before it.
    :ivar fate: ``pending``, ``durable`` (synced, but kept behind a lost one) or ``lost``.
    """

    offset: int
    content: bytes | None
    before: bytes
    length_before: int
    fate: str = "pending"


class Inode:
    """The content of one simulated file with its unsynced changes, whatever names lead to it.

    :ivar number: counts files up in the order of their making.
    :ivar linked: some name leads to it.
    :ivar modified: wall time of the last change.
    :ivar reserved: bytes that were allocated, whatever the length.
    """

    is_folder = False

    def __init__(self, number: int) -> None:
        self.number = number
        self.linked = True
        self.content = bytearray()
        self.modified = 0.0
        self.reserved = self._synced_reserved = 0
        self._changes: list[Change] = []
        self._sums: dict[object, bytes] = {}
        self._searched: dict[bytes, bool] = {}
        self._hidden: dict[int, int] = {}
        self._holes: set[int] = set()  # the offsets of blocks

    @property
    def extent(self) -> int:
        """The length up to which the file can be written without taking more space, except in its holes."""
        return max(len(self.content), self.reserved)

    @property
    def charge(self) -> int:
        """The bytes of disk space that the file takes."""
        return self.extent - BLOCK * len(self._holes)

    @property
    def dirty(self) -> bool:
        """Whether a crash may still undo a change of this file."""
        return bool(self._changes)

    def sum(self, length: int, hash_of: Callable[[memoryview], bytes]) -> bytes:
        """Return a hash of the file's first ``length`` bytes.  It is cached until they change, since the checks ask
        again and again.
        """
        found = self._sums.get((length, hash_of))
        if found is None:
            found = self._sums[length, hash_of] = hash_of(memoryview(self.content)[:length])
        return found

    def contains(self, word: bytes) -> bool:
        """Whether these bytes occur in the file.  The answer is cached until the file changes."""
        found = self._searched.get(word)
        if found is None:
            found = self._searched[word] = word in self.content
        return found

    def _clear_caches(self) -> None:
        self._sums.clear()
        self._searched.clear()

    def overwrite(self, offset: int, content: bytes) -> None:
        """Change bytes on the disk itself, as if they had always been so."""
        self._clear_caches()
        self.content[offset : offset + len(content)] = content

    def hide(self, offset: int, mask: int) -> None:
        """Damage a byte on the disk itself, while the page cache still returns the old one."""
        self._hidden[offset] = mask

    def forget(self, start: int, end: int) -> None:
        """Drop a range from the page cache, so that reads return what is on the disk itself."""
        for offset in [offset for offset in self._hidden if start <= offset < end]:
            self.overwrite(offset, bytes([self.content[offset] ^ self._hidden.pop(offset)]))

    def write(self, offset: int, content: bytes) -> None:
        self._clear_caches()
        before = bytes(self.content[offset : offset + len(content)])
        self._changes.append(Change(offset, content, before, len(self.content)))
        _write(self.content, offset, content)
        if self._holes:
            self._holes.difference_update(range(offset - offset % BLOCK, offset + len(content), BLOCK))

    def punch(self, offset: int, length: int) -> None:
        """Free whole blocks.  A crash treats that as a write of zeros."""
        assert offset % BLOCK == length % BLOCK == 0, (offset, length)
        assert offset + length <= len(self.content), (offset, length)
        self.write(offset, bytes(length))
        self._holes.update(range(offset, offset + length, BLOCK))
        self._hidden = {at: mask for at, mask in self._hidden.items() if not offset <= at < offset + length}

    def truncate(self, length: int) -> None:
        self._clear_caches()
        self._changes.append(Change(length, None, bytes(self.content[length:]), len(self.content)))
        _truncate(self.content, length)
        self._holes = {hole for hole in self._holes if hole + BLOCK <= length}

    def sync(self) -> None:
        """Make all changes durable, except those that a failed sync has lost."""
        self._synced_reserved = self.reserved
        if any(change.fate == "lost" for change in self._changes):
            for change in self._changes:
                if change.fate == "pending":
                    change.fate = "durable"
        else:
            self._changes.clear()

    def lose(self) -> None:
        """Model a failed sync: the pending changes will never be durable."""
        for change in self._changes:
            if change.fate == "pending":
                change.fate = "lost"

    def durable(self) -> bytearray:
        """Return the content that is sure to survive a power cut now.  The caller must not change it."""
        if not self._changes:
            return self.content
        content = bytearray(self.content)
        _undo(content, self._changes)
        for change in self._changes:
            if change.fate == "durable":
                _apply(content, change)
        return content

    def crash(self, random: random.Random) -> None:
        """Model a power cut: keep what was synced, and a random part of the other changes."""
        self._clear_caches()
        changes = self._changes
        self._changes = []
        _undo(self.content, changes)
        for change in changes:
            if change.fate == "durable":
                _apply(self.content, change)
            elif change.fate == "pending":
                _apply_some(self.content, change, random)
        self.reserved = min(self.reserved, self._synced_reserved)
        self._holes = {hole for hole in self._holes if self.content[hole : hole + BLOCK] == bytes(BLOCK)}


def _write(content: bytearray, offset: int, new: bytes) -> None:
    if offset > len(content):
        content.extend(bytes(offset - len(content)))
    content[offset : offset + len(new)] = new


def _truncate(content: bytearray, length: int) -> None:
    if length <= len(content):
        del content[length:]
    else:
        content.extend(bytes(length - len(content)))


def _undo(content: bytearray, changes: list[Change]) -> None:
    for change in reversed(changes):
        if change.content is None:
            content += change.before
        else:
            content[change.offset : change.offset + len(change.before)] = change.before
        _truncate(content, change.length_before)


def _apply(content: bytearray, change: Change) -> None:
    if change.content is None:
        _truncate(content, change.offset)
    else:
        _write(content, change.offset, change.content)


def _apply_some(content: bytearray, change: Change, random: random.Random) -> None:
    """Apply a random part of an unsynced change: nothing, all, or some sectors (a torn write).  The length may grow
    though the bytes did not come.
    """
    draw = random.random()
    if draw < 0.3:
        return
    if draw < 0.6 or change.content is None:
        _apply(content, change)
        return
    end = change.offset + len(change.content)
    if draw < 0.8 and end > len(content):
        content.extend(bytes(end - len(content)))  # the length was journalled, the bytes read as zeros
    keep = random.random()
    start = change.offset
    while start < end:
        stop = min(end, (start // SECTOR + 1) * SECTOR)
        if random.random() < keep:
            _write(content, start, change.content[start - change.offset : stop - change.offset])
        start = stop
