"""The rules of bucket notifications: which changes a rule matches, and its XML in S3, for the gateway and the
import."""

import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import Any
lazy from xml.etree.ElementTree import Element

from dfs.client.errors import BadRequest
from dfs.client.watch import FileEvent
from dfs.protocol.messages.events import MAX_EVENT_RULES, MAX_RULE_EVENTS, EventRule
from dfs.protocol.messages.history import Cause, ChangeKind
from dfs.protocol.patterns import Pattern, escaped

PUT, COPY, MULTIPART = (f"s3:ObjectCreated:{how}" for how in ("Put", "Copy", "CompleteMultipartUpload"))
TAGGED = "s3:ObjectCreated:PutTagging"
UNTAGGED = "s3:ObjectCreated:DeleteTagging"
DELETE = "s3:ObjectRemoved:Delete"
MARKER = "s3:ObjectRemoved:DeleteMarkerCreated"

_NAMES = {
    (ChangeKind.PUT, Cause.PLAIN): PUT,
    (ChangeKind.PUT, Cause.COPY): COPY,
    (ChangeKind.PUT, Cause.MULTIPART): MULTIPART,
    (ChangeKind.PUT, Cause.TAGS): TAGGED,
    (ChangeKind.PUT, Cause.NO_TAGS): UNTAGGED,
    (ChangeKind.DELETED, Cause.PLAIN): DELETE,
    (ChangeKind.DELETED, Cause.MARKER): MARKER,
}
"""No other change is an event.  An erased older version is none, since a receiver would take the object for deleted."""

_MEANINGS = {
    **{name: (name,) for name in _NAMES.values()},
    "s3:ObjectCreated:*": (PUT, COPY, MULTIPART),  # not tags, or a receiver that tags would be called for ever
    "s3:ObjectCreated:Post": (PUT,),  # the feed does not tell a form from other uploads
    "s3:ObjectRemoved:*": (DELETE, MARKER),
    "s3:ObjectTagging:*": (TAGGED, UNTAGGED),
    "s3:ObjectTagging:Put": (TAGGED,),
    "s3:ObjectTagging:Delete": (UNTAGGED,),
}
_NEVER_SENT = re.compile(
    r"s3:(ObjectCreated:Put(Retention|LegalHold)|ObjectRemoved:(NoOP|DeleteAllVersions)|"
    r"(ObjectAccessed|ObjectAcl|ObjectRestore|ObjectTransition|Replication|Lifecycle\w*|Scanner|Bucket\w+)(:[\w*]+)?)",
    re.ASCII,
)
"""Accepted beside other events, because `mc event add` and `mc watch` ask for reads by default."""

SHORT_NAMES = {"put": "s3:ObjectCreated:*", "delete": "s3:ObjectRemoved:*", "tag": "s3:ObjectTagging:*"}
"""What the command and the console take in place of S3's names."""

TARGET_NAME = r"[A-Za-z0-9_-]{1,64}"
_ARN = re.compile(rf"arn:[a-z-]+:sqs:([\w-]{{0,64}}):({TARGET_NAME}):webhook", re.ASCII)


def name_of(event: FileEvent) -> str:
    """The S3 event name of a change, or "" if the change is no event.  The marker of a bucket is no object, so it has
    none.
    """
    return _NAMES.get((event.kind, event.cause), "") if event.name.partition("/")[2] else ""


@lru_cache(256)
def sent_for(events: tuple[str, ...]) -> frozenset[str]:
    """Expand a rule's event names, such as ``s3:ObjectCreated:*``, to the names of the events that are sent for it."""
    return frozenset(name for each in events for name in _MEANINGS.get(each, ()))


def asks_for(rule: EventRule, event: FileEvent) -> bool:
    """Whether a rule matches an event, by the event's name and the object's key.  As at MinIO, a ``*`` in the prefix or
    the suffix stands for any text.
    """
    key = event.name.partition("/")[2]
    return name_of(event) in sent_for(rule.events) and _pattern(rule.prefix, rule.suffix).matches(key)


@lru_cache(1024)
def _pattern(prefix: str, suffix: str) -> Pattern:
    return Pattern("*".join(map(escaped, f"{prefix}*{suffix}".split("*"))))


def check(rule: EventRule) -> EventRule:
    """Validate the events and the lengths of a rule, and return it unchanged.  Raises BadRequest."""
    for name in rule.events:
        if name not in _MEANINGS and not (len(name) <= 64 and _NEVER_SENT.fullmatch(name)):
            raise BadRequest(f"{name[:64]!r} is not an event", f"use {', '.join(SHORT_NAMES.values())}")
    if not sent_for(rule.events):
        raise BadRequest("dfs sends none of these events", "it tells of new objects, deletes and tags, not of reads")
    if len(rule.events) > MAX_RULE_EVENTS:
        raise BadRequest(f"a rule has at most {MAX_RULE_EVENTS} events")
    texts = (rule.prefix, 1024), (rule.suffix, 1024), (rule.name, 255), (rule.target, 64)
    if any(len(text.encode(errors="replace")) > limit for text, limit in texts):
        raise BadRequest("a prefix and a suffix have at most 1,024 bytes, an Id 255, and the name of a target 64")
    return rule


def check_all(rules: Sequence[EventRule]) -> tuple[EventRule, ...]:
    """Validate the rules of one bucket, and return them without duplicates.  Raises BadRequest."""
    if len(rules) > MAX_EVENT_RULES:
        raise BadRequest(f"a bucket has at most {MAX_EVENT_RULES} rules of notifications")
    return tuple(dict.fromkeys(map(check, rules)))


def events_from_words(words: Iterable[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(SHORT_NAMES.get(word, word) for word in words))


def words_of(rule: EventRule) -> list[str]:
    """The rule's events by their short names, such as ``put``, where they have one.  See :func:`events_from_words`."""
    words = {name: word for word, name in SHORT_NAMES.items()}
    return [words.get(name, name) for name in rule.events]


def arn_of(target: str, region: str = "") -> str:
    return f"arn:minio:sqs:{region}:{target}:webhook"


def rule_from_xml(element: Element) -> EventRule:
    """Parse a child of S3's NotificationConfiguration element into a rule.  Raises BadRequest."""
    arn = _ARN.fullmatch(element.findtext("Queue", "").strip())
    if element.tag != "QueueConfiguration" or arn is None:
        raise BadRequest("events go only to webhooks", f"name one in a QueueConfiguration, as {arn_of('NAME')}")
    found = element.iterfind("Filter/S3Key/FilterRule")
    pairs = [(each.findtext("Name", "").lower(), each.findtext("Value", "")) for each in found]
    if len(only := dict(pairs)) < len(pairs) or not set(only) <= {"prefix", "suffix"}:
        raise BadRequest("a filter has at most one prefix and one suffix")
    events = tuple((each.text or "").strip() for each in element.iterfind("Event"))
    return check(EventRule(arn[2], events, **only, name=element.findtext("Id", ""), region=arn[1]))


def elements_of(rule: EventRule) -> dict[str, Any]:
    """A rule as the children of S3's QueueConfiguration element, by tag."""
    filters = ("prefix", rule.prefix), ("suffix", rule.suffix)
    only = [{"Name": name, "Value": value} for name, value in filters if value]
    return {
        "Id": rule.name,
        "Filter": {"S3Key": {"FilterRule": only}} if only else None,
        "Event": list(rule.events),
        "Queue": arn_of(rule.target, rule.region),
    }
