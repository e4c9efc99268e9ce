"""The temporary database in which a rebuild keeps the files that it has found, until it records them.  Everything here
blocks.

A file's name is known only once all newer files have been seen, and reading the footers again would take hours.  So
files, names and recipes are kept in a temporary SQLite database, which has no name and ends with the process.  It stays
in memory while it is small.  The disks may be encrypted and the temporary folder not, so values are encrypted and names
are hashed, with a key that is only in memory.

In a Python without ``sqlite3`` all of it stays in memory.
"""

import enum
import pickle
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from hashlib import blake2b
from itertools import count, groupby
from operator import attrgetter
lazy import sqlite3  # some Pythons lack it

from attrs import evolve, frozen
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from dfs.client.errors import LocalFileError
from dfs.client.rebuild.compositions import Composition, compositions, tree_composition
from dfs.client.rebuild.recovery import Candidate, Names
from dfs.kv.engines import SQLITE, is_installed
from dfs.kv.interfaces import Batch, prefix_end
from dfs.kv.memory import MemoryStore
from dfs.protocol.messages import BACKUP_PART, Recipe, RecipeList, RecipeRow, TreeRecipe
from dfs.protocol.values import HOLE, NO_DIGEST, FileId, extended_digest, first_digest

CACHE_KIB = 32 << 10
PAGE_SIZE = 256
NONCE_LENGTH = 12

type Naming = tuple[str, str]
"""The name under which a file is to be recovered, and the reason if that is not its own."""


class Pass(enum.IntEnum):
    """The steps of a rebuild that go over each list of a tree once."""

    READ = 0  # the footers of what it refers to are in the catalog
    NOTED = 1  # a whole file needs it
    RECORDED = 2


@frozen
class PlainFile:
    """A found file that has chunks of its own.  With ``is_nameless`` it is recovered only as a part of composed
    files."""

    candidate: Candidate
    naming: Naming
    is_nameless: bool


@frozen
class ComposedFiles:
    """The composed files that share one extent list, and the name under which each is to be recovered."""

    composition: Composition
    namings: Sequence[Naming]


class _TemporaryStore:
    """A key-value store in a temporary SQLite database, with only the calls that the catalog needs.  Raises
    LocalFileError.
    """

    def __init__(self) -> None:
        self._error = sqlite3.Error
        with self._translated():
            self._database = sqlite3.connect("", isolation_level=None, check_same_thread=False)
            self._database.executescript(
                f"PRAGMA journal_mode = OFF; PRAGMA cache_size = -{CACHE_KIB};"
                "CREATE TABLE rows (key BLOB PRIMARY KEY, value BLOB); BEGIN"
            )

    @contextmanager
    def _translated(self) -> Iterator[None]:
        try:
            yield
        except self._error as error:
            hint = "set TMPDIR to a folder with room for 1 KB a file, and run this command again"
            raise LocalFileError(f"the files that were found could not be noted: {error}", hint) from error

    def get(self, key: bytes) -> bytes | None:
        with self._translated():
            row = self._database.execute("SELECT value FROM rows WHERE key = ?", (key,)).fetchone()
        return row[0] if row else None

    def scan(self, start: bytes, end: bytes | None, limit: int) -> list[tuple[bytes, bytes]]:
        query = "SELECT key, value FROM rows WHERE key >= ? AND key < ? ORDER BY key LIMIT ?"
        with self._translated():
            return self._database.execute(query, (start, end, limit)).fetchall()

    def apply(self, batch: Batch) -> None:
        with self._translated():
            self._database.executemany("INSERT OR REPLACE INTO rows VALUES (?, ?)", batch.changes.items())

    def close(self) -> None:
        self._database.close()


class _SealedStore:
    """Stores any Python objects by key, pickled and encrypted."""

    def __init__(self, secret: bytes) -> None:
        self._store = _TemporaryStore() if is_installed(SQLITE) else MemoryStore()
        self._cipher = AESGCM(secret)
        self._nonces = count()

    def put(self, key: bytes, value: object) -> None:
        nonce = next(self._nonces).to_bytes(NONCE_LENGTH)
        self._store.apply(Batch({key: nonce + self._cipher.encrypt(nonce, pickle.dumps(value), key)}))

    def get(self, key: bytes) -> object:
        sealed = self._store.get(key)
        return None if sealed is None else self._opened(key, sealed)

    def values(self, prefix: bytes) -> Iterator[object]:
        """Yield the objects whose keys begin with ``prefix``, in the order of their keys."""
        start = prefix
        while pairs := self._store.scan(start, prefix_end(prefix), PAGE_SIZE):
            yield from (self._opened(*pair) for pair in pairs)
            start = pairs[-1][0] + b"\0"

    def _opened(self, key: bytes, sealed: bytes) -> object:
        return pickle.loads(self._cipher.decrypt(sealed[:NONCE_LENGTH], sealed[NONCE_LENGTH:], key))  # noqa: S301 - we sealed it

    def close(self) -> None:
        self._store.close()


