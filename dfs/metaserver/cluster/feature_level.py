"""Tracks the feature level that all metadata members understand, which makes a rolling upgrade safe.

Problem: a log entry that a member does not know stops that member, for it must not skip it.  During an upgrade newer
clients ask a newer leader for what becomes such an entry.

Design: commands and fields that a release adds have a level, and Database.propose checks every command against it.
The leader asks the members which level they understand.  Once all have answered, the level is pinned in the tables,
and from then on it holds for every leader, whoever is away.  Until then such requests are refused with UnknownRequest,
as an older leader does.

OLDEST_LEVEL is pinned without asking, before a leader serves.  A member below it is refused in Hello, so it gets no
entry from this leader.  Code outside dfs.metaserver.apply may therefore take that level for granted.

The pin is a PinMember under a name that no server can have, as the founding's is: a command that every version knows.
Rejected: what each leader was told in its own term (with one member down a new request would fail until it is back); a
command of its own (the first that an older member does not know).
"""

from collections.abc import Container

from dfs.metaserver.apply.answers import MemberPinned
from dfs.metaserver.apply.commands import Command, PinMember
from dfs.metaserver.apply.table import level_needed
from dfs.metaserver.cluster.identity import MemberIdentities
from dfs.metaserver.cluster.members import Members
from dfs.metaserver.cluster.peers import Peers
from dfs.metaserver.database import Database
from dfs.metaserver.tables.schema import pin_of
from dfs.protocol.errors import UnknownRequest
from dfs.protocol.levels import LEVEL, LEVEL_5, LEVEL_9, OLDEST_LEVEL
from dfs.protocol.messages import GetUnderstood, Understood

UNDERSTOOD = b"understood".ljust(16, b"\0")


def level_of(pins: Container[str]) -> int:
    """The highest feature level among these pins, or 0 if there is none."""
    return max((level for level in range(1, LEVEL + 1) if pin_of(level) in pins), default=0)


def has_level(identities: MemberIdentities, level: int) -> bool:
    """Whether this feature level or a higher one is pinned in the tables."""
    return any(identities.has(pin_of(each)) for each in range(level, LEVEL + 1))


class FeatureLevel:
    """Finds out which feature level all members understand, pins it, and refuses commands above it."""

    def __init__(self, identities: MemberIdentities, database: Database, peers: Peers, members: Members) -> None:
        self._identities = identities
        self._database = database
        self._peers = peers
        self._members = members

    def has(self, level: int) -> bool:
        """Whether all members understand the commands of this level, and so those of the levels below."""
        return level <= OLDEST_LEVEL or has_level(self._identities, level)

    def allows(self, command: Command) -> bool:
        """Whether all members are known to understand this command."""
        return self.has(LEVEL) or self.has(level_needed(command, OLDEST_LEVEL))

    async def check(self, command: Command) -> None:
        """Check that the cluster's feature level allows a command before it is proposed.  Raises UnknownRequest."""
        if not self.allows(command):
            await self.require(level_needed(command, OLDEST_LEVEL))

    async def require(self, level: int) -> None:
        """Require a feature level, asking the members if it is not known yet.  Raises UnknownRequest."""
        if not self.has(level):
            await self.ask()
        if not self.has(level):
            raise UnknownRequest(
                "this request needs a feature that not every metadata server is known to support",
                hint="start the metadata servers that are down, and upgrade the older ones",
            )

    async def ask(self) -> None:
        """Ask the members, and pin the highest level once all of them have it."""
        if self.has(LEVEL):
            return
        answers = await self._peers.ask_all(GetUnderstood(), Understood)
        is_known = len(answers) + 1 >= len(self._members)  # a member that does not answer may be an older one
        if is_known and all(answer.level >= LEVEL for answer in answers.values()):
            await self.pin(pin_of(LEVEL))

    async def pin_floor(self) -> None:
        """Pin OLDEST_LEVEL without asking the members, so that its rules hold even while one is down.  Raises
        DFSError."""
        if has_level(self._identities, LEVEL_5) and not has_level(self._identities, LEVEL_9):
            await self.pin(pin_of(LEVEL_9))  # this pin migrates the forks and mirrors of 0.3.0 to 0.6.0
        if not has_level(self._identities, OLDEST_LEVEL):
            await self.pin(pin_of(OLDEST_LEVEL))

    async def pin(self, name: str) -> None:
        """Record a named pin in the tables, for good.  Raises DFSError."""
        answer = await self._database.propose(PinMember(name, UNDERSTOOD), MemberPinned)
        self._identities.read({name: answer.incarnation})
