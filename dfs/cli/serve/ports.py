"""Takes the ports of a killed gateway back.

A process keeps all its descriptors while one of its threads hangs in a disk, even after SIGKILL. A gateway reads the
disks, so it gives the supervisor a copy of each listening socket. Shutting that copy down frees the port.
"""

import os
import socket
import time
from collections.abc import Sequence
from contextlib import suppress

MAX_DESCRIPTORS = 8
PORT_TIMEOUT = 2.0  # seconds in which a process that is merely ending is reported by the launcher, with the reason


def send_ports(link: socket.socket, report: bytes, listening: Sequence[int]) -> None:
    """Send the supervisor copies of the gateway's listening sockets, and a descriptor that shows whether this process
    is dead.  Raises OSError.
    """
    with open("/proc/self/stat", "rb") as state:
        socket.send_fds(link, [report], [state.fileno(), *listening])


class GatewayPorts:
    """The supervisor's copies of a gateway's listening sockets, by which it can free the ports.  It owns the
    descriptors that :func:`send_ports` has sent.
    """

    def __init__(self, descriptors: Sequence[int]) -> None:
        self._state = descriptors[0]
        self._listening = [socket.socket(fileno=each) for each in descriptors[1:]]
        self._dead_since: float | None = None

    def is_stuck(self) -> bool:
        """Whether the main thread of the process is dead, and the process still has not ended."""
        try:
            if os.pread(self._state, 200, 0).rpartition(b")")[2].split()[0] != b"Z":
                return False
        except ProcessLookupError:
            return False
        self._dead_since = self._dead_since or time.monotonic()
        return time.monotonic() - self._dead_since > PORT_TIMEOUT

    def free(self) -> None:
        os.close(self._state)
        for each in self._listening:
            with each, suppress(OSError):  # a gateway that stops in order has shut it down already
                each.shutdown(socket.SHUT_RDWR)
