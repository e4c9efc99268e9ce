"""Which blobs some snapshots use, found by reading all their trees.  The answer is a table beside the index.

Each blob has the *rank* of the first snapshots that were found to use it.  So a caller that adds the snapshots in
falling order of rank can ask what would be in use without the lower ones.

Trees should have two copies, and so should the files in the snapshot's own folder: the settings and the users.

The table ``used`` has a row for each blob.  ``copies`` is the number that it should have.  Of a tree, ``is_top`` says
that a snapshot names it, ``is_own`` that it lies in that own folder, and ``unread`` whether its nodes are still to be
noted.  The table ``leaving`` is empty, except while a question pretends that some packs are gone.  In the queries,
``state = 0`` is State.TRUSTED.
"""

import json
from collections.abc import Collection, Iterable
from typing import Any, NamedTuple

from dfs.client.backup.repository.index import Index
from dfs.client.backup.repository.nodes import OWN_LABEL
from dfs.client.backup.repository.packs import Blob, BlobType
from dfs.client.backup.repository.snapshots import Snapshot
from dfs.client.backup.repository.store import PAGE, Repository
from dfs.runtime.concurrency import next_or

_SCHEMA = """
DROP TABLE IF EXISTS used;
CREATE TABLE used (id, type, rank, copies, is_top, is_own, unread, PRIMARY KEY (id, type)) WITHOUT ROWID;
CREATE INDEX unread_trees ON used (unread) WHERE unread > 0;
CREATE TABLE IF NOT EXISTS leaving (pack INTEGER PRIMARY KEY);
"""
_READ, _TO_READ, _UNREADABLE = range(3)

_TRUSTED_COPIES = """(SELECT count(*) FROM blobs AS copy JOIN packs AS home ON home.number = copy.pack
    WHERE copy.id = used.id AND copy.type = used.type AND home.state = 0 AND home.number NOT IN leaving)"""
_BLOBS_IN_USE = "blobs JOIN used ON used.id = blobs.id AND used.type = blobs.type"


class PackUse(NamedTuple):
    """The bytes of a pack's blobs: of all, and of those in use."""

    id: bytes
    size: int
    used: int


class Usage:
    """What the snapshots that were added use.  A repository has one at a time, which :meth:`begin` makes."""

    def __init__(self, repository: Repository) -> None:
        self._repository = repository

    @classmethod
    async def begin(cls, repository: Repository) -> Usage:
        await repository.ask(_clear)
        return cls(repository)

    async def add(self, snapshots: Iterable[Snapshot], rank: int = 0) -> None:
        await self._repository.ask(_add_tops, [each.tree for each in snapshots], rank)
        await self._read_trees()

    async def read_again(self) -> None:
        """Try the trees once more that could not be read."""
        await self._rows(f"UPDATE used SET unread = {_TO_READ} WHERE unread > 0")
        await self._read_trees()

    async def _read_trees(self) -> None:
        repository = self._repository
        while trees := await repository.ask(_trees_to_read):
            contents = repository.try_many(BlobType.TREE, trees)
            for tree in trees:
                await repository.ask(_note_tree, tree, await anext(contents))
            await next_or(contents, None)

    async def _rows(self, query: str, *values: object) -> list[Any]:
        return await self._repository.ask(lambda index: index.database.execute(query, values).fetchall())

    # ---- questions

    async def lacking(self, rank: int = 0) -> int:
        """How many blobs of at least this rank lie in no trusted pack, or are trees that could not be read."""
        query = f"SELECT count(*) FROM used WHERE rank >= ? AND (unread OR NOT {_TRUSTED_COPIES})"
        [(count,)] = await self._rows(query, rank)
        return int(count)

    async def packs(self, rank: int = 0) -> list[PackUse]:
        """The trusted packs, oldest first, as if only the blobs of at least this rank were in use."""
        query = """SELECT packs.id, sum(length), total(length * (rank >= ?)) FROM packs
            JOIN blobs ON pack = number LEFT JOIN used ON used.id = blobs.id AND used.type = blobs.type
            WHERE state = 0 GROUP BY number ORDER BY number"""
        return [PackUse(pack, size, int(used)) for pack, size, used in await self._rows(query, rank)]

    async def distrusted_packs(self) -> list[bytes]:
        """Those that have a blob in use of which the trusted packs have too few copies."""
        query = f"""SELECT id FROM packs WHERE state != 0
            AND EXISTS (SELECT 1 FROM {_BLOBS_IN_USE} WHERE pack = packs.number AND {_TRUSTED_COPIES} < copies)"""
        return [pack for (pack,) in await self._rows(query)]

    async def short_of_copies(self, kind: BlobType) -> list[bytes]:
        """The blobs that should lie in two packs, and lie in one."""
        query = f"SELECT id FROM used WHERE type = ? AND copies = 2 AND {_TRUSTED_COPIES} = 1"
        return [blob for (blob,) in await self._rows(query, kind)]

    async def in_pack(self, pack: bytes) -> list[tuple[Blob, int]]:
        """The blobs of a pack that are in use, each with the number of copies that it should have."""
        query = f"""SELECT blobs.type, blobs.id, offset, length, plain_length, copies FROM {_BLOBS_IN_USE}
            WHERE pack = (SELECT number FROM packs WHERE packs.id = ?) ORDER BY offset"""
        return [(Blob(BlobType(row[0]), *row[1:5]), row[5]) for row in await self._rows(query, pack)]

    async def only_in(self, packs: Collection[bytes]) -> int:
        """How many blobs in use lie in these packs, and in no other trusted one."""
        return await self._repository.ask(_count_only_in, packs)


