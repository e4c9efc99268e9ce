"""A failure detector for chunk servers: it tells one whose process hangs from one that only waits for its disk.

The kernel of a stopped process still accepts connections and acknowledges bytes, so its path looks sound
(dfs.protocol.connecting.paths).  And the answer to a put may rightly take half a minute.  But Hello needs no disk.  So
a server that is waited for and has sent nothing for GREET_AFTER seconds is greeted on a new connection.  It hangs if it
does not answer that either, within the time that its path may be silent.  Its transfers are then cut, and go elsewhere.

Time is counted in ticks, so a pause of our own process counts against nobody.  Neither does a tick in which the
server's kernel took data, because Hello may be queued behind that data on a slow link.  If a server is back soon after
a cut, it was only overloaded, and is endured twice as long from then on.

The disks of a machine mostly hang together.  After one is cut, each that has not been heard since gets less time.

Rejected: more frequent pings by the server, which older ones do not send; and a question on the waiting connection,
which the server does not read while its disk is behind.
"""

import math
from collections.abc import Callable, Mapping, Sequence

from attrs import Factory, define
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from dfs.protocol.connecting.paths import MAX_IDLE_BYTES, TICK, Paths
from dfs.protocol.connecting.probes import REMEMBER_SECONDS
from dfs.protocol.errors import Cancelled, DeadlinePassed, DFSError
from dfs.protocol.interfaces import IConnection

GREET_AFTER = 0.75
SUSPECT_TIMEOUT_SHARE = 0.25  # the share of the time for Hello that is left on a machine that hangs
MAX_DROPOUT_SECONDS = 10.0  # seconds within which an overloaded server is back

type Server = tuple[str, str]  # address and name


@define
class _Wait:
    """How long one server has kept us waiting.  ``quiet`` is the seconds of silence that count against it, and
    ``greeted_at`` their number when it was greeted on a new connection.  ``acked`` has the bytes that each connection
    had acknowledged at the last tick.
    """

    heard: float = -math.inf
    quiet: float = 0.0
    greeted_at: float | None = None
    acked: dict[IConnection, int] = Factory(dict)

    def start_anew(self, heard: float) -> None:
        self.heard = heard
        self.quiet = 0.0
        self.greeted_at = None


class HangDetector:
    """Watches the servers that one connection pool waits for, and cuts off those that hang.

    :param awaited: gives these servers, each with all its open connections.
    :param can_dial: false while a new connection to an address would wait for somebody else, such as DNS.
    :param cut: ends all that waits for a server, with a message that says why.
    """

    def __init__(
        self,
        clock: IReactorTime,
        paths: Paths,
        awaited: Callable[[], Mapping[Server, Sequence[IConnection]]],
        dial: Callable[[str, str], Deferred[IConnection]],
        can_dial: Callable[[str], bool],
        cut: Callable[[Server, str], None],
    ) -> None:
        self._clock = clock
        self._paths = paths
        self._awaited = awaited
        self._dial = dial
        self._can_dial = can_dial
        self._cut = cut
        self._waits: dict[Server, _Wait] = {}
        self._greetings: dict[Server, Deferred[None]] = {}
        self._hanging: dict[Server, float] = {}  # since when
        self._timer: IDelayedCall | None = None

    def watch(self) -> None:
        """Start the timer unless it runs.  It stops by itself when no server is waited for."""
        self._timer = self._timer or self._clock.callLater(TICK, self._tick)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for greeting in list(self._greetings.values()):
            greeting.cancel()

    def greeted(self, server: Server) -> None:
        """Note that a server has finished Hello, so it does not hang any more."""
        if (since := self._hanging.pop(server, None)) is not None:
            self._paths.resumed(server[0], was_dropout=self._clock.seconds() - since < MAX_DROPOUT_SECONDS)

    def _tick(self) -> None:
        awaited = self._awaited()
        now = self._clock.seconds()
        self._timer = self._clock.callLater(TICK, self._tick) if awaited else None
        self._waits = {server: self._waits.get(server) or _Wait() for server in awaited}
        self._greetings = {server: each for server, each in self._greetings.items() if not each.called}
        self._hanging = {server: since for server, since in self._hanging.items() if now - since < REMEMBER_SECONDS}
        for server, connections in awaited.items():
            self._check(server, self._waits[server], connections)

    def _check(self, server: Server, wait: _Wait, connections: Sequence[IConnection]) -> None:
        address, name = server
        heard = max([wait.heard, *[each.last_received for each in connections]])
        if heard > wait.heard:
            wait.start_anew(heard)
            return

        infos = {each: info for each in connections if (info := each.tcp_info())}
        before = wait.acked
        wait.acked = {each: info.bytes_acked for each, info in infos.items()}
        newly_acked = sum(count - before.get(each, count) for each, count in wait.acked.items())
        if newly_acked > MAX_IDLE_BYTES:  # Hello may be queued behind that data
            return
        if not self._can_dial(address):
            return

        wait.quiet += TICK
        # The disks of a machine mostly hang together.
        is_suspect = any(since > heard and _host(other) == _host(server) for other, since in self._hanging.items())
        if wait.quiet < GREET_AFTER and not is_suspect:
            return

        wait.greeted_at = wait.greeted_at or wait.quiet
        allowed = self._paths.silence(address) * (SUSPECT_TIMEOUT_SHARE if is_suspect else 1)
        round_trip = max((info.rtt / 1e6 for info in infos.values()), default=0.0)
        is_hanging = wait.quiet >= wait.greeted_at + allowed + 4 * round_trip
        if is_hanging:
            self._hanging.setdefault(server, self._clock.seconds())
            del self._waits[server]
            self._paths.unanswered(address)
            self._cut(server, f"{name or address} does not answer, not even on a new connection")
        elif server not in self._greetings:
            self._greetings[server] = Deferred.fromCoroutine(self._greet(server))

    async def _greet(self, server: Server) -> None:
        try:
            (await self._dial(*server)).close()
        except DeadlinePassed, Cancelled, CancelledError:
            return
        except DFSError:  # a refusal, as of a server that is full or is stopping, is an answer too
            self._hanging.pop(server, None)
        self.greeted(server)
        if (wait := self._waits.get(server)) is not None:
            wait.start_anew(self._clock.seconds())


def _host(server: Server) -> str:
    return server[0].rpartition(":")[0]
