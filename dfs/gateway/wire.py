"""The bytes of HTTP/1.1: requests are parsed and responses are framed.  Nothing here does I/O.

Most requests are *plain*: the head arrives whole, is strictly well formed, names no header twice, and the body has a
Content-Length.  One regular expression parses those, at a fraction of h11's cost.  h11 parses every other request, and
so decides every refusal.  A property-based test shows that the two agree on all that is taken for plain.

Rejected: httptools, which gained less than a tenth over this, and would be a second opinion on what is malformed.
"""

import re
from collections.abc import Mapping
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from typing import Any, NamedTuple

import h11

MAX_HEAD = 64 << 10
CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"

_NAME = r"[-!#$%&'*+.^_`|~0-9a-zA-Z]+"
_PLAIN = re.compile(rf"(GET|PUT|HEAD|POST|DELETE) (/[!-~]*) HTTP/1\.1\r\n((?:{_NAME}:[\t -~\x80-\xff]*\r\n)+)")
_WHOLE_URL = re.compile(r"(?i:https?)://(?P<host>[^/?#@]+)(?P<rest>([/?].*)?)")
_LENGTH = re.compile("[0-9]{1,18}")
_FIELDS = re.compile(rf"(?:{_NAME}: [^\0\r\n]*\r\n)*")


