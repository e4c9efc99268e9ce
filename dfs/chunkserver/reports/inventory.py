"""Anti-entropy: reports the replicas to metadata, first as digests of ranges, then in full for the ranges that differ.

A node whose record is right sends 32 bytes for each thousand replicas, however long it was away.  What is listed is
listed as of the number when its page is made; what is not listed is equal to the record, or is none.

A listed replica costs a seek, because its SHA-256 is read from the disk.  So a range that differs is compared once more
in small parts, and only those parts are listed that differ too.
"""

from collections.abc import Awaitable, Callable, Sequence

from twisted.logger import Logger

from dfs.chunkserver.store.index import FIRST, LAST, ListedReplica, ReplicaIndex
from dfs.chunkserver.store.numbers import Numbers
from dfs.protocol.digests import digest_of, replica_hash
from dfs.protocol.errors import Disconnected
from dfs.protocol.interfaces import IConnection
from dfs.protocol.messages import (
    CompareInventory,
    HeldReplica,
    Inventory,
    InventoryDiffers,
    InventoryTaken,
    RangeDigest,
)
from dfs.protocol.values import NodeNumber

_log = Logger()

REPLICAS_PER_PAGE = 256
"""Replicas in one page of an inventory."""

REPLICAS_PER_RANGE = 1024
"""Replicas in one range."""

REPLICAS_PER_PART = 16
"""Replicas in one part of a range that differs."""

RANGES_PER_COMPARISON = 64
"""Ranges in one comparison: metadata looks at as many thousand records before it answers."""

CALL_TIMEOUT = 30.0


class InventoryReport:
    """
    Sends one inventory to one metadata server.

    :param held: reads the hashes of replicas, and leaves out those that are no longer listed.
    :param going_on: whether it is still wanted.
    """

    def __init__(
        self,
        connection: IConnection,
        index: ReplicaIndex,
        numbers: Numbers,
        held: Callable[[Sequence[ListedReplica]], Awaitable[list[HeldReplica]]],
        node: NodeNumber,
        incarnation: bytes,
        going_on: Callable[[], bool],
    ) -> None:
        self._connection = connection
        self._index = index
        self._numbers = numbers
        self._held = held
        self._node = node
        self._incarnation = incarnation
        self._going_on = going_on

    async def send(self) -> None:
        """Send the whole inventory.  Raises DFSError."""
        after = FIRST
        while self._going_on() and after != LAST:
            ranges = self._index.ranges(_start(after), RANGES_PER_COMPARISON, REPLICAS_PER_RANGE)
            for begin, upto in await self._differing(after, ranges):
                await self._narrow(begin, upto)
            after = ranges[-1].upto

    async def _differing(self, after: bytes, ranges: list[RangeDigest]) -> list[tuple[bytes, bytes]]:
        """Send digests of ranges to metadata, and return those that differ from its record, as (after, upto)."""
        ends = [after, *(one.upto for one in ranges)]
        request = CompareInventory(self._node, self._incarnation, after, tuple(ranges))
        answer = await self._connection.call(request, CALL_TIMEOUT)
        if not isinstance(answer, InventoryDiffers) or any(at >= len(ranges) for at in answer.ranges):
            raise Disconnected("the leader gave an unexpected answer to an inventory")
        return [(ends[at], ends[at + 1]) for at in answer.ranges]

    async def _narrow(self, after: bytes, upto: bytes) -> None:
        """Compare a differing range again in small parts, and send the replicas of the parts that differ."""
        if after == FIRST:  # a comparison from there would tell metadata that the inventory begins again
            after = self._index.page(b"", REPLICAS_PER_PART, upto)[1]
            await self._list(FIRST, after)
        while self._going_on() and after != upto:
            parts = self._parts(after, upto)
            spans = await self._differing(after, parts) if len(parts) > 1 else [(after, parts[0].upto)]
            for begin, end in _joined(spans):
                await self._list(begin, end)
            after = parts[-1].upto

    def _parts(self, after: bytes, upto: bytes) -> list[RangeDigest]:
        parts: list[RangeDigest] = []
        while after != upto and len(parts) < RANGES_PER_COMPARISON:
            replicas, after = self._index.page(after, REPLICAS_PER_PART, upto)
            total = sum(replica_hash(each.file_id, each.index, each.number) for each in replicas)
            parts.append(RangeDigest(after, len(replicas), digest_of(total)))
        return parts

    async def _list(self, after: bytes, upto: bytes) -> None:
        """Send the replicas of one range in pages.  Each page carries the change number at which it was made."""
        while self._going_on() and after != upto:
            listed, end = self._index.page(_start(after), REPLICAS_PER_PAGE, upto)
            as_of = self._numbers.as_of  # before any await, so that it belongs to this page
            page = Inventory(self._node, self._incarnation, as_of, after, end, tuple(await self._held(listed)))
            taken = await self._connection.call(page, CALL_TIMEOUT)
            if isinstance(taken, InventoryTaken) and taken.unknown:
                _log.info("metadata has no record of {count} replicas here: they are kept", count=taken.unknown)
            after = end


def _joined(spans: list[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]:
    """Merge adjacent ranges."""
    joined: list[tuple[bytes, bytes]] = []
    for begin, end in spans:
        if joined and joined[-1][1] == begin:
            joined[-1] = (joined[-1][0], end)
        else:
            joined.append((begin, end))
    return joined


def _start(after: bytes) -> bytes:
    """Convert a position to the index's form, in which the start is b""."""
    return b"" if after == FIRST else after
