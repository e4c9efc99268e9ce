"""This machine's address, and the ports of its servers."""

import fcntl
import os
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress

from dfs.runtime.address import Address, parse_address
from dfs.runtime.errors import NameNotFound
from dfs.runtime.interfaces import Runtime
from dfs.runtime.ip import parse_ip
from dfs.runtime.listening import has_dual_stack
from dfs.runtime.timeout import result_within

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
LOOKUP_TIMEOUT = 1.0
INNER_INTERFACES = "docker", "br-", "veth", "virbr", "podman", "cni", "lxc", "lxd"
"""How the names of interfaces begin that lead only to this machine's containers and guests."""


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
            if address := _address_of(interface):
                return address
    return LOOPBACK


def _address_of(interface: str) -> str:
    """The IPv4 address of a network interface, or "" if it has none."""
    with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        return socket.inet_ntoa(fcntl.ioctl(probe, SIOCGIFADDR, os.fsencode(interface).ljust(256, b"\0"))[20:24])
    return ""


def own_addresses() -> dict[str, str]:
    """This machine's IPv4 addresses at which another machine might reach it, each with the name of its interface."""
    names = [name for _, name in socket.if_nameindex() if name != "lo" and not name.startswith(INNER_INTERFACES)]
    return {address: name for name in names if (address := _address_of(name))}


async def look_up(peers: Iterable[str], runtime: Runtime) -> list[str]:
    """Return the IP addresses of the first peer whose name is found soon.  Returns nothing if a peer has an IP address
    already, because one is enough for :func:`own_address`.
    """
    addresses = [parse_address(peer) for peer in peers]
    if any(address.is_ip for address in addresses):
        return []
    for address in addresses:
        with suppress(NameNotFound):  # the name may come with a VPN, which is not up yet
            if hosts := await result_within(runtime.reactor, LOOKUP_TIMEOUT, runtime.names.addresses(address.host)):
                return [str(Address(host, address.port)) for host in hosts]
    return []


async def lacks(host: str, runtime: Runtime, why_not_free: Callable[[Address], str]) -> bool:
    """Whether this machine does not have an address now, or a name does not lead to one of its addresses."""
    given = Address(host, PEER_PORT)
    found = [given] if given.is_ip else map(parse_address, await look_up([str(given)], runtime))
    return all(why_not_free(Address(each.host, 0)) for each in found)


def is_public(host: str) -> bool:
    """Whether a host is an address of the internet.  A machine behind a router never has that itself."""
    return Address(host, 0).is_ip and parse_ip(host).is_global


def interface_for(host: str) -> str:
    """The interface on which a machine with this address listens everywhere.  A name may stand for either family."""
    is_name = not Address(host, 0).is_ip
    return BOTH_FAMILIES if ":" in host or (is_name and has_dual_stack()) else EVERYWHERE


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
