"""DNS look-ups that bear slow or dead name servers.

With the first of two name servers dead each look-up takes 5 s and then succeeds (resolv.conf(5)), and getaddrinfo(3)
can be neither cut short nor cancelled.  So a look-up goes on whatever becomes of those who asked: who asks again waits
for the same one.  Where a name was found before, its last good addresses serve when the look-up fails or takes long.
Look-ups run on daemon threads, for which no process waits when it ends.
"""

import socket
from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from dfs.runtime.errors import NameNotFound

LOOKUP_TIMEOUT = 20.0
"""Seconds until whoever waits for a look-up is told that it takes too long."""

USE_CACHED_AFTER = 0.5
"""Seconds that a look-up may take before the addresses found the last time serve."""

MAX_NAMES = 4096
"""Names whose last good addresses are kept."""

type Hosts = tuple[str, ...]


def look_up(host: str) -> Hosts:
    """The IP addresses of a name, the preferred one first.  Blocks.  Raises NameNotFound."""
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        raise NameNotFound(host, getattr(error, "strerror", None) or str(error)) from error
    return tuple(dict.fromkeys(str(address[0]) for _, _, _, _, address in found))


class Names:
    """Resolves host names for one process.  It shares concurrent look-ups, and remembers the last good addresses.

    :param run: calls a function on some thread, as IThreads.run does.
    """

    def __init__(self, clock: IReactorTime, run: Callable[..., Deferred[Any]]) -> None:
        self._clock = clock
        self._run = run
        self._known: dict[str, Hosts] = {}
        self._running: dict[str, tuple[float, Deferred[None]]] = {}
        self._waiting: dict[str, list[Deferred[Hosts]]] = {}

    def is_resolving(self, host: str) -> bool:
        """Whether a look-up of this host is still waiting for the name servers."""
        return host in self._running

    def addresses(self, host: str) -> Deferred[Hosts]:
        """The IP addresses of a name.  Fails with NameNotFound.  Cancelling gives up the result, not the look-up."""
        waiting = self._waiting.setdefault(host, [])
        waiter: Deferred[Hosts] = Deferred(lambda cancelled: waiting.remove(cancelled))
        waiting.append(waiter)
        if host not in self._running:
            resolving = self._run(look_up, host).addCallbacks(
                self._found, self._not_found, callbackArgs=(host,), errbackArgs=(host,)
            )
            if waiter.called:
                return waiter
            self._running[host] = (self._clock.seconds(), resolving)
        began, _ = self._running[host]
        timeout = USE_CACHED_AFTER if host in self._known else LOOKUP_TIMEOUT
        timer = self._clock.callLater(max(0.0, began + timeout - self._clock.seconds()), self._slow, host, waiter)

        def ended(result: Any) -> Any:
            if timer.active():
                timer.cancel()
            return result

        return waiter.addBoth(ended)

    def _found(self, hosts: Hosts, host: str) -> None:
        self._known.pop(host, None)
        self._known[host] = hosts
        if len(self._known) > MAX_NAMES:
            del self._known[next(iter(self._known))]
        self._answer(host, hosts)

    def _not_found(self, failure: Failure, host: str) -> None:
        self._answer(host, self._known.get(host, failure))

    def _answer(self, host: str, result: Hosts | Failure) -> None:
        self._running.pop(host, None)
        for waiter in self._waiting.pop(host, []):
            waiter.callback(result)  # a Failure makes it an errback

    def _slow(self, host: str, waiter: Deferred[Hosts]) -> None:
        self._waiting[host].remove(waiter)
        if host in self._known:
            waiter.callback(self._known[host])
        else:
            waiter.errback(NameNotFound(host, f"the DNS servers did not answer within {LOOKUP_TIMEOUT:g} s"))
