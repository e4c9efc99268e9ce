"""Reads the kernel's statistics of a TCP connection: Linux's ``struct tcp_info``.

The peer's kernel acknowledges bytes however busy its process or its disk is.  So these figures tell of the network
alone, which no timing of answers can.
"""

import socket
import struct
from typing import Any, NamedTuple

TCP_INFO = 11
LAYOUT = struct.Struct("=3xB20xI40xI48xQQ8xII16xQQ")


class TcpInfo(NamedTuple):
    """The kernel's statistics of a TCP connection, under its own names for them.  Times are microseconds."""

    probes: int  # of a closed window, not answered yet
    unacked: int  # packets
    rtt: int
    bytes_acked: int
    bytes_received: int
    notsent_bytes: int
    min_rtt: int
    busy_time: int  # with something to send
    rwnd_limited: int  # the part of it in which the peer did not read

    @property
    def is_waiting(self) -> bool:
        """Whether the peer's kernel owes an acknowledgement."""
        return self.unacked > 0 or self.probes > 1


def read_tcp_info(transport: Any) -> TcpInfo | None:
    """The kernel's TCP_INFO for a transport.  None where the system does not tell, or the transport has no socket."""
    handle = getattr(transport, "socket", None)
    if handle is None:
        return None
    try:
        return TcpInfo(*LAYOUT.unpack(handle.getsockopt(socket.IPPROTO_TCP, TCP_INFO, LAYOUT.size)))
    except OSError, struct.error:
        return None
