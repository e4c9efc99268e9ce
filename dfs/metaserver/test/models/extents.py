"""Files that share stored bytes, small enough to be explored to the last interleaving.

*Content* is a run of chunks that was stored by one upload.  A *plain* file is its own content.  A *composed* file shows
the first rows of an *extent list*; each row is a reference to content, and ``count`` says how many rows refer to it.
A *builder* is an upload that is made of parts: it holds a list of parts, and fills another list.  A file that was
deleted or replaced *waits*: it can still be read, and can be restored.  An edit makes a *tree*: a list whose rows are
*branches*, each of which shows all of another list.

What happens: parts are stored by writers that may sleep in between; rows are added, from parts and from other files; a
file is completed, aborted, copied, edited, appended to, deleted, replaced, restored; waiting ends; a list that nobody
shows any more is taken apart row by row; chunk servers delete garbage.

The promise (:func:`broken`): what a name or a waiting file shows is stored, and is what was put there; and no content
is kept that nobody can reach.  With any one of the :class:`Rules` taken away the search finds a hole.
"""

from collections.abc import Iterator
from typing import NamedTuple

from attrs import frozen

from dfs.metaserver.test.models import exploring
from dfs.metaserver.test.models.exploring import Explored

LIVE, GARBAGE, DELETED = "live", "garbage", "deleted"


@frozen
class Rules:
    """Each can be taken away."""

    owner_is_checked: bool = True  # a part is kept only while its builder lives
    source_is_checked: bool = True  # a row refers only to content that is held at that moment
    rows_are_counted: bool = True  # content ends when neither a name nor a row needs it
    name_is_looked_at: bool = True  # a row that ends does not take the content of a plain file along
    lists_are_counted: bool = True  # a list is taken apart when the last file that shows it ended
    only_the_end_grows: bool = True  # an append adds a row only where the file shows the whole list
    copied_parts_count: bool = True  # a part that is a range of a file holds that content
    list_changes_owner: bool = True  # the entry that completes takes the list from the builder
    branches_hold: bool = True  # a branch holds its list, as a file does
    branches_let_go: bool = True  # and lets go of it when it ends
    trees_never_grow: bool = True  # an append adds no row to a list of a tree


class File(NamedTuple):
    """``content`` of a plain file, or the first rows of ``extents``; ``shown`` is what a reader was promised."""

    version: int
    content: int | None
    extents: int | None
    shown: tuple[int, ...]


class Extents(NamedTuple):
    """``holders``: files and builders that show or fill it.  At 0 it is taken apart from the end."""

    rows: tuple[int, ...] = ()
    holders: int = 1


class Branch(NamedTuple):
    """A row that shows all of a list."""

    extents: int


class Builder(NamedTuple):
    parts: int  # the extent list that holds its parts
    extents: int


class World(NamedTuple):
    """``writing``: parts whose writer is under way (or asleep).  ``sources``: rows that a client is about to add, of
    content that it saw.  The rest are budgets."""

    contents: tuple[tuple[str, int], ...] = ((LIVE, 0),)
    names: tuple[File | None, ...] = (File(0, 0, None, (0,)), None)
    waiting: frozenset[File] = frozenset()
    versions: int = 1
    lists: tuple[Extents, ...] = ()
    builder: Builder | None = None
    writing: int = 0
    sources: frozenset[int] = frozenset()
    builders: int = 1
    parts: int = 1
    copies: int = 1
    appends: int = 0
    restores: int = 0
    copied_parts: int = 0
    restarts: int = 0
    edits: int = 0
    in_trees: frozenset[int] = frozenset()  # lists


COMPOSING = World(parts=2, builders=1, copies=1)
APPENDING = World(builders=0, copies=1, appends=3)
RESTORING = World(builders=0, copies=2, restores=1, appends=1)
RETRYING = World(copies=0, copied_parts=1, restarts=1)
EDITING = World(builders=0, copies=1, edits=2, appends=1)
SCOPES = (COMPOSING, APPENDING, RESTORING, RETRYING, EDITING)

type Step = tuple[str, World]


def _put(values: tuple, at: int, value: object) -> tuple:
    return (*values[:at], value, *values[at + 1 :])


def _holds(world: World, content: int) -> bool:
    """Whether a plain file, named or waiting, is this content."""
    return any(file is not None and file.content == content for file in (*world.names, *world.waiting))


def _refer(world: World, content: int, step: int) -> World:
    state, count = world.contents[content]
    return world._replace(contents=_put(world.contents, content, (state, count + step)))


def _end_content(world: World, content: int, rules: Rules) -> World:
    """It becomes garbage if nothing needs it any more."""
    state, count = world.contents[content]
    needed = (count > 0 and rules.rows_are_counted) or (rules.name_is_looked_at and _holds(world, content))
    if needed or state != LIVE:
        return world
    return world._replace(contents=_put(world.contents, content, (GARBAGE, count)))


