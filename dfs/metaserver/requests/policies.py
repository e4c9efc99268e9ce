"""Requests about the redundancy of folders; see dfs.protocol.messages.policies."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable

from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.placement.replication import LEAVING
from dfs.metaserver.services import Services
from dfs.metaserver.tables import conversions
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, VersionMismatch
from dfs.protocol.messages.policies import MAX_POLICIES
from dfs.protocol.redundancy import SHARDS_LEVEL, Policy, policy_for
from dfs.protocol.values import NodeState


class PolicyRequests:
    """:param leading: the present leadership; raises NotLeader or Unavailable."""

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services, self._database, self._leading = services, services.database, leading

    async def get(self, request: m.GetPolicy) -> m.FolderPolicy:
        """Every writer asks this, so a cluster without policies answers without a read."""
        if self._leading().conversions.has_policies is False:
            return m.FolderPolicy("", None)
        return await self._database.look(conversions.policy_of, request.folder)

    async def set(self, request: m.SetPolicy) -> m.Done:
        """Raises BadRequest if the cluster cannot hold the scheme, and VersionMismatch during an upgrade."""
        leader = self._leading()
        if request.policy is not None:
            self._check(leader, request.policy)
            leader.conversions.has_policies = True  # before any writer can be told that it is set
        try:
            return await self._database.propose(request, m.Done)
        finally:  # it may be applied even if the answer was not waited for
            leader.conversions.policy_changed(self._services.seconds())

    def _check(self, leader: Leader, policy: Policy) -> None:
        policy.scheme.check()
        least = policy_for(policy.scheme, machines(leader)).per_machine
        if policy.per_machine < least:
            raise BadRequest(f"{policy.scheme} would need {least} pieces on one machine, not {policy.per_machine}")
        roster = self._services.roster
        entries = (roster.entry(number) for number in roster.numbers() if leader.is_alive(number))
        older = [entry.record.name for entry in entries if entry is not None and entry.level < SHARDS_LEVEL]
        if older and policy.scheme.is_coded:
            raise VersionMismatch(
                f"{', '.join(older[:8])} must be running, and of a release that knows erasure coding",
                hint="start or upgrade every chunk server first",
            )

    async def coding(self, request: m.GetCoding) -> m.Coding:
        leader = self._leading()
        policies, state = await leader.policies(MAX_POLICIES), leader.conversions
        obstacle = state.last_walk.obstacle[:500] if state.last_walk.left else ""
        return m.Coding(machines(leader), state.waiting_bytes, state.is_counting, obstacle, tuple(policies))


def machines(leader: Leader) -> tuple[int, ...]:
    """The number of disks in service on each machine, the largest first."""
    roster = leader.services.roster
    serving = (number for number in roster.numbers() if leader.state(number) not in (NodeState.DEAD, *LEAVING))
    disks = Counter(entry.record.machine for entry in map(roster.entry, serving) if entry is not None)
    return tuple(sorted(disks.values(), reverse=True))


def without_shards(answer: object) -> object:
    """The answer for a client that does not know shards, and would take a coded chunk for a lost one.
    Raises VersionMismatch."""
    chunks: Iterable[m.ChunkInfo | m.SurveyedChunk] = ()
    match answer:
        case m.FilesOpened(files=files):  # it asks for the chunk of each such file by itself, and is refused then
            return m.FilesOpened(tuple(m.OpenedFile(f.info, None) if f.chunk and f.chunk.stripe else f for f in files))
        case m.ChunkPage(chunks=chunks) | m.ChunkPageAt(answer=m.ChunkPage(chunks=chunks)):
            pass
        case m.RangeOpened(extents=extents):
            chunks = (chunk for extent in extents for chunk in extent.chunks)
        case m.SurveyPage(files=surveyed):
            chunks = (chunk for file in surveyed for chunk in file.chunks)
    if any(chunk.stripe for chunk in chunks):
        raise VersionMismatch("the file is erasure coded, and this client is too old to read it", hint="upgrade dfs")
    return answer
