"""Remembers the proxies that --trusted-proxy does not name, so that `dfs status` can print the flag."""

from collections.abc import Callable
from ipaddress import ip_address

from dfs.gateway.http import Exchange
from dfs.protocol.messages.metrics import MAX_PROXIES

REMEMBER_SECONDS = 86400.0  # long, or the problem would come and go with each visitor


class UnknownProxies:
    """The proxies through which requests came lately.

    Anybody can send a proxy's headers.  So a public address counts only with a valid key, or a stranger could make
    status advise the owner to trust that stranger.
    """

    def __init__(self, seconds: Callable[[], float]) -> None:
        self._seconds = seconds
        self._last_seen: dict[str, float] = {}

    def observe(self, exchange: Exchange) -> None:
        proxy = exchange.unknown_proxy
        if not proxy or (ip_address(proxy).is_global and not exchange.has_key):
            return
        if proxy in self._last_seen or len(self.recent()) < MAX_PROXIES:
            self._last_seen[proxy] = self._seconds()

    def recent(self) -> tuple[str, ...]:
        oldest = self._seconds() - REMEMBER_SECONDS
        self._last_seen = {proxy: seen for proxy, seen in self._last_seen.items() if seen > oldest}
        return tuple(sorted(self._last_seen))
