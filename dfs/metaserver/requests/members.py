"""Handles an operator's requests about the metadata members: list, add, promote, remove, and transfer the leadership.

Raft refuses what is unsafe (one change at a time, a learner before a voter, never below a quorum); here names and
addresses are checked.  A change that was made already is answered like a new one, so a command whose answer was lost
may be given again.
"""

from collections.abc import Callable

from dfs.metaserver.cluster.feature_level import level_of
from dfs.metaserver.cluster.identity import members as pinned
from dfs.metaserver.database import not_leader
from dfs.metaserver.services import Services
from dfs.protocol.errors import BadRequest, NotReady
from dfs.protocol.levels import OLDEST_LEVEL
from dfs.protocol.messages import (
    ChangeMember,
    Done,
    GetMembers,
    GetUnderstood,
    MemberChange,
    MemberInfo,
    Members,
    TransferLeadership,
    Understood,
)
from dfs.raft.interfaces import RaftStatus
from dfs.raft.membership import AddLearner, Change, Promote, Remove
from dfs.raft.node import RaftNode
from dfs.runtime.address import parse_address
from dfs.runtime.daemon import check_node_name
from dfs.runtime.errors import SettingError

CHANGES: dict[MemberChange, Callable[[str, str], Change]] = {
    MemberChange.ADD: AddLearner,
    MemberChange.PROMOTE: lambda name, address: Promote(name),
    MemberChange.REMOVE: lambda name, address: Remove(name),
}

ANNOUNCE_SECONDS = 12.0
"""Seconds after which all have heard of a new member: they ask every 5 s, and may have to ask twice."""


def role_of(status: RaftStatus) -> str:
    """The role of a member as `dfs status` shows it, such as "leader", "learner" or "removed"."""
    if status.removed:
        return "removed"
    return "learner" if status.node in status.learners else status.role


class MemberRequests:
    """Handles the requests about Raft's members.  Any member lists them; only the leader changes them."""

    def __init__(self, services: Services, raft: RaftNode) -> None:
        self._services = services
        self._raft = raft

    async def members(self, request: GetMembers) -> Members:
        """List the members.  Raises NotLeader."""
        if request.of_leader:
            self._check_leads()
        return self._members()

    async def change(self, request: ChangeMember) -> Members:
        """Add, promote or remove a member.  Raises DFSError, RaftError."""
        self._check_leads()
        try:
            check_node_name(request.name)
            address = str(parse_address(request.address)) if request.change is MemberChange.ADD else ""
        except SettingError as error:
            raise BadRequest(str(error)) from None
        if request.change is MemberChange.ADD:
            await self._check_unused(request.name)
            self._check_address(request.name, address)
        elif request.change is MemberChange.PROMOTE:
            await self._check_pinned(request.name)
            await self._check_understands(request.name)
        else:
            self._check_others_announced(request.name)
        await self._raft.change(CHANGES[request.change](request.name, address))
        return self._members()

    async def transfer(self, request: TransferLeadership) -> Done:
        """Transfer the leadership.  Raises DFSError, RaftError."""
        if request.to != self._services.config.node or self._raft.status().role != "leader":
            self._check_leads()
            await self._raft.transfer(request.to)
        return Done()

    def _check_leads(self) -> None:
        status = self._raft.status()
        if status.role != "leader":
            raise not_leader(status.leader, self._services.members)

    async def _check_unused(self, name: str) -> None:
        """Raise BadRequest for the name of a former member.  Raft forgets such names in time, but their pins stay, so a
        new server of that name would be ignored.
        """
        is_pinned = name in await self._services.database.read_stale(pinned)
        if is_pinned and name not in self._raft.configuration().members:
            raise BadRequest(
                f"{name} was removed, and a name cannot be used again: give the server a new one",
                hint="`dfs meta list` shows the members",
            )

    async def _check_pinned(self, name: str) -> None:
        """Raise NotReady unless a member's incarnation is pinned.  It must be before the member votes, or after a loss
        of its folder it could vote twice.
        """
        if self._services.members.get(name) is not None and name not in await self._services.database.read_stale(
            pinned
        ):
            raise NotReady(f"the version of {name} is not known yet", hint="try again in a few seconds")

    async def _check_understands(self, name: str) -> None:
        """Refuse to promote a member below the cluster's feature level.  It would stop at the first command that it
        does not know, and the majority might be lost with it.  Raises BadRequest, Unavailable.
        """
        needed = level_of(await self._services.database.read_stale(pinned))
        if needed <= OLDEST_LEVEL or self._services.members.get(name) is None:
            return
        if (await self._services.peers.ask(name, GetUnderstood(), Understood)).level < needed:
            raise BadRequest(f"{name} runs an older version than the others", hint="upgrade it, then promote it")

    def _check_others_announced(self, name: str) -> None:
        """Refuse to remove a member while all the others are too new for chunk servers and clients to know them.  Those
        ask only now and then, and could not find the cluster again.  Raises Unavailable.
        """
        members = self._services.members
        now = self._services.seconds()
        others = [each for each in members if each != name]
        if name in members and others and all(now - members.since(each) < ANNOUNCE_SECONDS for each in others):
            raise NotReady(
                f"chunk servers may not have heard of {' and '.join(others)} yet", hint="try again in a few seconds"
            )

    def _check_address(self, name: str, address: str) -> None:
        """Raise BadRequest if another member has this address.  That of a removed member is free, although the leader
        may still try to notify it of its removal.
        """
        others = (each for each in self._raft.configuration().members if each != name)
        holder = next((each for each in others if self._services.members.get(each) == address), None)
        if holder is not None:
            raise BadRequest(f"{holder} is at {address}", hint=f"give {name} an address of its own")

    def _members(self) -> Members:
        status = self._raft.status()
        configuration = self._raft.configuration()
        known = {each.name: each for each in status.progress}
        found = []
        for name in sorted(configuration.members):
            progress = known.get(name)
            here = name == status.node and status.role == "leader"
            if progress is not None:
                match = progress.match
            else:
                match = status.last_index if here else 0
            found.append(
                MemberInfo(
                    name,
                    self._services.members.get(name, configuration.contact(name)),
                    voter=name in configuration.voters,
                    match=match,
                    alive=here or (progress is not None and progress.alive),
                    caught_up=here or (progress is not None and progress.caught_up),
                )
            )
        return Members(status.node, status.leader, status.term, status.last_index, tuple(found))
