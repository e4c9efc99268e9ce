"""Delivers notices and bucket events to one webhook or command.  Everything here blocks, and runs on a thread."""

import base64
import html
import io
import json
import os
import re
import signal
import ssl
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable
from datetime import UTC, datetime
from functools import partial
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from socket import socket
from typing import Any, cast
from urllib.parse import SplitResult, unquote, urljoin, urlsplit

from dfs import __version__
from dfs.client.events.sender import Posted
from dfs.gateway.notify.notices import Notice
from dfs.protocol.messages import NotifyTarget
from dfs.runtime.tls import https_context

DELIVERY_TIMEOUT = 10.0
MAX_ANSWER = 64 << 10  # bytes of an answer that are read to keep the connection
BLAMING_THE_EVENT = (400, 409, 413, 422)  # other statuses are about the address, the token or the receiver
DISCORD_LENGTH = 2000  # characters; Discord refuses more
JSON_HEADERS = {"Content-Type": "application/json"}
TITLES = {
    "began": "dfs needs attention",
    "ended": "dfs: a problem has ended",
    "test": "dfs: test",
    "message": "dfs: a message",
}
NTFY_HEADERS = {"X-Template": "yes", "X-Title": "{{.title}}", "X-Message": "{{.message}}"}
"""They make ntfy show two fields of the JSON body instead of all of it.  Other receivers ignore them."""
IGNORED_CALLS = {
    b"OK (not found)": "it knows no check with this address",
    b"OK (rate limited)": "it has ignored the call, because there were too many",
}


