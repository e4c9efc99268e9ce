"""The rule by which an append replaces pieces of its file by one that has the same bytes (doc/adr/merges.md).

Invariants: the merged piece was committed by an earlier entry; it is used only if the file still shows the extent list
that it was read from, whose rows never change; the new file gets a list of its own, so all former versions stay as they
are.  A merge that no longer fits is dropped, and never makes its append fail.
"""

from __future__ import annotations

from dfs.metaserver.apply.files import extents, multipart
from dfs.metaserver.tables.records import FileRecord
from dfs.metaserver.tables.schema import MULTIPARTS
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages.merges import MERGED_PART
from dfs.protocol.values import Merge


def take_part(state: Transaction, name: str, merge: Merge) -> extents.Row | None:
    """End the multipart upload of a merge, and return its piece.  None if the upload is gone, or has no such part.

    The part holds the piece until a later entry removes it.
    """
    upload = state.get(MULTIPARTS, merge.upload_id)
    if upload is None or upload.name != name or not upload.is_open:
        return None
    multipart.close(state, merge.upload_id, upload)

    part = state.part(merge.upload_id, MERGED_PART)
    if part is None or part.extents or not part.length:
        return None
    return extents.Row(part.content, part.offset, part.length)


def merged_rows(state: Transaction, file: FileRecord, merge: Merge, piece: extents.Row) -> list[extents.Row] | None:
    """All rows of a file, with ``piece`` in place of those that it was read from.

    None if the file was replaced or merged meanwhile, or if the rows are too many for one log entry.
    """
    end = merge.start + piece.length
    if not file.extents or file.extents != merge.extents or end > file.size:
        return None
    before = extents.first_rows(state, 0, file.extents, 0, merge.start, extents.MAX_ROWS)
    after = extents.first_rows(state, 0, file.extents, end, file.size - end, extents.MAX_ROWS)
    rows = [*before, piece, *after]
    return rows if len(rows) < extents.MAX_ROWS else None
