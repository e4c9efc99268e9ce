"""A client's connections to chunk servers, which prove a ticket if the client has a login.

The first ticket is asked for beside the first request to metadata, and the next one when half of its time is over, so
a transfer seldom waits for one.  Connections of an earlier ticket are closed between two streams.
"""

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from dfs.protocol.connecting.leader import CONNECT_TIMEOUT, LeaderCaller
from dfs.protocol.connecting.pool import BulkPool
from dfs.protocol.errors import DFSError, Forbidden
from dfs.protocol.interfaces import IConnection, Identity
from dfs.protocol.messages.keys import GetTicket, Ticket
from dfs.protocol.security.credentials import TICKET_LIFETIME, Credential
from dfs.runtime.interfaces import Runtime

RENEW_AFTER = TICKET_LIFETIME / 2
USE_UNTIL = TICKET_LIFETIME - 60


class TicketPool(BulkPool):
    """
    A pool of bulk connections that authenticate with a ticket.

    :param patience: seconds that metadata has to give a ticket.
    """

    def __init__(self, runtime: Runtime, identity: Identity, caller: LeaderCaller, patience: float) -> None:
        super().__init__(runtime, identity, cluster_time=caller.cluster_time_ms)
        self._caller = caller
        self._patience = patience
        self._ticket: Credential | None = None
        self._issued = 0.0
        self._asking = 0
        self._wanting: list[Deferred[None]] = []
        caller.watch_connections(self._ask_early)

    async def ticket(self) -> Credential | None:
        """A valid ticket, renewed if necessary, or None for a guest.  Raises what metadata answers."""
        if self._caller.identity.credential is None:
            return None
        while (ticket := self._usable()) is None:
            answered: Deferred[None] = Deferred()
            self._wanting.append(answered)
            self._renew()
            await answered
        return ticket

    def forget_ticket(self) -> None:
        """Drop the cached ticket, after a change of login."""
        self._ticket = None

    def _usable(self) -> Credential | None:
        age = self._runtime.reactor.seconds() - self._issued
        if self._ticket is not None and age >= RENEW_AFTER:
            self._renew()
        return self._ticket if age < USE_UNTIL else None

    def _renew(self) -> None:
        if not self._asking:
            self._ask(self._caller.call(GetTicket(), patience=self._patience))

    def _ask_early(self, connection: IConnection) -> None:
        """
        Request a ticket as soon as a connection opens.  If this member does not lead, the ticket is asked for again
        when it is needed.
        """
        if self._ticket is None and connection.peer.claim is not None and not self._wanting:
            self._ask(connection.call(GetTicket(), CONNECT_TIMEOUT).addErrback(Failure.trap, DFSError))

    def _ask(self, asking: Deferred[object]) -> None:
        self._asking += 1
        asking.addBoth(self._answered)  # type: ignore[unused-awaitable]

    def _answered(self, answer: object) -> None:
        """
        Store a new ticket, and wake the waiters.  A failure that nobody waits for comes again when the present ticket
        is over.
        """
        self._asking -= 1
        if isinstance(answer, Ticket):
            self._ticket = Credential(answer.claim, answer.secret)
            self._issued = self._runtime.reactor.seconds()
        wanting = self._wanting
        self._wanting = []
        for answered in wanting:  # one that was cancelled ignores this
            if isinstance(answer, Failure):
                answered.errback(answer)
            else:
                answered.callback(None)

    def _is_stale(self, connection: IConnection) -> bool:
        if connection.peer.claim is None:
            return False
        ticket = self._usable()
        return ticket is None or ticket.claim != connection.peer.claim

    def _can_dial(self, address: str) -> bool:
        return not self._wanting and super()._can_dial(address)

    def _dial(self, address: str, expect: str) -> Deferred[IConnection]:
        return Deferred.fromCoroutine(self._dial_with_ticket(address, expect))

    async def _dial_with_ticket(self, address: str, expect: str) -> IConnection:
        ticket = await self.ticket()
        try:
            return await self._connect(evolve(self.identity, credential=ticket), address, expect)
        except Forbidden:  # it expired while this machine slept, or a key has ended: metadata knows which
            if self._ticket is ticket:
                self._ticket = None
        return await self._connect(evolve(self.identity, credential=await self.ticket()), address, expect)
