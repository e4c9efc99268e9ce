"""Where a request comes from: the facts that conditions and the audit log know of it."""

from __future__ import annotations

from functools import lru_cache
from ipaddress import ip_address

from attrs import evolve

from dfs.gateway.http import Request
from dfs.protocol.messages import Facts
from dfs.protocol.messages.users import MAX_HEADER
from dfs.runtime.address import Networks

HEADERS = ("referer", "user-agent")
MAX_HOPS = 16


def facts_of(request: Request, access_key: str = "") -> Facts:
    """:param access_key: as the client wrote it."""
    get, most = request.headers.get, MAX_HEADER // 2  # a character of Latin-1 may take two bytes
    referer, user_agent = get("referer", "")[:most], get("user-agent", "")[:most]
    return Facts(address_of(request), request.secure, access_key, referer, user_agent)


def address_of(request: Request) -> str:
    return request.peer.removeprefix("::ffff:").partition("%")[0]


def behind_proxies(request: Request, proxies: Networks) -> Request:
    """The request as the first trusted proxy got it.  Each proxy appends to X-Forwarded-For, so all that stands before
    the last untrusted address is that client's own claim."""
    if not _is_trusted(address_of(request), proxies):
        return request
    peer = request.peer
    for word in reversed(request.headers.get("x-forwarded-for", "").rsplit(",", MAX_HOPS)[-MAX_HOPS:]):
        if word.strip() and not _is_trusted(peer := _address(word.strip()), proxies):
            break
    scheme = request.headers.get("x-forwarded-proto", "").rpartition(",")[2].strip().lower()
    return evolve(request, peer=peer, secure=scheme == "https" if scheme else request.secure)


@lru_cache(1024)
def _is_trusted(address: str, proxies: Networks) -> bool:
    return bool(_address(address)) and any(ip_address(address) in network for network in proxies)


def _address(text: str) -> str:
    """Some proxies add the port.  What is no address gives "", which conditions take as not known."""
    host = text.partition(":")[0] if text.count(":") == 1 else text.removeprefix("[").partition("]")[0]
    try:
        return str(ip_address(host.removeprefix("::ffff:").partition("%")[0]))
    except ValueError:
        return ""
