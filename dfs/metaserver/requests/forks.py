"""Requests about the lineage and its forks; see dfs.protocol.messages.forks."""

from collections.abc import Callable

from attrs import evolve

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.services import Services
from dfs.protocol import messages as m
from dfs.protocol.levels import LEVEL
from dfs.protocol.rights.evaluation import Principal
from dfs.raft.interfaces import RaftStatus

FOREIGN_MEMBERS_LIFETIME = 20.0  # seconds; a machine that follows other members asks more often


class ForkRequests:
    """Handles the requests that show the lineage, report evidence of a fork, and end forks.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    :param leader: the same, or None.
    """

    def __init__(
        self,
        services: Services,
        leading: Callable[[], Leader],
        leader: Callable[[], Leader | None],
        raft: Callable[[], RaftStatus],
    ) -> None:
        self._services = services
        self._leading = leading
        self._leader = leader
        self._raft = raft
        self._foreign_members: tuple[float, tuple[str, ...]] = 0.0, ()

    async def lineage(self, request: m.GetLineage, user: Principal) -> m.LineageReport:
        services = self._services
        leader = self._leading() if request.of_leader else self._leader()
        now = services.seconds()
        machine = services.machine
        members = services.members
        led_ms = int(1000 * (now - leader.began)) if leader is not None and leader.loaded else None
        raft = self._raft()
        report = m.LineageReport(services.config.node, raft.term, machine.lineage, led_ms)
        if not user.admin:
            return evolve(report, lineage=evolve(report.lineage, tallies=()))
        if not set(request.rivals) <= set(members.values()):
            self._foreign_members = now + FOREIGN_MEMBERS_LIFETIME, request.rivals
        return evolve(
            report,
            forks=machine.lineage_record.forks,
            overruled=machine.lineage_record.overruled,
            members=self._listed_members(raft),
            parted=tuple(services.descent.parted),
            rivals=self._foreign_members[1] if now < self._foreign_members[0] else (),
            level=LEVEL,
        )

    def _listed_members(self, raft: RaftStatus) -> tuple[m.MetaMember, ...]:
        """List the members as the status does, because `dfs serve` compares the two lists.  A leader still has the
        address of a removed member, until it has told that one.
        """
        addresses = self._services.members
        configured = {*raft.members, *raft.learners}
        names = [name for name in addresses if name in configured or raft.role != "leader"]
        return tuple(m.MetaMember(name, addresses[name]) for name in names)

    async def witness(self, request: m.ReportWitness) -> m.Done:
        await self._leading().note_evidence(request.witness)
        return m.Done()

    async def end(self, request: m.EndForks) -> m.Done:
        leader = self._leading()
        ended = tuple(fork.without_tallies() for fork in request.forks)  # they are never shown again
        await self._services.database.propose(evolve(request, forks=ended), Changed)
        leader.inventories.recovered(self._services.seconds())  # during the fork, ended files counted as unknown
        await leader.run(PeriodicJob.FORKS)
        return m.Done()
