"""A small record that must never be lost: two checksummed copies in one file.

Copy A is written and synced before copy B is touched, so at least one copy is always intact.  The copy with the higher
sequence is the newer one.  Opening the record first repairs the other copy.  So if a copy later fails its check, either
it was being written and nobody relied on it yet, or the other copy holds the same value or a newer one.

One copy, at offset 0 and again at offset 4,096 (big endian)::

    offset size
       0     1   version, 1
       1     1   kind: which record this is (see the users)
       2     2   length of the payload, at most 3,968
       4     8   sequence, one more at every write
      12     4   CRC-32C of bytes 0 to 11 and the payload
      16     n   payload
"""

import struct
from contextlib import closing, suppress

from attrs import frozen
from crc32c import crc32c
from twisted.logger import Logger

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk, IDiskFile
from dfs.raft.errors import StorageCorrupt

_log = Logger()

VERSION = 1
PAGE = 4096
COPY_OFFSETS = (0, PAGE)
MAX_PAYLOAD = 3968
_HEAD = struct.Struct(">BBHQ")
_CHECKSUM = struct.Struct(">I")
_HEAD_LENGTH = _HEAD.size + _CHECKSUM.size


@frozen
class Copy:
    """A valid copy of a mirrored record."""

    sequence: int
    payload: bytes


def encode_copy(kind: int, sequence: int, payload: bytes) -> bytes:
    """Encode one copy of a mirrored record, with its header and checksum."""
    assert len(payload) <= MAX_PAYLOAD, len(payload)
    head = _HEAD.pack(VERSION, kind, len(payload), sequence)
    return head + _CHECKSUM.pack(crc32c(payload, crc32c(head))) + payload


def decode_copy(kind: int, data: bytes) -> Copy | None:
    """Decode the copy at the start of ``data``.  Returns None if it is torn, corrupt or of another kind."""
    if len(data) < _HEAD_LENGTH:
        return None
    version, found_kind, length, sequence = _HEAD.unpack_from(data)
    payload = data[_HEAD_LENGTH : _HEAD_LENGTH + length]
    if (version, found_kind) != (VERSION, kind) or len(payload) != length:
        return None
    if crc32c(payload, crc32c(data[: _HEAD.size])) != _CHECKSUM.unpack_from(data, _HEAD.size)[0]:
        return None
    return Copy(sequence, payload)


def peek(disk: IDisk, path: str, kind: int) -> bytes | None:
    """Read the payload of a record's older valid copy, without writing anything.  Returns None if no copy is valid;
    opening the record then raises the reason.
    """
    copies = []
    for offset in COPY_OFFSETS:
        with suppress(DiskError), closing(disk.open(path, writable=False)) as file:
            if copy := decode_copy(kind, file.pread(_HEAD_LENGTH + MAX_PAYLOAD, offset)):
                copies.append(copy)
    return min(copies, key=lambda copy: copy.sequence).payload if copies else None


class MirroredRecord:
    """A small record that is stored twice in one file, so that it survives a torn write or a bad sector.  Every method
    blocks; one thread at a time.
    """

    def __init__(self, file: IDiskFile, kind: int, sequence: int, payload: bytes) -> None:
        self._file = file
        self._kind = kind
        self._sequence = sequence
        self.payload = payload

    @classmethod
    def create(cls, disk: IDisk, path: str, kind: int, payload: bytes) -> MirroredRecord:
        """Create the file with both copies, synced.  The caller syncs the folder, to make its name durable."""
        record = cls(disk.open(path, create=True), kind, 0, payload)
        record._file.allocate(len(COPY_OFFSETS) * PAGE)  # so that a longer payload fits on a full disk
        record.write(payload)
        return record

    @classmethod
    def open(cls, disk: IDisk, path: str, kind: int) -> MirroredRecord:
        """Open the record, take the newer valid copy, and repair the other if it is stale, damaged or unreadable.

        Raises NotFound, StorageCorrupt if neither copy is valid, DiskError if neither can be read.
        """
        file = disk.open(path)
        copies: list[Copy | None] = []
        errors: list[DiskError] = []
        for offset in COPY_OFFSETS:
            try:
                copies.append(decode_copy(kind, file.pread(_HEAD_LENGTH + MAX_PAYLOAD, offset)))
            except DiskError as error:
                _log.error("{error}: the other copy of the record is good, and replaces this one", error=error)
                copies.append(None)
                errors.append(error)
        valid = [copy for copy in copies if copy is not None]
        if len(errors) == len(COPY_OFFSETS):
            file.close()
            raise errors[0]
        if not valid:
            file.close()
            raise StorageCorrupt(
                f"{path}: both copies fail their checks. This member must not vote again with this folder. Keep it for "
                "inspection, and see `dfs manual by-hand` to replace the member."
            )
        newest = max(valid, key=lambda copy: copy.sequence)
        record = cls(file, kind, newest.sequence, newest.payload)
        record._repair(copies, newest)
        return record

    def write(self, payload: bytes) -> None:
        """Replace the value; both copies are durable when it returns.  After an error the record is not used again."""
        self._sequence += 1
        data = encode_copy(self._kind, self._sequence, payload)
        for offset in COPY_OFFSETS:
            self._file.pwrite([data], offset)
            self._file.sync()
        self.payload = payload

    def close(self) -> None:
        """Close the file."""
        self._file.close()

    def _repair(self, copies: list[Copy | None], newest: Copy) -> None:
        """Make both copies equal and durable.  What was read may never have been synced, so that comes
        first: else a crash while the older copy is rewritten could take both."""
        self._file.sync()
        data = encode_copy(self._kind, newest.sequence, newest.payload)
        for copy, offset in zip(copies, COPY_OFFSETS, strict=True):
            if copy != newest:
                # A whole page: to change a part of one that cannot be read the system would have to read it.
                self._file.pwrite([data.ljust(PAGE, b"\0")], offset)
                self._file.sync()
