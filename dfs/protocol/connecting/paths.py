"""Measures the network path from this process to each chunk server, to find those that are far, slow or silent.

Bytes that our kernel took are not bytes received, and a server that answers late may only be busy.  So a path is
measured by what the peer's kernel acknowledges (dfs.runtime.tcp).  A path within this machine is not measured.  Nor is
any where the system does not tell: there only timeouts and dfs.protocol.connecting.hangs apply.

- **Far**: its shortest round trip is much longer than another path's.
- **Slow**: it carries less than SLOW_RATE bytes/s over all its connections, and another path carries SLOW_RATIO times
  as much.  Where all paths are slow none is: the bottleneck is our own link.
- **Silent**: it acknowledges nothing for MAX_SILENCE seconds.  Its connections are cut, and it counts as silent until a
  probe passes.  A connection that only waits is pinged, so that there is something to acknowledge.

Rejected: TCP_USER_TIMEOUT, which also cuts off a healthy peer that does not read while its disk is behind.
"""

import math
from collections.abc import Callable, Iterable

from attrs import Factory, define
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from dfs.protocol.connecting.probes import REMEMBER_SECONDS, Probes
from dfs.protocol.interfaces import IConnection
from dfs.protocol.limits import MAX_CHUNK_SERVERS, MAX_NODES
from dfs.protocol.messages import BadPath
from dfs.runtime.tcp import TcpInfo

TICK = 0.25
NEAR_ROUND_TRIP = 0.005  # seconds of a round trip that make no difference
SLOW_RATE = 4 << 20  # bytes a second
SLOW_RATIO = 10
DOUBT_WINDOWS = 4
"""Windows until SLOW_RATIO is enough.  The first needs so many times as much, since TCP shares a full link unfairly."""
MAX_SILENCE = 2.0  # and four round trips; it doubles with each cut, so that a link with dropouts is endured
REDIAL_AFTER = 10.0  # seconds until a server that was never reached is tried again
MAX_IDLE_BYTES = 1024  # bytes in a tick that pings and short answers may account for


@define
class Rate:
    """Measures the throughput of sending, in windows.  A window ends after SLOW_RATE bytes or when its time is up.
    Pure.
    """

    _count: int = 0
    _seconds: float = 0.0
    _last: tuple[int, float] = (0, 0.0)
    _low_windows: int = 0  # in a row
    _latest: float = math.inf  # the rate of the last sample
    _previous: float = math.inf  # of the one before

    def add(self, count: int, seconds: float, window: float) -> None:
        self._previous = self._latest
        self._latest = count / seconds if seconds > TICK / 2 else math.inf
        self._count += count
        self._seconds += seconds
        if self._count >= SLOW_RATE or self._seconds >= window:
            self._low_windows = self._low_windows + 1 if self._count < SLOW_RATE else 0
            self._last = (self._count, self._seconds)
            self._count = 0
            self._seconds = 0.0

    @property
    def value(self) -> float:
        """Bytes/s of the last window and the present one; 0 before any byte."""
        return (self._last[0] + self._count) / max(self._last[1] + self._seconds, 0.001)

    @property
    def is_low(self) -> bool:
        """Whether the rate has been below SLOW_RATE for a whole window, and still is."""
        return self._low_windows > 0 and self.value < SLOW_RATE

    def is_far_slower_than(self, other: Rate) -> bool:
        """Whether this rate is low, and ``other`` is far higher even by its latest sample."""
        ratio = SLOW_RATIO * max(1, DOUBT_WINDOWS + 1 - self._low_windows)
        return self.is_low and ratio * self.value < min(other.value, other._latest)

    def is_still_slower_than(self, other: Rate) -> bool:
        """Whether an earlier :meth:`is_far_slower_than` still holds.  One poor sample of ``other`` does not end it."""
        return self.is_low and SLOW_RATIO * self.value < min(other.value, max(other._latest, other._previous))