class HttpError(Exception):
    """An HTTP error status with a message, which is sent to the client as plain text."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class Head(NamedTuple):
    """
    The request line and headers of an HTTP request.  ``headers`` have lower-case names and Latin-1 values.  The values
    of a repeated name are joined by commas.
    """

    method: str
    target: str
    headers: dict[str, str]


def plain_head(content: bytes) -> Head | None:
    """Parse the head of a plain request, given without its empty line.  Returns None for any other, which h11 then
    parses.
    """
    if (found := _PLAIN.fullmatch(content.decode("latin-1"))) is None:
        return None
    headers = {}
    lines = found[3][:-2].split("\r\n")
    for line in lines:
        name, _, value = line.partition(":")
        headers[name.lower()] = value.strip(" \t")
    is_plain = (
        len(headers) == len(lines)
        and "host" in headers
        and "transfer-encoding" not in headers
        and "upgrade" not in headers
        and headers.get("connection", "keep-alive").lower() == "keep-alive"
        and headers.get("expect", "100-continue").lower() == "100-continue"
        and _LENGTH.fullmatch(headers.get("content-length", "0"))
    )
    return Head(found[1], found[2], headers) if is_plain else None


def _in_origin_form(head: Head) -> Head:
    """Split a target that is a whole URL into its path and Host, which it overrides (RFC 9112, 3.2.2)."""
    if (url := _WHOLE_URL.fullmatch(head.target)) is None:
        return head
    host = url["host"]
    if head.headers.get("host") == host.removesuffix(":80").removesuffix(":443"):  # as the client has signed it
        host = head.headers["host"]
    return Head(head.method, "/" + url["rest"].removeprefix("/"), head.headers | {"host": host})


class RequestParser:
    """Parses one HTTP request from received bytes.  Its methods raise HttpError, and give None where they need more
    bytes.

    :param received: bytes of it that came with the former request.
    :ivar in_body: the head was parsed, and the body has not ended.
    :ivar waits: the client waits for ``100 Continue``.
    :ivar keeps_alive: the request has ended, and another may follow.
    :ivar takes_chunks: the client understands a response in chunks.
    """

    def __init__(self, received: bytes = b"") -> None:
        self.in_body = self.waits = self.keeps_alive = False
        self.takes_chunks = True
        self._received = received
        self._missing = 0  # of a plain body
        self._general: h11.Connection | None = None

    @property
    def rest(self) -> bytes:
        """The bytes that were received behind this request, and so belong to the next."""
        return self._received if self._general is None else self._general.trailing_data[0]

    def receive(self, data: bytes) -> None:
        if self._general is None:
            self._received += data
        else:
            self._general.receive_data(data)

    def head(self) -> Head | None:
        if self._general is None:
            if not self._received:
                return None
            end = self._received.find(b"\r\n\r\n", 0, MAX_HEAD)
            if end > 0 and (head := plain_head(self._received[: end + 2])):
                self._received = self._received[end + 4 :]
                self.waits = "expect" in head.headers
                self._expect(int(head.headers.get("content-length", 0)))
                return head
            self._general = h11.Connection(h11.SERVER, MAX_HEAD)
            self._general.receive_data(self._received)
            self._received = b""
        if (event := self._event(self._general)) is h11.NEED_DATA:
            return None
        self.waits = self._general.they_are_waiting_for_100_continue
        self.takes_chunks = event.http_version >= b"1.1"
        headers: dict[str, str] = {}
        for raw_name, raw_value in event.headers:
            name = raw_name.decode("latin-1")
            value = raw_value.decode("latin-1")
            headers[name] = f"{headers[name]},{value}" if name in headers else value
        return _in_origin_form(Head(event.method.decode(), event.target.decode("latin-1"), headers))

    def piece(self) -> bytes | None:
        """The next bytes of the body, while ``in_body``.  The last piece may be empty."""
        if self._general is not None:
            if (event := self._event(self._general)) is h11.NEED_DATA:
                return None
            piece: bytes = event.data if isinstance(event, h11.Data) else b""
        elif self._received:
            piece = self._received[: self._missing]
            self._received = self._received[self._missing :]
            self._expect(self._missing - len(piece))
        else:
            return None
        self.waits = False
        return piece

    def _expect(self, missing: int) -> None:
        self._missing = missing
        self.in_body = missing > 0
        self.keeps_alive = missing == 0

    def _event(self, general: h11.Connection) -> Any:
        try:
            return general.next_event()
        except h11.RemoteProtocolError as error:
            raise HttpError(error.error_status_hint, f"this is not HTTP/1.1: {str(error)[:200]}") from None
        finally:
            self.in_body = general.their_state is h11.SEND_BODY
            self.keeps_alive = general.their_state is h11.DONE


@lru_cache(256)
def http_date(second: int) -> str:
    return formatdate(second, usegmt=True)


@lru_cache(64)
def _status_line(status: int) -> str:
    return f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\n"


class ResponseFramer:
    """
    Frames one HTTP response.  Its methods raise ValueError for a response that the client would misread.

    :param length: of the body, None where only its end will tell.
    :param head_only: it answers HEAD.
    :ivar has_begun: its head was handed out.
    :ivar keeps_alive: another response may follow it.
    """

    def __init__(self, status: int, headers: Mapping[str, str], length: int | None, head_only: bool) -> None:
        self._status = status
        self._headers = headers
        self._length = length
        self._missing = 0 if head_only or status in (204, 304) else length
        self._is_chunked = self.has_begun = self.keeps_alive = False

    def head(self, now: float, keeps_alive: bool, takes_chunks: bool) -> bytes:
        headers = {"Date": http_date(int(now)), **self._headers}
        if self._status in (204, 304):
            """It has no body, and says nothing of one."""
        elif self._length is not None:
            headers["Content-Length"] = str(self._length)
        elif takes_chunks:
            headers["Transfer-Encoding"] = "chunked"
            self._is_chunked = self._missing is None
        else:
            keeps_alive = False  # the end of the connection ends the body
        if not keeps_alive:
            headers["Connection"] = "close"
        fields = "\r\n".join(map(": ".join, headers.items())) + "\r\n"
        if fields.count("\n") != len(headers) or not _FIELDS.fullmatch(fields):
            raise ValueError("a header of the response has a character that HTTP does not allow")
        self.has_begun = True
        self.keeps_alive = headers.get("Connection") != "close"
        return f"{_status_line(self._status)}{fields}\r\n".encode("latin-1")

    def body(self, pieces: tuple[Any, ...], length: int) -> tuple[Any, ...]:
        """Frame these pieces of the body, which have ``length`` bytes, and return the pieces to send."""
        if self._missing is not None:
            self._missing -= length
            if self._missing < 0:
                raise ValueError("the body of the response is longer than its Content-Length")
        return (b"%x\r\n" % length, *pieces, b"\r\n") if self._is_chunked and length else pieces

    def end(self) -> bytes:
        if self._missing:
            raise ValueError("the body of the response is shorter than its Content-Length")
        return b"0\r\n\r\n" if self._is_chunked else b""
