"""Reports to metadata: what goes on beside what."""

from itertools import pairwise
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred, fail, succeed
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.reports import heartbeat
from dfs.chunkserver.test.world import CLUSTER, DATA, KEY, NOW_MS, PORT, Cluster, FakeMeta
from dfs.protocol import messages as m
from dfs.protocol.connecting.listen import ServerFactory
from dfs.protocol.errors import Forbidden, NotReady
from dfs.protocol.interfaces import IConnection, Identity
from dfs.protocol.lineage import Lineage, Run
from dfs.protocol.values import FileId, Generation, Role


def beats_of(meta: FakeMeta) -> list[m.Heartbeat]:
    """Those that it heard."""
    return [heard for heard in meta.heard if isinstance(heard, m.Heartbeat)]


class InventoryTests(SynchronousTestCase):
    def test_beats_go_on_beside_an_inventory(self) -> None:
        """A long inventory, slowly taken, holds up no beat: it must not make its own node a dead one (S02)."""
        cluster = Cluster(1)
        store = cluster.servers[1].store
        assert store is not None
        for number in range(1, 5001):
            store.index.add(m.HeldReplica(FileId(number), 0, Generation(1), 10, bytes(32), number))
        self.patch(store.hashes, "of_all", lambda listed: succeed([each.held(bytes(32)) for each in listed]))
        reactor = cluster.world.hosts["meta-1"].reactor
        taken: list[m.Inventory] = []
        beats: list[float] = []
        handle = cluster.meta.handle

        def slowly(connection: IConnection, request: object) -> Deferred[object]:
            answer: Deferred[Any]
            if isinstance(request, m.Inventory):
                taken.append(request)
                answer = Deferred()
                reactor.callLater(1.0, answer.callback, m.InventoryTaken(0, 0, 0))
                return answer
            if isinstance(request, m.Heartbeat):
                beats.append(cluster.world.clock.now)
                answer = handle(connection, request)
                return answer.addCallback(evolve, inventory=not taken)
            return handle(connection, request)

        self.patch(cluster.meta, "handle", slowly)
        cluster.world.run_until(lambda: bool(taken) and taken[-1].upto == b"\xff" * 12)
        self.assertEqual(sum(len(page.replicas) for page in taken), 5000)
        self.assertGreaterEqual(len(taken), 20)
        self.assertLess(max(later - earlier for earlier, later in pairwise(beats)), 5.0)


class StartTests(SynchronousTestCase):
    def test_first_leader_hears_soon(self) -> None:
        """A server that starts before the leader is ready registers soon after it is, and warns of nothing."""
        cluster, told = Cluster(0), []
        self.patch(heartbeat._log, "warn", lambda text, error: told.append(error))
        cluster.meta.refusal = NotReady("the new leader is getting ready")
        cluster.world.host("chunk-1")
        cluster.start(1)
        cluster.world.run(0.5)
        cluster.meta.refusal = None
        cluster.world.run(0.15)
        self.assertEqual((len(beats_of(cluster.meta)), told), (1, []))

    def test_without_a_leader(self) -> None:
        """If no leader comes, it soon reports at the usual interval."""
        cluster = Cluster(0)
        cluster.meta.leads = False
        cluster.world.host("chunk-1")
        cluster.start(1)
        cluster.world.run(5.0)
        early = len(beats_of(cluster.meta))
        cluster.world.run(10.0)
        self.assertLess(early, 30)
        self.assertLessEqual(len(beats_of(cluster.meta)) - early, 10)


