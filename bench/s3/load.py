"""An S3 client that costs little: requests are signed beforehand, and sent over plain sockets.  It compares bodies."""

from __future__ import annotations

import socket
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from bench.sides.side import Side

PIECE = 1 << 20


def connect(side: Side) -> socket.socket:
    connection = socket.create_connection((side.hosts[0], side.port), 120)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def send(side: Side, connection: socket.socket, method: str, links: Sequence[str], body: bytes) -> None:
    """One request after the other.  Raises RuntimeError for a refusal or a wrong byte."""
    sent, piece = body if method == "PUT" else b"", bytearray(min(len(body), PIECE))
    fields = f"Host: {side.hosts[0]}:{side.port}\r\nContent-Length: {len(sent)}\r\n\r\n"
    with connection.makefile("rb") as answer:
        for done, link in enumerate(links, 1):
            head = f"{method} {link} HTTP/1.1\r\n{fields}".encode()
            for part in [head + sent] if len(sent) < 1 << 16 else [head, sent]:
                connection.sendall(part)
            if (status := answer.readline())[9:11] != b"20":
                raise RuntimeError(f"{side.name} answered {method} with {status + answer.read1()!r}")
            is_last = False
            while line := answer.readline().strip():
                is_last |= line == b"Connection: close"  # a busy gateway moves its connections so
            # A server without TCP_NODELAY, such as Garage, holds the body back until its headers are acknowledged.
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
            for offset in range(0, len(body) if method == "GET" else 0, len(piece)):
                if answer.readinto(piece) != len(piece) or not body.startswith(piece, offset):
                    raise RuntimeError(f"{side.name} sent other bytes than were stored")
            if is_last:
                with connect(side) as another:
                    return send(side, another, method, links[done:], body)


def warm(size: int) -> None:
    """Touch and free memory.  A virtual machine hands idle pages back to its host, and their first use is slow."""
    len(b"x" * size)


def rate(side: Side, method: str, names: list[str], body: bytes, at_once: int) -> float:
    """Send one request for each name.  Returns the requests a second."""
    links = side.links(method, names)
    if method == "PUT":
        warm(3 * len(body) * len(names))
    with ExitStack() as stack, ThreadPoolExecutor(at_once) as pool:
        connections = [stack.enter_context(connect(side)) for _ in range(at_once)]
        began = time.monotonic()
        list(pool.map(lambda at: send(side, connections[at], method, links[at::at_once], body), range(at_once)))
        return len(names) / (time.monotonic() - began)
