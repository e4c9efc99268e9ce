"""The folder as a witness: it keeps a position of the leader's lineage (doc/adr/lineage.md).

Metadata that was put back lacks that position.  So it learns that this folder holds bytes of changes which it has
forgotten, before it can take them for garbage (S85).  The file ``position`` follows what is stored here, and lets an
idle disk rest.  It is dispensable: one that is missing or damaged counts as none, and a write may fail.

    offset size
       0     n   LINEAGE_CODEC
       n     4   CRC-32C of these bytes, big endian
"""

from __future__ import annotations

from math import inf

from crc32c import crc32c
from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.store.disk import StoreDisk
from dfs.chunkserver.store.numbers import Numbers
from dfs.codec.compile import Malformed
from dfs.disk import small_files
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.lineage import LINEAGE_CODEC, LINEAGE_LEVEL, Lineage

_log = Logger()

EVERY = 60.0
"""Seconds between two writes at least.  Bytes that were stored so long ago are committed, or never will be."""


def read_position(disk: IDisk, layout: Layout) -> Lineage | None:
    """Blocks."""
    try:
        content = small_files.read_file(disk, layout.position)
        return LINEAGE_CODEC.decode(content[:-4]) if content == _checked(content[:-4]) else None
    except (DiskError, Malformed):
        return None


def _write(disk: IDisk, layout: Layout, position: Lineage) -> bool:
    """Returns whether it worked.  Blocks."""
    try:
        small_files.write_draft(disk, layout.position, _checked(LINEAGE_CODEC.encode(position)))
        small_files.publish(disk, layout.position)
    except DiskError as error:
        _log.info("the position of the metadata was not saved: {error}", error=error)
        return False
    return True


def _checked(body: bytes) -> bytes:
    return body + crc32c(body).to_bytes(4, "big")


class Witness:
    """Until :meth:`open` it neither reads nor writes the file.

    :ivar position: the latest that a leader has told this folder.
    """

    def __init__(self, clock: IReactorTime, disk: StoreDisk, numbers: Numbers) -> None:
        self._clock, self._disk, self._numbers = clock, disk, numbers
        self.position: Lineage | None = None
        self._saved: Lineage | None = None
        self._before: Lineage | None = None  # it cannot cover what was stored since, so it is not worth a write
        self._is_open = self._is_owed = False
        self._number = 0  # of the last replica that was added or removed
        self._stored_at = self._written_at = -inf
        self._writing: Deferred[None] = succeed(None)

    async def open(self) -> None:
        self.position = self._saved = await self._disk.with_files(read_position)
        self._number, self._is_open = self._numbers.last, True

    def shown_to(self, peer: PeerInfo) -> Lineage | None:
        return self.position if peer.level >= LINEAGE_LEVEL else None

    def told(self, position: Lineage) -> None:
        """The leader has all changes of the former position, or has taken a registration with it."""
        now, saved, is_news = self._clock.seconds(), self._saved, position != self._before
        self.position = position
        if self._number != self._numbers.last:
            self._number, self._stored_at, self._is_owed = self._numbers.last, now, True
        if saved is not None and saved.runs[-1:] != position.runs[-1:]:
            self._is_owed = True  # the tables forget old runs, and would take the file for a fork some day
        is_last, is_rested = now >= self._stored_at + EVERY, now >= self._written_at + EVERY
        if not self._is_owed:
            self._before = position
        if not self._is_owed or not self._writing.called:
            return
        is_new_run = self._before is not None and self._before.stage != position.stage
        if position == saved:
            self._is_owed = not is_last
        elif is_new_run or (is_rested and (is_news or is_last)):
            self._writing = Deferred.fromCoroutine(self._save())

    async def close(self) -> None:
        await self._writing
        if self.position != self._saved and (self._is_owed or self._number != self._numbers.last):
            await self._save()

    async def _save(self) -> None:
        position = self._before = self.position
        self._written_at = self._clock.seconds()
        if self._is_open and not self._disk.failure and await self._disk.with_files(_write, position):
            self._saved = position
            self._is_owed = self._written_at < self._stored_at + EVERY