def _hold(world: World, extents: int, step: int) -> World:
    rows, holders = world.lists[extents]
    return world._replace(lists=_put(world.lists, extents, Extents(rows, holders + step)))


def _add_row(world: World, extents: int, content: int) -> World:
    rows, holders = world.lists[extents]
    return _refer(world._replace(lists=_put(world.lists, extents, Extents((*rows, content), holders))), content, 1)


def _new_list(world: World, *rows: int) -> tuple[World, int]:
    made = world._replace(lists=(*world.lists, Extents()))
    for row in rows:
        made = _add_row(made, len(world.lists), row)
    return made, len(world.lists)


def _show(world: World, name: int, file: File) -> World:
    """The name shows this file from now on; what it showed before waits."""
    former = world.names[name]
    waiting = world.waiting if former is None else world.waiting | {former}
    made = file._replace(version=world.versions)
    return world._replace(names=_put(world.names, name, made), waiting=waiting, versions=world.versions + 1)


def _builders(world: World, rules: Rules) -> Iterator[Step]:
    """Parts come, rows are added, the file is completed or given up."""
    builder = world.builder
    if builder is None:
        if world.builders:
            begun, parts = _new_list(world._replace(builders=world.builders - 1))
            begun, extents = _new_list(begun)
            yield "begin a file of parts", begun._replace(builder=Builder(parts, extents))
    else:
        if world.parts:
            yield "begin a part", world._replace(parts=world.parts - 1, writing=world.writing + 1)
        for content in world.lists[builder.parts].rows:
            if content not in world.lists[builder.extents].rows:
                yield f"add part {content}", _add_row(world, builder.extents, content)
        yield from _part_changes(world, builder, rules)
        ended = _hold(world._replace(builder=None), builder.parts, -1)
        yield "abort", _hold(ended, builder.extents, -1)
        rows = world.lists[builder.extents].rows
        if rows:
            completed = _show(ended, 1, File(0, None, builder.extents, rows))
            yield "complete", completed
            if not rules.list_changes_owner:
                yield "complete, then abort or expire", _hold(completed, builder.extents, -1)
    if world.writing:
        stored = world._replace(writing=world.writing - 1, contents=(*world.contents, (LIVE, 0)))
        content = len(world.contents)
        if builder is not None:
            yield f"part {content} is stored", _add_row(stored, builder.parts, content)
        elif rules.owner_is_checked:
            yield f"part {content} is stored late", _end_content(stored, content, rules)
        else:
            yield f"part {content} is stored late", stored


def _part_changes(world: World, builder: Builder, rules: Rules) -> Iterator[Step]:
    """A part is copied from a file; a part gives way to another of its number; the completion begins anew."""
    for file in world.names:
        if file is not None and world.copied_parts:
            copied = _add_row(world._replace(copied_parts=world.copied_parts - 1), builder.parts, file.shown[0])
            yield "copy a part", copied if rules.copied_parts_count else _refer(copied, file.shown[0], -1)
    if world.restarts:
        again = world._replace(restarts=world.restarts - 1)
        fresh, extents = _new_list(_hold(again, builder.extents, -1))
        yield "complete with other parts", fresh._replace(builder=Builder(builder.parts, extents))
        if parts := world.lists[builder.parts].rows:
            less = again._replace(lists=_put(world.lists, builder.parts, Extents(parts[1:])))
            yield "a part is sent again", _end_content(_refer(less, parts[0], -1), parts[0], rules)


def _copies(world: World, rules: Rules) -> Iterator[Step]:
    """A client looks at a file, and later asks for a copy: one row, or the same list."""
    for file in world.names:
        if file is not None and file.content is not None and world.copies and file.content not in world.sources:
            yield f"see {file.content}", world._replace(copies=world.copies - 1, sources=world.sources | {file.content})
        if file is not None and file.extents is not None and world.copies:
            shared = _hold(world._replace(copies=world.copies - 1), file.extents, 1)
            yield f"share list {file.extents}", _show(shared, 1 - world.names.index(file), file)
    for content in world.sources:
        seen = world._replace(sources=world.sources - {content})
        held = world.contents[content][0] == LIVE
        if held or not rules.source_is_checked:
            made, extents = _new_list(seen, content)
            yield f"copy {content}", _show(made, 1, File(0, None, extents, (content,)))


def _flattened(world: World, extents: int) -> tuple[int, ...]:
    rows = world.lists[extents].rows
    return tuple(
        each for row in rows for each in (_flattened(world, row.extents) if isinstance(row, Branch) else (row,))
    )


