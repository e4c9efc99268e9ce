"""This machine's address, and the ports of its servers."""

from __future__ import annotations

import fcntl
import socket
from collections.abc import Iterable
from contextlib import suppress

from dfs.runtime.address import Address, parse_address
from dfs.runtime.listening import has_dual_stack

PEER_PORT = 7000
MEMBER_PORTS = range(7001, 7100)
LIKELY_MEMBER_PORTS = MEMBER_PORTS[:4]
"""A member takes the lowest port that no other one has, and there are at most four at a time."""

CHUNK_PORTS = range(7101, 7400)
S3_PORT = 9000
HTTPS_PORT = 9443
LOOPBACK = "127.0.0.1"
EVERYWHERE = "0.0.0.0"
BOTH_FAMILIES = "::"
SIOCGIFADDR = 0x8915


def own_address(peers: Iterable[str] = ()) -> str:
    """The address from which this machine reaches other members, else that of its default route. Sends nothing."""
    for peer in map(parse_address, peers):
        if peer.is_ip:
            with suppress(OSError), socket.socket(_family(peer.host), socket.SOCK_DGRAM) as probe:
                probe.connect((peer.host, peer.port))
                return str(probe.getsockname()[0])
    with suppress(OSError), open("/proc/net/route", encoding="ascii", errors="replace") as file:
        routes = [line.split() for line in file.readlines()[1:]]
        for interface, *_ in sorted(routes, key=lambda route: (int(route[7], 16) != 0, int(route[6]))):
            with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
                return socket.inet_ntoa(fcntl.ioctl(probe, SIOCGIFADDR, interface.encode().ljust(256, b"\0"))[20:24])
    return LOOPBACK


def _family(host: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in host else socket.AF_INET


def why_not_free(address: Address) -> str:
    """Why a server could not listen there, or "" if it could."""
    try:
        with socket.socket(_family(address.host)) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind((address.host, address.port))
    except OSError as error:
        return error.strerror or str(error)
    return ""


def with_ipv6(address: Address) -> Address:
    """Widen an address on all interfaces of IPv4 to IPv6 as well.  It stays as it is where the kernel cannot serve both
    with one socket, and where another program, such as a relay, has that port of IPv6.
    """
    both = Address(BOTH_FAMILIES, address.port)
    return both if address.host == EVERYWHERE and has_dual_stack() and not why_not_free(both) else address


def free_address(host: str) -> Address:
    """Return an address on this host with a free port that the kernel chooses, and so none of the fixed ports of
    dfs."""
    with socket.socket(_family(host)) as probe:
        probe.bind((host, 0))
        return Address(host, probe.getsockname()[1])


def endpoint(address: Address) -> str:
    """Return the Twisted endpoint description of an address, for the --listen of a server."""
    escaped = address.host.replace(":", r"\:")
    return f"{'tcp6' if ':' in address.host else 'tcp'}:{address.port}:interface={escaped}"
