"""Who is let go, and when: what operators ask of the leader."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.commands import PinMember
from dfs.metaserver.cluster.members import Members
from dfs.metaserver.requests.members import ANNOUNCE_SECONDS, MemberRequests
from dfs.metaserver.test.bench import Bench
from dfs.protocol.errors import BadRequest, Unavailable
from dfs.protocol.messages import ChangeMember, MemberChange
from dfs.raft.interfaces import RaftStatus
from dfs.raft.membership import AddLearner, Change, Configuration


class FakeRaft:
    """The leader meta-1 of a group that changes as it is told."""

    def __init__(self) -> None:
        self.changes: list[Change] = []

    def status(self) -> RaftStatus:
        return RaftStatus("meta-1", "leader", 1, "meta-1", 1, 1, 1, ("meta-1",))

    def configuration(self) -> Configuration:
        return Configuration(("meta-1",))

    async def change(self, change: Change) -> None:
        self.changes.append(change)


class RemovalTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.now = 100.0
        self.members = Members({"meta-1": "h:1"})
        raft: Any = FakeRaft()
        self.raft: FakeRaft = raft
        services: Any = SimpleNamespace(members=self.members, seconds=lambda: self.now)
        self.membership = MemberRequests(services, raft)

    def remove(self) -> Deferred[Any]:
        return Deferred.fromCoroutine(self.membership.change(ChangeMember(MemberChange.REMOVE, "meta-1", "")))

    def test_the_last_that_is_known_stays_a_while(self) -> None:
        """S03: a member is not removed before chunk servers have heard of another one: they would report to nobody, and
        be dead."""
        self.members.changed({"meta-1": "h:1", "meta-2": "h:2"}, self.now)
        self.now += ANNOUNCE_SECONDS - 1
        self.assertIn("meta-2", str(self.failureResultOf(self.remove(), Unavailable).value))
        self.assertEqual(self.raft.changes, [])
        self.members.changed({"meta-1": "h:1", "meta-2": "h:2", "meta-3": "h:3"}, self.now)
        self.now += 1
        self.successResultOf(self.remove())
        self.assertEqual(len(self.raft.changes), 1)


class AdditionTests(SynchronousTestCase):
    def test_name_that_raft_has_forgotten(self) -> None:
        """R54: the name of a former member is refused by its pin, also after thousands of others."""
        bench = Bench()
        for number in range(2000):
            bench.do(PinMember(f"disk.m{number:04}", bytes(16)))

        async def read_stale(query: Callable[[IKeyValueStore], object]) -> object:
            return query(bench.machine.store)

        raft: Any = FakeRaft()
        services: Any = SimpleNamespace(members=Members({}), database=SimpleNamespace(read_stale=read_stale))

        def add(name: str) -> Deferred[Any]:
            request = ChangeMember(MemberChange.ADD, name, "h:2")
            return Deferred.fromCoroutine(MemberRequests(services, raft).change(request))

        self.assertIn("cannot be used again", str(self.failureResultOf(add("disk.m1999"), BadRequest).value))
        self.successResultOf(add("disk.m2000"))
        self.assertEqual(raft.changes, [AddLearner("disk.m2000", "h:2")])
