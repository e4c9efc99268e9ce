"""What a round must remember of all its changes.  It lies in a temporary SQLite database, so memory has a bound.

It holds hashes, sizes and times, but no name.  A *mark* is a few bytes that stand for a file's content.  A file has
two: one of its digest, which a listing gives, and its *fingerprint*, which only a copy gives.  The same bytes get
another digest when they are cut into other chunks, as by a restore.  They always have the same fingerprint.
"""

import hashlib
import sqlite3
from collections.abc import Callable, Iterable, Sequence
from itertools import batched
from typing import Any, NamedTuple

from dfs.client.backup import mass_loss
from dfs.client.backup.repository.manifest import FINGERPRINT_LENGTH
from dfs.client.backup.repository.nodes import BackedUpFile
from dfs.client.errors import LocalFileError
from dfs.runtime.errors import ThreadsStopped
from dfs.runtime.interfaces import IThreads

_SCHEMA = """
PRAGMA journal_mode = OFF;
PRAGMA cache_size = -8192;
CREATE TABLE pieces (source BLOB PRIMARY KEY, id BLOB) WITHOUT ROWID;
CREATE TABLE arrived (mark BLOB PRIMARY KEY) WITHOUT ROWID;
CREATE TABLE removed (list, fingerprint, size, written_ms, is_unreadable);
CREATE INDEX removed_by_list ON removed (list);
"""
_GONE = """
SELECT fingerprint, size, written_ms, is_unreadable FROM removed
WHERE list = ? AND fingerprint NOT IN (SELECT mark FROM arrived)
"""
_ROWS_AT_ONCE = 4096


def digest_mark(digest: bytes) -> bytes:
    return digest[:FINGERPRINT_LENGTH]


def fingerprint(file: BackedUpFile) -> bytes:
    return hashlib.sha256(b"".join(file.content) or file.inline).digest()[:FINGERPRINT_LENGTH]


class Gone(NamedTuple):
    """The files of a list whose bytes have arrived under no name.

    :ivar fingerprints: of all of them, one after the other.
    :ivar unreadable: the same of those that the cluster could not read any more.
    :ivar windows: the given ones, in which these files are counted.
    """

    fingerprints: bytes
    unreadable: bytes
    windows: list[mass_loss.Window]


class Ledger:
    """The ledger of one round.  Its calls raise LocalFileError.

    :ivar has_removed: some list has a file.
    """

    def __init__(self, threads: IThreads) -> None:
        self.has_removed = False
        self._has_pieces = False
        self._executor = threads.serial_executor("backup ledger")
        self._connection: sqlite3.Connection | None = None

    def close(self) -> None:
        def close() -> None:
            if self._connection is not None:
                self._connection.close()

        _ = self._executor.run(close).addErrback(lambda failure: failure.trap(ThreadsStopped))  # the process is ending
        _ = self._executor.stop()

    async def _ask[T](self, question: Callable[[sqlite3.Connection], T]) -> T:
        def ask() -> T:
            if self._connection is None:
                self._connection = sqlite3.connect("")
                self._connection.executescript(_SCHEMA)
            return question(self._connection)

        try:
            answer: T = await self._executor.run(ask)
        except sqlite3.OperationalError as error:
            hint = "make room in /var/tmp, or name another folder in TMPDIR"
            raise LocalFileError(f"a temporary file of the backup cannot be written: {error}", hint) from error
        return answer

    async def _write(self, statement: str, rows: Iterable[Sequence[Any]]) -> None:
        await self._ask(lambda database: database.executemany(statement, rows).close())

    # ---- the pieces that need not be read

    async def note_pieces(self, files: Iterable[BackedUpFile]) -> None:
        """Remember the blob of each piece of these files, by its source."""
        if known := [each for each in files if each.sources]:
            self._has_pieces = True
            rows = (row for each in known for row in zip(each.sources, each.content, strict=True))
            await self._write("INSERT OR IGNORE INTO pieces VALUES (?, ?)", rows)

    async def blobs_of(self, sources: Sequence[bytes]) -> dict[bytes, bytes]:
        """The ids of the blobs that are known for some of these sources."""
        if not sources or not self._has_pieces:
            return {}
        statement = f"SELECT source, id FROM pieces WHERE source IN ({','.join('?' * len(sources))})"
        return await self._ask(lambda database: dict(database.execute(statement, sources)))

    # ---- the files that are gone

    async def note_removed(self, number: int, files: Sequence[tuple[BackedUpFile, bool]]) -> None:
        """Add files that have lost their names to a list, each with whether the cluster could not read it any more."""
        rows = (
            (number, fingerprint(file), file.size, file.identity.uploaded_ms, is_unreadable)
            for file, is_unreadable in files
        )
        if files:
            self.has_removed = True
            await self._write("INSERT INTO removed VALUES (?, ?, ?, ?, ?)", rows)

    async def note_arrived(self, marks: Sequence[bytes]) -> None:
        """Record that the new snapshot has files with these marks."""
        if marks:
            await self._write("INSERT OR IGNORE INTO arrived VALUES (?)", zip(marks))

    async def arrived(self, marks: Sequence[bytes]) -> set[bytes]:
        """Those of a few marks that have arrived."""
        statement = f"SELECT mark FROM arrived WHERE mark IN ({','.join('?' * len(marks))})"
        return await self._ask(lambda database: {mark for (mark,) in database.execute(statement, marks)})

    async def not_arrived(self, marks: bytes) -> bytes:
        """Those of some marks that have not arrived.  Both are given one after the other."""

        def select(database: sqlite3.Connection) -> bytes:
            left = bytearray()
            for mark in map(bytes, batched(marks, FINGERPRINT_LENGTH, strict=True)):
                if database.execute("SELECT 1 FROM arrived WHERE mark = ?", (mark,)).fetchone() is None:
                    left += mark
            return bytes(left)

        return await self._ask(select)

    async def gone(self, number: int, windows: Sequence[mass_loss.Window] = ()) -> Gone:
        """The files of a list that are gone."""

        def select(database: sqlite3.Connection) -> Gone:
            fingerprints = bytearray()
            unreadable = bytearray()
            counted = list(windows)
            for rows in batched(database.execute(_GONE, (number,)), _ROWS_AT_ONCE, strict=False):
                fingerprints += b"".join(mark for mark, *_ in rows)
                unreadable += b"".join(mark for mark, *_, is_unreadable in rows if is_unreadable)
                counted = mass_loss.with_lost(counted, (mass_loss.LostFile(size, at) for _, size, at, _ in rows))
            return Gone(bytes(fingerprints), bytes(unreadable), counted)

        return await self._ask(select) if self.has_removed else Gone(b"", b"", list(windows))
