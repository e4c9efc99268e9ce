"""Inventories by digest: the index's ranges, and what travels."""

from itertools import pairwise
from random import Random
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.reports.inventory import FIRST, REPLICAS_PER_PART, InventoryReport
from dfs.chunkserver.store import index as indexes
from dfs.chunkserver.store.index import LAST, ReplicaIndex
from dfs.metaserver.leader.inventories import Turn
from dfs.protocol import messages as m
from dfs.protocol.digests import digest_of, replica_hash
from dfs.protocol.errors import Disconnected
from dfs.protocol.values import ChunkRef, FileId, Generation, NodeNumber


def held(file_id: int, index: int = 0, generation: int = 1, number: int = 1) -> m.HeldReplica:
    return m.HeldReplica(FileId(file_id), index, Generation(generation), 10, b"s" * 32, number)


def location(replica: m.HeldReplica) -> bytes:
    return replica.file_id.to_bytes(8, "big") + replica.index.to_bytes(4, "big")


class RangeTests(SynchronousTestCase):
    def check(self, index: ReplicaIndex, replicas: list[m.HeldReplica], limit: int, size: int) -> None:
        """All ranges, a few at a time, are what one would count by hand."""
        after, seen = FIRST, 0
        while after != LAST:
            ranges = index.ranges(b"" if after == FIRST else after, limit, size)
            self.assertLessEqual(len(ranges), limit)
            for one in ranges:
                inside = [each for each in replicas if after < location(each) <= one.upto]
                total = sum(replica_hash(each.file_id, each.index, each.number) for each in inside)
                self.assertEqual((one.count, one.digest), (len(inside), digest_of(total)))
                after, seen = one.upto, seen + one.count
        self.assertEqual(seen, len(replicas))

    def test_follow_every_change(self) -> None:
        """S06: after any adds, replacements and removes the digests are those of what is held, wherever blocks were
        split, and no chunk's generations are in two ranges."""
        self.patch(indexes, "BLOCK_RECORDS", 8)
        random = Random(5)
        index, now = ReplicaIndex(), dict[ChunkRef, m.HeldReplica]()
        for number in range(1, 600):
            one = held(random.randrange(1, 30), random.randrange(3), random.randrange(1, 4), number)
            key = ChunkRef(one.file_id, one.index, one.generation)
            if random.random() < 0.35 and now:
                key = random.choice(sorted(now))
                del now[key]
                self.assertTrue(index.remove(key))
            else:
                now[key] = one
                index.add(one)
            if number % 40 == 0:
                self.check(index, list(now.values()), random.randrange(1, 5), random.randrange(1, 30))

    def test_empty(self) -> None:
        """An empty server has one empty range, which ends everything."""
        self.assertEqual(ReplicaIndex().ranges(b"", 3, 8), [m.RangeDigest(LAST, 0, bytes(16))])


class FakeConnection:
    """A metadata server whose record differs at some files."""

    def __init__(self, differing: set[int]) -> None:
        self.differing = [location(held(file_id)) for file_id in differing]
        self.pages: list[m.Inventory] = []
        self.ranges = 0
        self.answer: Any = None
        self.turn = Turn(0.0)

    def call(self, request: Any, timeout: float) -> Deferred[Any]:
        if isinstance(request, m.Inventory):
            self.pages.append(request)
            self.turn.cover(request.after, request.upto)
            return succeed(m.InventoryTaken(0, 0, 0))
        self.ranges += len(request.ranges)
        if request.after == FIRST:
            self.turn.begin()
        differing = []
        for at, (after, upto) in enumerate(pairwise([request.after, *(one.upto for one in request.ranges)])):
            if any(after < each <= upto for each in self.differing):
                differing.append(at)
            else:
                self.turn.cover(after, upto)
        return succeed(self.answer or m.InventoryDiffers(tuple(differing)))


async def with_hashes(listed: Any) -> list[m.HeldReplica]:
    return [each.held(b"s" * 32) for each in listed]


class FakeNumbers:
    as_of = 9_999_999


class ListingTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.index = ReplicaIndex()
        for number in range(1, 20_001):
            self.index.add(held(number, number=number))

    def listing(self, connection: Any) -> Deferred[None]:
        numbers: Any = FakeNumbers()
        listing = InventoryReport(connection, self.index, numbers, with_hashes, NodeNumber(1), b"i" * 16, lambda: True)
        return Deferred.fromCoroutine(listing.send())

    def test_nothing_differs(self) -> None:
        """S01: a node whose record is true lists nothing, in one word for sixty thousand replicas."""
        connection = FakeConnection(set())
        self.successResultOf(self.listing(connection))
        self.assertEqual((connection.pages, connection.ranges), ([], 20))

    def test_only_what_differs(self) -> None:
        """S06: the replicas around each difference are listed, all of them, as of the number, and no others.  Metadata
        sees the whole key space covered."""
        differing = {2, 500, 4000, 4020, 20_000, 30_000}
        connection = FakeConnection(differing)
        self.successResultOf(self.listing(connection))
        for page in connection.pages:
            inside = [number for number in range(1, 20_001) if page.after < location(held(number)) <= page.upto]
            self.assertEqual([each.file_id for each in page.replicas], inside)
        for each in connection.differing:
            self.assertEqual(sum(page.after < each <= page.upto for page in connection.pages), 1)
        self.assertLessEqual(sum(len(page.replicas) for page in connection.pages), len(differing) * REPLICAS_PER_PART)
        self.assertEqual(connection.turn.covered, LAST)
        self.assertEqual({page.number for page in connection.pages}, {FakeNumbers.as_of})

    def test_nonsense(self) -> None:
        """S43: a position that was not asked for ends the inventory, nothing else."""
        connection = FakeConnection(set())
        connection.answer = m.InventoryDiffers((9999,))
        self.failureResultOf(self.listing(connection), Disconnected)
