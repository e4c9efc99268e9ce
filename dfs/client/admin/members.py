"""The members of the metadata cluster: list, add, promote and remove them, and transfer leadership.

Every change is one step that the leader makes through consensus, and may be asked for again where its answer was lost.
A new member takes three steps: it becomes a learner, it copies the log while it has no vote, it is promoted.
"""

import shlex
from collections.abc import Callable

from dfs.client.context import Context
from dfs.client.errors import BadRequest, DFSError, Unavailable
from dfs.protocol.messages import (
    ChangeMember,
    Done,
    GetMembers,
    Join,
    Joined,
    MemberChange,
    MemberInfo,
    Members,
    TransferLeadership,
)
from dfs.runtime.concurrency import cancellable, pause

POLL_INTERVAL = 0.2
"""Seconds between questions how far a learner is."""

LEADER_TIMEOUT = 2.0
"""Seconds that the leader has to answer; after that the answer of any member is taken."""


class NoSuchMember(DFSError):
    """No metadata member has this name."""

    exit_code = 3


class MemberExists(DFSError):
    """A member of this name exists already, at another address."""

    exit_code = 4


type Watch = Callable[[MemberInfo, int], None]


class Membership:
    """Add, promote and remove metadata servers."""

    def __init__(self, context: Context) -> None:
        self._context = context

    async def members(self) -> Members:
        """The members as the leader knows them, or during an election as any member knows them.  Raises Unavailable."""
        try:
            return await self._of_leader(LEADER_TIMEOUT)
        except Unavailable:
            return await self._context.ask(GetMembers(False), Members)

    async def let_in(self, name: str, address: str) -> Members:
        """Add a server as a learner, unless it is a member already.  Raises MemberExists, BadRequest, Unavailable."""
        known = _named(await self._of_leader(), name)
        if known is not None and known.address != address:
            raise MemberExists(
                f"{name} is a member at {known.address} already",
                "a name can be used only once; give the new server another name",
            )
        return await self._change(MemberChange.ADD, name, address)

    async def caught_up(self, name: str, watch: Watch = lambda member, last_index: None) -> None:
        """Wait until a learner has caught up with the leader's log.

        :param watch: called with what the leader knows of it and the end of the log, whenever that was asked.
        :raises Unavailable: it got no further for as long as the client's patience lasts.
        :raises NoSuchMember: somebody removed it meanwhile.
        """
        reactor = self._context.runtime.reactor
        timeout = self._context.patience
        match = -1
        since = reactor.seconds()
        while True:
            found = await self._of_leader()
            member = self._must_name(found, name)
            watch(member, found.last_index)
            if member.voter or (member.alive and member.caught_up):
                return
            if member.match > match:
                match = member.match
                since = reactor.seconds()
            elif reactor.seconds() - since > timeout:
                raise _stuck(member, found.last_index, timeout)
            await pause(reactor, POLL_INTERVAL)

    async def promote(self, name: str) -> Members:
        """Let a learner vote.  Raises NoSuchMember, Unavailable while it has not caught up."""
        self._must_name(await self._of_leader(), name)
        return await self._change(MemberChange.PROMOTE, name)

    async def remove(self, name: str) -> Members:
        """Remove a member for good.  Removing it again changes nothing.

        :raises NoSuchMember: there never was one of this name.
        :raises BadRequest: too few would be left alive.
        """
        found = await self._of_leader()
        if _named(found, name) is None:
            return await self._removed_before(found, name)
        if len(found.members) == 1:
            raise BadRequest(f"{name} is the only member", "add another one first with `dfs meta add`")
        return await self._change(MemberChange.REMOVE, name)

    async def transfer(self, to: str | None = None) -> str:
        """
        Transfer leadership to ``to``, or to the most up-to-date voter.  Returns the new leader's name.  Raises
        NoSuchMember, Unavailable.
        """
        found = await self._of_leader()
        if to is None:
            others = [member for member in found.members if member.voter and member.name != found.leader]
            if not others:
                raise BadRequest(f"{found.leader} is the only voter", "add another one first with `dfs meta add`")
            to = max(others, key=lambda member: (member.alive, member.caught_up, member.match)).name
        elif not self._must_name(found, to).voter:
            raise BadRequest(
                f"{to} is a learner and cannot lead", f"`dfs meta promote --name {shlex.quote(to)}` makes it a voter"
            )
        await self._context.ask(TransferLeadership(to), Done)
        return to

    async def join(self, name: str) -> tuple[bytes, str]:
        """For `dfs serve --join`: use up the invitation that this client is logged in with.

        Returns the cluster's key, and a name like ``name`` that no other machine has. Raises PermissionDenied.
        """
        joined = await self._context.mutate(lambda operation: Join(operation, name), Joined, False)
        return joined.ring, joined.name

    async def _removed_before(self, found: Members, name: str) -> Members:
        """Repeat the removal of a former member.  Raises NoSuchMember if the cluster never had one of this name."""
        try:
            return await self._change(MemberChange.REMOVE, name)
        except BadRequest:
            self._must_name(found, name)
            raise

    async def _of_leader(self, timeout: float | None = None) -> Members:
        context = self._context
        await context.log_in()
        found = await cancellable(context.caller.call(GetMembers(True), patience=timeout or context.patience))
        assert isinstance(found, Members)  # nothing else answers this request
        return found

    async def _change(self, change: MemberChange, name: str, address: str = "") -> Members:
        return await self._context.ask(ChangeMember(change, name, address), Members)

    def _must_name(self, found: Members, name: str) -> MemberInfo:
        member = _named(found, name)
        if member is None:
            known = ", ".join(each.name for each in found.members)
            raise NoSuchMember(f"{name} is not a metadata server of this cluster", f"the members are {known}")
        return member


def _named(found: Members, name: str) -> MemberInfo | None:
    return next((member for member in found.members if member.name == name), None)


def _stuck(member: MemberInfo, last_index: int, timeout: float) -> Unavailable:
    where = f"holds {member.match} of {last_index} entries" if member.alive else f"does not answer at {member.address}"
    return Unavailable(
        f"{member.name} is a learner, but {where} and got no further for {timeout:g} s",
        f"start it with `twistd dfs-meta --join`, then `dfs meta promote --name {shlex.quote(member.name)}`; "
        f"or take it back: `dfs meta remove --name {shlex.quote(member.name)}`",
    )
