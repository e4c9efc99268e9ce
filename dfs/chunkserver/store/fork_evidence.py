"""Detects split brain: the folder keeps the last position of each metadata branch that it has served
(doc/adr/lineage.md).

Metadata that was put back lacks such a position.  So it learns that this folder holds bytes of changes which it has
forgotten, before it can take them for garbage (S85).  A position is given up only for a leader that contains it, or
that has been shown it and has no open fork: then the owner has chosen against that branch.  Until then the folder obeys
no order to erase.

The file ``position`` follows what is stored here, and lets an idle disk rest.  It is dispensable: one that is missing
or damaged counts as none, and a write may fail.

    offset size
       0     n   LINEAGE_CODEC for one position, _BRANCHES_CODEC for more
       n     4   CRC-32C of these bytes, big endian
"""

from functools import partial
from itertools import filterfalse
from math import inf
from operator import attrgetter
from typing import Annotated

from crc32c import crc32c
from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.store.disk import StoreDisk
from dfs.chunkserver.store.numbers import Numbers
from dfs.codec.compile import Codec, Malformed
from dfs.codec.fields import AtMost
from dfs.codec.record import record
from dfs.disk import small_files
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.erasing.proofs import Order, OrderedPiece
from dfs.protocol.lineage import LINEAGE_CODEC, Lineage, contains

_log = Logger()

SAVE_INTERVAL = 5.0
"""Seconds between two writes at least.  A power cut can leave the file so far behind the folder's bytes."""

COMMIT_SECONDS = 60.0
"""Bytes that were stored so long ago are committed, or never will be.  The file stops following the leader then."""

MAX_BRANCHES = 8
"""With more, the oldest position is dropped.  The others still keep every order to erase from being obeyed."""

type Positions = tuple[Lineage, ...]
_stage = attrgetter("stage")


@record
class _Branches:
    positions: Annotated[tuple[Lineage, ...], AtMost(MAX_BRANCHES)]


_BRANCHES_VERSION = 2
_BRANCHES_CODEC: Codec[_Branches] = Codec(_Branches, _BRANCHES_VERSION)


def read_positions(disk: IDisk, layout: Layout) -> Positions:
    """Read the folder's saved lineage positions.  A missing or damaged file gives none.  Blocks."""
    try:
        content = small_files.read_file(disk, layout.position)
        body = content[:-4]
        if not body or content != _checked(body):
            return ()
        if body[0] == _BRANCHES_VERSION:
            return _BRANCHES_CODEC.decode(body).positions
        return (LINEAGE_CODEC.decode(body),)
    except DiskError, Malformed:
        return ()


def _write(disk: IDisk, layout: Layout, positions: Positions) -> bool:
    """Replace the file of lineage positions, and return whether that worked.  Blocks."""
    body = LINEAGE_CODEC.encode(positions[0]) if len(positions) == 1 else _BRANCHES_CODEC.encode(_Branches(positions))
    try:
        small_files.write_draft(disk, layout.position, _checked(body))
        small_files.publish(disk, layout.position)
    except DiskError as error:
        _log.info("the position of the metadata was not saved: {error}", error=error)
        return False
    return True


def _checked(body: bytes) -> bytes:
    return body + crc32c(body).to_bytes(4, "big")


def _are_in_same_runs(one: Positions, other: Positions) -> bool:
    return one == other or [each.runs[-1:] for each in one] == [each.runs[-1:] for each in other]


class ForkEvidence:
    """Remembers how far the metadata's history had come when this folder served it, so that a leader which was restored
    from an older state cannot have its replicas erased.  Until :meth:`open` it neither reads nor writes the file.

    :ivar positions: one for each branch, the oldest first.  There are several only during a fork.
    :ivar served: the position of the leader that was heard last.
    :ivar is_forked: that leader has an open fork.
    """

    def __init__(self, clock: IReactorTime, disk: StoreDisk, numbers: Numbers) -> None:
        self._clock = clock
        self._disk = disk
        self._numbers = numbers
        self.positions: Positions = ()
        self.served = Lineage()
        self.is_forked = False
        self._saved: Positions = ()
        self._before: Positions = ()  # they cannot cover what was stored since, so they are not worth a write
        self._is_open = self._is_owed = False
        self._number = 0  # of the last replica that was added or removed
        self._stored_at = self._written_at = -inf
        self._writing: Deferred[None] = succeed(None)

    async def open(self) -> None:
        self.positions = self._saved = await self._disk.with_files(read_positions)
        self._number = self._numbers.last
        self._is_open = True

    @property
    def oldest(self) -> Lineage | None:
        """The position in the metadata branch that this folder served first, or None if it has served none."""
        return self.positions[0] if self.positions else None

    def lacked_by(self, leader: Lineage) -> list[Lineage]:
        """This folder's positions that have changes which a leader with this lineage lacks."""
        return list(filterfalse(partial(contains, leader), self.positions))

    def proof(self, order: Order) -> OrderedPiece:
        """Collect the facts by which dfs.erasing decides whether this order to erase may be obeyed now."""
        return OrderedPiece(order, self.served, self.is_forked, self.positions)

    def observe_leader(self, position: Lineage, is_forked: bool = False) -> None:
        """Record the lineage position that a leader reports.  Without an open fork it replaces all others, so that
        leader must have been shown every position that it lacks.
        """
        self.served = position
        self.is_forked = is_forked
        if position.runs:
            self.positions = self._beside_other_branches(position) if is_forked else (position,)
            self._save_if_due()

    def _beside_other_branches(self, position: Lineage) -> Positions:
        """Merge a leader's position into those kept for other branches, and return the result.  Their order stays the
        same while two leaders take turns, or each heartbeat would look like a change.
        """
        others = self.lacked_by(position)
        if any(contains(each, position) for each in others):
            return tuple(others)
        replaced = (each if each in others else position for each in self.positions)
        return tuple(dict.fromkeys((*replaced, position)))[-MAX_BRANCHES:]

    def _save_if_due(self) -> None:
        now = self._clock.seconds()
        positions = self.positions
        if self._number != self._numbers.last:
            self._number = self._numbers.last
            self._stored_at = now
            self._is_owed = True
        if not self._is_owed and self._saved and not _are_in_same_runs(self._saved, positions):
            self._is_owed = True  # the tables forget old runs, and would take the file for a fork some day

        if not self._is_owed:
            self._before = positions
            return
        if not self._writing.called:
            return

        is_last = now >= self._stored_at + COMMIT_SECONDS
        if positions == self._saved:
            self._is_owed = not is_last
            return

        is_new_run = bool(self._before) and list(map(_stage, self._before)) != list(map(_stage, positions))
        is_rested = now >= self._written_at + SAVE_INTERVAL
        is_news = positions != self._before
        if is_new_run or (is_rested and (is_news or is_last)):
            self._writing = Deferred.fromCoroutine(self._save())

    async def close(self) -> None:
        await self._writing
        if self.positions != self._saved and (self._is_owed or self._number != self._numbers.last):
            await self._save()

    async def _save(self) -> None:
        positions = self._before = self.positions
        self._written_at = self._clock.seconds()
        if self._is_open and not self._disk.failure and await self._disk.with_files(_write, positions):
            self._saved = positions
            self._is_owed = self._written_at < self._stored_at + COMMIT_SECONDS
