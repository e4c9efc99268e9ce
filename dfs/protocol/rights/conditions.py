"""The conditions of statements: their operators, their keys, and whether one holds."""

import math
import operator
from collections.abc import Callable, Mapping
from datetime import datetime
from functools import lru_cache

from dfs.protocol.messages import Condition, Facts
from dfs.protocol.patterns import Pattern
from dfs.runtime.ip import parse_ip, parse_network

PREFIX = "s3:prefix"
DELIMITER = "s3:delimiter"
TAG = "s3:ExistingObjectTag/"
ADDRESS = "aws:SourceIp"
SECURE = "aws:SecureTransport"
TIME = "aws:CurrentTime"
EPOCH_TIME = "aws:EpochTime"
REFERER = "aws:Referer"
USER_AGENT = "aws:UserAgent"
USER = "aws:username"

KEYS = {
    **dict.fromkeys((PREFIX, DELIMITER, REFERER, USER_AGENT, USER), ("String",)),
    TAG: ("String", "Numeric"),
    ADDRESS: ("IpAddress",),
    SECURE: ("Bool", "String"),
    TIME: ("Date",),
    EPOCH_TIME: ("Numeric",),
}
"""Each key with the families of operators that take it.  ``Null`` takes all."""

_ORDERS = {
    "Equals": operator.eq,
    "LessThan": operator.lt,
    "LessThanEquals": operator.le,
    "GreaterThan": operator.gt,
    "GreaterThanEquals": operator.ge,
}
_NEGATED = ("StringNotEquals", "StringNotEqualsIgnoreCase", "StringNotLike", "NotIpAddress")
OPERATORS = (
    *("StringEquals", "StringEqualsIgnoreCase", "StringLike", "IpAddress", "Bool", "Null", *_NEGATED),
    *(family + order for family in ("Date", "Numeric") for order in (*_ORDERS, "NotEquals")),
)

type Values = Mapping[str, str | None]
"""The values of keys.  A key that is missing is absent, and None is a value that is not known.  So is every tag if TAG
is None."""

_address = lru_cache(1024)(parse_ip)


def values_of(facts: Facts | None, user: str, wall_ms: int) -> Values:
    """The values of the condition keys for one request, such as its time and its client's address.  Without ``facts``
    only the time and the user are known.  As at MinIO, a missing header is empty.
    """
    found: dict[str, str | None] = {TIME: str(wall_ms / 1000), EPOCH_TIME: str(wall_ms // 1000), USER: user}
    if facts is None:
        return found | dict.fromkeys((ADDRESS, SECURE, REFERER, USER_AGENT))
    found[ADDRESS] = facts.address or None
    found[SECURE] = None if facts.has_unknown_scheme else str(facts.is_secure).lower()
    return found | {REFERER: facts.referer, USER_AGENT: facts.user_agent}


class Test:
    """A condition of a policy statement, parsed for evaluation.  Raises ValueError, which says what is wrong with it.

    :ivar is_of_request: its key is the same for all names of a request.
    """

    def __init__(self, condition: Condition) -> None:
        self.condition = condition
        self._family = TAG if condition.key.startswith(TAG) else condition.key
        name = condition.operator
        self._is_negated = "Not" in name
        self.is_of_request = self._family not in (PREFIX, DELIMITER, TAG)
        if name not in OPERATORS:
            raise ValueError(f"dfs does not know the operator {name!r}")
        if self._family not in KEYS or condition.key == TAG:
            raise ValueError(f"dfs does not know the condition key {condition.key!r}")
        name = name.replace("Not", "")
        if name != "Null" and not name.startswith(KEYS[self._family]):
            raise ValueError(f"{condition.key} takes {KEYS[self._family][0]} operators, not {condition.operator}")
        self._matchers = [_matcher(name, value) for value in condition.values]

    def holds(self, values: Values) -> bool | None:
        """Whether the condition holds for these values of its keys, or None if the value is not known.  A negated
        operator holds when its key is absent.
        """
        key = self.condition.key if self.condition.key in values else self._family
        if (value := values.get(key, "")) is None:
            return None
        if key not in values and self.condition.operator != "Null":
            return self._is_negated
        try:
            return any(matches(value) for matches in self._matchers) != self._is_negated
        except ValueError:  # a tag that is no number, or an address that is none
            return None


def _matcher(name: str, wanted: str) -> Callable[[str], bool]:
    if name == "StringLike":
        return Pattern(wanted).matches
    if name == "StringEquals":
        return Pattern(wanted).beginning.__eq__
    if name == "StringEqualsIgnoreCase":
        lower = Pattern(wanted).beginning.lower()
        return lambda value: value.lower() == lower
    if name == "IpAddress":
        network = parse_network(wanted)
        return lambda value: _address(value) in network
    if name in ("Bool", "Null"):
        if (word := wanted.lower()) not in ("true", "false"):
            raise ValueError(f"{name} takes true or false, not {wanted!r}")
        return word.__eq__ if name == "Bool" else lambda value: (not value) == (word == "true")
    compare = _ORDERS[name.removeprefix("Date").removeprefix("Numeric")]
    number = _seconds(wanted) if name.startswith("Date") else _number(wanted)
    return lambda value: compare(_number(value), number)


def _number(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(f"{text!r} is not a number")
    return number


def _seconds(text: str) -> float:
    if (moment := datetime.fromisoformat(text)).tzinfo is None:
        raise ValueError(f"the time {text!r} needs a zone, as in 2030-01-01T00:00:00Z")
    return moment.timestamp()
