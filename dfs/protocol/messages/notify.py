"""Messages about the targets of notifications, such as webhooks.  The tables keep the targets, and one gateway sends to
them.
"""

from typing import Annotated
lazy from urllib.parse import urlsplit

from dfs.codec.fields import U32, U64, AtMost, Blob, Since, Text
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_6, LEVEL_7, LEVEL_8, LEVEL_10, MESSAGE_LEVEL
from dfs.protocol.limits import MessageText
from dfs.protocol.messages.files import Operation
from dfs.protocol.values import NodeName

MAX_TARGETS = 8  # that are told of problems
MAX_EVENT_TARGETS = 16
ALL_TARGETS = MAX_TARGETS + MAX_EVENT_TARGETS
MAX_TARGET_LENGTH = 2048
MAX_OWED = 128
MAX_EVENT_NAME = 512  # bytes of a file's name in an EventId

TargetName = Annotated[str, Text(64)]


@record
class NotifyTarget:
    """A target of notifications: the URL of a webhook, or a shell command.

    :ivar is_heartbeat: the URL gets no notices.  It is called regularly while there is no problem.
    :ivar name: a URL with a name gets no notices either, but the events of the buckets whose rules name it.
    :ivar token: is sent with those events as a bearer token.
    :ivar sealed: only in the log and the tables, where it holds ``text`` and ``token`` encrypted.
    """

    text: Annotated[str, Text(MAX_TARGET_LENGTH)]
    is_command: bool = False
    is_heartbeat: Annotated[bool, Since(LEVEL_6)] = False
    name: Annotated[TargetName, Since(LEVEL_7)] = ""
    token: Annotated[bytes, Blob(MAX_TARGET_LENGTH), Since(LEVEL_7)] = b""
    sealed: Annotated[bytes, Blob(3 * MAX_TARGET_LENGTH), Since(LEVEL_10)] = b""

    @property
    def gets_notices(self) -> bool:
        """Whether it is told of problems."""
        return not (self.name or self.is_heartbeat)

    @property
    def kind(self) -> str:
        if self.name:
            return "events"
        if self.is_command:
            return "command"
        return "heartbeat" if self.is_heartbeat else "webhook"

    @property
    def host(self) -> str:
        """The host and port of its URL, or "" for a command."""
        return "" if self.is_command else urlsplit(self.text).netloc.rpartition("@")[2]

    @property
    def label(self) -> str:
        """Its name for logs and alarms.  The rest of a URL or a command may be a secret."""
        if self.is_command:
            return "the command"
        return f"the target {self.name}" if self.name else f"the {self.kind} at {self.host}"


@record
class EventId:
    """Identifies one event of a bucket's notifications.

    :ivar stamp: that of its change, with the offset of the feed.
    :ivar place: its index among the changes of that stamp.
    :ivar name: of its file, cut to MAX_EVENT_NAME.
    """

    stamp: U64
    place: U32
    name: Annotated[str, Text(MAX_EVENT_NAME)]

    @property
    def order(self) -> tuple[int, int]:
        return self.stamp, self.place


@record
class Delivery:
    """A target, and why the last attempt to notify it failed; "" if it did not.

    :ivar stuck: the event of that attempt.  The later events of its bucket wait for it.
    :ivar skipped: the last event that was passed over, for a day.
    """

    target: NotifyTarget
    failure: Annotated[str, Text(512)] = ""
    stuck: Annotated[EventId | None, Since(LEVEL_8)] = None
    skipped: Annotated[EventId | None, Since(LEVEL_8)] = None


@record
class AllClear:
    """The notice to send when a problem that was reported has ended."""

    kind: NodeName
    subject: MessageText
    message: MessageText


@record
class ChangeNotifyTarget:
    """Add a target, or remove it.  One with a name stands for the target that has this name."""

    operation: Operation
    target: NotifyTarget
    remove: bool


@record
class GetNotifications:
    """List the targets of notifications.  With ``test``, the sender is also asked to send a test to every target.

    With a ``message`` it sends that in place of the test, to the targets of problems.  Nothing begins while a test
    with another message is unfinished; the answer's ``message`` shows that.
    """

    test: bool
    message: Annotated[MessageText, Since(MESSAGE_LEVEL)] = ""


@record
class PollNotifications:
    """A gateway asks whether it is the sender, and reports what became of its notifications.

    :ivar tested: the number of the last test that it has finished.
    :ivar deliveries: empty unless it has been the sender so far.
    :ivar owed: what it would owe as the sender.
    """

    gateway: NodeName
    tested: U64
    deliveries: Annotated[tuple[Delivery, ...], AtMost(ALL_TARGETS)]
    owed: Annotated[tuple[AllClear, ...], AtMost(MAX_OWED), Since(LEVEL_6)] = ()


@record
class PollWithoutLeader:
    """A PollNotifications from a gateway that reaches no leader.  Any member answers, from what it has applied."""

    poll: PollNotifications


@record
class Notifications:
    """The state of notifications: the targets, their failures, and the gateway that sends to them.

    :ivar sender: the gateway that sends; None if no gateway runs.
    :ivar test: the number of the last test that was asked for.  It is finished when ``tested`` is the same.
    :ivar owed: what the sender owed at its last poll, for the gateway that may take over.
    :ivar message: what the last test sends in place of the usual words.
    """

    deliveries: Annotated[tuple[Delivery, ...], AtMost(ALL_TARGETS)]
    sender: NodeName | None
    test: U64
    tested: U64
    owed: Annotated[tuple[AllClear, ...], AtMost(MAX_OWED), Since(LEVEL_6)] = ()
    message: Annotated[MessageText, Since(MESSAGE_LEVEL)] = ""
