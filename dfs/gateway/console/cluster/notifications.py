"""Who is told of problems, as with `dfs notify`.  The cluster refuses whoever is no admin.

The console adds only webhooks.  A command would turn a browser session into a shell on the gateway's machine.
"""

from __future__ import annotations

from dfs.gateway.console.call import Call, Document, argument
from dfs.protocol.messages import Notifications, NotifyTarget


def _document(found: Notifications) -> Document:
    targets = [
        {"target": each.target.text, "is_command": each.target.is_command, "failure": each.failure}
        for each in found.deliveries
    ]
    return {"targets": targets, "sender": found.sender}


async def targets(call: Call) -> Document:
    return _document(await call.fs.notify.list())


async def add(call: Call) -> None:
    await call.fs.notify.add(call.text("url").strip())


async def remove(call: Call) -> None:
    await call.fs.notify.remove(NotifyTarget(call.text("target"), argument(call.arguments, "is_command", bool)))


async def send_test(call: Call) -> Document:
    return _document(await call.fs.notify.test())
