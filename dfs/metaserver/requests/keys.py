"""Issues tickets for chunk servers, and spreads a new key ring after a key rotation.

Rings stay out of the log, which is copied and backed up.  `dfs key` gives a ring to the leader; members ask each other
for a newer one, and chunk servers ask when the answer to a heartbeat names one.  So a node that was down catches up by
itself, as long as its key is not retired.
"""

from collections.abc import Callable

from dfs.metaserver.access.user_keys import seal_of
from dfs.metaserver.cluster.refusals import Refusals
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.services import Services
from dfs.metaserver.tables.mirrors import stored_targets
from dfs.protocol import messages as m
from dfs.protocol.errors import DFSError, Forbidden, PermissionDenied
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.messages import ProblemKind
from dfs.protocol.messages.keys import Claim, ClaimKind, RingHolder
from dfs.protocol.security.credentials import TICKET_LIFETIME, session_of
from dfs.protocol.security.ring_store import RingStore
from dfs.raft.errors import RaftError
from dfs.runtime.periodic import Periodic

INTERVAL = 10.0
"""Seconds between a member's questions to the others."""


class KeyRequests:
    """
    Issues tickets, and distributes the key ring.

    :param leading: the present leadership; raises NotLeader or Unavailable.

    :ivar exchange: runs while the server does.
    """

    def __init__(self, services: Services, rings: RingStore, refusals: Refusals, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._rings = rings
        self._leading = leading
        self._keys = rings.keys
        self._refusals = refusals
        self.exchange = Periodic(
            services.runtime.reactor, "key ring", INTERVAL, self._round, expected=(DFSError, RaftError)
        )

    async def ticket(self, peer: PeerInfo, request: m.GetTicket) -> m.Ticket:
        if not peer.user:
            raise PermissionDenied("permission denied: a ticket needs a login")
        expires_ms = self._leading().now_ms() + int(TICKET_LIFETIME * 1000)
        session = session_of(peer.user, peer.incarnation)
        ticket = self._keys.credential(Claim(ClaimKind.TICKET, peer.user, peer.key, 0, session, expires_ms))
        return m.Ticket(ticket.claim, self._services.machine.accounts.protected, ticket.secret)

    async def ring(self, peer: PeerInfo, request: m.GetRing) -> m.NewerRing:
        if peer.claim is None:
            raise Forbidden("keys are not sent over an unencrypted connection")
        version = self._keys.version
        if request.version > version:
            self.exchange.wake()
        return m.NewerRing(version, self._keys.ring.encode() if version > request.version else b"")

    async def spread(self, peer: PeerInfo, request: m.SpreadRing) -> m.RingHolders:
        self._leading()
        services = self._services
        await self._rings.take(request.ring)
        versions = await self._ask_members()
        holders = [RingHolder(name, versions.get(name)) for name in services.members]
        targets = await services.database.read_stale(stored_targets)
        seals = services.machine.accounts.sealed_by | {each.secrets.sealed_by for _, each in targets if each.secrets}
        seals |= {seal for each in services.machine.accounts.notify_targets if (seal := seal_of(each)) is not None}
        return m.RingHolders(
            (*holders, *services.roster.ring_holders(services.seconds())),
            outdated=(),
            resealed=seals <= {self._keys.current},
        )

    async def _ask_members(self) -> dict[str, int]:
        """Ask the other members for a newer key ring, and take it.  Returns the ring version of each that answered, and
        our own.
        """
        answers = await self._services.peers.ask_all(m.GetRing(self._keys.version), m.NewerRing)
        for answer in answers.values():
            await self._rings.take(answer.ring)
        return {name: each.version for name, each in answers.items()} | {self._services.config.node: self._keys.version}

    def note_refused(self, name: str, key: int) -> None:
        """Record that the server ``name`` was refused with key version ``key``."""
        services = self._services
        if key not in self._keys.secrets and (name in services.members or services.roster.find(name) is not None):
            name = name.partition("/")[0]
            self._refusals.refused(ProblemKind.RETIRED_KEY, name, f"{name} holds a retired key, so it is refused")

    async def _round(self) -> bool:
        self._refusals.expire()
        await self._ask_members()
        return False
