"""Where each blob lies.  *Index files* say so in the repository, and :class:`Index` keeps what they say in SQLite.

The database is a temporary file, because a million blobs take 100 MB.  It holds only ids and numbers, and it is made
again at each start.  Everything here blocks.
"""

import enum
import sqlite3
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from dfs.client.backup.repository.packs import Blob, BlobType, Pack

MAX_FILE_BLOBS = 8192
"""An index file takes no further pack once it has so many blobs.  Other threads wait while its JSON is parsed."""

_SCHEMA = """
PRAGMA journal_mode = OFF;
PRAGMA cache_size = -16384;
CREATE TABLE packs (number INTEGER PRIMARY KEY AUTOINCREMENT, id BLOB UNIQUE, size, state);
CREATE TABLE blobs (id, type, pack INTEGER, offset, length, plain_length, PRIMARY KEY (id, type, pack)) WITHOUT ROWID;
CREATE INDEX blobs_of_pack ON blobs (pack);
CREATE TABLE listed (file, pack INTEGER, PRIMARY KEY (file, pack)) WITHOUT ROWID;
CREATE INDEX files_of_pack ON listed (pack);
CREATE TABLE present (id PRIMARY KEY, size) WITHOUT ROWID;
"""


class State(enum.IntEnum):
    """What is known of a pack.  A snapshot builds only on trusted ones, and a read tries all in this order."""

    TRUSTED = 0
    UNLISTED = 1  # no index file names it, so its own header was read
    DAMAGED = 2  # a read has failed, or the file is missing


class Copy(NamedTuple):
    """A blob in one pack."""

    pack: bytes
    blob: Blob
    state: State


def index_document(packs: Iterable[Pack]) -> dict[str, Any]:
    return {"packs": [{"id": pack.id.hex(), "blobs": list(map(_blob_document, pack.blobs))} for pack in packs]}


def _blob_document(blob: Blob) -> dict[str, Any]:
    document = {"id": blob.id.hex(), "type": blob.type.name.lower(), "offset": blob.offset, "length": blob.length}
    return document | {"uncompressed_length": blob.plain_length} if blob.plain_length else document


def packs_of_document(document: Mapping[str, Any]) -> list[Pack]:
    return [Pack(bytes.fromhex(pack["id"]), list(map(_blob_of, pack["blobs"]))) for pack in document["packs"] or ()]


def _blob_of(each: Mapping[str, Any]) -> Blob:
    kind = BlobType[each["type"].upper()]
    return Blob(kind, bytes.fromhex(each["id"]), each["offset"], each["length"], each.get("uncompressed_length", 0))


