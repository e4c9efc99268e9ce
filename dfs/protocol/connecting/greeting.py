"""Says Hello to a metadata server as a guest, for programs that have no reactor.  Everything here blocks."""

import os
import socket

from dfs.protocol.connection.frames import FrameDecoder
from dfs.protocol.connection.hello import ENTROPY_LENGTH, Handshake
from dfs.protocol.errors import DFSError
from dfs.protocol.interfaces import Identity
from dfs.protocol.values import Purpose, Role
from dfs.runtime import own_hosts
from dfs.runtime.address import parse_address

TIMEOUT = 3.0  # seconds for a connection, and for its answer


def greet(cluster: bytes, address: str) -> str | None:
    """Greet the server of this cluster at an address.  Returns None if there is none.  Otherwise returns why it is too
    old for this release, or "" if it is not.
    """
    identity = Identity(Role.CLIENT, "upgrade", cluster, b"", b"")
    handshake = Handshake(identity, Purpose.CONTROL, os.urandom(ENTROPY_LENGTH), 0, "", dialer=True)
    where = parse_address(address)
    host = own_hosts.find().get(where.host, where.host)
    decoder = FrameDecoder()
    try:
        with socket.create_connection((host, where.port), TIMEOUT) as connection:
            connection.sendall(handshake.start())
            while (frame := decoder.next_frame()) is None:
                if not (received := connection.recv(4096)):
                    return None
                decoder.receive(received)
            handshake.receive(frame)
    except (OSError, DFSError) as error:
        return str(error) if handshake.is_too_old else None
    return ""
