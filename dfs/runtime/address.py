"""Addresses of nodes, and the client endpoints that reach them."""

import re
from collections.abc import Sequence
from ipaddress import IPv4Network, IPv6Network
from typing import Any

from attrs import frozen
from twisted.internet.abstract import isIPAddress, isIPv6Address
from twisted.internet.address import IPv4Address, IPv6Address
from twisted.internet.endpoints import HostnameEndpoint, TCP4ClientEndpoint, TCP6ClientEndpoint
from twisted.internet.interfaces import IHostnameResolver, IReactorPluggableNameResolver, IStreamClientEndpoint
from zope.interface import directlyProvides

from dfs.runtime.errors import SettingError
from dfs.runtime.ip import parse_network

MAX_DOMAINS = 32
HOST = r"[\w-]{1,63}(\.[\w-]{1,63})*"  # a host name, or an IPv4 address

CONNECT_TIMEOUT = 5.0
"""Seconds until an attempt to connect is given up."""

NO_PORT = 1
"""Stands in the address of a metadata member that must not be reached, because it is of another branch."""


@frozen(order=True)
class Address:
    """The host and port at which a node listens.  ``host`` is an IP literal without brackets or a name; ``port`` 1 to
    65535.
    """

    host: str
    port: int

    @property
    def is_ip(self) -> bool:
        """Whether ``host`` needs no look-up."""
        return bool(isIPAddress(self.host) or isIPv6Address(self.host))

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_address(text: str) -> Address:
    """Parse ``host:port``, ``1.2.3.4:port`` or ``[::1]:port``.  Raises SettingError."""
    if "://" in text:
        raise SettingError(
            f"{text!r} is not an address: write host:port, without {text.partition('://')[0].strip()}://"
        )
    host, colon, port = text.strip().rpartition(":")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
        if not isIPv6Address(host):
            raise SettingError(f"{text!r} is not an address: the part in brackets must be an IPv6 address")
    elif ":" in host:
        raise SettingError(f"{text!r} is not an address: write an IPv6 address in brackets, as in [::1]:7000")
    if not colon or not host or re.search(r"[\s/\[\]]", host):
        raise SettingError(f"{text!r} is not an address: write host:port, as in 127.0.0.1:7000")
    if not (port.isascii() and port.isdigit() and len(port) <= 5 and 1 <= int(port) <= 65535):
        raise SettingError(f"{text!r} is not an address: the port must be a number from 1 to 65535")
    return Address(host, int(port))


def parse_addresses(text: str) -> tuple[Address, ...]:
    """Parse addresses that are separated by commas, and drop repeated ones.  An empty text gives none."""
    parts = [part for part in text.split(",") if part.strip()]
    return tuple(dict.fromkeys(parse_address(part) for part in parts))


def endpoint(
    reactor: Any, address: Address, timeout: float = CONNECT_TIMEOUT, hosts: Sequence[str] = ()
) -> IStreamClientEndpoint:
    """The client endpoint for an address; an attempt never outlives ``timeout`` seconds.

    :param hosts: the IP addresses of a name (:class:`dfs.runtime.names.Names`).  Of several the next is tried beside
        those that have not answered yet.
    """
    if not address.is_ip and len(hosts) != 1:
        name = "looked-up"  # Twisted refuses names that the system's resolver finds, as those with an underscore
        return HostnameEndpoint(_LookedUp(reactor, hosts), name, address.port, timeout=timeout)
    host = address.host if address.is_ip else hosts[0]
    kind = TCP4ClientEndpoint if isIPAddress(host) else TCP6ClientEndpoint
    return kind(reactor, host, address.port, timeout=timeout)


class _LookedUp:
    """The part of a reactor that HostnameEndpoint uses, for a name that was looked up before."""

    def __init__(self, reactor: Any, hosts: Sequence[str]) -> None:
        directlyProvides(self, IReactorPluggableNameResolver, IHostnameResolver)
        self.nameResolver = self
        self.seconds = reactor.seconds
        self.callLater = reactor.callLater
        self.connectTCP = reactor.connectTCP
        self._hosts = hosts

    def resolveHostName(
        self, receiver: Any, name: str, portNumber: int = 0, addressTypes: Any = None, transportSemantics: str = "TCP"
    ) -> Any:
        receiver.resolutionBegan(self)
        for host in self._hosts:
            kind = IPv4Address if isIPAddress(host) else IPv6Address
            receiver.addressResolved(kind("TCP", host, portNumber))
        receiver.resolutionComplete()
        return self


def parse_domains(text: str) -> tuple[str, ...]:
    """Parse host names that are separated by commas, into lower case.  Raises SettingError."""
    domains = tuple(dict.fromkeys(word.strip().lower().removesuffix(".") for word in text.split(",")))
    for domain in domains:
        if len(domain) > 250 or not re.fullmatch(r"[\w-]{1,63}(\.[\w-]{1,63})*", domain, re.ASCII):
            raise SettingError(f"{domain!r} is not a host name; write it as in s3.example.org")
    if len(domains) > MAX_DOMAINS:
        raise SettingError(f"give at most {MAX_DOMAINS} domains")
    return domains


type Networks = tuple[IPv4Network | IPv6Network, ...]


def parse_networks(text: str) -> Networks:
    """Parse IP addresses or networks that are separated by commas.  Raises SettingError."""
    try:
        return tuple(parse_network(word.strip()) for word in text.split(","))
    except ValueError:
        raise SettingError(f"{text!r} is not a list of IP addresses or networks, as in 127.0.0.1,10.0.0.0/8") from None


def is_http_url(text: str) -> bool:
    """Whether a text is an http:// or https:// URL, with a path or without, and with no query."""
    return re.fullmatch(rf"https?://({HOST}|\[[0-9a-f:]+\])(:\d+)?(/[^?#]*)?", text) is not None
