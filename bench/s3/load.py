"""An S3 client that costs little: requests are signed beforehand, and sent over plain sockets.  It compares bodies."""

import socket
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import count
from typing import NamedTuple
from urllib.parse import urlencode

from bench.rounds import warm
from bench.sides.side import Side
from dfs.gateway.test.clients import boto_client

PIECE = 1 << 20


class Request(NamedTuple):
    """A request that was signed beforehand.

    :ivar fields: further lines of its head.
    """

    link: str
    body: memoryview
    fields: str = ""


def connect(side: Side) -> socket.socket:
    connection = socket.create_connection((side.hosts[0], side.port), 120)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def send(side: Side, connection: socket.socket, method: str, requests: Sequence[Request]) -> str:
    """Send the requests one after the other on one connection, and return the last ETag.  Raises RuntimeError for a
    refusal or a wrong byte.
    """
    etag = b""
    piece = bytearray(min(max((len(each.body) for each in requests), default=0), PIECE))
    with connection.makefile("rb") as answer:
        for done, (link, body, more) in enumerate(requests, 1):
            sent = body if method == "PUT" else body[:0]
            fields = f"Host: {side.hosts[0]}:{side.port}\r\nContent-Length: {len(sent)}\r\n{more}\r\n"
            head = f"{method} {link} HTTP/1.1\r\n{fields}".encode()
            if len(sent) < 1 << 16:
                connection.sendall(head + sent)
            else:
                connection.sendall(head)
                connection.sendall(sent)
            if (status := answer.readline())[9:11] != b"20":
                raise RuntimeError(f"{side.name} answered {method} with {status + answer.read1()!r}")
            is_last = False
            while line := answer.readline().strip():
                is_last |= line == b"Connection: close"  # a busy gateway moves its connections so
                if line[:5].lower() == b"etag:":
                    etag = line[5:]
            for offset in range(0, len(body) if method == "GET" else 0, len(piece)):
                stored = body[offset : offset + len(piece)]
                if answer.readinto(memoryview(piece)[: len(stored)]) != len(stored) or not piece.startswith(stored):
                    raise RuntimeError(f"{side.name} sent other bytes than were stored")
            if is_last and done < len(requests):
                with connect(side) as another:
                    return send(side, another, method, requests[done:])
    return etag.strip().decode()


def rate(side: Side, method: str, objects: Mapping[str, memoryview], at_once: int, is_signed: bool = False) -> float:
    """Send one request for each object; all have one size.  Returns the requests a second.

    :param is_signed: the signature covers the body's SHA-256, which the server then has to compute.
    """
    if is_signed:
        requests = [Request(f"/{name}", body, side.signed_fields(method, name, body)) for name, body in objects.items()]
    else:
        requests = list(map(Request, side.links(method, list(objects)), objects.values(), strict=True))
    if method == "PUT":
        warm(3 * sum(map(len, objects.values())))
    with ExitStack() as stack, ThreadPoolExecutor(at_once) as pool:
        connections = [stack.enter_context(connect(side)) for _ in range(at_once)]
        began = time.monotonic()
        list(pool.map(lambda at: send(side, connections[at], method, requests[at::at_once]), range(at_once)))
        return len(objects) / (time.monotonic() - began)


def rate_in_parts(side: Side, objects: Mapping[str, memoryview], part_size: int, at_once: int) -> float:
    """Store the objects one after the other, each as a multipart upload.  Returns the objects a second."""
    s3 = boto_client(side.url, side.keys)

    def send_part(upload: dict[str, str], number: int, body: memoryview) -> dict[str, int | str]:
        name = f"{upload['Bucket']}/{upload['Key']}"
        query = urlencode({"partNumber": number, "uploadId": upload["UploadId"]})
        request = Request(f"/{name}?{query}", body, side.signed_fields("PUT", name, None, query))
        with connect(side) as connection:
            return {"PartNumber": number, "ETag": send(side, connection, "PUT", [request])}

    warm(3 * sum(map(len, objects.values())))
    with ThreadPoolExecutor(at_once) as pool:
        began = time.monotonic()
        for name, body in objects.items():
            bucket, key = name.split("/", 1)
            upload = {"Bucket": bucket, "Key": key}
            upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
            bodies = [body[offset : offset + part_size] for offset in range(0, len(body), part_size)]
            parts = list(pool.map(partial(send_part, upload), count(1), bodies))
            s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        return len(objects) / (time.monotonic() - began)
