"""Orders that take a replica away, or bring it back, and the word of a target that its copy is on disk."""

from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.store.disk import StoreDisk
from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.test.fakes import content_of, sha256_of
from dfs.chunkserver.test.world import CLUSTER, DATA, NOW_MS, Cluster, chunk
from dfs.erasing.rule import Verdict
from dfs.protocol import messages as m
from dfs.protocol.errors import Forbidden, ReplicaCorrupt, ReplicaNotFound
from dfs.protocol.lineage import Lineage, Run
from dfs.protocol.messages import Removal, RemovalKind, Survivor
from dfs.protocol.security.keys import Spread
from dfs.protocol.values import HISTORY_SHIFT, ChunkRef, Generation, GrantKind, NodeNumber

CONTENT = content_of(200_000)
ONE, OTHER = (Lineage((Run(1, 1), Run(number, 5, 2)), 0, 3) for number in (2, 3))


class OrderCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.cluster = Cluster(2)
        self.cluster.put(chunk(1), CONTENT, self.cluster.targets(1), quorum=1)
        self.jobs = 0

    @property
    def store(self) -> ChunkStore:
        store = self.cluster.servers[1].store
        assert store is not None
        return store

    def number(self, ref: ChunkRef = chunk(1)) -> int:
        held = self.store.index.get(ref)
        assert held is not None
        return held.number

    def removal(self, **changes: Any) -> Removal:
        """A good order to trim the replica, changed."""
        ref = chunk(1)
        good = Removal(
            kind=RemovalKind.SURPLUS,
            file_id=ref.file_id,
            index=ref.index,
            generation=ref.generation,
            node=NodeNumber(1),
            number=self.number(),
            committed=ref.generation,
            survivors=(Survivor(NodeNumber(2), 3), Survivor(NodeNumber(3), 4)),
            term=1,
            evidence=9,
            expires_ms=NOW_MS * 2,
            mac=b"",
        )
        return self.cluster.keys.sign_removal(evolve(good, mac=bytes(32), **changes))

    def order(self, kind: m.JobKind, removal: Removal | None = None, ref: ChunkRef = chunk(1)) -> m.JobResult:
        """Give node 1 a job and wait for its result."""
        self.jobs += 1
        before = len(self.cluster.meta.results)
        targets = self.cluster.targets(2) if kind == m.JobKind.COPY else ()
        grant = self.cluster.grant(ref, GrantKind.COPY, spread=Spread(targets, 1)) if targets else None
        job = m.Job(self.jobs, kind, *_fields(ref), len(CONTENT), sha256_of(CONTENT), targets, grant, removal)
        self.cluster.meta.jobs.append(job)
        self.cluster.world.run_until(lambda: len(self.cluster.meta.results) > before)
        return self.cluster.meta.results[-1]


