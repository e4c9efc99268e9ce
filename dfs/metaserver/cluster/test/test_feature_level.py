"""No member gets a command that it does not understand (S39)."""

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply.table import level_needed
from dfs.metaserver.cluster import feature_level
from dfs.metaserver.cluster.identity import members
from dfs.metaserver.requests.service import MetaService
from dfs.metaserver.test.cluster import Cluster, Meta
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, SessionExpired, UnknownRequest
from dfs.protocol.levels import OLDEST_LEVEL

NEXT = OLDEST_LEVEL + 1


class FeatureLevelTests(SynchronousTestCase):
    """Three members of the next release, whose commands the older ones do not know."""

    def setUp(self) -> None:
        self.older: set[str] = set()

        async def asked(service, request: m.GetUnderstood) -> m.Understood:
            is_older = service.services.config.node in self.older
            return m.Understood(feature_level.OLDEST_LEVEL if is_older else NEXT)

        self.patch(MetaService, "understood", asked)
        self.patch(feature_level, "LEVEL", NEXT)
        self.cluster = Cluster()
        self.addCleanup(self.cluster.stop)

    def require(self, meta: Meta, level: int = NEXT) -> None:
        """As before a command of that level.  Raises UnknownRequest."""
        assert meta.term is not None
        self.cluster.world.run_until(Deferred.fromCoroutine(meta.term.feature_level.require(level)))

    def test_until_all_are_upgraded(self) -> None:
        """A leader refuses what an older member would stop at; the moment the last one is upgraded it takes it."""
        self.older = {meta.name for meta in self.cluster.metas}
        self.cluster.start()
        leader = self.cluster.leader()
        self.require(leader, OLDEST_LEVEL)
        for upgraded in [meta.name for meta in self.cluster.metas if meta is not leader]:
            self.assertRaises(UnknownRequest, self.require, leader)
            self.older.discard(upgraded)
        self.require(leader)

    def test_checked_at_proposal(self) -> None:
        """A command is kept from older members by its own level, and by that of each field that it uses."""
        self.older = {meta.name for meta in self.cluster.metas}
        self.cluster.start()
        leader = self.cluster.leader()
        operation = m.Operation(bytes(16), 1, 1)
        # No command is above the floor yet, so those above level 2 stand in.
        self.patch(feature_level, "level_needed", lambda command, _: NEXT * (level_needed(command, 2) > 2))
        self.assertRaises(SessionExpired, self.cluster.ask, leader, m.DeleteFile(operation, "a", None))
        for request in (m.DeleteFile(operation, "a", None, version=7), m.RemoveFolder(operation, "a/")):
            self.assertRaises(UnknownRequest, self.cluster.ask, leader, request)

    def test_floor_is_not_asked_for(self) -> None:
        """A leader pins the floor before it serves, also if a member never answers."""
        *running, absent = self.cluster.metas
        for meta in self.cluster.metas:
            meta.start()
        absent.host.kill()
        self.cluster.world.run_until(lambda: any(meta.term and meta.term.loaded for meta in running))
        (leader,) = (meta.term for meta in running if meta.term)
        self.assertEqual(feature_level.level_of(members(leader.services.machine.store)), OLDEST_LEVEL)

    def test_a_member_away(self) -> None:
        """Nobody knows what a member understands that is away: it may come back as old as it went."""
        self.older = {meta.name for meta in self.cluster.metas}
        self.cluster.start()
        leader = self.cluster.leader()
        away = next(meta for meta in self.cluster.metas if meta is not leader)
        away.host.kill()
        self.older.clear()
        self.cluster.world.run(10.0)
        self.assertRaises(UnknownRequest, self.require, leader)
        away.restart()
        self.cluster.world.run(5.0)
        self.require(leader)

    def test_said_once_for_all(self) -> None:
        """What all have said holds for the next leader from its first moment on, though the former one is away."""
        self.cluster.start()
        former = self.cluster.leader()
        self.require(former)
        former.host.kill()
        self.require(self.cluster.leader((former,)))

    def test_an_older_one_learns_only(self) -> None:
        """A member that does not understand the others' commands is not promoted: it would stop, and yet count."""
        first, late, _ = self.cluster.metas
        config = late.config
        self.patch(late, "config", lambda: evolve(config(), peers={first.name: first.address}, join=True))
        self.cluster.metas = [first]
        self.older = {late.name}
        self.cluster.start()
        self.require(first)
        late.start()
        self.cluster.ask(first, m.ChangeMember(m.MemberChange.ADD, late.name, late.address))
        self.cluster.world.run(5.0)
        promotion = m.ChangeMember(m.MemberChange.PROMOTE, late.name, "")
        self.assertIn("older", self.assertRaises(BadRequest, self.cluster.ask, first, promotion).message)
        self.older.clear()
        found = self.cluster.ask(first, promotion)
        assert isinstance(found, m.Members)
        self.assertEqual([each.voter for each in found.members], [True, True])
        self.cluster.metas = [first, late]
