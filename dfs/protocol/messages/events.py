"""Bucket notifications: which changes of a top folder go to which target, and how far each target has got.

The folder's feed is the queue, and a position is a stamp of that feed.  doc/adr/bucket-notifications.md has the design.
"""

from typing import Annotated

from dfs.codec.fields import U64, AtMost, Since, Text
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_8
from dfs.protocol.messages.files import Operation
from dfs.protocol.messages.notify import MAX_EVENT_TARGETS, EventId, TargetName
from dfs.protocol.values import Name

MAX_EVENT_RULES = 100  # of one top folder
MAX_RULE_EVENTS = 32  # names of events in one rule
MAX_SUBSCRIBED = 1000  # top folders that have rules
MAX_SUBSCRIBED_NAME = 255  # bytes of such a folder's name
LISTEN_MS = 600_000  # for which KeepFeed keeps a feed on
LOSS_SHOWN_MS = 86_400_000  # for which status tells of events that a target has not got


@record
class EventRule:
    """Post the ``events`` of the keys that have this prefix and suffix to the target of this name.

    :ivar events: their names in S3, such as ``s3:ObjectCreated:*``.
    :ivar prefix: of the key, so without the bucket's name.
    :ivar name: the rule's Id in S3.
    :ivar region: that of the ARN by which the target was named.  It is only given back.
    """

    target: TargetName
    events: Annotated[tuple[Annotated[str, Text(64)], ...], AtMost(MAX_RULE_EVENTS)]
    prefix: Annotated[str, Text(1024)] = ""
    suffix: Annotated[str, Text(1024)] = ""
    name: Annotated[str, Text(255)] = ""
    region: Annotated[str, Text(64)] = ""


@record
class DatedRule:
    """A notification rule with the span of the feed that it applies to.  A rule holds for the changes after the stamp
    ``since``.  ``until`` is 0, or the stamp at which its folder was removed: it then stays until its target has got the
    changes up to there.
    """

    rule: EventRule
    since: U64
    until: U64 = 0

    def covers(self, stamp: int) -> bool:
        return self.since < stamp <= (self.until or stamp)


@record
class Skipped:
    """The record of the events that were skipped, and not delivered, for one target.

    :ivar last: no event up to this one is posted again.
    :ivar at_ms: the cluster time at which that was passed over.
    :ivar count: how many, since the last pause of LOSS_SHOWN_MS.
    """

    last: EventId
    at_ms: U64
    count: U64

    def is_recent(self, now_ms: int) -> bool:
        return now_ms < self.at_ms + LOSS_SHOWN_MS


@record
class FeedPosition:
    """A notification target's position in a bucket's feed: it has got the events up to ``stamp``.

    :ivar missed_ms: the cluster time at which the feed last dropped changes that the target had not got, or 0.
    """

    target: TargetName
    stamp: U64
    missed_ms: U64 = 0
    skipped: Annotated[Skipped | None, Since(LEVEL_8)] = None


@record
class Subscriptions:
    """The notification rules of a top folder, and a position in its feed for each target that they name."""

    rules: Annotated[tuple[DatedRule, ...], AtMost(MAX_EVENT_RULES)] = ()
    positions: Annotated[tuple[FeedPosition, ...], AtMost(MAX_EVENT_TARGETS)] = ()

    @property
    def in_force(self) -> tuple[EventRule, ...]:
        return tuple(each.rule for each in self.rules if not each.until)


@record
class SetEventRules:
    """Replace the rules of a top folder, and turn its feed on.  A new rule begins with the next change."""

    operation: Operation
    folder: Name
    rules: Annotated[tuple[EventRule, ...], AtMost(MAX_EVENT_RULES)]


@record
class GetSubscriptions:
    folder: Name


@record
class GetBacklog:
    target: TargetName


@record
class Backlog:
    """The top folders whose feeds have changes that a notification target has not got yet."""

    folders: Annotated[tuple[Annotated[str, Text(MAX_SUBSCRIBED_NAME)], ...], AtMost(MAX_SUBSCRIBED)]


@record
class KeepPosition:
    """Record that a notification target has got a folder's events up to ``stamp``.  A position never goes back, so this
    may be repeated.

    :ivar offset: that of the ChangePage.  If a recovery has changed it since, the stamp is of a lost history.
    """

    folder: Name
    target: TargetName
    stamp: U64
    offset: U64


@record
class SkipEvent:
    """Skip the event at which a notification target is stuck.  Nothing happens if it is past that, so this may be
    repeated.
    """

    target: TargetName
    event: EventId


@record
class KeepFeed:
    """Record the changes of a top folder for the next LISTEN_MS, even if its feed is off."""

    folder: Name
