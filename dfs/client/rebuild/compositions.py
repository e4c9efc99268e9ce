"""Decides which composed files can be rebuilt from the recipes and the content that chunk servers hold.  Pure.

A composed file is whole when recipes give each of its rows, the content of each row is whole, and all that gives the
file's digest.  Of the states of a growing file only the last whole one is recovered, and later ones are reported.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping

from attrs import evolve, frozen

from dfs.client.rebuild.recovery import Candidate
from dfs.protocol.messages import Recipe, RecipeRow
from dfs.protocol.values import HOLE, NO_DIGEST, FileId, extended_digest

type Stored = tuple[FileId, Recipe]
"""A recipe with the id of the content that holds it."""


@frozen
class ComposedFile:
    """A composed file that a rebuild has found.  ``shortage`` says why it is incomplete."""

    content: FileId
    recipe: Recipe
    shortage: str

    @property
    def candidate(self) -> Candidate:
        """This file as a Candidate, so that it competes for its name like a plain file."""
        file = self.recipe.file
        shape = file.size, file.chunk_size, file.replication, file.created_ms
        return Candidate(file.file_id, file.name, not self.shortage, *shape, (), (), False, ())


@frozen
class Composition:
    """One extent list: the files that use it, and in order the recipes that hold the rows of those that are whole."""

    pages: tuple[Stored, ...]
    files: tuple[ComposedFile, ...]


def compositions(recipes: Mapping[FileId, Recipe], digests: Mapping[FileId, bytes]) -> Iterator[Composition]:
    """
    Group recipes by their extent list, and yield the composition of each list.

    :param digests: the digests of all content that is whole.
    """
    lists: dict[int, list[Stored]] = defaultdict(list)
    for content, recipe in sorted(recipes.items()):
        lists[recipe.extents].append((content, recipe))
    for stored in lists.values():
        yield _compose(stored, digests)


def _compose(stored: list[Stored], digests: Mapping[FileId, bytes]) -> Composition:
    """Decide which files of one extent list are whole, and which pages of rows they need."""
    # Chain the recipes whose rows follow one another without a gap.
    pages: list[Stored] = []
    rows: list[RecipeRow] = []
    for content, recipe in sorted(stored, key=lambda each: _end(each[1])):
        if recipe.first_row <= len(rows) < _end(recipe):
            pages.append((content, recipe))
            rows += recipe.rows[len(rows) - recipe.first_row :]

    sums = [NO_DIGEST]  # the digest of a file by the number of its rows
    for row in rows:
        if (digest := NO_DIGEST if row.content == HOLE else digests.get(row.content)) is None:
            break
        sums.append(extended_digest(sums[-1], digest, row.offset, row.length))

    def shortage(recipe: Recipe) -> str:
        if recipe.count > len(rows):
            return f"the recipe of its part {len(rows) + 1} is missing"
        if recipe.count >= len(sums):
            return f"its part {len(sums)} is not whole: {rows[len(sums) - 1].content:016x}"
        return "" if sums[recipe.count] == recipe.file.digest else "its parts do not give its digest"

    chosen = _newest([ComposedFile(content, recipe, shortage(recipe)) for content, recipe in stored])
    needed = max((file.recipe.count for file in chosen if not file.shortage), default=0)
    cut = [(content, evolve(page, rows=page.rows[: max(0, needed - page.first_row)])) for content, page in pages]
    return Composition(tuple(each for each in cut if each[1].rows), chosen)


def tree_composition(recipes: Mapping[FileId, Recipe], digest: bytes | str) -> Composition:
    """The composition of the files that show one tree.

    :param digest: of the tree, or why it is not whole.
    """

    def shortage(recipe: Recipe) -> str:
        if isinstance(digest, str):
            return digest
        return "" if digest == recipe.file.digest else "its parts do not give its digest"

    files = [ComposedFile(content, recipe, shortage(recipe)) for content, recipe in sorted(recipes.items())]
    return Composition((), _newest(files))


def _newest(files: list[ComposedFile]) -> tuple[ComposedFile, ...]:
    """Of each name, the newest whole state and the newest incomplete one.  The files come in the order of recipes."""
    latest = {file.recipe.file.file_id: file for file in files}  # a rename stores another recipe of the same version
    by_id = sorted(files, key=lambda file: file.recipe.file.file_id)
    states = {(file.recipe.file.name, bool(file.shortage)): file for file in by_id}
    return tuple(file for file in states.values() if latest[file.recipe.file.file_id] is file)


def _end(recipe: Recipe) -> int:
    return recipe.first_row + len(recipe.rows)
