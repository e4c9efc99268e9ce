"""Decides which pieces of a file its next append or edit merges (doc/adr/merges.md, doc/adr/edits.md).

An append takes all pieces from one on to the end of the file.  It begins at the earliest piece that is short beside the
whole merge.  So the pieces get shorter towards the end, their number grows with the logarithm of the appends, and so
does the number of times that a byte is stored again.

An edit cuts long pieces, so that rule would not bound what it stores.  It merges a region once the pieces which that
saves have paid for the bytes.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import extents as lists
from dfs.metaserver.tables import queries, survival
from dfs.metaserver.tables.records import ExtentRecord, FileRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import PreconditionFailed
from dfs.protocol.limits import MAX_PAGE
from dfs.protocol.messages import ByteRange, Done, EditPlan, MergePlan, PlanEdit
from dfs.protocol.values import HOLE, NodeState

MIN_PIECES = 8  # fewer cost a reader too little to pay for a merge
GROWTH = 4  # a merge is at least so many times as long as its first piece
MAX_MEAN_LENGTH = 1 << 20  # bytes; pieces that are longer on average are read about as cheaply as whole chunks
MAX_MERGED = 256 << 20  # bytes that one append stores again
MAX_KEPT = 192  # pieces before the merged ones.  One log entry copies their rows, and those of appends that came first.
MAX_CHECKED = 256  # pieces of a merge whose copies are looked at
TREE_TAIL = 48  # pieces at the end of a tree that an append looks at
REGION = 1 << 20  # bytes that an edit merges at once
PIECE_PRICE = 14 << 10  # bytes that an edit stores again to save one piece.  A scattered write adds two pieces.
MAX_PATCHED = 128  # rows of a flat list that one log entry turns into a tree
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
    if extents.height:
        tail = list(lists.pieces_from(lists.reader(store), file.extents, max(0, extents.pieces - TREE_TAIL)))
        before = tail[0].end - tail[0].length
        start = merge_start((piece.length for piece in tail), len(tail), file.size - before, earliest - before)
        return (
            Done() if start is None else MergePlan(queries.describe(info.file_id, file), file.extents, before + start)
        )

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

    It leaves out holes, the pieces that cannot be read, and those that are safer than an upload would be.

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
    can_merge = _merge_test(store, file, machines, states)
    for piece in reversed(list(islice(lists.pieces(lists.reader(store), file.extents, start), MAX_CHECKED))):
        if piece.end <= file.size and not can_merge(piece):
            return piece.end
    return start


def _merge_test(
    store: IKeyValueStore, file: FileRecord, machines: Sequence[int], states: queries.States
) -> Callable[[ExtentRecord], bool]:
    """A test of whether a piece of this file can be read, and would be as safe in an upload."""
    state = Transaction.for_reading(store)
    offered, coding = survival.of_upload(state, file, machines)

    def is_there(node: int) -> bool:
        return states.get(node, NodeState.ALIVE) not in AWAY

    def can_merge(piece: ExtentRecord) -> bool:
        if (content := state.file(piece.content)) is None:  # a hole
            return False
        first = piece.offset // content.chunk_size
        last = (piece.offset + piece.length - 1) // content.chunk_size
        is_readable = all(survival.of_chunk(state, piece.content, at, is_there).disks >= 0 for at in {first, last})
        return is_readable and offered.covers(survival.to_keep(state, piece.content, piece.offset, coding))

    return can_merge


# ---- edits


def edit_plan(store: IKeyValueStore, request: PlanEdit, machines: Sequence[int], states: queries.States) -> EditPlan:
    """Plan which regions an edit merges, of those in which a change begins or ends.  Raises PreconditionFailed.

    :param machines: the number of disks on each that take uploads.
    """
    file_id, file = queries.named_file(store, request.name) or (0, None)
    if file is None or file_id != request.version:
        raise PreconditionFailed(
            f"{request.name!r} is not version {request.version} any more" if file else f"{request.name!r} is gone",
            hint="look at the present version, then decide again",
        )

    merged: list[ByteRange] = []
    can_merge = None
    for region in sorted({at // REGION for each in request.changed for at in (each.start, each.end - 1) if at >= 0}):
        start = region * REGION
        end = min(start + REGION, file.size)
        changed = [(max(each.start, start), min(each.end, end)) for each in request.changed]
        changed = sorted(each for each in changed if each[0] < each[1])
        kept = list(_kept(store, file_id, file, start, end, changed))
        runs = _runs([*changed, *((piece.end - piece.length, piece.end) for piece in kept)])
        saved = len(kept) + len(changed) - len(runs)
        is_paid = saved >= MIN_PIECES and sum(piece.length for piece in kept) <= saved * PIECE_PRICE
        if is_paid and len(merged) + len(runs) <= MAX_PAGE:
            can_merge = can_merge or _merge_test(store, file, machines, states)
            merged += runs if all(map(can_merge, kept)) else []

    head = queries.extent_list(store, file.extents) if file.extents else None
    return EditPlan(tuple(merged), head is None or bool(head.height) or head.rows <= MAX_PATCHED)


def _kept(
    store: IKeyValueStore, file_id: int, file: FileRecord, start: int, end: int, changed: Sequence[tuple[int, int]]
) -> Iterator[ExtentRecord]:
    """Yield what the ``changed`` ranges leave of the first pieces in a region, without holes."""
    whole = ExtentRecord(file.size, file_id, 0, file.size)
    pieces = lists.pieces(lists.reader(store), file.extents, start) if file.extents else [whole]
    edges = [start, *(edge for each in changed for edge in each), end]
    gaps = list(zip(edges[::2], edges[1::2], strict=True))
    for piece in islice(pieces, MAX_CHECKED):
        begin = piece.end - piece.length
        if begin >= end:
            return
        for low, high in gaps if piece.content != HOLE else ():
            low = max(low, begin)
            high = min(high, piece.end)
            if low < high:
                yield ExtentRecord(high, piece.content, piece.offset + low - begin, high - low)


def _runs(ranges: Iterable[tuple[int, int]]) -> list[ByteRange]:
    """Join the ranges that touch."""
    runs: list[ByteRange] = []
    for start, end in sorted(ranges):
        runs.append(ByteRange(runs.pop().start if runs and runs[-1].end == start else start, end))
    return runs
