"""Decides which pieces of a file its next append merges (doc/adr/merges.md).

A merge takes all pieces from one on to the end of the file.  It begins at the earliest piece that is short beside the
whole merge.  So the pieces get shorter towards the end, their number grows with the logarithm of the appends, and so
does the number of times that a byte is stored again.
"""

from bisect import bisect_right
from collections.abc import Iterable, Sequence

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import queries, survival
from dfs.metaserver.tables.records import FileRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages import Done, MergePlan
from dfs.protocol.values import NodeState

MIN_PIECES = 8  # fewer cost a reader too little to pay for a merge
GROWTH = 4  # a merge is at least so many times as long as its first piece
MAX_MEAN_LENGTH = 1 << 20  # bytes; pieces that are longer on average are read about as cheaply as whole chunks
MAX_MERGED = 256 << 20  # bytes that one append stores again
MAX_KEPT = 192  # pieces before the merged ones.  One log entry copies their rows, and those of appends that came first.
MAX_CHECKED = 256  # pieces of a merge whose copies are looked at
AWAY = NodeState.SUSPECT, NodeState.DEAD, NodeState.MAINTENANCE


def merge_start(lengths: Iterable[int], count: int, size: int, earliest: int = 0) -> int | None:
    """The offset from which a file is worth merging, or None.

    :param lengths: of its first pieces, at any of which the merge may begin.
    :param count: of all its pieces.
    :param earliest: the bytes before this offset stay as they are.
    """
    start = 0
    for pieces, length in zip(range(count, MIN_PIECES - 1, -1), lengths, strict=False):
        if start >= earliest and GROWTH * length <= size - start <= min(MAX_MERGED, pieces * MAX_MEAN_LENGTH):
            return start
        start += length
    return None


def plan(store: IKeyValueStore, name: str, earliest: int = 0) -> MergePlan | Done:
    """Plan a merge by the lengths of the pieces alone.  Raises FileNotFound, BadRequest."""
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
    start = merge_start(lengths, count, file.size, earliest)
    return Done() if start is None else MergePlan(queries.describe(info.file_id, file), file.extents, start)


def possible_plan(
    store: IKeyValueStore, name: str, machines: Sequence[int], states: queries.States
) -> MergePlan | Done:
    """Plan a merge that can succeed now.  Raises FileNotFound, BadRequest.

    It leaves out the pieces that cannot be read, and those that are safer than an upload would be.

    :param machines: the number of disks on each that take uploads.
    """
    wanted = plan(store, name)
    if not isinstance(wanted, MergePlan):
        return wanted
    file = queries.readable_file(store, wanted.file.file_id)
    return plan(store, name, _after_last_obstacle(store, file, wanted.start, machines, states))


def _after_last_obstacle(
    store: IKeyValueStore, file: FileRecord, start: int, machines: Sequence[int], states: queries.States
) -> int:
    """The end of the last piece from ``start`` on that cannot be merged now, or else ``start``."""
    state = Transaction.for_reading(store)
    offered, coding = survival.of_upload(state, file, machines)

    def is_there(node: int) -> bool:
        return states.get(node, NodeState.ALIVE) not in AWAY

    rows = range(queries.extent_list(store, file.extents).rows)
    first = bisect_right(rows, start, key=lambda row: queries.extent(store, file.extents, row).end)
    for row in reversed(rows[first : first + MAX_CHECKED]):
        piece = queries.extent(store, file.extents, row)
        content = state.file(piece.content)
        assert content is not None
        is_readable = survival.of_chunk(state, piece.content, piece.offset // content.chunk_size, is_there).disks >= 0
        is_safe = offered.covers(survival.to_keep(state, piece.content, piece.offset, coding))
        if piece.end <= file.size and not (is_readable and is_safe):
            return piece.end
    return start