class Index:
    """The packs of a repository, their blobs, and the index files that name them.  One thread at a time may use it."""

    def __init__(self) -> None:
        self.database = sqlite3.connect("", check_same_thread=False)
        self.database.executescript(_SCHEMA)

    def close(self) -> None:
        self.database.close()

    # ---- changes

    def add(self, packs: Iterable[Pack], file: bytes = b"", state: State = State.TRUSTED) -> None:
        """Note packs, and the index file that names them.  A pack that is known to be damaged stays so."""
        run = self.database.execute
        for pack in packs:
            if new := run("INSERT OR IGNORE INTO packs VALUES (NULL, ?, ?, ?)", (pack.id, pack.size, state)).rowcount:
                [number] = run("SELECT last_insert_rowid()").fetchone()
                rows = ((b.id, b.type, number, b.offset, b.length, b.plain_length) for b in pack.blobs)
                self.database.executemany("INSERT OR IGNORE INTO blobs VALUES (?, ?, ?, ?, ?, ?)", rows)
            if file:
                run("INSERT OR IGNORE INTO listed SELECT ?, number FROM packs WHERE id = ?", (file, pack.id))
            if state is State.TRUSTED and not new:
                run("UPDATE packs SET state = ? WHERE id = ? AND state = ?", (State.TRUSTED, pack.id, State.UNLISTED))

    def drop_files(self, files: Iterable[bytes]) -> None:
        """Forget index files, and the packs that no other one names."""
        run = self.database.execute
        for file in files:
            for (number,) in run("DELETE FROM listed WHERE file = ? RETURNING pack", (file,)).fetchall():
                if not run("SELECT 1 FROM listed WHERE pack = ?", (number,)).fetchone():
                    self._drop_pack(number)

    def drop_packs(self, packs: Iterable[bytes]) -> None:
        for pack in packs:
            for (number,) in self.database.execute("SELECT number FROM packs WHERE id = ?", (pack,)).fetchall():
                self._drop_pack(number)

    def _drop_pack(self, number: int) -> None:
        self.database.execute("DELETE FROM blobs WHERE pack = ?", (number,))
        self.database.execute("DELETE FROM listed WHERE pack = ?", (number,))
        self.database.execute("DELETE FROM packs WHERE number = ?", (number,))

    def set_state(self, pack: bytes, state: State) -> None:
        self.database.execute("UPDATE packs SET state = ? WHERE id = ?", (state, pack))

    # ---- the listing of the packs

    def begin_listing(self) -> int:
        """Returns the number of the newest pack that the listing must show.  A writer may add others meanwhile."""
        self.database.execute("DELETE FROM present")
        return self.newest_pack()

    def note_present(self, sizes: Iterable[tuple[bytes, int]]) -> None:
        self.database.executemany("INSERT OR REPLACE INTO present VALUES (?, ?)", sizes)

    def end_listing(self, newest: int) -> None:
        """Distrust the packs that the listing lacks, or shows with another size."""
        statement = """UPDATE packs SET state = ?
            WHERE number <= ? AND size IS NOT (SELECT size FROM present WHERE present.id = packs.id)"""
        self.database.execute(statement, (State.DAMAGED, newest))

    def unknown_packs(self, after: bytes, count: int) -> list[tuple[bytes, int]]:
        """The ids and sizes of the listing's packs that nothing else is known of, in order."""
        query = "SELECT id, size FROM present WHERE id > ? AND id NOT IN (SELECT id FROM packs) ORDER BY id LIMIT ?"
        return self.database.execute(query, (after, count)).fetchall()

    # ---- questions

    def copies(self, kind: BlobType, ids: Iterable[bytes]) -> list[list[Copy]]:
        """The copies of each blob, the best first."""
        query = """SELECT packs.id, offset, length, plain_length, state FROM blobs JOIN packs ON number = pack
            WHERE blobs.id = ? AND type = ? ORDER BY state, number"""
        return [
            [
                Copy(pack, Blob(kind, blob_id, offset, length, plain_length), State(state))
                for pack, offset, length, plain_length, state in self.database.execute(query, (blob_id, kind))
            ]
            for blob_id in ids
        ]

    def lacking(self, kind: BlobType, ids: Iterable[bytes]) -> set[bytes]:
        """The blobs that lie in no trusted pack."""
        query = "SELECT 1 FROM blobs JOIN packs ON number = pack WHERE blobs.id = ? AND type = ? AND state = 0"
        return {each for each in ids if not self.database.execute(query, (each, kind)).fetchone()}

    def pack(self, pack_id: bytes) -> Pack:
        query = """SELECT type, blobs.id, offset, length, plain_length FROM blobs JOIN packs ON number = pack
            WHERE packs.id = ? ORDER BY offset"""
        rows = self.database.execute(query, (pack_id,))
        return Pack(pack_id, [Blob(BlobType(kind), *rest) for kind, *rest in rows])

    def pack_ids(self, states: Collection[State], after: bytes, count: int) -> list[bytes]:
        """The ids of the packs in these states, in order."""
        query = f"SELECT id FROM packs WHERE id > ? AND state IN ({', '.join('?' * len(states))}) ORDER BY id LIMIT ?"
        return [pack for (pack,) in self.database.execute(query, (after, *states, count))]

    def unlisted(self) -> list[bytes]:
        """The trusted packs that no index file names yet."""
        query = "SELECT id FROM packs WHERE state = 0 AND number NOT IN (SELECT pack FROM listed) ORDER BY number"
        return [pack for (pack,) in self.database.execute(query)]

    def for_one_file(self, ids: Sequence[bytes], start: int) -> list[Pack]:
        """As many of these packs, from ``start`` on, as one index file takes."""
        packs: list[Pack] = []
        count = 0
        while start + len(packs) < len(ids) and count < MAX_FILE_BLOBS:
            packs.append(self.pack(ids[start + len(packs)]))
            count += len(packs[-1].blobs)
        return packs

    def newest_pack(self) -> int:
        """The number of the pack that was noted last."""
        return int(self.database.execute("SELECT coalesce(max(number), 0) FROM packs").fetchone()[0])

    def packs_after(self, number: int) -> list[bytes]:
        """The trusted packs that were noted after the one with this number."""
        query = "SELECT id FROM packs WHERE number > ? AND state = 0"
        return [pack for (pack,) in self.database.execute(query, (number,))]

    def files_naming(self, packs: Iterable[bytes]) -> set[bytes]:
        query = "SELECT file FROM listed JOIN packs ON number = pack WHERE id = ?"
        return {file for pack in packs for (file,) in self.database.execute(query, (pack,))}

    def named_only_by(self, files: Collection[bytes]) -> list[bytes]:
        """The packs that some of these index files name, and no other one."""
        query = "SELECT number, id FROM listed JOIN packs ON number = pack WHERE file = ?"
        named = sorted({row for file in files for row in self.database.execute(query, (file,))})
        among = set(files)
        return [pack for _, pack in named if self.files_naming([pack]) <= among]

    def listed_bytes(self) -> int:
        """The size of all packs, as of the last listing."""
        return int(self.database.execute("SELECT total(size) FROM present").fetchone()[0])
