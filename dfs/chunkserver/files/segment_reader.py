"""Read one replica in a segment as if it had a file of its own: chunk and footer from offset 0 on.

Everything here blocks.  An open record keeps its segment's descriptor, so that it can be read to its end though the
segment is deleted meanwhile.  But if the record itself is removed, its bytes may become a hole under the reader.
"""

import errno
from collections.abc import Sequence

from zope.interface import implementer

from dfs.chunkserver.files import segment_format
from dfs.chunkserver.files.footer import BadFooter
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.segment_format import ASIDE, BODY, REPLICA, NewerRecord, RecordHead, RecordLocation
from dfs.chunkserver.files.segment_writer import name_of
from dfs.disk.errors import DiskError, NotFound, ReadOnly
from dfs.disk.interfaces import IDisk, IDiskFile
from dfs.protocol.values import ChunkRef


@implementer(IDiskFile)
class RecordFile:
    """A read-only view of one record's body in a segment, with the interface of a file."""

    def __init__(self, file: IDiskFile, head: RecordHead) -> None:
        self.path = file.path
        self._file = file
        self._head = head

    def size(self) -> int:
        return self._head.body

    def pread(self, length: int, offset: int) -> bytes:
        length = max(0, min(length, self._head.body - offset))
        return self._file.pread(length, self._head.location.offset + BODY + offset)

    def pwrite(self, pieces: Sequence[bytes | memoryview | bytearray], offset: int) -> int:
        raise self._read_only()

    def allocate(self, length: int) -> None:
        raise self._read_only()

    def truncate(self, length: int) -> None:
        raise self._read_only()

    def punch_hole(self, length: int, offset: int) -> bool:
        raise self._read_only()

    def sync(self) -> None:
        raise self._read_only()

    def bypass_cache(self, bypasses: bool = True) -> None:
        """Do nothing: a record is read-only."""

    def begin_writeback(self, length: int, offset: int) -> None:
        """Do nothing: a record is read-only."""

    def read_ahead(self, length: int, offset: int) -> None:
        self._file.read_ahead(length, self._head.location.offset + BODY + offset)

    def distrust_cache(self) -> None:
        self._file.distrust_cache()

    def close(self) -> None:
        self._file.close()

    def check_not_removed(self) -> None:
        """Raise NotFound if the record was removed since it was opened.  Wrong bytes are no damage then."""
        location = self._head.location
        head = segment_format.decode_head(self._file.pread(BODY, location.offset), location, None)
        if head is not None and head.kind not in (REPLICA, ASIDE):
            raise NotFound(self.path, "the record was removed", errno.ENOENT)

    def _read_only(self) -> DiskError:
        return ReadOnly(self.path, "a packed replica is read-only", errno.EBADF)


def open_record(
    disk: IDisk, layout: Layout, ref: ChunkRef, location: RecordLocation, aside: bool = False, from_disk: bool = False
) -> RecordFile:
    """Open a packed replica as a read-only file.  With ``aside``, a record that was quarantined in place is opened too.
    Raises BadFooter if the record is damaged or belongs to another chunk, NotFound if it was removed, DiskError.
    """
    file = disk.open(layout.segment(name_of(location.segment)), writable=False)
    try:
        if from_disk:
            file.distrust_cache()
        head = segment_format.decode_head(file.pread(BODY, location.offset), location, None)
        if head is None:
            raise BadFooter("damaged", f"there is no record header at offset {location.offset} of {file.path}")
        if head.ref != ref:
            raise BadFooter("foreign", "the record belongs to another chunk")
        if head.kind != REPLICA and not (aside and head.kind == ASIDE):
            raise NotFound(file.path, "the record was removed", errno.ENOENT)
        return RecordFile(file, head)
    except NewerRecord as error:
        file.close()
        raise BadFooter("version", str(error)) from error
    except BaseException:
        file.close()
        raise