def _edits(world: World, rules: Rules) -> Iterator[Step]:
    """New content takes the place of one piece, or the file keeps only one branch.  The other branches are shared."""
    for name, file in enumerate(world.names):
        if file is None or not world.edits:
            continue
        edited = world._replace(edits=world.edits - 1)
        rows = world.lists[file.extents].rows if file.extents in world.in_trees else file.shown
        kept = rows[0]
        if isinstance(kept, Branch):
            shown = _flattened(world, kept.extents)
            yield f"truncate {name}", _show(_hold(edited, kept.extents, 1), name, File(0, None, kept.extents, shown))
            edited = _hold(edited, kept.extents, rules.branches_hold)
        else:
            edited, leaf = _new_list(edited, kept)
            edited = edited._replace(in_trees=edited.in_trees | {leaf})
            kept = Branch(leaf)

        edited, leaf = _new_list(edited._replace(contents=(*edited.contents, (LIVE, 0))), len(edited.contents))
        root = len(edited.lists)
        lists = *edited.lists, Extents((kept, Branch(leaf)))
        edited = edited._replace(lists=lists, in_trees=edited.in_trees | {leaf, root})
        yield f"edit {name}", _show(edited, name, File(0, None, root, _flattened(edited, root)))


def _may_grow(world: World, file: File, rules: Rules) -> bool:
    if file.extents in world.in_trees:
        return not rules.trees_never_grow
    return world.lists[file.extents].rows == file.shown or not rules.only_the_end_grows


def _appends(world: World, rules: Rules) -> Iterator[Step]:
    """New content and one row, in one entry."""
    for name, file in enumerate(world.names):
        if file is None or not world.appends:
            continue
        content = len(world.contents)
        grown = world._replace(appends=world.appends - 1, contents=(*world.contents, (LIVE, 0)))
        shown = (*file.shown, content)
        if file.extents is None:
            made, extents = _new_list(grown, *shown)
            yield f"append to plain {name}", _show(made, name, File(0, None, extents, shown))
        elif _may_grow(world, file, rules):
            made = _hold(_add_row(grown, file.extents, content), file.extents, 1)
            yield f"append to {name}", _show(made, name, File(0, None, file.extents, shown))
        else:
            made, extents = _new_list(grown, *shown)
            yield f"append to a copy of {name}", _show(made, name, File(0, None, extents, shown))


def _endings(world: World, rules: Rules) -> Iterator[Step]:
    """Deletes, restores, the end of waiting, lists taken apart, garbage collected."""
    for name, file in enumerate(world.names):
        if file is not None:
            gone = world._replace(names=_put(world.names, name, None), waiting=world.waiting | {file})
            yield f"delete {name}", gone
    for file in world.waiting:
        left = world._replace(waiting=world.waiting - {file})
        if world.restores and None in world.names:
            back = _put(world.names, world.names.index(None), file)
            yield "restore", left._replace(names=back, restores=world.restores - 1)
        if file.content is not None:
            yield f"waiting of content {file.content} ends", _end_content(left, file.content, rules)
        elif rules.lists_are_counted:
            yield f"waiting of list {file.extents} ends", _hold(left, file.extents, -1)
        else:
            rows = left.lists[file.extents].rows
            yield "list ends", left._replace(lists=_put(left.lists, file.extents, Extents(rows, 0)))
    for extents, (rows, holders) in enumerate(world.lists):
        if rows and holders <= 0:
            less = world._replace(lists=_put(world.lists, extents, Extents(rows[:-1], holders)))
            if isinstance(last := rows[-1], Branch):
                yield f"a branch of list {extents} ends", _hold(less, last.extents, -rules.branches_let_go)
            else:
                yield f"a row of list {extents} ends", _end_content(_refer(less, last, -1), last, rules)
    for content, (state, count) in enumerate(world.contents):
        if state == GARBAGE:
            yield f"{content} is deleted", world._replace(contents=_put(world.contents, content, (DELETED, count)))


def steps(world: World, rules: Rules) -> Iterator[Step]:
    """Everything that may happen next."""
    yield from _builders(world, rules)
    yield from _copies(world, rules)
    yield from _appends(world, rules)
    yield from _edits(world, rules)
    yield from _endings(world, rules)


def broken(world: World) -> str:
    """See the head of this module."""
    for file in (*world.names, *world.waiting):
        if file is None:
            continue
        if file.extents is not None and (found := _flattened(world, file.extents))[: len(file.shown)] != file.shown:
            return f"a file shows {found}, not {file.shown}"
        if any(world.contents[content][0] != LIVE for content in file.shown):
            return "a file shows bytes that are garbage"
    rows = [row for each in world.lists for row in each.rows]
    for content, (state, _) in enumerate(world.contents):
        if state == LIVE and content not in rows and not _holds(world, content):
            return f"content {content} is kept for nobody"
    branches = {row.extents for row in rows if isinstance(row, Branch)}
    for extents, (rows, holders) in enumerate(world.lists):
        shown = any(file is not None and file.extents == extents for file in (*world.names, *world.waiting))
        built = world.builder is not None and extents in world.builder
        if rows and holders > 0 and not shown and not built and extents not in branches:
            return f"list {extents} is kept for nobody"
    return ""


def explore(world: World, rules: Rules | None = None) -> Explored:
    """Every state that can be reached from here."""
    chosen = rules or Rules()
    return exploring.explore(world, lambda each: steps(each, chosen), broken)
