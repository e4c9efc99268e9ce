"""The row of a name: the id of its file, and a copy of that file's record.

Files lie in the order of their ids.  With the copy a listing reads only rows that lie side by side, instead of one page
of the disk for each name (doc/adr/listings.md).  Transaction.put_file keeps the copy equal to the record.

======  ======  ===========================================================
offset  length
======  ======  ===========================================================
0       1       version: 1 without a copy, 2 with one
1       n       the copy: the bytes of the FileRecord that follow its name
1 + n   8       the file id
======  ======  ===========================================================
"""

from dfs.codec.compile import Codec, Malformed, UnknownVersion
from dfs.codec.record import record
from dfs.metaserver.tables.records import FileRecord

MAX_COPY = 640
"""Bytes.  A longer record is not copied, because it would need a page of its own in either table."""

_FILE = Codec(FileRecord, version=1)


@record
class NameRow:
    """
    The row of a name: its file's id, and a copy of that file's record.  ``copy`` is empty for a long record, and in the
    rows of older releases until they are migrated.
    """

    number: int
    copy: bytes = b""


class NameCodec:
    """Encodes and decodes a NameRow."""

    @staticmethod
    def encode(row: NameRow) -> bytes:
        return (b"\x02" if row.copy else b"\x01") + row.copy + row.number.to_bytes(8)

    @staticmethod
    def decode(raw: bytes) -> NameRow:
        """Decode the row of a name.  Raises Malformed."""
        if len(raw) < 9:
            raise Malformed("the row of a name is cut")
        if raw[0] != (1 if len(raw) == 9 else 2):
            raise UnknownVersion(f"version {raw[0]} of the row of a name, with {len(raw)} bytes")
        return NameRow(int.from_bytes(raw[-8:]), raw[1:-8])


def copy_of(file: FileRecord) -> bytes:
    """The encoded copy of a file's record for the row of its name, or b"" if it is longer than MAX_COPY."""
    copy = _FILE.encode(file)[3 + len(file.name.encode()) :]
    return copy if len(copy) <= MAX_COPY else b""


def copied_file(name: bytes, raw: bytes) -> tuple[int, FileRecord] | None:
    """Decode the file id and the file's record from the row of a name.  None if the row has no copy.  Raises
    Malformed."""
    if raw[:1] != b"\x02":
        return None
    return int.from_bytes(raw[-8:]), _FILE.decode(b"\x01%b%b%b" % (len(name).to_bytes(2), name, raw[1:-8]))
