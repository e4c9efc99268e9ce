"""Decides which pieces of a file its next append merges (doc/adr/merges.md).

A merge takes all pieces from one on to the end of the file.  It begins at the earliest piece that is short beside the
whole merge.  So the pieces get shorter towards the end, their number grows with the logarithm of the appends, and so
does the number of times that a byte is stored again.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import queries
from dfs.protocol.messages import Done, MergePlan

MIN_PIECES = 8  # fewer cost a reader too little to pay for a merge
GROWTH = 4  # a merge is at least so many times as long as its first piece
MAX_MEAN_LENGTH = 1 << 20  # bytes; pieces that are longer on average are read about as cheaply as whole chunks
MAX_MERGED = 256 << 20  # bytes that one append stores again
MAX_KEPT = 192  # pieces before the merged ones.  One log entry copies their rows, and those of appends that came first.


def merge_start(lengths: Iterable[int], count: int, size: int) -> int | None:
    """The offset from which a file is worth merging, or None.

    :param lengths: of its first pieces, at any of which the merge may begin.
    :param count: of all its pieces.
    """
    start = 0
    for pieces, length in zip(range(count, MIN_PIECES - 1, -1), lengths, strict=False):
        if GROWTH * length <= size - start <= min(MAX_MERGED, pieces * MAX_MEAN_LENGTH):
            return start
        start += length
    return None


def plan(store: IKeyValueStore, name: str) -> MergePlan | Done:
    """Answer a PlanMerge request.  Raises FileNotFound, BadRequest."""
    info = queries.get_file(store, name, None)
    file = queries.readable_file(store, info.file_id)
    if not file.extents:
        return Done()

    extents = queries.extent_list(store, file.extents)
    count = extents.rows
    if extents.length != file.size:
        count = bisect_right(range(count), file.size, key=lambda row: queries.extent(store, file.extents, row).end)

    if count > MAX_KEPT and file.size - queries.extent(store, file.extents, MAX_KEPT - 1).end > MAX_MERGED:
        return Done()  # without reading its first rows at each append

    lengths = (queries.extent(store, file.extents, row).length for row in range(min(count, MAX_KEPT + 1)))
    start = merge_start(lengths, count, file.size)
    return Done() if start is None else MergePlan(queries.describe(info.file_id, file), file.extents, start)
