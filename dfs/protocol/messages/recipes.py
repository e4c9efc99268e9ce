"""Recipes: what chunk servers keep of a composed file, so that a rebuild finds it (doc/adr/rebuild.md).

A client asks metadata for a recipe and stores its bytes as nameless content, which metadata keeps while it is needed.
"""

from typing import Annotated

from dfs.codec.compile import Codec
from dfs.codec.fields import U8, U16, U32, U64, AtMost, Since
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages.files import FileInfo
from dfs.protocol.values import FileId, Name

RECIPE_ROWS = 256


@record
class GetRecipe:
    """Ask for the next recipe that is still to be stored for a composed file.  The answer is Done if there is none.

    ``version`` is that of an earlier answer, or 0 for the present file.
    """

    name: Name
    version: Annotated[U64, Since(LEVEL_11)] = 0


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

    If ``count`` is 0, the list is the root of a tree, whose lists are in TreeRecipes.
    """

    file: FileInfo
    extents: U64
    parts: U16
    count: U32
    first_row: U32
    rows: Annotated[tuple[RecipeRow, ...], AtMost(RECIPE_ROWS)]


@record
class RecipeList:
    """One list of a tree.  Above the ``height`` 1, the content of each row is another list."""

    extents: U64
    height: U8
    rows: Annotated[tuple[RecipeRow, ...], AtMost(RECIPE_ROWS)]


@record
class TreeRecipe:
    """The lists of a file's tree that no earlier recipe has.  It outlives that file while another one uses any of them.

    :ivar last_place: where the last of them lies in the tree; see dfs.metaserver.tables.extents.place_in_tree.
    """

    name: Name
    file_id: FileId
    replication: U8
    last_place: U32
    lists: Annotated[tuple[RecipeList, ...], AtMost(RECIPE_ROWS)]


@record
class RecoverList:
    """Rebuild one list in the tree of the file ``file_id``, from the recipe that ``content`` holds.  All that its rows
    refer to was recovered before.
    """

    content: FileId
    file_id: FileId
    found: RecipeList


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
tree_recipe_codec = Codec(TreeRecipe, version=2)


def encode_recipe(recipe: Recipe | TreeRecipe) -> bytes:
    return recipe_codec.encode(recipe) if isinstance(recipe, Recipe) else tree_recipe_codec.encode(recipe)


def decode_recipe(data: bytes) -> Recipe | TreeRecipe:
    """Decode a stored recipe of either kind.  Raises Malformed."""
    is_tree = bool(data) and data[0] == tree_recipe_codec.version
    return tree_recipe_codec.decode(data) if is_tree else recipe_codec.decode(data)


def owner_of(recipe: Recipe | TreeRecipe) -> tuple[str, FileId]:
    """The name and the id of the file for which a recipe is stored."""
    return (recipe.file.name, recipe.file.file_id) if isinstance(recipe, Recipe) else (recipe.name, recipe.file_id)