def document(notice: Notice, cluster: str, gateway: str, now: float) -> dict[str, str]:
    """The fields of a notice, which a webhook gets as JSON and a command in its environment."""
    return {
        "event": notice.event,
        "kind": notice.kind,
        "subject": notice.subject,
        "title": TITLES[notice.event],
        "message": notice.message,
        "cluster": cluster,
        "gateway": gateway,
        "time": datetime.fromtimestamp(now, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
    }


def deliver(target: NotifyTarget, fields: dict[str, str]) -> str:
    """
    Send a notice to a target.  Returns why it failed, or "" if the target took it.  A heartbeat is a GET, without the
    fields.  A target of events is only asked whether it is there, because its program expects nothing but events.
    """
    if target.name:
        return _failure(Webhook(target.text, target.token).probe)
    if target.is_command:
        return _failure(partial(_run, target.text, fields))
    if target.is_heartbeat:
        return _failure(partial(_request, target.text, None))
    return _failure(partial(_request, target.text, {**fields, **_for_chats(fields)}))


class _EventRefused(Exception):
    """The receiver has answered that the event itself is wrong."""


class Webhook:
    """Posts bucket events to one HTTP address, and keeps its connection from one event to the next.  It is a
    :class:`dfs.client.events.sender.Receiver`.

    :param token: as at MinIO, one with a blank names its own scheme, and any other is a bearer token.
    """

    def __init__(self, address: str, token: bytes = b"") -> None:
        self._connection, self._path, self._headers = _prepare(url := urlsplit(address))
        if token:
            self._headers["Authorization"] = token.decode() if b" " in token else f"Bearer {token.decode()}"
        host = url.netloc.rpartition("@")[2]
        self._origin = f"{url.scheme}://{host}"
        fields = {"Host": host, **self._headers, **JSON_HEADERS, "Content-Length": ""}
        self._head = "\r\n".join(map(": ".join, fields.items())).encode()

    def post(self, documents: Iterable[dict[str, Any]], seconds: float = 0.0) -> Posted:
        end = time.monotonic() + seconds
        count = 0
        for each in documents:
            try:
                failure = _failure(partial(self._post, json.dumps(each).encode()))
            except _EventRefused as refusal:
                self.close()
                return Posted(count, str(refusal), blames_event=True)
            if failure:
                self.close()
                return Posted(count, failure)
            count += 1
            if time.monotonic() >= end:
                break
        return Posted(count)

    def probe(self) -> str:
        """Check the receiver by a HEAD request.  Returns why it would refuse events, or "".  Any answer shows that it
        runs, and only 401 and 403 count as a refusal.
        """
        try:
            self._connection.request("HEAD", self._path, headers=self._headers)
            response = self._connection.getresponse()
        finally:
            self.close()
        return _outcome(response) if response.status in (401, 403) else ""

    def close(self) -> None:
        self._connection.close()

    def _post(self, body: bytes) -> str:
        """Post one event, and return why it failed, or "".  As MinIO does, it follows one redirect that keeps the
        method and stays on the same server.
        """
        response = self._send(self._path, body)
        if response is not None and response.status in (307, 308):
            address = urljoin(self._origin + self._path, response.getheader("Location", ""))
            if re.fullmatch(f"{re.escape(self._origin)}/[!-~]*", address):
                response = self._send(address.removeprefix(self._origin), body)
        if response is not None and response.status in BLAMING_THE_EVENT:
            raise _EventRefused(_outcome(response))
        return "" if response is None else _outcome(response)

    def _send(self, path: str, body: bytes) -> HTTPResponse | None:
        if self._connection.sock is not None:
            try:
                return self._exchange(path, body)
            except ConnectionError, ssl.SSLEOFError:  # the receiver has closed the idle connection
                self.close()
        return self._exchange(path, body)

    def _exchange(self, path: str, body: bytes) -> HTTPResponse | None:
        """Send one POST and read its answer.  Returns None for the usual success, after one send and one receive.  The
        requests of http.client cost several times as much.
        """
        if self._connection.sock is None:
            self._connection.connect()
        connection = self._connection.sock
        end = time.monotonic() + DELIVERY_TIMEOUT
        connection.sendall(b"POST %s HTTP/1.1\r\n%s%d\r\n\r\n%s" % (path.encode(), self._head, len(body), body))
        if _is_whole_success(received := connection.recv(MAX_ANSWER)):
            return None
        with HTTPResponse(cast("socket", _Answer(received, connection, end))) as response:
            response.begin()
            if response.will_close or not _read_to_end(response):
                self.close()
        return response


def _read_to_end(response: HTTPResponse) -> bool:
    """Read the rest of a response, and return whether all of it came.  Only the reuse of the connection depends on
    that; the status has decided the outcome.
    """
    try:
        response.read(MAX_ANSWER)
    except OSError, HTTPException:
        return False
    return response.isclosed() and not response.length


def _is_whole_success(received: bytes) -> bool:
    """Whether these bytes are a complete 2xx response that leaves the connection open."""
    head, blank, body = received.lower().partition(b"\r\n\r\n")
    if not (blank and head.startswith(b"http/1.1 2")) or b"close" in head or b"chunked" in head:
        return False
    return b"\r\ncontent-length: %d\r\n" % len(body) in head + b"\r\n" or (head[9:12], body) == (b"204", b"")


class _Answer(io.RawIOBase):
    """A stand-in for the socket of an HTTPResponse whose first bytes were received already.

    :param end: the monotonic time after which it receives no more.
    """

    def __init__(self, received: bytes, connection: socket, end: float) -> None:
        self._received = io.BytesIO(received)
        self._connection = connection
        self._end = end

    def makefile(self, mode: str) -> io.BufferedReader:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if length := self._received.readinto(buffer):
            return length
        if time.monotonic() > self._end:
            raise TimeoutError
        return self._connection.recv_into(buffer)


def user_agent(host: str) -> str:
    """The User-Agent header for a request to this host.  Discord requires a form of its own, and may block a request
    without it.
    """
    is_discord = f".{host}".endswith((".discord.com", ".discordapp.com"))
    return f"DiscordBot (dfs, {__version__})" if is_discord else f"dfs/{__version__}"


def _for_chats(fields: dict[str, str]) -> dict[str, Any]:
    """The further fields of a notice that chat services need.  Slack and Mattermost show ``text``, and Discord shows
    ``content``.  Neither may ping anybody.

    A message can hold the name of a folder, which any user may choose.
    """
    line = f"dfs: {fields['message']}" if fields["event"] == "ended" else f"{fields['title']}: {fields['message']}"
    return {
        "text": html.escape(line, quote=False),
        "content": line[:DISCORD_LENGTH],
        "allowed_mentions": {"parse": []},
    }


def _failure(send: Callable[[], str]) -> str:
    try:
        return send()
    except TimeoutError, subprocess.TimeoutExpired:
        return f"it did not answer within {DELIVERY_TIMEOUT:g} s"
    except (OSError, HTTPException, ValueError) as error:
        return getattr(error, "strerror", None) or f"{type(error).__name__}: {error}"


def _prepare(url: SplitResult) -> tuple[HTTPConnection, str, dict[str, str]]:
    """Prepare a request to this URL.  Returns a connection that is not yet open, the path and the headers."""
    path = (url.path or "/") + (url.query and f"?{url.query}")
    headers = {"User-Agent": user_agent(url.hostname or "")}
    if url.username is not None:
        credentials = f"{unquote(url.username)}:{unquote(url.password or '')}"
        headers["Authorization"] = f"Basic {base64.b64encode(credentials.encode()).decode()}"
    host = url.netloc.rpartition("@")[2]
    if url.scheme == "https":
        return HTTPSConnection(host, timeout=DELIVERY_TIMEOUT, context=https_context()), path, headers
    return HTTPConnection(host, timeout=DELIVERY_TIMEOUT), path, headers


def _request(address: str, body: dict[str, Any] | None) -> str:
    """POST the body, or GET without one."""
    connection, path, headers = _prepare(urlsplit(address))
    try:
        if body is None:
            connection.request("GET", path, headers=headers)
        else:
            connection.request("POST", path, json.dumps(body), headers | NTFY_HEADERS | JSON_HEADERS)
        response = connection.getresponse()
        return _outcome(response) or _refusal_in_body(response)
    finally:
        connection.close()


def _refusal_in_body(response: HTTPResponse) -> str:
    """The reason why a heartbeat service has ignored a call, or "".  Healthchecks answers 200 also to a call that it
    ignores, and says so only in a short body.
    """
    longest = max(map(len, IGNORED_CALLS))
    if response.length is not None and response.length > longest + 1:
        return ""
    try:
        body = response.read(longest + 1)
    except OSError, HTTPException:  # the status has decided
        return ""
    return IGNORED_CALLS.get(body.strip(), "")


def _outcome(response: HTTPResponse) -> str:
    return "" if 200 <= response.status < 300 else f"it answered {response.status} {response.reason}"


def _run(command: str, body: dict[str, str]) -> str:
    """Run a target's shell command, and return why it failed, or "".  The notice is passed as data, never as part of
    the command.  The gateway's DFS_ settings stay hidden.  So does systemd's socket, because a program such as podman
    would report itself there as the service's main process, and its end would stop the service.
    """
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("DFS_", "NOTIFY_SOCKET"))}
    environment |= {f"DFS_NOTICE_{name.upper()}": body[name].replace("\0", "") for name in body}
    with (
        tempfile.TemporaryFile() as output,
        subprocess.Popen(
            ["/bin/sh", "-c", command],
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=output,
            env=environment,
            start_new_session=True,
        ) as process,
    ):
        try:
            process.communicate(f"{body['message']}\n".encode(), DELIVERY_TIMEOUT)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            raise
        if not process.returncode:
            return ""
        output.seek(0)
        printed = " ".join(output.read(200).decode(errors="replace").split())
        return f"it exited with {process.returncode}" + (printed and f": {printed}")