class PositionTests(SynchronousTestCase):
    def test_leader_is_shown_what_it_lacks(self) -> None:
        """Its position replaces ours only after a registration with ours, even if it asks for none (S85)."""
        cluster, runs = Cluster(1), (Run(0), Run(7, 1, 1))
        handle, told = cluster.meta.handle, []

        def tell(connection: IConnection, request: object) -> Deferred[object]:
            answer: Deferred[Any] = handle(connection, request)
            return answer.addCallback(evolve, position=told[-1]) if isinstance(request, m.Heartbeat) else answer

        self.patch(cluster.meta, "handle", tell)
        for changes in (5, 6, 3, 4):
            told.append(Lineage(runs, 0, changes))
            cluster.world.run(5.0)
        shown = [each.position for each in cluster.meta.heard if isinstance(each, m.Register) and each.position]
        store = cluster.servers[1].store
        assert store is not None
        self.assertEqual((shown, store.fork_evidence.positions), ([told[1]], (told[3],)))


class HealthTests(SynchronousTestCase):
    def test_no_room_without_a_reason(self) -> None:
        """While the data folder is gone, metadata never hears of no room on a disk that it takes for a sound one: it
        would give up deleted files to make room."""
        cluster = Cluster(1)
        disk, heard = cluster.world.hosts["chunk-1"].disk, cluster.meta.heard
        fault = disk.inject("space", f"{DATA}/quarantine", count=None)
        cluster.world.run(5.0)
        disk.recover(fault)
        cluster.world.run(5.0)
        trouble, free, known = "", 1, set()
        for request in heard:
            if isinstance(request, m.ReportHealth):
                trouble = request.trouble
            elif isinstance(request, m.Heartbeat):
                free = request.free
            known.add((free > 0, bool(trouble)))
        self.assertEqual(known, {(True, False), (True, True), (False, True)})

    def test_disk_comes_back(self) -> None:
        """The server registers again, so that it is asked for an inventory that the failure has cut short."""
        cluster = Cluster(1)
        disk, store = cluster.world.hosts["chunk-1"].disk, cluster.servers[1].store
        assert store is not None and store.disk.watch is not None
        cluster.world.run(5.0)
        for folder in DATA, "":
            disk.unmount(folder)
            cluster.world.run_until(store.disk.watch.check())
            cluster.world.run(5.0)
        self.assertEqual(sum(isinstance(each, m.Register) for each in cluster.meta.heard), 2)


class FailureTests(SynchronousTestCase):
    def test_each_time_is_logged(self) -> None:
        """A failure that lasts is logged once, and once more when it comes back after reports that were taken."""
        cluster, told = Cluster(1), []
        handle, failing = cluster.meta.handle, [False]
        self.patch(heartbeat._log, "warn", lambda text, error: told.append(str(error)))

        def refuse(connection: IConnection, request: object) -> Deferred[object]:
            refused = failing[0] and isinstance(request, m.Heartbeat)
            return fail(Forbidden("not you")) if refused else handle(connection, request)

        self.patch(cluster.meta, "handle", refuse)
        for failing[0] in (True, False, True):
            cluster.world.run(5.0)
        self.assertEqual(told, ["not you"] * 2)


