"""Speeds up a failover: finds the successor of a hanging leader while calls to it still wait.

A leader that hangs closes no connection, so its callers would wait for their whole timeout although another member
leads long since.  A shorter timeout would fail a leader that is only slow.  Instead the other members are asked while a
call is late, and the call ends early only if one of them says that it leads.
"""

from collections.abc import Callable, Coroutine, Iterable
from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from dfs.protocol.errors import Cancelled, DFSError, NotLeader
from dfs.protocol.interfaces import IConnection
from dfs.protocol.messages import GetMembers, Members

LATE_AFTER = 0.5  # seconds after which a call is late, and between two questions to a member
QUESTION_TIMEOUT = 2.0


class SuccessorSearch:
    """Watches the calls of one LeaderCaller.  While one is late, it asks the other members whether they lead.

    :param members: gives their addresses.
    :param ask: sends one request to an address, with a timeout.
    """

    def __init__(
        self,
        clock: IReactorTime,
        members: Callable[[], Iterable[str]],
        ask: Callable[[str, object, float], Coroutine[Deferred[Any], Any, object]],
    ) -> None:
        self._clock = clock
        self._members = members
        self._ask = ask
        self._calls: dict[Deferred[object], tuple[IConnection, str, float]] = {}  # with address and start
        self._successors: dict[Deferred[object], str] = {}  # of the calls that are being ended
        self._questions: dict[str, Deferred[None]] = {}
        self._timer: IDelayedCall | None = None

    async def call(self, connection: IConnection, address: str, request: object, timeout: float) -> object:
        """Like ``connection.call``, but raises NotLeader if the answer is late and another member leads."""
        calling = connection.call(request, timeout)
        self._calls[calling] = connection, address, self._clock.seconds()
        self._timer = self._timer or self._clock.callLater(LATE_AFTER, self._tick)
        try:
            return await calling
        except Cancelled:
            if successor := self._successors.pop(calling, ""):
                raise NotLeader(f"it does not answer, and {successor} leads now", leader=successor) from None
            raise
        finally:
            del self._calls[calling]

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for question in list(self._questions.values()):
            question.cancel()

    def _tick(self) -> None:
        self._timer = self._clock.callLater(LATE_AFTER, self._tick) if self._calls else None
        now = self._clock.seconds()
        late = {calling: address for calling, (_, address, began) in self._calls.items() if began + LATE_AFTER <= now}
        self._questions = {address: each for address, each in self._questions.items() if not each.called}
        for address in self._members() if late else ():
            if address not in self._questions and set(late.values()) != {address}:
                self._questions[address] = Deferred.fromCoroutine(self._redirect_if_leader(address, late))

    async def _redirect_if_leader(self, address: str, late: Iterable[Deferred[object]]) -> None:
        try:
            answer = await self._ask(address, GetMembers(True), QUESTION_TIMEOUT)
        except DFSError, CancelledError:  # it does not lead, or is away too
            return
        assert isinstance(answer, Members)
        for calling in late:
            if calling in self._calls and self._calls[calling][0].peer.name != answer.node:  # addresses have aliases
                self._successors[calling] = address
                calling.cancel()
