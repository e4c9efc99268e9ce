"""The targets that are notified when a problem begins or ends."""

from __future__ import annotations

from urllib.parse import urlsplit

from dfs.client.concurrency import pause
from dfs.client.context import Context
from dfs.client.errors import BadRequest, Unavailable
from dfs.protocol import messages as m
from dfs.protocol.messages.notify import MAX_TARGET_LENGTH

TEST_WAIT = 45.0  # seconds: enough for a new sender to take over, and for a target to time out
NO_SENDER = "no gateway runs, and notifications are sent by a gateway"


def label(target: m.NotifyTarget) -> str:
    """A target's name for logs and alarms.  The rest of a URL or a command may be a secret."""
    if target.is_command:
        return "the command"
    return f"the {target.kind} at {urlsplit(target.text).netloc.rpartition('@')[2]}"


def _check(target: m.NotifyTarget) -> None:
    text = target.text
    if not text.strip() or "\0" in text or len(text.encode(errors="replace")) > MAX_TARGET_LENGTH:
        raise BadRequest(f"a target is a text of 1 to {MAX_TARGET_LENGTH} bytes")
    if target.is_command and target.is_heartbeat:
        raise BadRequest("a heartbeat is a URL, and cannot be a command")
    if target.is_command:
        return
    try:
        url = urlsplit(text)
        is_url = url.scheme in ("http", "https") and bool(url.hostname) and url.port != 0
    except ValueError:
        is_url = False
    if not (is_url and text.isascii() and text.isprintable() and " " not in text):
        example = "https://hc-ping.com/my-uuid" if target.is_heartbeat else "https://ntfy.sh/my-topic"
        raise BadRequest(f"{text!r} is not the URL of a {target.kind}", f"write it as in {example}")


class Notify:
    """Manage the targets of notifications, as an admin.  Every call may raise DFSError."""

    def __init__(self, context: Context) -> None:
        self._context = context

    async def add(self, target: str, *, command: bool = False, heartbeat: bool = False) -> None:
        """Notify a webhook's URL from now on, or run a shell command on the gateway's machine.

        :param heartbeat: send no notices to the URL, but call it every minute while there is no problem.
        """
        added = m.NotifyTarget(target, command, heartbeat)
        _check(added)
        await self._context.mutate(lambda operation: m.ChangeNotifyTarget(operation, added, False), m.Done)

    async def remove(self, target: m.NotifyTarget) -> None:
        """Stop notifying one of the targets that :meth:`list` gives."""
        await self._context.mutate(lambda operation: m.ChangeNotifyTarget(operation, target, True), m.Done)

    async def list(self) -> m.Notifications:
        """The targets with their last failures, and the gateway that sends."""
        return await self._context.ask(m.GetNotifications(test=False), m.Notifications)

    async def test(self) -> m.Notifications:
        """Have the gateway send a test to every target, and return what became of it."""
        reactor = self._context.runtime.reactor
        end = reactor.seconds() + TEST_WAIT
        found = await self._context.ask(m.GetNotifications(test=True), m.Notifications)
        while found.deliveries and (found.tested != found.test or not found.test):
            if reactor.seconds() > end:
                raise Unavailable(f"{found.sender} did not finish the test" if found.sender else NO_SENDER)
            await pause(reactor, 0.2)
            found = await self._context.ask(m.GetNotifications(test=not found.test), m.Notifications)  # a new leader
        return found