class MembersTests(SynchronousTestCase):
    """The metadata servers change while a chunk server runs."""

    def setUp(self) -> None:
        self.cluster = Cluster(1)
        self.metas = {"meta-1": self.cluster.meta}
        self.addresses = {"meta-1": self.cluster.meta_address}
        self.members: tuple[str, ...] = ("meta-1",)
        self.answer(self.cluster.meta)

    def answer(self, meta: FakeMeta) -> None:
        """It leads, and tells who the members are."""
        handle = meta.handle

        def tell(connection: IConnection, request: object) -> Deferred[object]:
            if not isinstance(request, m.GetMembers):
                return handle(connection, request)
            members = tuple(m.MemberInfo(name, self.addresses[name], True, 1, True, True) for name in self.members)
            return succeed(m.Members("meta-1", "meta-1", 1, 1, members))

        self.patch(meta, "handle", tell)

    def add(self, name: str) -> FakeMeta:
        """One more metadata server listens."""
        host = self.cluster.world.host(name)
        meta = self.metas[name] = FakeMeta()
        self.addresses[name] = f"{host.ip}:{PORT}"
        identity = Identity(Role.META, name, CLUSTER, name.encode().ljust(16), KEY)
        host.reactor.listenTCP(PORT, ServerFactory(host.runtime, identity, meta, lambda: NOW_MS))
        return meta

    def beats(self, meta: FakeMeta, seconds: float = 12.0) -> int:
        """How many it hears from now on, once the members were asked for."""
        self.cluster.world.run(seconds)
        del meta.heard[:]
        self.cluster.world.run(seconds)
        return len(beats_of(meta))

    def test_new_members_hear_it(self) -> None:
        """A member that was let in is reported to like the others, one that was removed is not any more, and none is
        reported to twice."""
        first, second = self.cluster.meta, self.add("meta-2")
        alone = self.beats(first)
        self.assertGreater(alone, 5)
        self.assertEqual(self.beats(second), 0)
        self.members = ("meta-1", "meta-2")
        self.assertEqual((self.beats(second), self.beats(first)), (alone, alone))
        self.members = ("meta-1",)
        self.assertEqual((self.beats(second), self.beats(first)), (0, alone))

    def test_members_are_learnt_beside_the_dead(self) -> None:
        """Members that were replaced by others are gone for good, and each that is dialed costs a time-out: whoever is
        left is found at the first question, before it may be replaced, too."""
        second, cluster = self.add("meta-2"), self.cluster
        gone = [cluster.world.host(f"gone-{number}") for number in range(4)]
        for host in gone:
            host.crash()
        cluster.world.run_until(cluster.servers[1].stopService())
        cluster.world.hosts["chunk-1"].restart()
        cluster.start(1, tuple(f"{host.ip}:{PORT}" for host in gone))
        self.members = ("meta-1", "meta-2")
        cluster.world.run(15.0)
        self.assertGreater(len(beats_of(second)), 0)

    def test_news_go_to_the_leader(self) -> None:
        """An early beat, which brings news, goes to who leads; to everybody where nobody is known to lead."""
        first, second = self.cluster.meta, self.add("meta-2")
        self.members = ("meta-1", "meta-2")
        second.leads = False
        self.beats(second)
        reporting = self.cluster.servers[1]._reporters
        assert reporting is not None

        def early() -> tuple[int, int]:
            del second.heard[:]
            self.cluster.world.run_until(lambda: bool(beats_of(second)))  # so that the next in turn are a while off
            self.cluster.world.run(0.1)  # the beat to the first left at the same moment
            del first.heard[:], second.heard[:]
            reporting.kick()
            self.cluster.world.run(0.5)
            return len(beats_of(first)), len(beats_of(second))

        self.assertEqual(early(), (1, 0))
        first.leads = False
        self.beats(first)
        self.assertEqual(early(), (1, 1))

    def test_other_spelling(self) -> None:
        """A member that is reached under an address that was given is not dialed under its own as well."""
        self.members, self.addresses["meta-1"] = ("meta-1",), f"meta-1:{PORT}"
        alone = self.beats(self.cluster.meta)
        self.assertEqual(self.beats(self.cluster.meta), alone)
        reporting = self.cluster.servers[1]._reporters
        assert reporting is not None
        self.assertEqual(list(reporting._contacts), [self.cluster.meta_address])

    def test_registers_amid_writes(self) -> None:
        """S03: a slow write holds back what an inventory claims, not what a registration does: later writes are on
        record already, and the folder would be taken for an older copy."""
        store = self.cluster.servers[1].store
        assert store is not None
        _, taken = (self.cluster.world.run_until(Deferred.fromCoroutine(store.numbers.take())) for _ in range(2))
        assert taken is not None
        store.numbers.settle(taken)
        self.assertLess(store.numbers.as_of, taken)
        meta = self.add("meta-2")
        self.members = ("meta-1", "meta-2")
        self.cluster.world.run(12.0)
        registered = next(heard for heard in meta.heard if isinstance(heard, m.Register))
        self.assertEqual(registered.number, taken)
