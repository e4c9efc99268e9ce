"""Where a server listens: endpoint descriptions such as ``tcp:7000:interface=127.0.0.1``."""

import socket
from typing import Any

from twisted.internet.abstract import isIPv6Address
from twisted.internet.endpoints import serverFromString
from twisted.internet.interfaces import IStreamServerEndpoint
from twisted.internet.protocol import Factory
from twisted.python.failure import Failure

from dfs.runtime.address import Address
from dfs.runtime.errors import SettingError

BACKLOG = 1024
"""Callers that the kernel keeps waiting while a server is busy, instead of Twisted's 50: beyond it they must call again
after 1 s, 3 s, 7 s, and a new leader is called by all chunk servers at once.  The kernel may allow fewer."""


def server_endpoint(reactor: Any, description: str) -> IStreamServerEndpoint:
    """Parse an endpoint description into a server endpoint, with our backlog.  Raises SettingError if it is invalid."""
    try:
        endpoint: IStreamServerEndpoint = serverFromString(reactor, description)
        if description.startswith(("tcp:", "tcp6:")) and "backlog=" not in description:
            try:
                endpoint = serverFromString(reactor, f"{description}:backlog={BACKLOG}")
            except TypeError:
                """It was named by its place: tcp:PORT:INTERFACE:BACKLOG."""
    except Exception as error:  # noqa: BLE001 - each kind of endpoint has errors of its own
        hint = "write it as in tcp:7000:interface=127.0.0.1"
        raise SettingError(f"twistd's --listen {description}: {error}; {hint}") from None
    return endpoint


def everywhere(address: Address) -> str:
    """The endpoint description that listens on all interfaces at the port of an advertised address.  A host name may be
    IPv4 or IPv6, so it gets a socket for both where the machine has them.
    """
    both = isIPv6Address(address.host) or (not address.is_ip and socket.has_dualstack_ipv6())
    return f"{'tcp6' if both else 'tcp'}:{address.port}"


def has_dual_stack() -> bool:
    """Whether a server that listens at ``::`` gets the clients of IPv4 too.  False if the kernel has no IPv6, or if
    net.ipv6.bindv6only is set.
    """
    try:
        with socket.socket(socket.AF_INET6) as probe:
            return not probe.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY)
    except OSError:
        return False


def check_port_free(description: str) -> None:
    """Check that an endpoint description is valid, and that its TCP port is free and ours to take.  Raises
    SettingError.
    """
    endpoint = server_endpoint(_Probe(), description)
    if not description.startswith(("tcp:", "tcp6:")):
        return
    failures: list[Failure] = []
    endpoint.listen(Factory()).addErrback(failures.append)  # type: ignore[unused-awaitable]
    for failure in failures:
        failure.trap(OSError, OverflowError)
        raise SettingError(
            f"cannot listen at {description}: {getattr(failure.value, 'strerror', None) or failure.value}; stop the "
            "program that uses the port, or with twistd choose another --listen"
        )


class _Probe:
    """A stand-in for a reactor that only binds a port and releases it, to see whether it is free."""

    def listenTCP(self, port: int, factory: object, backlog: int, interface: str) -> None:
        family = socket.AF_INET
        address: Any = (interface, port)
        if isIPv6Address(interface):
            family, _, _, _, address = socket.getaddrinfo(interface, port, type=socket.SOCK_STREAM)[0]
        with socket.socket(family, socket.SOCK_STREAM) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # as Twisted does: TIME_WAIT is no obstacle
            probe.bind(address)  # and no more: nobody is to see a server here that is none yet