class RemovingTests(OrderCase):
    def test_trim(self) -> None:
        """S16: a surplus replica goes to the quarantine on an order that names the survivors; again is success."""
        removal = self.removal()
        for _ in range(2):
            self.assertEqual(self.order(m.JobKind.TRIM, removal).code, 0)
            self.assertFalse(self.cluster.holds(1, chunk(1)))
            self.assertEqual([one.reason for one in self.store.quarantine.all()], ["surplus"])

    def test_recoded(self) -> None:
        """S63: a copy that shards have replaced is deleted at once; the same order spares a copy that was made anew."""
        removal = self.removal(kind=RemovalKind.RECODED)
        self.assertEqual(self.order(m.JobKind.TRIM, removal).code, 0)
        self.assertEqual((self.cluster.holds(1, chunk(1)), len(self.store.quarantine)), (False, 0))
        self.cluster.put(chunk(1), CONTENT, self.cluster.targets(1), quorum=1)
        self.assertEqual(self.order(m.JobKind.TRIM, removal).code, Forbidden.code)
        self.assertTrue(self.cluster.holds(1, chunk(1)))

    def test_refused(self) -> None:
        """S16, S17: nothing goes without leave, on another cluster's word, after its time, for another node, number or
        replica, from a former leader, without survivors or without evidence."""
        meta = self.cluster.meta
        meta.term = 5
        self.cluster.world.run(3.0)
        good = self.removal(term=5)
        wrong = [
            None,
            evolve(good, mac=b"\x01" * 32),
            evolve(good, number=good.number + 1),
            *(
                self.removal(**{"term": 5, **change})
                for change in (
                    {"expires_ms": NOW_MS - 1},
                    {"node": NodeNumber(2)},
                    {"number": good.number + 1},
                    {"index": 4},
                    {"term": 4},
                    {"survivors": ()},
                    {"survivors": (Survivor(NodeNumber(1), 3),)},
                    {"evidence": 0},
                    {"committed": Generation(2)},
                    {"kind": RemovalKind.STALE},
                )
            ),
        ]
        for removal in wrong:
            self.assertEqual(self.order(m.JobKind.TRIM, removal).code, Forbidden.code, removal)
        self.assertTrue(self.cluster.holds(1, chunk(1)))
        self.assertEqual(self.order(m.JobKind.TRIM, good).code, 0)

    def test_made_anew(self) -> None:
        """S06, S16: an order for a replica that was made anew since it was given reaches nothing."""
        removal = self.removal()
        self.assertEqual(self.order(m.JobKind.TRIM, removal).code, 0)
        self.cluster.put(chunk(1), CONTENT, self.cluster.targets(1), quorum=1)
        self.assertEqual(self.order(m.JobKind.TRIM, removal).code, Forbidden.code)
        self.assertTrue(self.cluster.holds(1, chunk(1)))

    def test_stale_generation(self) -> None:
        """S16: a replica of an older generation of the same history goes aside; one of another history never."""
        base = 7 << HISTORY_SHIFT
        old, foreign = chunk(1, generation=base + 1), chunk(1)
        self.cluster.put(old, CONTENT, self.cluster.targets(1), quorum=1)
        for ref, code in ((old, 0), (foreign, Forbidden.code)):
            removal = self.removal(
                kind=RemovalKind.STALE,
                generation=ref.generation,
                number=self.number(ref),
                committed=Generation(base + 2),
                evidence=0,
                survivors=(),
            )
            self.assertEqual(self.order(m.JobKind.TRIM, removal, ref).code, code)
        self.assertEqual([self.cluster.holds(1, ref) for ref in (old, foreign)], [False, True])

    def test_abandoned_copy(self) -> None:
        """The copy of a write that was repeated goes aside with the copy that shards have replaced, because metadata
        then forgets this node.  One of another history stays."""
        old, new = (chunk(1, generation=(7 << HISTORY_SHIFT) + number) for number in (1, 2))
        for ref in (old, new):
            self.cluster.put(ref, CONTENT, self.cluster.targets(1), quorum=1)
        removal = self.removal(
            kind=RemovalKind.RECODED, generation=new.generation, committed=new.generation, number=self.number(new)
        )
        self.assertEqual(self.order(m.JobKind.TRIM, removal, new).code, 0)
        self.assertEqual([self.cluster.holds(1, ref) for ref in (old, new, chunk(1))], [False, False, True])
        self.assertEqual([one.reason for one in self.store.quarantine.all()], ["stale"])

    def test_restore(self) -> None:
        """S17: a trimmed replica is served again on metadata's order, and the result names its new number."""
        before = self.number()
        self.order(m.JobKind.TRIM, self.removal())
        result = self.order(m.JobKind.RESTORE)
        self.assertEqual((result.code, result.number), (0, self.number()))
        self.assertGreater(result.number, before)
        _, got = self.cluster.get(1, chunk(1), 0, len(CONTENT))
        self.assertEqual(bytes(got.content[: len(CONTENT)]), CONTENT)

    def test_end_of_the_file(self) -> None:
        """S15: when the file ends, what is set aside of it goes with the rest."""
        self.order(m.JobKind.TRIM, self.removal())
        grant = self.cluster.grant(chunk(1), GrantKind.DELETE)
        job = m.Job(99, m.JobKind.DELETE, *_fields(chunk(1)), 0, bytes(32), (), grant)
        self.cluster.meta.jobs.append(job)
        self.cluster.world.run_until(lambda: self.cluster.meta.results[-1].job == 99)
        self.assertEqual(len(self.store.quarantine), 0)

    def test_copy_is_read_back(self) -> None:
        """S07, S17: a copy that rots on its way to the disk is found before anybody hears that it is durable."""
        self.copy_rots(hidden=False)

    def test_copy_is_read_from_the_disk(self) -> None:
        """S17: a disk that wrote something else is found out though the system's memory still has the right bytes."""
        self.copy_rots(hidden=True)

    def copy_rots(self, hidden: bool) -> None:
        target, path = self.cluster.servers[2].store, Layout(DATA, CLUSTER).path(chunk(1))
        disk = self.cluster.world.hosts["chunk-2"].disk
        rename = disk.rename

        def rot(source: str, name: str) -> None:
            rename(source, name)
            if name == path:
                disk.flip_bits(path, 100, hidden=hidden)

        self.patch(disk, "rename", rot)
        self.assertEqual(self.order(m.JobKind.COPY).code, ReplicaCorrupt.code)
        assert target is not None
        self.assertIsNone(target.index.get(chunk(1)))
        self.assertEqual([one.reason for one in target.quarantine.all()], ["corrupt"])
        self.flushLoggedErrors()


