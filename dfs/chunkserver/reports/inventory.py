"""Report the list of replicas to metadata: digests of ranges first, then the replicas of those ranges that differ.

A node whose record is right sends 32 bytes for each thousand replicas, however long it was away.  What is listed is
listed as of the number when its page is made; what is not listed is equal to the record, or is none.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.logger import Logger

from dfs.chunkserver.store.index import FIRST, LAST, ReplicaIndex
from dfs.chunkserver.store.numbers import Numbers
from dfs.protocol.errors import Disconnected
from dfs.protocol.interfaces import IConnection
from dfs.protocol.messages import CompareInventory, Inventory, InventoryDiffers, InventoryTaken, RangeDigest
from dfs.protocol.values import NodeNumber

_log = Logger()

PAGE = 1000
"""Replicas in one page of an inventory."""

RANGE = 1024
"""Replicas in one range."""

RANGES = 64
"""Ranges in one comparison: metadata looks at as many thousand records before it answers."""

CALL_TIMEOUT = 30.0


class InventoryReport:
    """One inventory, to one metadata server.

    :param going_on: whether it is still wanted.
    """

    def __init__(
        self,
        connection: IConnection,
        index: ReplicaIndex,
        numbers: Numbers,
        node: NodeNumber,
        incarnation: bytes,
        going_on: Callable[[], bool],
    ) -> None:
        self._connection, self._index, self._numbers = connection, index, numbers
        self._node, self._incarnation, self._going_on = node, incarnation, going_on

    async def send(self) -> None:
        """All of it.  Raises DFSError."""
        after = FIRST
        while self._going_on() and after != LAST:
            ranges = self._index.ranges(_start(after), RANGES, RANGE)
            for begin, upto in await self._differing(after, ranges):
                await self._list(begin, upto)
            after = ranges[-1].upto

    async def _differing(self, after: bytes, ranges: list[RangeDigest]) -> list[tuple[bytes, bytes]]:
        """The ranges to list, as (after, upto)."""
        ends = [after, *(one.upto for one in ranges)]
        request = CompareInventory(self._node, self._incarnation, after, tuple(ranges))
        answer = await self._connection.call(request, CALL_TIMEOUT)
        if not isinstance(answer, InventoryDiffers) or any(at >= len(ranges) for at in answer.ranges):
            raise Disconnected("the leader gave an unexpected answer to an inventory")
        return [(ends[at], ends[at + 1]) for at in answer.ranges]

    async def _list(self, after: bytes, upto: bytes) -> None:
        """One range, in pages; each is as of the number when it was made."""
        while self._going_on() and after != upto:
            replicas, end = self._index.page(_start(after), PAGE, upto)
            page = Inventory(self._node, self._incarnation, self._numbers.as_of, after, end, tuple(replicas))
            taken = await self._connection.call(page, CALL_TIMEOUT)
            if isinstance(taken, InventoryTaken) and taken.unknown:
                _log.info("metadata has no record of {count} replicas here: they are kept", count=taken.unknown)
            after = end


def _start(after: bytes) -> bytes:
    """As the index takes it."""
    return b"" if after == FIRST else after