class _Table[Key, Value]:
    """A part of the store that is used like a dict."""

    def __init__(self, store: _SealedStore, letter: bytes, encode: Callable[[Key], bytes]) -> None:
        self._store = store
        self._letter = letter
        self._encode = encode

    def __setitem__(self, key: Key, value: Value) -> None:
        self._store.put(self._letter + self._encode(key), value)

    def get(self, key: Key, /) -> Value | None:
        return self._store.get(self._letter + self._encode(key))  # type: ignore[return-value]

    def values(self, prefix: bytes = b"") -> Iterator[Value]:
        return self._store.values(self._letter + prefix)  # type: ignore[return-value]


def _number(number: int) -> bytes:
    return number.to_bytes(8)


def _pair(numbers: tuple[int, int]) -> bytes:
    return b"".join(map(_number, numbers))


class Catalog:
    """Holds the files that a rebuild has found, and decides the name of each.

    First add all files and recipes, then :meth:`compose`, and then take the plain files before the composed ones.

    :param secret: 64 random bytes.
    :param knew: whether the metadata knows all about the file with this id.  Such a file is not handed out, but it may
        have a name that another one wants, or be a part of a composed file.
    """

    def __init__(self, secret: bytes, knew: Callable[[int], bool]) -> None:
        def hashed(name: str) -> bytes:
            return blake2b(name.encode(), digest_size=20, key=secret[32:]).digest()

        self._knew = knew
        self._store = store = _SealedStore(secret[:32])
        self._names = Names(_Table[str, FileId](store, b"N", hashed))
        self._files = _Table[tuple[int, int], Candidate](store, b"F", _pair)  # by id and rank; 0 has the id
        self._recipes = _Table[tuple[int, int], tuple[FileId, Recipe]](store, b"R", _pair)  # by list and content
        self._is_recipe = _Table[int, bool](store, b"r", _number)
        self._new_lists = _Table[int, int](store, b"L", _number)  # those with a recipe that the metadata may lack
        self._compositions = _Table[int, Composition](store, b"C", _number)
        self._is_nameless = _Table[int, bool](store, b"H", _number)  # content that comes back within composed files
        self._shown = _Table[int, int](store, b"S", _number)  # the longest row that shows a content
        self._lists = _Table[int, tuple[FileId, RecipeList]](store, b"T", _number)  # of trees, with their recipes' ids
        self._digests = _Table[int, bytes | str](store, b"D", _number)  # of these, or why one is not whole
        self._passed = _Table[tuple[int, int], bool](store, b"P", _pair)  # by Pass and list

    def close(self) -> None:
        self._store.close()

    # ---- what the footers say

    def add(self, files: Sequence[Candidate], recipes: Sequence[tuple[FileId, Recipe | TreeRecipe]]) -> None:
        """Note files, and recipes with the ids of their content.  Either may be added again."""
        for file_id, same_id in groupby(files, attrgetter("file_id")):
            for rank, candidate in enumerate(same_id):
                self._files[file_id, rank] = candidate
                self._names.note(candidate)
        for content, recipe in recipes:
            self._is_recipe[content] = True
            if isinstance(recipe, TreeRecipe):
                for found in recipe.lists:
                    self._lists[found.extents] = content, found
                continue
            self._recipes[recipe.extents, content] = content, recipe
            if not self._knew(content):
                self._new_lists[recipe.extents] = recipe.extents

    def new_lists(self) -> Iterator[int]:
        """The extent lists that have a recipe which the metadata may lack."""
        return self._new_lists.values()

    def lacking(self, ids: Sequence[int]) -> list[int]:
        """The ids among ``ids`` whose files have not been added to the catalog."""
        return [file_id for file_id in ids if self._files.get((file_id, 0)) is None]

    def lacking_content(self, extents: int) -> list[int]:
        """The ids of the content that the recipes of an extent list refer to, and that has not been added."""
        return self.lacking(_contents(self._recipes_of(extents)))

    def _recipes_of(self, extents: int) -> dict[FileId, Recipe]:
        return dict(self._recipes.values(_number(extents)))

    def compose(self, extents: int) -> None:
        """Work out the composed files of one extent list, and mark the content that needs no name of its own."""
        recipes = self._recipes_of(extents)
        if is_tree := self.is_tree(extents):
            composition = tree_composition(recipes, self._digest_of_tree(extents))
        else:
            contents = (self._files.get((content, 0)) for content in _contents(recipes))
            digests = {file.file_id: file.digest for file in contents if file is not None and file.whole}
            (composition,) = compositions(recipes, digests)
        if all(self._knew(file.content) for file in composition.files):
            return

        self._compositions[extents] = composition
        for file in composition.files:
            self._names.note(file.candidate)
            if not file.shortage:
                self._is_nameless[file.content] = True
        for content, page in composition.pages:
            self._note_rows(content, page.rows)
        if is_tree and not all(file.shortage for file in composition.files):
            self._note_tree(extents)

    def _note_rows(self, recipe: FileId, rows: Sequence[RecipeRow]) -> None:
        self._is_nameless[recipe] = True
        for row in rows:
            self._shown[row.content] = max(row.length, self._shown.get(row.content) or 0)
            if row.nameless:
                self._is_nameless[row.content] = True

    # ---- trees

    def is_tree(self, extents: int) -> bool:
        """Whether the files that show this list have it as the root of a tree."""
        return any(not recipe.count for recipe in self._recipes_of(extents).values())

    def tree_list(self, extents: int) -> tuple[FileId, RecipeList] | None:
        """A list of a tree, with the id of its recipe.  Its rows say which content gets no name."""
        if (stored := self._lists.get(extents)) is None:
            return None
        content, found = stored
        return content, evolve(found, rows=self._with_nameless(found.rows))

    def has_passed(self, step: Pass, extents: int) -> bool:
        return bool(self._passed.get((step, extents)))

    def note_passed(self, step: Pass, extents: int) -> None:
        """Note that a step is done with a list and all below it.  Many versions of a file share most lists."""
        self._passed[step, extents] = True

    def _digest_of_tree(self, extents: int, height: int | None = None) -> bytes | str:
        """The digest of a list of a tree, or why it is not whole.  ``height`` is None for a root."""
        stored = self._lists.get(extents)
        if stored is None or height not in (None, stored[1].height):
            return f"the recipe of some of its parts is missing: {extents:016x}"
        if (known := self._digests.get(extents)) is not None:
            return known

        found = stored[1]
        digest = first_digest(found.height)
        for row in found.rows:
            is_list = found.height > 1
            shown = self._digest_of_tree(row.content, found.height - 1) if is_list else self._digest_of(row.content)
            if isinstance(shown, str):
                self._digests[extents] = shown
                return shown
            digest = extended_digest(digest, shown, row.offset, row.length)
        self._digests[extents] = digest
        return digest

    def _digest_of(self, content: FileId) -> bytes | str:
        if content == HOLE:
            return NO_DIGEST
        file = self._files.get((content, 0))
        return file.digest if file is not None and file.whole else f"one of its parts is not whole: {content:016x}"

    def _note_tree(self, extents: int) -> None:
        stored = self._lists.get(extents)
        if stored is None or self.has_passed(Pass.NOTED, extents):
            return
        content, found = stored
        self._note_rows(content, found.rows if found.height == 1 else ())
        for row in found.rows if found.height > 1 else ():
            self._note_tree(row.content)
        self.note_passed(Pass.NOTED, extents)

    def _with_nameless(self, rows: Sequence[RecipeRow]) -> tuple[RecipeRow, ...]:
        return tuple(evolve(row, nameless=bool(self._is_nameless.get(row.content))) for row in rows)

    # ---- what is to be recorded

    def plain_files(self) -> Iterator[PlainFile]:
        """Yield the plain files that are to be recorded, by id.  Backups of the metadata are among them, whatever their
        ids.
        """
        for candidate in self._files.values():
            file_id = candidate.file_id
            if self._knew(file_id) and candidate.part != BACKUP_PART:
                continue
            is_nameless = bool(self._is_nameless.get(file_id))
            if self._is_recipe.get(file_id) and not is_nameless:
                continue  # a recipe of a former state, or of a file that is not whole
            name, why = self._names.name_of(candidate)
            if why and self._shown.get(file_id) == candidate.size:  # such as the beginning of an appended file
                self._is_nameless[file_id] = is_nameless = True
            yield PlainFile(candidate, (name, why), is_nameless)

    def composed_files(self) -> Iterator[ComposedFiles]:
        """Yield the composed files that are to be recorded, by extent list.  Their rows say which content got no
        name."""
        for composition in self._compositions.values():
            pages = [
                (content, evolve(page, rows=self._with_nameless(page.rows))) for content, page in composition.pages
            ]
            namings = [self._names.name_of(file.candidate) for file in composition.files]
            yield ComposedFiles(evolve(composition, pages=tuple(pages)), namings)


def _contents(recipes: dict[FileId, Recipe]) -> list[FileId]:
    return sorted({row.content for recipe in recipes.values() for row in recipe.rows} - {HOLE})
