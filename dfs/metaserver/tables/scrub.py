"""Scrubbing of the tables against bit rot: it reads every record, and compares the sum of their hashes with the hash in
the head.

It finds what the checks of an engine miss, such as a write that the disk lost, and damage that no request has met yet.

A pass goes in key order, a slice at a time, while entries are applied between the slices.  It keeps the sum of the
records below its position, and ``apply`` corrects that sum for each change below it.  So at the end the sum is that of
the present tables.  A pass needs no view of the store, and its memory does not grow.

The position is saved in a file whenever the tables are synced or closed, with the state hash of that moment.  A start
goes on from there if the tables have the same hash, and otherwise begins the pass again.  So the file needs no sync.

======  =====  ===================================================================
offset  bytes  the file
======  =====  ===================================================================
0       4      CRC-32C of the rest
4       1      version, 1
5       8      wall time at which the last pass ended, in seconds; 0 if none has
13      32     state hash of the tables
45      32     sum of the records below the position
77      n      the position: a key, or nothing between two passes
======  =====  ===================================================================

Everything here blocks, and runs on the thread of the tables.
"""

from collections.abc import Mapping
from contextlib import closing
from struct import Struct

from crc32c import crc32c
from twisted.logger import Logger

from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk
from dfs.kv.errors import StoreCorrupt
from dfs.kv.interfaces import MAX_KEY, IKeyValueStore
from dfs.kv.state_hash import EMPTY, updated
from dfs.metaserver.tables import schema

_log = Logger()

FILE_NAME = "SCRUB"
VERSION = 1
_SAVED = Struct("!BQ32s32s")


def with_records(total: bytes, pairs: list[tuple[bytes, bytes]]) -> bytes:
    """Add the hashes of records to a running sum.  The head is left out, because it holds the sum of the others."""
    records = {key: value for key, value in pairs if key != schema.HEAD.letter}
    return updated(total, dict.fromkeys(records), records)


def check_sum(total: bytes, expected: bytes) -> None:
    """Raises StoreCorrupt unless the sum over the records equals the state hash."""
    if total != expected:
        raise StoreCorrupt("the records of the tables do not add up to their hash")


class Scrub:
    """
    Reads all records in slices, and checks them against the state hash.

    :ivar position: the lowest key that the pass has not read; empty between two passes.
    :ivar ended: the wall time of the last complete pass, or 0.
    """

    def __init__(self) -> None:
        self.position = b""
        self.ended = 0
        self._total = EMPTY
        self._file: tuple[IDisk, str] | None = None
        self._is_saved = True

    def keep_in(self, disk: IDisk, folder: str, state_hash: bytes) -> None:
        """Resume the scrub from the position saved in ``folder``, if it was saved at this state hash, and save there
        from now on.
        """
        path = f"{folder}/{FILE_NAME}"
        self._file = disk, path
        try:
            with closing(disk.open(path, writable=False)) as file:
                content = file.pread(4 + _SAVED.size + MAX_KEY + 1, 0)
        except NotFound:
            return
        except DiskError as error:
            _log.warn("the scrub of the tables begins again: {error}", error=error)
            return
        if len(content) >= 4 + _SAVED.size and content[:4] == _checksum(content[4:]) and content[4] == VERSION:
            _, self.ended, saved_hash, total = _SAVED.unpack_from(content, 4)
            if saved_hash == state_hash:
                self.position = content[4 + _SAVED.size :]
                self._total = total

    def read(self, store: IKeyValueStore, expected: bytes, limit: int) -> bool:
        """Read the next records.  Returns whether the pass is complete.  Raises StoreError.

        :param expected: the hash in the head now.
        """
        pairs = store.scan(self.position, None, limit)
        self._total = with_records(self._total, pairs)
        self._is_saved = False
        if len(pairs) == limit:
            self.position = pairs[-1][0] + b"\x00"
            return False
        total = self._total
        self.begin_again()
        check_sum(total, expected)
        return True

    def begin_again(self) -> None:
        self.position = b""
        self._total = EMPTY

    def follow(self, originals: Mapping[bytes, bytes | None], changes: Mapping[bytes, bytes | None]) -> None:
        """Update the running sum for changes to keys that the scrub has already passed."""
        if position := self.position:
            passed = {key: value for key, value in changes.items() if key < position and key != schema.HEAD.letter}
            self._total = updated(self._total, originals, passed)
            self._is_saved = False

    def save(self, state_hash: bytes) -> None:
        """Save the scrub's position.  Between two passes it writes nothing."""
        if self._file is None or self._is_saved:
            return
        disk, path = self._file
        self._is_saved = True
        content = _SAVED.pack(VERSION, self.ended, state_hash, self._total) + self.position
        try:
            with closing(disk.open(path, create=True)) as file:
                file.pwrite([_checksum(content), content], 0)
                file.truncate(4 + len(content))
        except DiskError as error:
            _log.info("the position of the tables' scrub could not be saved: {error}", error=error)


def _checksum(content: bytes) -> bytes:
    return crc32c(content).to_bytes(4, "big")
