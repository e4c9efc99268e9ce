"""The targets that are notified of problems or of the events of buckets, and the rules for those events."""

import re
from collections.abc import Sequence
from urllib.parse import urlsplit

from dfs.client.context import Context
from dfs.client.errors import BadRequest, FileExists, Unavailable
from dfs.client.event_rules import TARGET_NAME, check_all
from dfs.client.folders import under
from dfs.protocol import messages as m
from dfs.protocol.limits import MAX_MESSAGE_TEXT
from dfs.protocol.messages.notify import MAX_TARGET_LENGTH
from dfs.runtime.concurrency import pause

TEST_TIMEOUT = 45.0  # seconds: enough for a new sender to take over, and for a target to time out
NO_SENDER = "no gateway runs, and notifications are sent by a gateway"


def check_target(target: m.NotifyTarget) -> None:
    """Raise BadRequest unless the name, token and URL or command of a notification target are valid."""
    if target.name and not re.fullmatch(TARGET_NAME, target.name):
        raise BadRequest(f"{target.name!r} cannot be the name of a target", "use up to 64 letters, digits, _ and -")
    if target.name and (target.is_command or target.is_heartbeat):
        raise BadRequest("the events of buckets go only to webhooks")

    if target.token and not target.name:
        raise BadRequest("only a target with a name takes a token")
    if len(target.token) > MAX_TARGET_LENGTH or not re.fullmatch(b"[ -~]*", target.token):
        raise BadRequest(f"a token has up to {MAX_TARGET_LENGTH} printable ASCII characters")

    text = target.text
    if not text.strip() or "\0" in text or len(text.encode(errors="replace")) > MAX_TARGET_LENGTH:
        raise BadRequest(f"a target is a text of 1 to {MAX_TARGET_LENGTH} bytes")
    if target.is_command and target.is_heartbeat:
        raise BadRequest("a heartbeat is a URL, and cannot be a command")
    if not target.is_command:
        _check_url(target)


def _check_url(target: m.NotifyTarget) -> None:
    """Raise BadRequest unless the target's text is an HTTP or HTTPS URL."""
    text = target.text
    try:
        url = urlsplit(text)
        is_url = url.scheme in ("http", "https") and bool(url.hostname) and url.port != 0
    except ValueError:
        is_url = False
    if not (is_url and text.isascii() and text.isprintable() and " " not in text):
        kind = "heartbeat" if target.is_heartbeat else "webhook"
        example = "https://hc-ping.com/my-uuid" if target.is_heartbeat else "https://ntfy.sh/my-topic"
        raise BadRequest(f"{text!r} is not the URL of a {kind}", f"write it as in {example}")


class Notify:
    """Manage the targets of notifications, as an admin, and the rules of buckets.  Every call may raise DFSError."""

    def __init__(self, context: Context) -> None:
        self._context = context

    async def add(
        self,
        target: str,
        *,
        command: bool = False,
        heartbeat: bool = False,
        name: str = "",
        token: str = "",
        replace: bool = False,
    ) -> None:
        """Notify a webhook's URL from now on, or run a shell command on the gateway's machine.

        :param heartbeat: send no notices to the URL, but call it every minute while there is no problem.
        :param name: send no notices to the URL, but the events of the buckets whose rules have this name.
        :param token: is sent with those events, as a bearer token.
        :param replace: give the target of this name the new URL and token.  Its rules and waiting events stay.
        :raises FileExists: a different target has this name.
        """
        added = m.NotifyTarget(target, command, heartbeat, name, token.encode(errors="surrogatepass"))
        check_target(added)
        if name and not replace:
            present = (each.target for each in (await self.list()).deliveries)
            if any(each.name == name and each != added for each in present):
                raise FileExists(f"there is a target {name} already", "choose another name")
        await self._context.mutate(lambda operation: m.ChangeNotifyTarget(operation, added, False), m.Done)

    async def remove(self, target: m.NotifyTarget) -> None:
        """Stop notifying one of the targets that :meth:`list` gives.  It is refused while a rule names that one."""
        await self._context.mutate(lambda operation: m.ChangeNotifyTarget(operation, target, True), m.Done)

    async def list(self) -> m.Notifications:
        """The targets with their last failures, and the gateway that sends."""
        return await self._context.ask(m.GetNotifications(test=False), m.Notifications)

    async def test(self) -> m.Notifications:
        """Have the gateway send a test notification to every target, and return the outcomes."""
        return await self._send("")

    async def send(self, message: str) -> tuple[m.Delivery, ...]:
        """Have the gateway send a message of your own, such as a warning of smartd, to the targets that are told of
        problems.  Returns their outcomes.  The gateway tries a failed target again by itself.

        A message is cut to 2 KiB.  If the leader changes meanwhile, it may arrive twice.
        """
        if not message.strip():
            raise BadRequest("the message is empty")
        if not any(each.target.gets_notices for each in (await self.list()).deliveries):
            return ()
        text = message.encode(errors="replace")[:MAX_MESSAGE_TEXT].decode(errors="ignore")
        return tuple(each for each in (await self._send(text)).deliveries if each.target.gets_notices)

    async def _send(self, message: str) -> m.Notifications:
        """Ask for a test with this message, and wait until the gateway has finished it."""
        reactor = self._context.runtime.reactor
        end = reactor.seconds() + TEST_TIMEOUT
        number = 0  # of our test, once the leader has begun it
        while True:
            found = await self._context.ask(m.GetNotifications(not number, message), m.Notifications)
            is_ours = found.message == message
            if not found.deliveries or (number and found.tested == number):
                return found
            if reactor.seconds() > end:
                what = "send the message" if message else "finish the test"
                raise Unavailable(f"{found.sender} did not {what}" if found.sender else NO_SENDER)
            number = found.test if is_ours else 0  # a new leader has none, and another message may have come first
            await pause(reactor, 0.2)

    # ---- bucket notifications

    async def rules(self, folder: str) -> tuple[m.EventRule, ...]:
        """The rules by which the events of a top folder go to targets."""
        return (await self.subscriptions(folder)).in_force

    async def set_rules(self, folder: str, rules: Sequence[m.EventRule]) -> None:
        """Replace the notification rules of a top folder.  Needs the right ``manage``.  A new rule begins with the next
        change.
        """
        checked = check_all(rules)
        await self._context.mutate(lambda operation: m.SetEventRules(operation, under(folder), checked), m.Done)

    async def skip(self, target: str, event: m.EventId) -> None:
        """Skip the event that :meth:`list` shows as ``stuck`` for the named target.  The target never gets it, and the
        later events of its bucket go on.
        """
        await self._context.ask(m.SkipEvent(target, event), m.Done)

    async def subscriptions(self, folder: str) -> m.Subscriptions:
        """For gateways: the rules of a top folder, and how far each target has got."""
        return await self._context.ask(m.GetSubscriptions(under(folder)), m.Subscriptions)

    async def backlog(self, target: str) -> tuple[str, ...]:
        """For gateways: the top folders with changes that this target has not got."""
        return (await self._context.ask(m.GetBacklog(target), m.Backlog)).folders

    async def keep_position(self, folder: str, target: str, stamp: int, offset: int) -> None:
        """For gateways: record that a target has got the events up to a stamp of the feed."""
        await self._context.ask(m.KeepPosition(folder, target, stamp, offset), m.Done)

    async def keep_feed(self, folder: str) -> None:
        """For gateways: record the changes of a top folder for ten minutes, even if its feed is off."""
        await self._context.ask(m.KeepFeed(folder), m.Done)