@define
class _Sample:
    """The TCP statistics of a connection in use.  ``owed``: ticks for which it has waited for an acknowledgement."""

    info: TcpInfo
    owed: int = 0


@define
class _Path:
    name: str
    used: float = -math.inf
    round_trip: float = math.inf
    rate: Rate = Factory(Rate)
    found_slow: float = -math.inf
    faster: Rate = Factory(Rate)  # beside which it was found slow
    is_silent: bool = False
    silence: float = MAX_SILENCE
    cut_at: float = -math.inf
    samples: dict[IConnection, _Sample] = Factory(dict)


class Paths:
    """
    The measured quality of network paths, by address.  A path that was not used for REMEMBER_SECONDS seconds is
    forgotten.

    :param dial: opens a connection to an address and a name.
    :param cut: ends all connections to an address, with a message that says why.
    """

    def __init__(
        self, clock: IReactorTime, dial: Callable[[str, str], Deferred[IConnection]], cut: Callable[[str, str], None]
    ) -> None:
        self._clock = clock
        self._cut = cut
        self._paths: dict[str, _Path] = {}
        self._timer: IDelayedCall | None = None
        self.probes = Probes(clock, lambda address: dial(address, self._get(address).name), self._passed)

    def _get(self, address: str) -> _Path:
        path = self._paths.get(address)
        return path if path is not None and self._clock.seconds() - path.used < REMEMBER_SECONDS else _Path("")

    # ---- what is known

    def round_trip(self, address: str) -> float:
        """The shortest round trip to this address, in seconds.  It is infinite until a connection was made."""
        return self._get(address).round_trip

    def is_unknown(self, address: str) -> bool:
        """Whether the distance to this address is still to be measured: no connection was made, and none was tried
        lately.
        """
        path = self._get(address)
        return path.round_trip == math.inf and self._clock.seconds() - path.used > REDIAL_AFTER

    def is_far(self, address: str, others: Iterable[str]) -> bool:
        """Whether one of the ``others`` has a much shorter round trip than this address.  An address that was never
        dialed is not far.
        """
        path = self._get(address)
        if path.round_trip <= NEAR_ROUND_TRIP or path.used == -math.inf:
            return False
        return any(path.round_trip > 2 * self.round_trip(other) + NEAR_ROUND_TRIP for other in others)

    def is_silent(self, address: str) -> bool:
        """Whether the server at this address has stopped answering.  If so, this call also starts a probe."""
        path = self._get(address)
        if path.is_silent:
            self.probes.start(address)
        return path.is_silent

    def silence(self, address: str) -> float:
        """The seconds for which the path to this address may be silent before its connections are cut."""
        path = self._get(address)
        return path.silence if self._clock.seconds() - path.cut_at <= REMEMBER_SECONDS else MAX_SILENCE

    def is_slow(self, address: str, others: Iterable[str]) -> bool:
        """Whether the path to ``address`` is far slower than one of ``others``.  If so, :meth:`bad` lists it."""
        path = self._get(address)
        for other in map(self._get, others) if path.rate.is_low else ():
            if path.rate.is_far_slower_than(other.rate):
                path.found_slow = self._clock.seconds()
                path.faster = other.rate
                return True
        return False

    def bad(self) -> tuple[BadPath, ...]:
        """The paths that were recently found to be slow, or to lose large packets."""
        found = []
        for address, path in self._paths.items():
            if self.probes.loses_large(address):
                self.probes.start(address)
                found.append(BadPath(path.name, 0))
                continue
            was_found_lately = self._clock.seconds() - path.found_slow < REMEMBER_SECONDS
            if was_found_lately and path.rate.is_still_slower_than(path.faster):
                found.append(BadPath(path.name, math.ceil(path.rate.value)))
        return tuple(found[:MAX_NODES])

    # ---- what the pool reports

    def wanted(self, address: str, name: str) -> None:
        """Record that a connection to ``address`` was requested."""
        path = self._get(address)
        path.name = name
        path.used = self._clock.seconds()
        self._paths[address] = path
        if len(self._paths) > MAX_CHUNK_SERVERS:
            del self._paths[min(self._paths, key=lambda each: self._paths[each].used)]

    def connected(self, address: str, connection: IConnection, seconds: float) -> None:
        """Record the round trip of a new connection, for which TCP and Hello together took ``seconds``."""
        path = self._get(address)
        info = connection.tcp_info()
        if connection.is_local:
            measured = 0.0
        elif info:
            measured = info.min_rtt / 1e6
        else:
            measured = seconds / 2  # TCP and Hello take one round trip each
        path.round_trip = min(path.round_trip, measured)

    def unanswered(self, address: str) -> None:
        """Mark the path as silent, because a try to connect has timed out or the server hangs."""
        self._get(address).is_silent = True

    def resumed(self, address: str, was_dropout: bool) -> None:
        """Note that a server that hung answers again.  After a mere dropout it may be silent twice as long next
        time."""
        path = self._get(address)
        path.is_silent = False
        if was_dropout:
            path.silence = 2 * self.silence(address)
            path.cut_at = self._clock.seconds()

    def watch(self, address: str, connection: IConnection) -> None:
        """Start measuring a connection, which is in use from now on."""
        if not connection.is_local and (info := connection.tcp_info()):
            self._get(address).samples[connection] = _Sample(info)
            self._timer = self._timer or self._clock.callLater(TICK, self._tick)

    def unwatch(self, address: str, connection: IConnection) -> None:
        """Stop measuring a connection that is no longer in use.  Idempotent."""
        path = self._paths.get(address)
        if path is not None and connection in path.samples:
            self._measure(path)
            del path.samples[connection]

    def stop(self) -> None:
        self.probes.stop()
        self._paths.clear()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    # ---- measuring

    def _passed(self, address: str) -> None:
        self._get(address).is_silent = False

    def _tick(self) -> None:
        busy = [(address, path) for address, path in self._paths.items() if path.samples]
        self._timer = self._clock.callLater(TICK, self._tick) if busy else None
        for address, path in busy:
            path.used = self._clock.seconds()
            if not self._measure(path):
                self._check_silence(address, path)

    def _measure(self, path: _Path) -> bool:
        """Sample the TCP statistics of a path's connections.  Returns whether data has moved on any of them."""
        sent = 0
        received = 0
        seconds = 0.0
        has_backlog = False
        for connection, sample in path.samples.items():
            before = sample.info
            sample.info = info = connection.tcp_info() or before
            sent += info.bytes_acked - before.bytes_acked
            received += info.bytes_received - before.bytes_received
            paced = info.busy_time - before.busy_time - (info.rwnd_limited - before.rwnd_limited)  # by the network
            seconds = max(seconds, paced / 1e6)
            has_backlog = has_backlog or info.notsent_bytes > 0
            path.round_trip = min(path.round_trip, info.min_rtt / 1e6)
            if info.bytes_acked > before.bytes_acked or not info.is_waiting:
                sample.owed = 0
        if sent > MAX_IDLE_BYTES and (has_backlog or sent > SLOW_RATE * seconds):  # little to send proves no slowness
            path.rate.add(sent, seconds, window=max(1.0, 20 * path.round_trip))  # TCP begins slowly
        return sent + received > MAX_IDLE_BYTES

    def _check_silence(self, address: str, path: _Path) -> None:
        path.silence = self.silence(address)
        for connection, sample in path.samples.items():
            if sample.info.is_waiting:
                sample.owed += 1
            elif not sample.info.notsent_bytes:
                connection.ping()
        if any(each.owed * TICK >= path.silence + 4 * each.info.rtt / 1e6 for each in path.samples.values()):
            message = f"nothing has reached {path.name or address} for {path.silence:g} s"
            path.is_silent = True
            path.cut_at = path.used
            path.silence *= 2
            self._cut(address, message)
            self.probes.start(address)
