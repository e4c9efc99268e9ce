"""Fetches one JSON answer over HTTP, bounded in size and time.  It follows no redirect.  Everything here blocks."""

import json
import socket
import ssl
import threading
from collections.abc import Mapping
from contextlib import closing, suppress
from functools import lru_cache
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any
from urllib.parse import urlsplit

from attrs import frozen

from dfs import __version__
from dfs.client.errors import Unavailable
from dfs.runtime.tls import https_context

FETCH_TIMEOUT = 5.0  # seconds to connect, and as many for the whole answer
MAX_ANSWER = 256 << 10
ACCEPT = "application/json, application/jwk-set+json"  # Kubernetes gives its keys only as the second

_context = lru_cache(16)(https_context)


@frozen
class Answer:
    status: int
    body: bytes

    @property
    def fields(self) -> dict[str, Any]:
        """The fields of the JSON object in the body.  Empty if the body is anything else."""
        with suppress(ValueError, RecursionError):
            if isinstance(document := json.loads(self.body), dict):
                return document
        return {}


def fetch(
    url: str,
    body: bytes | None = None,
    headers: Mapping[str, str] | None = None,
    authority: str = "",
    timeout: float | None = None,
) -> Answer:
    """POST the body, or GET without one.  Raises Unavailable.

    :param authority: certificates in PEM, to be trusted in place of the system's.
    """
    seconds = timeout or FETCH_TIMEOUT
    parts = urlsplit(url)
    sent = {"User-Agent": f"dfs/{__version__}", "Accept": ACCEPT, **(headers or {})}
    try:
        connection = HTTPConnection(parts.netloc, timeout=seconds)
        if parts.scheme == "https":
            connection = HTTPSConnection(parts.netloc, timeout=seconds, context=_context(authority))
        with closing(connection):
            answer = _exchange(connection, parts.path + (parts.query and f"?{parts.query}"), body, sent, seconds)
    except TimeoutError:
        raise Unavailable(f"{parts.netloc} did not answer within {seconds:g} s") from None
    except ssl.SSLCertVerificationError as error:
        raise Unavailable(f"the certificate of {parts.netloc} is not trusted: {error.verify_message}") from None
    except (OSError, HTTPException, ValueError) as error:
        reason = getattr(error, "strerror", None) or type(error).__name__
        raise Unavailable(f"{parts.netloc} gave no answer: {reason}") from None
    if len(answer.body) > MAX_ANSWER:
        raise Unavailable(f"{parts.netloc} answered with more than {MAX_ANSWER >> 10} KiB")
    return answer


def _exchange(
    connection: HTTPConnection, path: str, body: bytes | None, headers: Mapping[str, str], seconds: float
) -> Answer:
    """Send one request and read its answer within ``seconds``.  Raises TimeoutError.

    A socket's timeout begins anew with each byte, so a timer cuts off a server that trickles.
    """
    connection.connect()
    stream = connection.sock
    was_cut = threading.Event()

    def cut() -> None:
        was_cut.set()
        with suppress(OSError):  # it has just been closed
            socket.socket.shutdown(stream, socket.SHUT_RDWR)

    timer = threading.Timer(seconds, cut)
    timer.start()
    try:
        connection.request("GET" if body is None else "POST", path, body, headers)
        with connection.getresponse() as response:
            return Answer(response.status, response.read(MAX_ANSWER + 1))
    finally:
        timer.cancel()
        if was_cut.is_set():
            raise TimeoutError
