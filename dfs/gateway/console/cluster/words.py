"""Numbers, lists and estimates in sentences.  Pure."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence

from dfs.client.admin.status import in_order
from dfs.protocol.redundancy import Scheme

MINUTE, HOUR, DAY = 60, 3600, 86400
NUMBERS = {1: "one", 2: "two", 3: "three", 4: "four"}


def count(number: int, one: str, more: str = "") -> str:
    return f"{number:,} {one if number == 1 else more or one + 's'}"


def spelled(number: int, noun: str) -> str:
    """As in "two disks"."""
    return f"{NUMBERS.get(number, number)} {noun}{'s' * (number != 1)}"


def listed(names: Sequence[str]) -> str:
    *first, last = names
    return f"{', '.join(first)} and {last}" if first else last


def servers_listed(names: Iterable[str]) -> str:
    """Their names, or their number if they are many."""
    known = sorted(set(names), key=in_order)
    return listed(known) if len(known) <= 3 else f"{len(known)} servers"


def rounded(seconds: float) -> str:
    """A duration, no more exact than an estimate is."""
    if seconds <= 90:
        return f"{5 * max(1, math.ceil(seconds / 5))}\xa0s"
    if seconds < 2 * HOUR:
        return f"{round(seconds / MINUTE)}\xa0min"
    if seconds < 2 * DAY:
        return f"{round(seconds / HOUR)}\xa0h"
    for days, unit in ((365, "years"), (30.4, "months"), (7, "weeks")):
        if seconds >= 2 * days * DAY:
            return f"{round(seconds / DAY / days)}\xa0{unit}"
    return f"{round(seconds / DAY)}\xa0days"


def scheme_name(scheme: Scheme) -> str:
    return f"the erasure code {scheme}" if scheme.is_coded else str(scheme)
