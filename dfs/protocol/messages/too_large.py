"""Says in the user's words which limit a request exceeds.  Pure.

The limits are those in the annotations of the messages, so every front end gets the same refusal.
"""

from collections.abc import Iterator
from typing import Any

from dfs.codec.fields import Blob, Items, Layout, Maybe, Text
from dfs.protocol.errors import BadRequest

_FEWER = "give fewer"
_JOIN = "join some under a common prefix"

LISTS = {
    "User.rules": ("a user may have {} rules", f"{_JOIN}, or attach a policy"),
    "UserTerms.policies": ("a user may have {} policies", "join some, or attach them to a group"),
    "NamedPolicy.allowed": ("a policy may allow {} prefixes", f"{_JOIN}, or use two policies"),
    "NamedPolicy.denied": ("a policy may deny {} prefixes", f"{_JOIN}, or use two policies"),
    "NamedPolicy.statements": ("a policy may have {} statements", "use two policies"),
    "Statement.patterns": ("a statement may name {} resources", "use two statements"),
    "Statement.conditions": ("a statement may have {} conditions", _FEWER),
    "Condition.values": ("a condition may have {} values", _FEWER),
    "ChangeGroup.add": ("a group may have {} users", _FEWER),
    "ChangeGroup.drop": ("a group may have {} users", _FEWER),
    "ChangeGroup.attach": ("a group may have {} policies", "join some"),
    "ChangeGroup.detach": ("a group may have {} policies", _FEWER),
    "Provider.rules": ("a provider may have {} rules", _FEWER),
    "Expiry.rules": ("a bucket may have {} lifecycle rules", _JOIN),
    "ExpiryFilter.tags": ("a lifecycle rule may name {} tags", _FEWER),
    "SetEventRules.rules": ("a bucket may have {} notification rules", _JOIN),
    "EventRule.events": ("a notification rule may name {} events", "use a pattern such as s3:ObjectCreated:*"),
    "HistorySettings.schedules": ("a bucket may have {} schedules of snapshots", _FEWER),
    "ConfigureMirror.leave_out": ("a mirror may leave out {} buckets", _FEWER),
    "ConfigureMirror.include": ("a mirror may leave out {} buckets", _FEWER),
    "Properties.own": ("a file may have {} properties", "remove some"),
}
"""The lists that users fill, by class and field: the limit as a sentence, and what to do."""


def refusals(value: Any, kind: Any, field: str = "") -> Iterator[BadRequest]:
    """A refusal for each part of ``value`` that is above its limit.

    :param kind: how the value is written (:mod:`dfs.codec.fields`).
    :param field: where the value stands, as CLASS.FIELD.
    """
    noun = field.rpartition(".")[2].replace("_", " ")
    match kind:
        case Layout(cls=cls, fields=fields):
            for each in fields:
                yield from refusals(getattr(value, each.name), each.kind, f"{cls.__name__}.{each.name}")
        case Maybe(kind=inner) if value is not None:
            yield from refusals(value, inner, field)
        case Items(limit=limit) if len(value) > limit and field in LISTS:
            sentence, hint = LISTS[field]
            yield BadRequest(f"{sentence.format(limit)}, not {len(value)}", hint)
        case Items(kind=inner):
            for item in value:
                yield from refusals(item, inner, "name" if isinstance(inner, Text) else field)
        case Text(limit=limit) | Blob(limit=limit):
            length = len(value.encode(errors="replace") if isinstance(value, str) else value)
            if length > limit:
                yield BadRequest(f"the {noun} may have {limit} bytes, not {length}", "shorten it")
