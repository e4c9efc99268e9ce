"""Decides where a request comes from: its client's address, and whether the client used HTTPS.  Pure.

Policies, the audit log, the limit on wrong secrets and links all read the one :class:`Origin` of a request.  Nothing
else sees the address of the connection, so nothing can take a proxy for its client.

=============================  ==============================  ================================
the connection is from         address                         scheme
=============================  ==============================  ================================
a client                       of the connection               of the connection
a proxy in --trusted-proxy     X-Forwarded-For, or not known   X-Forwarded-Proto, or not known
any other proxy                not known                       not known
=============================  ==============================  ================================

A proxy that is not named shows itself by its headers.  A client that sends such a header gains nothing, because what
is not known fails in an Allow and holds in a Deny, and the audit log has its address, marked as an unnamed proxy's.
A proxy that adds no header cannot be told from a client.
"""

from collections.abc import Mapping
from enum import Enum, auto
from functools import lru_cache
from ipaddress import ip_address

from dfs.codec.record import record
from dfs.runtime.address import Networks
from dfs.runtime.ip import parse_ip

MAX_HOPS = 16
LOCALHOST = (ip_address("127.0.0.1"), ip_address("::1"))
PROXY_HEADERS = frozenset({
    "x-forwarded-for", "x-forwarded-proto", "x-forwarded-host", "x-real-ip", "forwarded", "via", "cf-connecting-ip",
    "true-client-ip",
})  # fmt: skip


class Route(Enum):
    DIRECT = auto()
    NAMED_PROXY = auto()
    UNKNOWN_PROXY = auto()


@record
class Origin:
    """The address and the scheme of the client that has sent a request.

    :ivar address: of the client; "" if it is not known.
    :ivar scheme: "http" or "https", as the client used it; "" if it is not known.
    :ivar proxy: the address of the proxy that connected; "" for a direct request.
    """

    route: Route
    address: str = ""
    scheme: str = ""
    proxy: str = ""

    @property
    def unnamed_proxy(self) -> str:
        """The address that connected, if it passes for a proxy that --trusted-proxy does not name."""
        return self.proxy if self.route is Route.UNKNOWN_PROXY else ""

    @property
    def advice(self) -> str:
        """A message on why the client's address or scheme is not known, and what to change.  Empty if both are
        known."""
        if self.route is Route.UNKNOWN_PROXY:
            return (
                f"the request came through a proxy at {self.proxy}, so a policy cannot know its address or whether it"
                f" used HTTPS; if that proxy is yours, start dfs with --trusted-proxy {self.proxy}"
            )
        if self.address and self.scheme:
            return ""
        header = "X-Forwarded-Proto" if self.address else "X-Forwarded-For"
        return f"a policy cannot know where the request came from: --trusted-proxy {self.proxy} sent no usable {header}"


def origin_of(peer: str, is_tls: bool, headers: Mapping[str, str], proxies: Networks) -> Origin:
    """Decide the origin of a request that came on a connection from the address ``peer``."""
    direct = _direct(peer, is_tls)
    if proxies and _is_trusted(direct.address, proxies):
        client = _forwarded_for(headers.get("x-forwarded-for", ""), proxies)
        scheme = headers.get("x-forwarded-proto", "").rpartition(",")[2].strip().lower()
        return Origin(Route.NAMED_PROXY, client, scheme if scheme in ("http", "https") else "", direct.address)
    if PROXY_HEADERS.isdisjoint(headers):
        return direct
    return Origin(Route.UNKNOWN_PROXY, proxy=direct.address)


@lru_cache(1024)
def _direct(peer: str, is_tls: bool) -> Origin:
    return Origin(Route.DIRECT, peer.removeprefix("::ffff:").partition("%")[0], "https" if is_tls else "http")


def _forwarded_for(header: str, proxies: Networks) -> str:
    """The client's address in X-Forwarded-For, or "".  That is the last address which is no trusted proxy's.  Each
    proxy appends to the header, so all before it is that client's own claim.
    """
    hops = [word.strip() for word in header.rsplit(",", MAX_HOPS) if word.strip()]
    address = ""
    for hop in reversed(hops):
        address = _address(hop)
        if not _is_trusted(address, proxies):
            break
    return address


@lru_cache(1024)
def _is_trusted(address: str, proxies: Networks) -> bool:
    """Whether --trusted-proxy names an address.  Either address of localhost stands for both, because a proxy that is
    sent to that name uses them in turn.
    """
    if not _address(address):
        return False
    parsed = ip_address(address)
    same = LOCALHOST if parsed in LOCALHOST else (parsed,)
    return any(each in network for each in same for network in proxies)


def _address(text: str) -> str:
    """The IP address in a header, without the port that some proxies add.  What is no address gives ""."""
    host = text.partition(":")[0] if text.count(":") == 1 else text.removeprefix("[").partition("]")[0]
    try:
        return str(parse_ip(host.partition("%")[0]))
    except ValueError:
        return ""