class ForkTests(OrderCase):
    """The folder has served branch ONE, and then hears a leader of branch OTHER."""

    def setUp(self) -> None:
        super().setUp()
        self.hear(ONE)

    def hear(self, position: Lineage, is_forked: bool = False) -> None:
        self.cluster.meta.position = position
        self.cluster.meta.is_forked = is_forked
        self.cluster.world.run(3.0)

    def order_delete(self, is_in_doubt: bool = False) -> None:
        self.jobs += 1
        grant = self.cluster.grant(chunk(1), GrantKind.DELETE)
        job = m.Job(self.jobs, m.JobKind.DELETE, *_fields(chunk(1)), 0, bytes(32), (), grant, is_in_doubt=is_in_doubt)
        self.cluster.meta.jobs.append(job)
        self.cluster.world.run(3.0)

    def refusal(self) -> str:
        self.assertTrue(self.cluster.holds(1, chunk(1)))
        return self.cluster.meta.results[-1].message

    def test_no_order_is_obeyed(self) -> None:
        """S85: while the leader has an open fork nothing is deleted or trimmed, although it orders that."""
        self.hear(OTHER, is_forked=True)
        self.order_delete()
        self.assertIn(Verdict.PIECE_KEPT_IN_FORK.value, self.refusal())
        for kind in (RemovalKind.SURPLUS, RemovalKind.RECODED):
            self.order(m.JobKind.TRIM, self.removal(kind=kind))
            self.assertIn(Verdict.PIECE_KEPT_IN_FORK.value, self.refusal())

    def test_position_outlives_its_registration(self) -> None:
        """S85: a leader that is put back once more, and so forgets the fork, is shown the lost branch again."""
        self.hear(OTHER, is_forked=True)
        self.cluster.meta.heard.clear()
        self.cluster.world.run_until(self.cluster.servers[1].stopService())
        self.cluster.start(1)
        self.cluster.world.run(3.0)
        shown = [each.position for each in self.cluster.meta.heard if isinstance(each, m.Register)]
        self.assertEqual((shown, self.store.fork_evidence.positions), ([ONE], (ONE, OTHER)))

    def test_fork_ends(self) -> None:
        """S85: once the owner has chosen, orders are obeyed again, although the other branch had higher terms."""
        self.cluster.meta.term = 9
        self.hear(ONE)
        self.cluster.meta.term = 1
        self.hear(OTHER, is_forked=True)
        self.hear(OTHER)
        self.assertEqual(self.order(m.JobKind.TRIM, self.removal()).code, 0)
        self.assertEqual(self.store.fork_evidence.positions, (OTHER,))

    def test_order_waits(self) -> None:
        """S85: an order that was accepted before the owner chose against its branch is not obeyed afterwards."""
        is_released: Deferred[None] = Deferred()

        async def hold_the_replica() -> None:
            async with self.store.locks.hold(chunk(1)):
                await is_released

        holding = Deferred.fromCoroutine(hold_the_replica())
        self.order_delete()
        self.hear(OTHER)
        is_released.callback(None)
        self.successResultOf(holding)
        self.cluster.world.run_until(lambda: bool(self.cluster.meta.results))
        self.assertIn(Verdict.PIECE_KEPT_FROM_OTHER_ISSUER.value, self.refusal())

    def test_order_of_a_state_that_has_merely_run(self) -> None:
        """S85: a state that was put back has ended a file, and has made no change.  The newer state returns, and the
        remembered order does not take the piece that its repair sends."""
        self.hear(evolve(ONE, runs=(*ONE.runs, Run(4, 9, ONE.changes))))
        self.order_delete()
        self.hear(evolve(ONE, changes=ONE.changes + 1))
        self.cluster.put(chunk(1), CONTENT, self.cluster.targets(1), quorum=1)
        self.assertTrue(self.cluster.holds(1, chunk(1)))

    def test_in_doubt(self) -> None:
        """S85: garbage in doubt goes to the quarantine, stays there if the order is repeated, and is served again when
        a fork opens."""
        for _ in range(2):
            self.order_delete(is_in_doubt=True)
            self.assertFalse(self.cluster.holds(1, chunk(1)))
            self.assertEqual([each.reason for each in self.store.quarantine.all()], ["unfinished"])
        self.hear(OTHER, is_forked=True)
        self.assertEqual((self.cluster.holds(1, chunk(1)), len(self.store.quarantine)), (True, 0))

    def test_in_doubt_on_a_full_disk(self) -> None:
        """S21: a disk that is short of space gets the room of such garbage back at once."""
        self.patch(StoreDisk, "is_short", True)
        self.order_delete(is_in_doubt=True)
        self.assertEqual((self.cluster.holds(1, chunk(1)), len(self.store.quarantine)), (False, 0))


