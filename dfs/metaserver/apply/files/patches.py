"""The rule of a small edit: one upload brings all changed bytes, and its commit makes the new version
(doc/adr/edits.md).

Invariants: the patch is applied only to the version that it was made for; its content is never labelled as a file, and
ends with the last row that shows it.
"""

from dfs.metaserver.apply.files import extents
from dfs.metaserver.apply.files.trees import Row
from dfs.metaserver.tables.records import FileRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest
from dfs.protocol.values import HOLE, Origin, Patch


def patched(state: Transaction, file_id: int, file: FileRecord, patch: Patch, content: int, size: int) -> FileRecord:
    """A copy of the file's record that shows the ranges of a patch.  Raises BadRequest.

    :param content: the upload that has carried the patch, with ``size`` bytes.
    """
    if not any(each.origin is Origin.SENT for each in patch.ranges):
        raise BadRequest("a patch must use the bytes of its upload")
    is_tree = bool(state.extent_list(file.extents).height)
    rows: list[Row] = []
    for each in patch.ranges:
        available = {Origin.KEPT: file.size, Origin.SENT: size, Origin.HOLE: each.length}[each.origin]
        if not 0 < each.length <= available - each.offset:
            raise BadRequest("a range of the patch is empty, or lies beyond the end of its origin")
        if each.origin is Origin.KEPT:
            rows += extents.shared_rows(state, file_id, file.extents, each.offset, each.length, extents.MAX_ROWS + 1)
        else:
            rows.append(Row(content if each.origin is Origin.SENT else HOLE, each.offset, each.length))
        if len(rows) > extents.MAX_ROWS and not is_tree:
            raise BadRequest("the file has too many pieces for a patch", hint="edit it by a multipart upload")
    return extents.edited(state, file, rows)
