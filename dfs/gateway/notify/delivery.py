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
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any
from urllib.parse import unquote, urlsplit

from dfs.gateway.notify.notices import Notice
from dfs.protocol.messages import NotifyTarget

TIMEOUT = 10.0
TITLES = {"began": "dfs needs attention", "ended": "dfs: a problem has ended", "test": "dfs: test"}
NTFY_HEADERS = {"X-Template": "yes", "X-Title": "{{.title}}", "X-Message": "{{.message}}"}
"""They make ntfy show two fields of the JSON body instead of all of it.  Other receivers ignore them."""


def document(notice: Notice, cluster: str, gateway: str, now: float) -> dict[str, str]:
    """The body of a webhook.  ``text`` is for Slack and Mattermost, which read markup in it."""
    title = TITLES[notice.event]
    return {
        "event": notice.event,
        "title": title,
        "message": notice.message,
        "text": html.escape(f"{title}: {notice.message}", quote=False),
        "cluster": cluster,
        "gateway": gateway,
        "time": datetime.fromtimestamp(now, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
    }


def deliver(target: NotifyTarget, body: dict[str, str]) -> str:
    """Returns why it failed, or "" if the target took it."""
    return _failure(_run if target.is_command else _post, target.text, body)


def post(address: str, body: dict[str, Any]) -> str:
    """The same for any JSON document and a webhook."""
    return _failure(_post, address, body)


def _failure(send: Callable[[str, dict[str, Any]], str], target: str, body: dict[str, Any]) -> str:
    try:
        return send(target, body)
    except (TimeoutError, subprocess.TimeoutExpired):
        return f"it did not answer within {TIMEOUT:g} s"
    except (OSError, HTTPException, ValueError) as error:
        return getattr(error, "strerror", None) or f"{type(error).__name__}: {error}"


def _post(address: str, body: dict[str, Any]) -> str:
    url = urlsplit(address)
    headers = {"Content-Type": "application/json", **NTFY_HEADERS}
    if url.username is not None:
        credentials = f"{unquote(url.username)}:{unquote(url.password or '')}"
        headers["Authorization"] = f"Basic {base64.b64encode(credentials.encode()).decode()}"
    kind = HTTPSConnection if url.scheme == "https" else HTTPConnection
    connection = kind(url.netloc.rpartition("@")[2], timeout=TIMEOUT)
    try:
        connection.request("POST", (url.path or "/") + (url.query and f"?{url.query}"), json.dumps(body), headers)
        response = connection.getresponse()
    finally:
        connection.close()
    return "" if 200 <= response.status < 300 else f"it answered {response.status} {response.reason}"


def _run(command: str, body: dict[str, str]) -> str:
    """The notice is passed as data, never as part of the command.  The gateway's DFS_ settings stay hidden."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("DFS_")}
    environment |= {f"DFS_NOTICE_{name.upper()}": body[name].replace("\0", "") for name in body if name != "text"}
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
