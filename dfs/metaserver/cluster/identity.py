"""Pins each metadata member to its data folder, by the incarnation that it had at first contact (R35, S28).

A member's folder was made once, with a random incarnation.  A member that comes back with another one has lost its
term, vote and log: were it to vote again, a committed entry could be lost.  So the first incarnation seen of each
member is recorded by a command, and messages of any other one are ignored.

The cluster's own founding (which founders log entry 1 names) is recorded in the same way, under a name that no server
can have.  It distinguishes two clusters of one key: in Hello, servers of different ones refuse each other.  A founder
knows it from its own log; a member that joined later learns it from the tables.
"""

from collections.abc import Callable, Container
from hashlib import sha256

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.answers import MemberPinned
from dfs.metaserver.apply.commands import PinMember
from dfs.metaserver.database import Database
from dfs.metaserver.tables import schema
from dfs.protocol.errors import DFSError

FOUNDING = "/founding"
MAX_PINS = 1 << 16
"""Former members keep their pins.  So many last for 90 years if two members are replaced each day."""


def founding_of(first_entry: bytes) -> bytes:
    """Derive the cluster's founding id from the payload of log entry 1, or b"" from an empty one.  These 16 bytes tell
    two clusters with the same key apart.
    """
    return sha256(first_entry).digest()[:16] if first_entry else b""


def members(store: IKeyValueStore) -> dict[str, bytes]:
    """Read the incarnation of every pinned member, by name."""
    return {name: record.incarnation for name, record in schema.MEMBERS.page(store, MAX_PINS)}


class MemberIdentities:
    """Knows the members' incarnations: those pinned in the tables, and those seen but not pinned yet.

    :param members: those whose incarnations are to be pinned.
    :param learnt: called with the founding when the tables told it first.
    """

    def __init__(self, members: Container[str], learnt: Callable[[bytes], None] = lambda founding: None) -> None:
        self._members = members
        self._pinned: dict[str, bytes] = {}
        self._seen: dict[str, bytes] = {}
        self._learnt = learnt

    @property
    def founding(self) -> bytes:
        """The cluster's founding id, or b"" while it is unknown."""
        return self._pinned.get(FOUNDING, b"")

    def has(self, name: str) -> bool:
        """Whether there is a pin of that name."""
        return name in self._pinned

    def read(self, pinned: dict[str, bytes]) -> None:
        """Take over the pins that were read from the tables."""
        known = self.founding
        self._pinned.update(pinned)
        if self.founding != known:
            self._learnt(self.founding)

    def founded(self, founding: bytes) -> bool:
        """Note the founding id in this server's log (b"" if unknown).  Returns False if the tables name another."""
        if founding and not self.founding:
            self._seen[FOUNDING] = founding
            return True
        return not founding or founding == self.founding

    def admits(self, member: str, incarnation: bytes) -> bool:
        """Whether to accept messages from this incarnation of a member.  Only the pinned one is accepted, and before it
        is pinned, the first that this server has seen.
        """
        pinned = self._pinned.get(member)
        if pinned is None and member in self._members:
            pinned = self._seen.setdefault(member, incarnation)
        return pinned is None or pinned == incarnation

    async def pin(self, database: Database) -> bool:
        """
        As the leader, record the incarnations of the members seen so far.  Raises DFSError where one could not be
        recorded; the others are.
        """
        failed: DFSError | None = None
        for member, incarnation in list(self._seen.items()):
            try:
                answer = await database.propose(PinMember(member, incarnation), MemberPinned)
            except DFSError as error:
                failed = error
                continue
            self._pinned[member] = answer.incarnation
            self._seen.pop(member, None)
        if failed is not None:
            raise failed
        return False
