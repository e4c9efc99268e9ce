"""Reports the gateway's own refusals to the audit log, and applies a rate limit to an address that sends wrong secrets.

No key is ever locked, since anybody could then shut its owner out.  Many clients may share an address.  So only the
wrong answers wait, unless the address is guessing on many connections at once.  The clients of a proxy whose
addresses are not known are told apart by the key that they try.
"""

from collections import Counter
from collections.abc import Awaitable, Callable

from attrs import define, evolve
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from dfs.client.api import Client
from dfs.gateway.http import Request
from dfs.protocol.errors import DFSError
from dfs.protocol.messages import GatewayRefusal
from dfs.protocol.messages.audit import MAX_REASON_TEXT, MAX_REPORTED, cut
from dfs.protocol.messages.users import MAX_CHOSEN
from dfs.protocol.values import MAX_NAME
from dfs.runtime.concurrency import pause
from dfs.runtime.errors import SettingError

REPORT_AFTER = 1.0  # seconds
PENALTY_SECONDS = 1.0
FREE_TRIES = 10  # wrong secrets of an address before it is slowed
FORGET_AFTER = 60.0  # seconds without another one
MAX_BURST = 16  # wrong secrets of an address within one PENALTY_SECONDS
MAX_ADDRESSES = 4096


@define
class _Guesser:
    count: int = 0
    last: float = 0.0
    burst: int = 0  # since ``burst_began``
    burst_began: float = 0.0


def _guesser_of(request: Request, access_key: str) -> str:
    """The name under which wrong secrets are counted."""
    origin = request.origin
    return origin.address or f"{origin.proxy} {access_key[:MAX_CHOSEN]}"


class Refusals:
    """Collects refused requests for the audit log, and slows down guessing of secrets.

    :param client: gives the gateway's own client of the cluster.
    """

    def __init__(self, reactor: IReactorTime, client: Callable[[], Awaitable[Client]]) -> None:
        self._reactor = reactor
        self._client = client
        self._is_stopped = False
        self._unreported: Counter[GatewayRefusal] = Counter()
        self._left_out = 0
        self._timer: IDelayedCall | None = None
        self._guessers: dict[str, _Guesser] = {}

    async def before_secret(self, request: Request, access_key: str) -> None:
        """Delay a request whose address is guessing on many connections at once.  Await this before its secret is
        checked.
        """
        guesser = self._guessers.get(_guesser_of(request, access_key)) if self._guessers else None
        if guesser and guesser.burst > MAX_BURST and self._reactor.seconds() < guesser.last + PENALTY_SECONDS:
            await pause(self._reactor, PENALTY_SECONDS)

    async def wrong_secret(self, request: Request, access_key: str, outcome: str) -> None:
        """Count a wrong secret, and delay the answer if its address has sent many.  Await this before the refusal is
        sent.
        """
        self.note(request, "", access_key, "", outcome)
        name = _guesser_of(request, access_key)
        now = self._reactor.seconds()
        guesser = self._guessers.pop(name, None)
        if guesser is None or now > guesser.last + FORGET_AFTER:
            guesser = _Guesser()

        # A burst beyond MAX_BURST goes on until the address pauses.
        is_burst_over = guesser.burst <= MAX_BURST or now > guesser.last + 2 * PENALTY_SECONDS
        if now > guesser.burst_began + PENALTY_SECONDS and is_burst_over:
            guesser.burst = 0
            guesser.burst_began = now
        guesser.count += 1
        guesser.burst += 1
        guesser.last = now

        self._guessers[name] = guesser
        if len(self._guessers) > MAX_ADDRESSES:
            del self._guessers[next(iter(self._guessers))]
        if guesser.count > FREE_TRIES:
            await pause(self._reactor, PENALTY_SECONDS)

    def note(self, request: Request, user: str, access_key: str, name: str, outcome: str, reason: str = "") -> None:
        """Queue a refused request for the audit log.

        :param user: "" unless the signature was right.
        """
        texts = cut(access_key, MAX_CHOSEN), request.origin.address, request.exchange.operation or "Login"
        refusal = GatewayRefusal(user, *texts, cut(name, MAX_NAME), outcome, cut(reason, MAX_REASON_TEXT), 0)
        refusal = evolve(refusal, unnamed_proxy=request.origin.unnamed_proxy)
        if refusal in self._unreported or len(self._unreported) < MAX_REPORTED:
            self._unreported[refusal] += 1
        else:
            self._left_out += 1
        self._report_later()

    def _report_later(self) -> None:
        if self._timer is None and self._unreported and not self._is_stopped:
            self._timer = self._reactor.callLater(REPORT_AFTER, lambda: Deferred.fromCoroutine(self._report()))

    def stop(self) -> None:
        self._is_stopped = True
        if self._timer is not None and self._timer.active():
            self._timer.cancel()

    async def _report(self) -> None:
        """Send the queued refusals to the cluster.  One report is under way at a time; the refusals of one that fails
        are counted as left out in the next.
        """
        found = self._unreported
        left_out = self._left_out
        self._unreported = Counter()
        self._left_out = 0
        try:
            users = (await self._client()).users
            await users.report_refusals([evolve(each, count=count) for each, count in found.items()], left_out)
        except DFSError, SettingError:
            self._left_out = min(self._left_out + left_out + found.total(), 1 << 31)
        self._timer = None
        self._report_later()
