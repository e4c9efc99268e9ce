"""The rule by which an append replaces pieces of its file by one that has the same bytes (doc/adr/merges.md).

Invariants: the merged piece was committed by an earlier entry; it is used only if the file still shows the extent list
that it was read from, whose rows never change, and only if it survives as many failures as the pieces that it replaces;
the new file gets a list of its own, so all former versions stay as they are.  A merge that no longer fits is dropped,
and never makes its append fail.
"""

from dfs.metaserver.apply.files import extents, multipart
from dfs.metaserver.apply.files.trees import Row
from dfs.metaserver.tables import survival
from dfs.metaserver.tables.merges import MAX_CHECKED, MAX_MERGED
from dfs.metaserver.tables.records import FileRecord
from dfs.metaserver.tables.schema import MULTIPARTS
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages.merges import MERGED_PART
from dfs.protocol.redundancy import Policy
from dfs.protocol.values import CHUNK_SIZE, HOLE, Merge


def take_part(state: Transaction, name: str, merge: Merge) -> Row | None:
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
    return Row(part.content, part.offset, part.length)


def merged_rows(state: Transaction, file: FileRecord, merge: Merge, piece: Row) -> list[Row] | None:
    """All rows of a file, with ``piece`` in place of those that it was read from.

    None if the file was replaced or merged meanwhile, if the piece is less safe than those, or if the rows are too many
    for one log entry.
    """
    end = merge.start + piece.length
    if not file.extents or file.extents != merge.extents or end > file.size:
        return None
    if not _is_as_safe(
        state, file, piece, extents.first_rows(state, 0, file.extents, merge.start, piece.length, MAX_CHECKED)
    ):
        return None

    before = extents.shared_rows(state, 0, file.extents, 0, merge.start, extents.MAX_ROWS)
    after = extents.shared_rows(state, 0, file.extents, end, file.size - end, extents.MAX_ROWS)
    rows = [*before, piece, *after]
    return rows if len(rows) < extents.MAX_ROWS else None


def _is_as_safe(state: Transaction, file: FileRecord, piece: Row, replaced: list[Row]) -> bool:
    """Whether each chunk of the piece survives what the replaced rows do.  An upload succeeds with fewer copies."""
    content = state.file(piece.content)
    if content is None or content.count > MAX_MERGED // CHUNK_SIZE:  # too many for one log entry
        return False

    replaced = [row for row in replaced if row.content != HOLE]
    needs: dict[Policy | None, set[survival.Survival]] = {}
    for index in range(content.count):
        chunk = state.chunk(piece.content, index)
        coding = survival.policy_of(state, file) if chunk and chunk.scheme else None
        if coding not in needs:
            needs[coding] = {survival.to_keep(state, row.content, row.offset, coding) for row in replaced}
        offered = survival.of_chunk(state, piece.content, index, lambda node: not state.is_dead(node))
        if not all(map(offered.covers, needs[coding])):
            return False
    return True
