"""Recipes: what chunk servers keep of a composed file, so that a rebuild finds it (doc/adr/rebuild.md).

A client asks metadata for a recipe and stores its bytes as nameless content, which metadata keeps while it is needed.
"""

from typing import Annotated

from dfs.codec.compile import Codec
from dfs.codec.fields import U16, U32, U64, AtMost
from dfs.codec.record import record
from dfs.protocol.messages.files import FileInfo
from dfs.protocol.values import FileId, Name

RECIPE_ROWS = 256


@record
class GetRecipe:
    """Ask for the next recipe that is still to be stored for a composed file.  The answer is Done if there is none."""

    name: Name


@record
class RecipeRow:
    """One extent in the recipe of a composed file.  It is ``nameless`` if its content is no file of its own."""

    content: FileId
    offset: U64
    length: U64
    part: U16
    nameless: bool


@record
class Recipe:
    """
    The stored description from which a composed file can be rebuilt.  ``file`` shows ``count`` rows of the list
    ``extents``.  ``rows`` are some from ``first_row`` on; other recipes of that list have the others.  ``parts``: of
    the multipart upload that made the list.
    """

    file: FileInfo
    extents: U64
    parts: U16
    count: U32
    first_row: U32
    rows: Annotated[tuple[RecipeRow, ...], AtMost(RECIPE_ROWS)]


@record
class RecoverRecipe:
    """Rebuild a composed file from the recipe that ``content`` holds: record its rows, and the file under ``name``
    unless that is "".

    All content was recovered before.  The recipe's own and that of nameless rows lose their names in lost+found.
    """

    content: FileId
    recipe: Recipe
    name: Name


@record
class ListRecipes:
    """List the recipes that the metadata keeps for a list of extents, from ``first_row`` on."""

    extents: U64
    first_row: U32


@record
class RecipePage:
    """A page of the file ids under which recipes are stored.  ``next_row`` is where the next page begins, or None at
    the end.
    """

    contents: Annotated[tuple[FileId, ...], AtMost(RECIPE_ROWS)]
    next_row: U32 | None


recipe_codec = Codec(Recipe, version=1)
