"""The console's calls on the targets of notifications, for problems and for the events of buckets, as with `dfs
notify`.

The cluster refuses whoever is no admin.  The console adds no command, because that would turn a browser session into
a shell on the gateway's machine.
"""

import re

from dfs.client.errors import FileExists, PreconditionFailed
from dfs.gateway.console.call import Call, Document, argument
from dfs.protocol.messages import Notifications, NotifyTarget

SHOWN_END = 3  # characters


def _shown(target: NotifyTarget) -> str:
    """A target without what may be a password: the arguments of a command, or the login, the path and the query of
    a URL.  Even a short path can be one, such as a topic of ntfy.  The end of a long path is shown, to tell the
    webhooks of one service apart.
    """
    if target.is_command:
        program = re.match(r"\s*([\w./-]+)(?:\s|$)", target.text)
        return target.text if program and not target.text[program.end() :] else f"{program[1] if program else ''} ..."
    without_login = re.sub(r"(?<=://)[^/?#]*@", "***@", target.text, count=1)
    path = re.search(r"://[^/?#]*/([^?#]*)", without_login)
    end = path[1][-SHOWN_END:] if path and len(path[1]) >= 4 * SHOWN_END else ""
    return re.sub(r"(://[^/?#]*[/?#]).+", lambda found: f"{found[1]}***{end}", without_login, count=1)


def _document(found: Notifications) -> Document:
    targets = [
        {
            "number": number,
            "target": _shown(each.target),
            "is_command": each.target.is_command,
            "is_heartbeat": each.target.is_heartbeat,
            "name": each.target.name,
            "failure": each.failure,
        }
        for number, each in enumerate(found.deliveries, 1)
    ]
    return {"targets": targets, "sender": found.sender}


def _is_heartbeat(call: Call) -> bool:
    """Whether the request is about a heartbeat target.  The field may be left out."""
    is_given = isinstance(call.arguments, dict) and "is_heartbeat" in call.arguments
    return is_given and argument(call.arguments, "is_heartbeat", bool)


async def targets(call: Call) -> Document:
    return _document(await call.fs.notify.list())


async def add(call: Call) -> Document | None:
    """Add a target.  It asks before it replaces a target of events that has this name."""
    url = call.text("url").strip()
    name = call.optional("name").strip()
    token = call.optional("token").strip()
    try:
        await call.fs.notify.add(url, heartbeat=_is_heartbeat(call), name=name, token=token, replace=call.is_confirmed)
    except FileExists:
        return {"ask": f"There is a target {name} already. Its events will go to the new URL, with the new token."}
    return None


async def remove(call: Call) -> None:
    """Remove the target of this number, if it is still the one that the page shows."""
    listed = {number: each.target for number, each in enumerate((await call.fs.notify.list()).deliveries, 1)}
    target = listed.get(argument(call.arguments, "number", int))
    if target is None or (_shown(target), target.name) != (call.text("target"), call.optional("name")):
        raise PreconditionFailed("somebody else has changed the targets", "load the page again")
    await call.fs.notify.remove(target)


async def send_test(call: Call) -> Document:
    return _document(await call.fs.notify.test())
