"""Cuts trees of extent lists, and builds new ones that share the lists of the old (doc/adr/edits.md).

A tree is a B-tree by byte offset that is copied on write.  An edit cuts its old tree into rows that refer to whole
lists, puts its own pieces between them, and builds a tree of that.  Only the lists along the cuts are stored anew.

Invariants: all leaves lie equally deep; each list but the root has MIN_WIDTH to MAX_WIDTH rows; a row shows all of the
list that it refers to, so a tree holds no piece that its file does not show.
"""

from collections.abc import Callable, Iterable
from itertools import groupby, pairwise

from attrs import evolve, frozen

from dfs.metaserver.tables import extents
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.values import HOLE

MAX_WIDTH = 16
MIN_WIDTH = 4


@frozen
class Row:
    """``length`` bytes of the stored file ``content``, from ``offset`` on.  With a ``height`` it is all of the list
    ``content``, which has that height.
    """

    content: int
    offset: int
    length: int
    part: int = 0
    height: int = 0


def cut(state: Transaction, tree: int, offset: int, length: int) -> list[Row]:
    """The rows that show a byte range of a tree.  They refer to each list below its root that lies within the range."""
    head = extents.header(state.get, tree)
    end = offset + length
    found: list[Row] = []
    for row in extents.rows(state.get, tree, head.rows if length else 0, offset):
        start = row.end - row.length
        if start >= end:
            break
        skip = max(0, offset - start)
        taken = min(end, row.end) - start - skip
        if not head.has_branches:
            found.append(Row(row.content, 0 if row.content == HOLE else row.offset + skip, taken))
        elif taken == row.length:
            found.append(Row(row.content, 0, taken, height=head.height - 1))
        else:
            found += cut(state, row.content, skip, taken)
    return found


def without_seams(rows: Iterable[Row]) -> list[Row]:
    """Join neighbouring holes, and the pieces that follow one another in their content too."""
    found: list[Row] = []
    for row in rows:
        last = found[-1] if found else None
        is_same = last is not None and last.content == row.content and not row.height
        if last is not None and is_same and (row.content == HOLE or last.offset + last.length == row.offset):
            found[-1] = evolve(last, length=last.length + row.length)
        else:
            found.append(row)
    return found


def build(state: Transaction, rows: list[Row], store: Callable[[int, list[Row]], int]) -> int:
    """Build a tree that shows these rows, from its leaves upwards, and return its root.

    :param store: stores a list of some height with some rows, and returns its id.
    """
    height = 0  # of the lowest rows
    while len(rows) > 1 or not rows[0].height:
        higher: list[Row] = []
        for its_height, group in groupby(_widened(state, rows, height), lambda row: row.height):
            run = list(group)
            if its_height != height:
                higher += run
                continue
            count = -(-len(run) // MAX_WIDTH)
            for first, end in pairwise(len(run) * number // count for number in range(count + 1)):
                length = sum(row.length for row in run[first:end])
                higher.append(Row(store(height + 1, run[first:end]), 0, length, height=height + 1))
        rows = higher
        height += 1
    return rows[0].content


def _widened(state: Transaction, rows: list[Row], height: int) -> list[Row]:
    """Open the lists beside each run of the lowest rows that is too short for a list of its own."""
    rows = list(rows)
    first = 0
    while first < len(rows):
        end = first
        while end < len(rows) and rows[end].height == height:
            end += 1
        if not 0 < end - first < min(MIN_WIDTH, len(rows)):
            first = end + 1
            continue

        at = end if end < len(rows) else first - 1
        opened = cut(state, rows[at].content, 0, rows[at].length)
        rows[at : at + 1] = opened
        if at < first:  # the run has moved, and may begin earlier now
            first += len(opened) - 1
            while first and rows[first - 1].height == height:
                first -= 1
    return rows
