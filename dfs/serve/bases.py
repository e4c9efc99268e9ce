"""From which state a recovery goes on: a member's folder or a backup, which is its *base*.  Pure."""

from __future__ import annotations

import enum
from collections.abc import Sequence

from attrs import frozen

from dfs.protocol.lineage import Lineage, Order, compare
from dfs.serve.rollback import lacks


class Reason(enum.Enum):
    """Why a base is chosen."""

    PREFERRED = "it comes first, and no other one is known to have more"
    HAS_WHAT_WAS_SERVED = "the ones before it lack changes that this machine has served"
    AHEAD = "it has all changes of the one that would be chosen otherwise, and more"


@frozen
class ChosenBase:
    index: int
    reason: Reason


def choose_base(lineages: Sequence[Lineage | None], served: Lineage) -> ChosenBase:
    """Choose the first base that has all that this machine has served, or else the first one of all.  A base that
    descends from that one and has more changes takes its place.

    :param lineages: of the bases, in the order in which they are preferred; None where one is not known.
    :param served: the position that this machine remembers.
    """
    known = {index: lineage for index, lineage in enumerate(lineages) if lineage is not None}

    complete = [index for index, lineage in known.items() if served.changes and not lacks(lineage, served)]
    first = min(complete, default=0)
    chosen = ChosenBase(first, Reason.HAS_WHAT_WAS_SERVED if first else Reason.PREFERRED)

    for index, lineage in known.items():
        if chosen.index in known and compare(known[chosen.index], lineage) is Order.AHEAD:
            chosen = ChosenBase(index, Reason.AHEAD)
    return chosen
