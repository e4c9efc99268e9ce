"""The console's calls on the targets of notifications, for problems and for the events of buckets, as with `dfs
notify`.

The cluster refuses whoever is no admin.  The console adds no command, because that would turn a browser session into
a shell on the gateway's machine.
"""

from __future__ import annotations

from dfs.gateway.console.call import Call, Document, argument
from dfs.protocol.messages import Notifications, NotifyTarget


def _document(found: Notifications) -> Document:
    targets = [
        {
            "target": each.target.text,
            "is_command": each.target.is_command,
            "is_heartbeat": each.target.is_heartbeat,
            "name": each.target.name,
            "failure": each.failure,
        }
        for each in found.deliveries
    ]
    return {"targets": targets, "sender": found.sender}


def _is_heartbeat(call: Call) -> bool:
    """Whether the request is about a heartbeat target.  The field may be left out."""
    is_given = isinstance(call.arguments, dict) and "is_heartbeat" in call.arguments
    return is_given and argument(call.arguments, "is_heartbeat", bool)


async def targets(call: Call) -> Document:
    return _document(await call.fs.notify.list())


async def add(call: Call) -> None:
    name = call.optional("name").strip()
    token = call.optional("token").strip()
    await call.fs.notify.add(call.text("url").strip(), heartbeat=_is_heartbeat(call), name=name, token=token)


async def remove(call: Call) -> None:
    is_command = argument(call.arguments, "is_command", bool)
    name = call.optional("name")
    await call.fs.notify.remove(NotifyTarget(call.text("target"), is_command, _is_heartbeat(call), name))


async def send_test(call: Call) -> Document:
    return _document(await call.fs.notify.test())