def _clear(index: Index) -> None:
    index.database.executescript(_SCHEMA)


def _add_tops(index: Index, trees: Iterable[bytes], rank: int) -> None:
    statement = f"INSERT OR IGNORE INTO used VALUES (?, {BlobType.TREE:d}, ?, 2, 1, 0, {_TO_READ})"
    index.database.executemany(statement, ((tree, rank) for tree in trees))


def _trees_to_read(index: Index) -> list[bytes]:
    """Some of them, in the order in which they lie in packs."""
    query = f"""SELECT id FROM (SELECT id FROM used WHERE unread > 0 AND unread = {_TO_READ} LIMIT {64 * PAGE}) AS tree
        ORDER BY (SELECT min(pack << 32 | offset) FROM blobs WHERE blobs.id = tree.id)"""
    return [tree for (tree,) in index.database.execute(query)]


def _note_tree(index: Index, tree: bytes, content: bytes | None) -> None:
    """Note the blobs that a tree names, and only then that it was read."""
    database = index.database
    where = f"WHERE id = ? AND type = {BlobType.TREE:d}"
    if content is not None:
        rank, is_top, is_own = database.execute(f"SELECT rank, is_top, is_own FROM used {where}", (tree,)).fetchone()
        rows = []
        for node in json.loads(content)["nodes"] or ():
            if subtree := node.get("subtree"):
                is_own_folder = is_own or (is_top and node["name"] == OWN_LABEL)
                rows.append((bytes.fromhex(subtree), BlobType.TREE, rank, 2, is_own_folder, _TO_READ))
            pieces = node.get("content") or ()
            rows.extend((bytes.fromhex(piece), BlobType.DATA, rank, 1 + is_own, False, _READ) for piece in pieces)
        statement = """INSERT INTO used VALUES (?, ?, ?, ?, 0, ?, ?) ON CONFLICT
            DO UPDATE SET rank = max(rank, excluded.rank), copies = max(copies, excluded.copies)"""
        database.executemany(statement, rows)
    database.execute(f"UPDATE used SET unread = ? {where}", (_UNREADABLE if content is None else _READ, tree))


def _count_only_in(index: Index, packs: Iterable[bytes]) -> int:
    database = index.database
    database.executemany("INSERT OR IGNORE INTO leaving SELECT number FROM packs WHERE id = ?", zip(packs))
    query = f"SELECT count(*) FROM {_BLOBS_IN_USE} WHERE pack IN leaving AND NOT {_TRUSTED_COPIES}"
    [count] = database.execute(query).fetchone()
    database.execute("DELETE FROM leaving")
    return int(count)
