"""Inventories by digest, as metadata compares them."""

from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any

from twisted.internet.task import LoopingCall, deferLater
from twisted.trial.unittest import SynchronousTestCase

from dfs.kv.interfaces import Batch
from dfs.metaserver.database import Database
from dfs.metaserver.leader.inventories import FIRST_PLACE
from dfs.metaserver.requests import inventories
from dfs.metaserver.requests.inventories import LARGE_RANGE, RANGE_PAUSE
from dfs.metaserver.tables import replica_sums
from dfs.metaserver.tables.queries import replicas_page
from dfs.metaserver.tables.records import ReplicaRecord
from dfs.metaserver.tables.schema import LAST_PLACE, REPLICAS, place
from dfs.metaserver.test.cluster import Cluster
from dfs.metaserver.test.counting import Counting
from dfs.protocol import messages as m
from dfs.protocol.digests import digest_of, replica_hash
from dfs.protocol.errors import Forbidden
from dfs.protocol.values import NodeNumber
from dfs.test.marks import slow

type Replica = tuple[int, int, int]  # file id, index, number


class CompareTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.cluster = Cluster()
        self.cluster.start(3)
        for name in "abcd":
            self.cluster.store(name)
        self.chunk = self.cluster.chunks[0]
        self.term = self.cluster.leader().term
        assert self.term is not None
        self.node = NodeNumber(self.chunk.node)
        self.cluster.world.run_until(lambda: self.may_delete())
        self.term.inventories._seen.clear()
        self.term.inventories._turns.clear()

    def may_delete(self) -> bool:
        assert self.term is not None
        return self.term.inventories.may_delete(self.node)

    def recorded(self) -> list[Replica]:
        assert self.term is not None
        rows = replicas_page(self.term.services.machine.store, self.node)
        return [(file_id, index, record.number) for file_id, index, record in rows]

    def ranges(self, held: Iterable[Replica], cuts: Iterable[bytes]) -> tuple[m.RangeDigest, ...]:
        """Digests of what is held, in ranges that end at ``cuts`` and at the end."""
        found, after = [], FIRST_PLACE
        for upto in (*cuts, LAST_PLACE):
            inside = [one for one in held if after < place(one[0], one[1]) <= upto]
            found.append(m.RangeDigest(upto, len(inside), digest_of(sum(replica_hash(*one) for one in inside))))
            after = upto
        return tuple(found)

    def compare(self, after: bytes, ranges: tuple[m.RangeDigest, ...], timeout: float = 5.0) -> tuple[int, ...]:
        assert self.chunk.leader is not None
        request = m.CompareInventory(self.node, self.chunk.incarnation, after, ranges)
        answer = self.cluster.world.run_until(self.chunk.leader.call(request, timeout))
        assert isinstance(answer, m.InventoryDiffers)
        return answer.ranges

    def page(self, after: bytes, upto: bytes) -> m.InventoryTaken:
        assert self.chunk.leader is not None
        page = m.Inventory(self.node, self.chunk.incarnation, 0, after, upto, ())
        taken = self.cluster.world.run_until(self.chunk.leader.call(page, 5.0))
        assert isinstance(taken, m.InventoryTaken)
        return taken

    def test_equal(self) -> None:
        """S01, S16: digests that are those of the record need no list, however they are cut, and then the inventory
        counts as seen whole."""
        held = self.recorded()
        self.assertEqual(len(held), 4)
        cut = place(held[1][0], held[1][1])
        self.assertEqual(self.compare(FIRST_PLACE, self.ranges(held, [cut])[:1]), ())
        self.assertFalse(self.may_delete())
        self.assertEqual(self.compare(cut, self.ranges(held, [cut])[1:]), ())
        self.assertTrue(self.may_delete())

    def seconds_for(self, ranges: int, count: int) -> float:
        assert self.term is not None
        began = self.term.services.seconds()
        told = tuple(m.RangeDigest(place(1, at), count, digest_of(0)) for at in range(ranges))
        self.compare(FIRST_PLACE, told, timeout=30.0)
        return self.term.services.seconds() - began

    @slow
    def test_clients_come_first(self) -> None:
        """The leader rests after each large range, but only while it has other work, and not beyond the node's wait."""
        assert self.term is not None
        self.assertLess(self.seconds_for(20, LARGE_RANGE), 3 * RANGE_PAUSE)
        reading = LoopingCall(self.cluster.asking, self.cluster.leader(), m.GetFile("a", None))
        reading.clock = self.term.services.runtime.reactor
        reading.start(0.001)
        self.assertLess(self.seconds_for(20, LARGE_RANGE - 1), RANGE_PAUSE)
        self.assertGreater(self.seconds_for(20, LARGE_RANGE), 5 * RANGE_PAUSE)
        self.patch(inventories, "MAX_REST_SECONDS", 2 * RANGE_PAUSE)
        self.assertLess(self.seconds_for(20, LARGE_RANGE), 4 * RANGE_PAUSE)
        reading.stop()

    @slow
    def test_slow_tables(self) -> None:
        """Resting never makes a comparison miss the node's wait, which would begin its inventory again."""
        assert self.term is not None
        database, clock = self.term.services.database, self.term.services.runtime.reactor
        look = database.read_stale

        async def slowly(question: Callable[..., Any], *arguments: Any, by_key: bool = False) -> Any:
            if question.__name__ == "_is_recorded":
                self.cluster.asking(self.cluster.leader(), m.GetFile("a", None))
                await deferLater(clock, 0.4)
            return await look(question, *arguments, by_key=by_key)

        self.patch(database, "read_stale", slowly)
        self.assertLess(self.seconds_for(64, LARGE_RANGE), 27.0)

    def test_agreeing_reads_little(self) -> None:
        """The second inventory reads a few blocks of the table, although the node cuts its ranges elsewhere.  A
        difference is still found, in its range."""
        assert self.term is not None
        self.patch(inventories, "MIN_SUMMED", 32)
        self.patch(replica_sums, "BLOCK_REPLICAS", 8)
        machine, rows = self.term.services.machine, Counter[bytes]()
        encode = REPLICAS.codec.encode
        added = {REPLICAS.key(self.node, each, 0): encode(ReplicaRecord(each, 1)) for each in range(1, 505)}
        machine.store.apply(Batch(added))
        self.patch(Database, "_ask", lambda _, question, more: question(Counting(machine.store, rows), *more))
        held = self.recorded()

        def differing(told: list[Replica], first_cut: int) -> tuple[int, ...]:
            rows.clear()
            return self.compare(FIRST_PLACE, self.ranges(told, [place(at, 0) for at in range(first_cut, 505, 8)]))

        self.assertEqual(differing(held, 8), ())
        self.assertGreaterEqual(rows[REPLICAS.letter], len(held))
        self.assertEqual(differing(held, 5), ())
        self.assertLess(rows[REPLICAS.letter], 30)
        self.assertEqual(differing(held[:99] + held[100:], 5), (12,))
        self.assertLess(rows[REPLICAS.letter], len(held) // 4)

    def test_every_difference_is_seen(self) -> None:
        """S06: a replica more, one less, and one of another number differ, in their range only."""
        held = self.recorded()
        cut = place(held[1][0], held[1][1])
        file_id, index, number = held[0]
        others: list[list[Replica]] = [held[1:], [(file_id, index, number + 1), *held[1:]], [(1, 0, 5), *held]]
        for other in others:
            self.assertEqual(self.compare(FIRST_PLACE, self.ranges(other, [cut])), (0,))
            self.assertFalse(self.may_delete())
        self.assertEqual(self.recorded(), held)

    def test_whole_only_with_the_lists(self) -> None:
        """S16: an inventory counts as seen only when every differing range was listed, whatever came last."""
        held = self.recorded()
        cut = place(held[1][0], held[1][1])
        self.assertEqual(self.compare(FIRST_PLACE, self.ranges(held[1:], [cut])), (0,))
        self.page(cut, LAST_PLACE)
        self.assertFalse(self.may_delete())
        self.page(FIRST_PLACE, place(held[0][0], held[0][1]))
        self.assertFalse(self.may_delete())
        self.page(place(held[0][0], held[0][1]), cut)
        self.assertTrue(self.may_delete())
        self.assertEqual(self.recorded(), held)  # pages as of 0 prove nothing absent

    def test_nonsense(self) -> None:
        """S43: ranges that end before they begin, and counts beyond all bounds, are answered as differing."""
        wrong = (m.RangeDigest(LAST_PLACE, 1 << 31, bytes(16)), m.RangeDigest(FIRST_PLACE, 0, bytes(16)))
        self.assertEqual(self.compare(FIRST_PLACE, wrong), (0, 1))
        self.assertFalse(self.may_delete())

    def test_speaks_for_itself_only(self) -> None:
        """S43: a node compares its own replicas only."""
        other = self.cluster.chunks[1]
        assert self.chunk.leader is not None
        request = m.CompareInventory(other.node, other.incarnation, FIRST_PLACE, ())
        with self.assertRaises(Forbidden):
            self.cluster.world.run_until(self.chunk.leader.call(request, 5.0))
