"""Detects MTU black holes: finds out whether a server that did not answer is gone, or only large packets are lost.

A tunnel with a small MTU whose ICMP is filtered passes Hello and heartbeats, and stops each connection at its first
full packet.  So a probe says Hello and asks for a large echo.  If that does not come, it says Hello once more, since
the server may have gone just then.
"""

from collections.abc import Callable

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IReactorTime

from dfs.protocol.errors import CHECK_MTU, DeadlinePassed, DFSError, Unavailable
from dfs.protocol.interfaces import IConnection
from dfs.protocol.limits import ECHO_LENGTH
from dfs.protocol.messages import Echo

ECHO_TIMEOUT = 3.0  # and ten times what Hello took
MIN_PROBE_INTERVAL = 1.0  # between two probes of one address, at least
REMEMBER_SECONDS = 300.0  # seconds that a finding is believed


def large_messages_lost(address: str) -> Unavailable:
    return Unavailable(f"large messages do not pass between this machine and {address}, but small ones do", CHECK_MTU)


class Probes:
    """
    Background probes for paths that lose large packets, one at a time for each address.

    :param dial: opens a connection to an address.
    :param passed: called with an address that passes large messages both ways.
    """

    def __init__(
        self,
        clock: IReactorTime,
        dial: Callable[[str], Deferred[IConnection]],
        passed: Callable[[str], None] = lambda address: None,
    ) -> None:
        self._clock = clock
        self._dial = dial
        self._passed = passed
        self._running: dict[str, Deferred[None]] = {}
        self._findings: dict[str, tuple[float, bool]] = {}  # when, and whether large messages were lost
        self._stopped = False

    def loses_large(self, address: str) -> bool:
        """Whether small messages passed lately and large ones did not."""
        found, is_lost = self._findings.get(address, (0.0, False))
        return is_lost and self._clock.seconds() - found < REMEMBER_SECONDS

    def start(self, address: str) -> None:
        """Probe an address, unless a probe is running or has just finished."""
        now = self._clock.seconds()
        self._findings = {each: found for each, found in self._findings.items() if now - found[0] < REMEMBER_SECONDS}
        is_fresh = address in self._findings and now - self._findings[address][0] < MIN_PROBE_INTERVAL
        if not (self._stopped or is_fresh or address in self._running):
            probe = self._running[address] = Deferred.fromCoroutine(self._probe(address))
            probe.addCallback(lambda _: self._forget(address))  # type: ignore[unused-awaitable]

    def _forget(self, address: str) -> None:
        del self._running[address]

    def stop(self) -> None:
        self._stopped = True
        for probe in list(self._running.values()):
            probe.cancel()

    async def _probe(self, address: str) -> None:
        try:
            is_lost = not await self._echoes(address)
            if is_lost:
                (await self._dial(address)).abort()
            else:
                self._passed(address)
        except DFSError, CancelledError:  # small messages do not pass either
            is_lost = False
        self._findings[address] = (self._clock.seconds(), is_lost)

    async def _echoes(self, address: str) -> bool:
        began = self._clock.seconds()
        connection = await self._dial(address)
        timeout = ECHO_TIMEOUT + 10 * (self._clock.seconds() - began)

        def close(outcome: object) -> object:
            connection.abort()
            return outcome

        try:
            await connection.call(Echo(bytes(ECHO_LENGTH)), timeout).addBoth(close)
        except DeadlinePassed:
            return False
        return True
