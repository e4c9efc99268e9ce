"""Anti-entropy with chunk servers: sums of the recorded replicas in memory, so that an inventory that agrees need not
read them again.

The replicas of a node are cut into blocks of about a thousand, in the order of the table.  Each block has their count
and the sum of their hashes (dfs.protocol.digests).  The digest of any long range is then the sum of whole blocks, and
of two parts of blocks that are read from the table.

The blocks are learned from what an inventory reads anyway, and every batch keeps them true.  They are no part of the
replicated state, so the first inventory after a start reads everything.  Only the tables' thread uses them.

Invariant: the blocks of a node cover the places from the first to the end of its last block, without a gap.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence

from attrs import Factory, define

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.protocol.digests import digest_of, sum_of_hashes
from dfs.protocol.messages import RangeDigest

BLOCK_REPLICAS = 1024
"""Adjacent blocks are joined while they have no more replicas together."""
MAX_BLOCK = 4 * BLOCK_REPLICAS
"""A block that grows beyond this is forgotten, with all behind it.  The next inventory learns them again."""

_LETTER = schema.REPLICAS.letter[0]
_NODE = slice(1, 5)  # in a key
_PLACE = slice(5, 17)
_NUMBER = slice(1, 9)  # in the bytes of a ReplicaRecord; decoding each record would double the cost of an inventory
_START = bytes(12)  # below every place

type Pair = tuple[bytes, bytes]


def _sum(pairs: Sequence[Pair]) -> int:
    return sum_of_hashes([key[_PLACE] + value[_NUMBER] for key, value in pairs])


def _scan(store: IKeyValueStore, node: int, after: bytes, upto: bytes, limit: int) -> list[Pair]:
    prefix = schema.REPLICAS.prefix(node)
    return store.scan(prefix + after + b"\0", prefix + upto + b"\0", limit)


@define
class _Blocks:
    """The counts and hash sums of one node's replicas, in blocks.  A block covers the keys above the end of the one
    before it, up to its own end.
    """

    ends: list[bytes] = Factory(list)
    counts: list[int] = Factory(list)
    sums: list[int] = Factory(list)

    @property
    def end(self) -> bytes:
        return self.ends[-1] if self.ends else _START

    def append(self, end: bytes, pairs: Sequence[Pair]) -> None:
        self.ends.append(end)
        self.counts.append(len(pairs))
        self.sums.append(_sum(pairs))
        self._join_if_small(len(self.ends) - 2)

    def change(self, key: bytes, former: bytes | None, value: bytes | None) -> None:
        at = bisect_left(self.ends, key[_PLACE])
        if at == len(self.ends):
            return
        if former is not None:
            self.counts[at] -= 1
            self.sums[at] -= _sum([(key, former)])
        if value is not None:
            self.counts[at] += 1
            self.sums[at] += _sum([(key, value)])

        if self.counts[at] > MAX_BLOCK:
            del self.ends[at:], self.counts[at:], self.sums[at:]
        elif value is None:
            self._join_if_small(at)
            self._join_if_small(at - 1)

    def _join_if_small(self, at: int) -> None:
        """Join a block to the next one, so that years of deletes leave no trail of empty blocks."""
        if 0 <= at < len(self.ends) - 1 and self.counts[at] + self.counts[at + 1] <= BLOCK_REPLICAS:
            self.counts[at + 1] += self.counts[at]
            self.sums[at + 1] += self.sums[at]
            del self.ends[at], self.counts[at], self.sums[at]


class ReplicaSums:
    """Compares the digests of chunk servers with the table of replicas."""

    def __init__(self) -> None:
        self._nodes: dict[int, _Blocks] = {}

    def follow(self, originals: Mapping[bytes, bytes | None], changes: Mapping[bytes, bytes | None]) -> None:
        """Update the sums for the changes of one batch."""
        if not self._nodes:
            return
        for key in changes:
            if key[0] == _LETTER and (blocks := self._nodes.get(int.from_bytes(key[_NODE]))):
                blocks.change(key, originals[key], changes[key])

    def known_upto(self, node: int) -> bytes:
        """The last (file id, index), in 12 bytes, that a node's sums cover.  :meth:`are_recorded` cannot answer beyond
        it.
        """
        return self._nodes.get(node, _Blocks()).end

    def is_recorded(self, store: IKeyValueStore, node: int, after: bytes, reported: RangeDigest) -> bool:
        """Whether the table has exactly the replicas that a node reports for one range, under the same numbers.

        It reads the range, but never much more than the node has reported or MAX_BLOCK records.
        """
        known = self.known_upto(node)
        learns = (
            after <= known < reported.upto < schema.LAST_PLACE
        )  # new files come last, and would all have to be hashed
        pairs = _scan(store, node, after, reported.upto, max(reported.count, MAX_BLOCK if learns else 0) + 1)
        if learns and len(pairs) <= MAX_BLOCK:
            new = [pair for pair in pairs if pair[0][_PLACE] > known]
            self._nodes.setdefault(node, _Blocks()).append(reported.upto, new)
        return len(pairs) == reported.count and digest_of(_sum(pairs)) == reported.digest

    def are_recorded(self, store: IKeyValueStore, node: int, after: bytes, reported: Sequence[RangeDigest]) -> bool:
        """Like :meth:`is_recorded`, for consecutive ranges taken as one.  It uses the sums, and reads parts of at most
        two blocks.

        False also if the blocks do not tell: the ranges go beyond them, or lie within one.
        """
        blocks = self._nodes.get(node, _Blocks())
        upto = reported[-1].upto
        first = bisect_left(blocks.ends, after)  # the whole blocks are those behind this one
        last = bisect_right(blocks.ends, upto) - 1
        if upto > blocks.end or first > last:
            return False

        parts = _scan(store, node, after, blocks.ends[first], MAX_BLOCK)
        parts += _scan(store, node, blocks.ends[last], upto, MAX_BLOCK)
        count = len(parts) + sum(blocks.counts[first + 1 : last + 1])
        total = _sum(parts) + sum(blocks.sums[first + 1 : last + 1])
        reported_total = sum(int.from_bytes(each.digest) for each in reported)
        return count == sum(each.count for each in reported) and digest_of(total) == digest_of(reported_total)
