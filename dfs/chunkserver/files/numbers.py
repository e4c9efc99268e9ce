"""Change numbers: a sequence that counts durable adds and removes of replicas, and never goes back.

Each durable add or remove of a replica at this node gets the next number (u64).
A commit records the number of the add.  An inventory "as of n" proves that what
is absent from it and was recorded at or below n is gone, hence the two rules:

- **A number is never given twice**, across crashes and with a full disk.  Before
  use, a range is reserved in the file ``numbers``: two slots in two sectors,
  written in turn and in place (so that no space is needed), each with a checksum.
  A start goes on after the highest reservation, and above every footer on disk.
  If neither slot is whole, it leaps by 2**32 above every footer, and writes where it
  leapt to before anything else: a start that is killed then must not be forgotten.
- **"As of" stops below the lowest number that is given and not yet settled**: that
  add may be on disk, and committed, before it is in the index.

Slot (24 bytes, the rest of its 512 is zero)::

    offset size
       0     1   version, 1
       1     3   magic, "DFN"
       4     4   zero
       8     8   number up to which, inclusive, numbers may have been given
      16     4   zero
      20     4   CRC-32C of bytes 0 to 19
"""

import struct

from crc32c import crc32c

from dfs.disk.errors import MEDIA_ERRORS, DiskError, NotFound
from dfs.disk.interfaces import IDisk

RANGE = 10_000
LEAP = 1 << 32
SLOT = 512
VERSION = 1
MAGIC = b"DFN"
_SLOT = struct.Struct(">B3s4xQ4x")


class NumberRange:
    """Hands out change numbers from the range that is reserved on disk, and tracks which are unsettled.  Pure."""

    def __init__(self, last: int, reserved: int) -> None:
        self.last = last
        """The highest number given."""
        self.reserved = reserved
        """Numbers up to here are reserved on disk."""
        self._open: set[int] = set()

    @property
    def left(self) -> int:
        """How many numbers can be given before the next reservation is durable."""
        return self.reserved - self.last

    def give(self) -> int:
        """Hand out the next number.  The range must not be used up (asserted).  It is unsettled until
        :meth:`settle`."""
        assert self.last < self.reserved, "a number beyond the reservation"
        self.last += 1
        self._open.add(self.last)
        return self.last

    def settle(self, number: int) -> None:
        """Mark a number as settled: its add or remove is in the index, or will never be."""
        self._open.remove(number)

    @property
    def as_of(self) -> int:
        """The highest number up to which all are settled.  An inventory is complete up to this number."""
        return min(self._open) - 1 if self._open else self.last


def encode_slot(reserved: int) -> bytes:
    """Encode a reservation as one 512-byte slot of the file ``numbers``."""
    head = _SLOT.pack(VERSION, MAGIC, reserved)
    return (head + crc32c(head).to_bytes(4, "big")).ljust(SLOT, b"\0")


def decode_slot(content: bytes) -> int | None:
    """Decode the highest reserved change number from one slot of the file ``numbers``, or return None if it is
    invalid."""
    head = content[: _SLOT.size]
    if len(content) < SLOT or crc32c(head).to_bytes(4, "big") != content[_SLOT.size : _SLOT.size + 4]:
        return None
    version, magic, reserved = _SLOT.unpack(head)
    return reserved if (version, magic) == (VERSION, MAGIC) else None


def format_numbers(disk: IDisk, path: str, reserved: int = 0) -> None:
    """Create the file ``numbers`` with this reservation in both slots.  Blocks.  The folder is synced by the caller."""
    file = disk.open(path, create=True)
    try:
        file.pwrite([encode_slot(reserved), encode_slot(reserved)], 0)
        file.sync()
    finally:
        file.close()


def read_reserved(disk: IDisk, path: str) -> int | None:
    """Read the highest change number that may have been used, or None if neither slot is valid.  Blocks.

    Raises DiskError if the disk fails to read, which says nothing about the slots.
    """
    try:
        file = disk.open(path, writable=False)
    except NotFound:
        return None
    try:
        slots = [decode_slot(file.pread(SLOT, offset)) for offset in (0, SLOT)]
    finally:
        file.close()
    valid = [reserved for reserved in slots if reserved is not None]
    if len(valid) == 1:
        return valid[0] + RANGE  # the other one may have rotted, and it may have been the newer
    return max(valid) if valid else None


def remove_if_unreadable(disk: IDisk, path: str) -> None:
    """Delete the file ``numbers`` if reading it gives a media error twice.  The start then jumps far above all numbers,
    and makes a new file.  Both slots lie in one page, so a bad sector takes both, and the page cannot be written in
    part.  Blocks.  Raises DiskError.
    """
    for _ in range(2):  # one error may be a passing one
        try:
            read_reserved(disk, path)
            return
        except DiskError as error:
            if error.errno not in MEDIA_ERRORS:
                raise
    disk.unlink(path)


def reserve(disk: IDisk, path: str, reserved: int) -> None:
    """Durably reserve the change numbers up to ``reserved``.  Blocks.  Raises DiskError, SyncFailed above all.

    The slot is chosen by the reservation itself, so that consecutive ones fall into different
    sectors and a torn write never hurts the one that holds.
    """
    file = disk.open(path, create=True)
    try:
        file.pwrite([encode_slot(reserved)], (reserved // RANGE % 2) * SLOT)
        file.sync()
    finally:
        file.close()


def first_range(reserved: int | None, highest: int) -> NumberRange:
    """The range of change numbers to begin with at a start, above every number that may ever have been used.

    ``highest`` is the highest number in any footer.  Nothing is reserved yet; the reservation is a
    multiple of RANGE from then on, so that slots alternate.
    """
    base = max(reserved, highest) if reserved is not None else highest + LEAP
    base = -(-base // RANGE) * RANGE
    return NumberRange(base, base)