def _fields(ref: ChunkRef) -> tuple[Any, int, Any]:
    return ref.file_id, ref.index, ref.generation


class SalvageTests(OrderCase):
    """The replica that the server holds is of an earlier generation than the committed one."""

    committed = evolve(chunk(1), generation=Generation(chunk(1).generation + 1))

    def assert_salvaged(self) -> None:
        result = self.order(m.JobKind.SALVAGE, ref=self.committed)
        self.assertEqual((result.code, result.number), (0, self.number(self.committed)))
        _, got = self.cluster.get(1, self.committed, 0, len(CONTENT))
        self.assertEqual(bytes(got.content[: len(CONTENT)]), CONTENT)

    def assert_refused(self, ref: ChunkRef) -> None:
        self.assertEqual(self.order(m.JobKind.SALVAGE, ref=ref).code, ReplicaNotFound.code)
        self.assertFalse(self.cluster.holds(1, ref))

    def test_listed(self) -> None:
        """It is copied under the committed generation, and stays.  The order may be repeated."""
        self.assert_salvaged()
        self.assert_salvaged()
        self.assertTrue(self.cluster.holds(1, chunk(1)))

    def test_unreported(self) -> None:
        """A replica of the committed generation is reported as it is, if it has the committed bytes."""
        self.committed = chunk(1)
        self.assert_salvaged()
        self.cluster.put(chunk(2), CONTENT[::-1], self.cluster.targets(1), quorum=1)
        self.assertEqual(self.order(m.JobKind.SALVAGE, ref=chunk(2)).code, ReplicaNotFound.code)

    def test_quarantined(self) -> None:
        """It is also found after it was trimmed."""
        self.order(m.JobKind.TRIM, self.removal())
        self.assert_salvaged()
        self.assertEqual(len(self.store.quarantine), 1)

    def test_other_bytes(self) -> None:
        """An earlier attempt that wrote other bytes is never taken for the chunk."""
        self.cluster.put(chunk(2), CONTENT[::-1], self.cluster.targets(1), quorum=1)
        self.assert_refused(evolve(chunk(2), generation=Generation(chunk(2).generation + 1)))

    def test_rotten(self) -> None:
        """Neither is one whose footer is right and whose bytes have rotted."""
        self.cluster.world.hosts["chunk-1"].disk.flip_bits(Layout(DATA, CLUSTER).path(chunk(1)), 100)
        self.assert_refused(self.committed)
