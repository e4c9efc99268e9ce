"""One notice to one target.  Everything here blocks, and runs on a thread."""

from __future__ import annotations

import base64
import html
import json
import os
import signal
import subprocess
import tempfile
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any
from urllib.parse import unquote, urlsplit

from dfs import __version__
from dfs.gateway.notify.notices import Notice
from dfs.protocol.messages import NotifyTarget

TIMEOUT = 10.0
DISCORD_LENGTH = 2000  # characters; Discord refuses more
JSON_HEADERS = {"Content-Type": "application/json"}
TITLES = {"began": "dfs needs attention", "ended": "dfs: a problem has ended", "test": "dfs: test"}
NTFY_HEADERS = {"X-Template": "yes", "X-Title": "{{.title}}", "X-Message": "{{.message}}"}
"""They make ntfy show two fields of the JSON body instead of all of it.  Other receivers ignore them."""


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
    fields.
    """
    if target.is_command:
        return _failure(partial(_run, target.text, fields))
    if target.is_heartbeat:
        return _failure(partial(_request, target.text, None))
    return post(target.text, {**fields, **_for_chats(fields)})


def post(address: str, body: dict[str, Any]) -> str:
    """Post a JSON document.  Returns why that failed, or an empty string."""
    return _failure(partial(_request, address, body))


def user_agent(host: str) -> str:
    """Discord requires a form of its own, and may block a request without it."""
    is_discord = f".{host}".endswith((".discord.com", ".discordapp.com"))
    return f"DiscordBot (dfs, {__version__})" if is_discord else f"dfs/{__version__}"


def _for_chats(fields: dict[str, str]) -> dict[str, Any]:
    """Slack and Mattermost show ``text``, and Discord shows ``content``.  Neither may ping anybody.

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
    except (TimeoutError, subprocess.TimeoutExpired):
        return f"it did not answer within {TIMEOUT:g} s"
    except (OSError, HTTPException, ValueError) as error:
        return getattr(error, "strerror", None) or f"{type(error).__name__}: {error}"


def _request(address: str, body: dict[str, Any] | None) -> str:
    """POST the body, or GET without one."""
    url = urlsplit(address)
    path, headers = (url.path or "/") + (url.query and f"?{url.query}"), {"User-Agent": user_agent(url.hostname or "")}
    if url.username is not None:
        credentials = f"{unquote(url.username)}:{unquote(url.password or '')}"
        headers["Authorization"] = f"Basic {base64.b64encode(credentials.encode()).decode()}"
    kind = HTTPSConnection if url.scheme == "https" else HTTPConnection
    connection = kind(url.netloc.rpartition("@")[2], timeout=TIMEOUT)
    try:
        if body is None:
            connection.request("GET", path, headers=headers)
        else:
            connection.request("POST", path, json.dumps(body), headers | NTFY_HEADERS | JSON_HEADERS)
        response = connection.getresponse()
    finally:
        connection.close()
    return "" if 200 <= response.status < 300 else f"it answered {response.status} {response.reason}"


def _run(command: str, body: dict[str, str]) -> str:
    """The notice is passed as data, never as part of the command.  The gateway's DFS_ settings stay hidden."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("DFS_")}
    environment |= {f"DFS_NOTICE_{name.upper()}": body[name].replace("\0", "") for name in body}
    with (
        tempfile.TemporaryFile() as output,
        subprocess.Popen(
            ["/bin/sh", "-c", command],
            stdin=subprocess.PIPE, stdout=output, stderr=output, env=environment, start_new_session=True,
        ) as process,
    ):  # fmt: skip
        try:
            process.communicate(f"{body['message']}\n".encode(), TIMEOUT)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            raise
        if not process.returncode:
            return ""
        output.seek(0)
        said = " ".join(output.read(200).decode(errors="replace").split())
        return f"it exited with {process.returncode}" + (said and f": {said}")
