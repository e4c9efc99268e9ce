"""Reads extent lists: flat ones, and the trees that edits make of them (doc/adr/edits.md).

A *piece* is a row of a flat list or of a tree's leaf: a range of some content, or a hole.  The functions here hide
which of the two shapes a list has.  They read through ``get``, so that rules and queries can both use them.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator
from typing import Any

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables.records import ExtentList, ExtentRecord
from dfs.metaserver.tables.schema import EXTENT_LISTS, EXTENTS
from dfs.protocol.messages.recipes import RECIPE_ROWS

HEIGHTS = 32  # no tree is as high
MAX_PIECES = (1 << 32) // HEIGHTS - 1  # of a tree, so that each of its places fits a U32

type Get = Callable[..., Any]
"""Transaction.get, or what :func:`reader` returns."""


def reader(store: IKeyValueStore) -> Get:
    return lambda table, *key: table.get(store, *key)


def header(get: Get, extents: int) -> ExtentList:
    found: ExtentList | None = get(EXTENT_LISTS, extents)
    assert found is not None
    return found


def rows(get: Get, extents: int, count: int, offset: int = 0) -> Iterator[ExtentRecord]:
    """Yield a list's own ``count`` rows, from the one on that has the byte at ``offset``."""
    first = (
        bisect_right(range(count), offset, key=lambda number: get(EXTENTS, extents, number).end) if offset > 0 else 0
    )
    return (get(EXTENTS, extents, number) for number in range(first, count))


def pieces(get: Get, extents: int, offset: int = 0, start: int = 0) -> Iterator[ExtentRecord]:
    """Yield the pieces of a list, from the one on that has the byte at ``offset``.  The list begins at ``start``."""
    head = header(get, extents)
    for row in rows(get, extents, head.rows, offset - start):
        if head.has_branches:
            yield from pieces(get, row.content, offset, start + row.end - row.length)
        else:
            yield ExtentRecord(start + row.end, row.content, row.offset, row.length) if start else row


def pieces_from(get: Get, extents: int, first: int) -> Iterator[ExtentRecord]:
    """Yield the pieces of a list, without the ``first`` so many."""
    start = 0
    lower = extents
    while (head := header(get, lower)).has_branches and first < head.pieces:
        for row in rows(get, lower, head.rows):
            if first < (count := header(get, row.content).pieces):
                break
            first -= count
            start += row.length
        lower = row.content
    if not head.has_branches and (found := get(EXTENTS, lower, first)) is not None:
        yield from pieces(get, extents, start + found.end - found.length)


def place_in_tree(end: int, height: int) -> int:
    """Number a list of a tree by its height, and by the count of pieces up to its end.  So a list comes after all that
    lie below it, or to its left.
    """
    return end * HEIGHTS + height


def tree_lists(
    get: Get, extents: int, is_wanted: Callable[[int, int, ExtentList], bool], before: int = 0
) -> Iterator[tuple[int, int, ExtentList]]:
    """Yield the place, the id and the header of a tree's lists, in the order of their places.

    :param is_wanted: gets the same three.  If it refuses a list, all below that are left out too.
    :param before: the pieces to the left of this tree.
    """
    head = header(get, extents)
    place = place_in_tree(before + head.pieces, head.height)
    if not is_wanted(place, extents, head):
        return
    for row in rows(get, extents, head.rows if head.has_branches else 0):
        yield from tree_lists(get, row.content, is_wanted, before)
        before += header(get, row.content).pieces
    yield place, extents, head


def unrecorded(get: Get, root: int) -> list[tuple[int, int, ExtentList]]:
    """The first lists of a tree that no stored recipe has, as many as fit one, as :func:`tree_lists` yields them.

    Lower lists are recorded first.  So all that lies below a recorded list is recorded.
    """
    found: dict[int, tuple[int, int, ExtentList]] = {}  # by id, since a tree may have a list in several places
    room = RECIPE_ROWS
    for place, extents, head in tree_lists(get, root, lambda _, each, head: not head.recorded and each not in found):
        if (room := room - head.rows) < 0:
            break
        found[extents] = place, extents, head
    return list(found.values())
