"""Counts what the changes of the metadata have done, so that the owner can be shown how the branches of a fork differ
(doc/adr/lineage.md).  Pure.

Tallies are only shown, and nothing is decided by them.  Each member counts what it applies, so they may have gaps.
"""

import enum
from collections import Counter
from collections.abc import Sequence
from typing import Annotated

from dfs.codec.fields import U32, U64, AtMost
from dfs.codec.record import record

MAX_TALLIES = 8  # so many fit into a member's file, beside its runs
MAX_COUNT = 1 << 31  # from which a tally takes no more changes


class Effect(enum.IntEnum):
    """A kind of effect that a change can have, as tallies count them.  A batch has many effects, and a refused command
    has none.
    """

    FILE_STORED = 0
    FILE_DELETED = 1
    RENAME = 2
    KEY_ADDED = 3
    KEY_REVOKED = 4
    OTHER = 5


@record
class Tally:
    """The counted effects of the changes with numbers above ``after``, up to ``upto``.  ``counts`` has one for each
    Effect.
    """

    after: U64
    upto: U64
    counts: Annotated[tuple[U32, ...], AtMost(len(Effect))] = (0,) * len(Effect)


Tallies = Annotated[tuple[Tally, ...], AtMost(MAX_TALLIES)]
"""The oldest first.  Each run begins a new one, because two states part where one of them begins a run."""


def with_new_tally(tallies: Tallies, changes: int) -> Tallies:
    """The tallies with a new one that begins after ``changes`` changes.  Empty ones are dropped, and then the
    oldest."""
    used = (each for each in tallies if each.after < each.upto)
    return (*used, Tally(changes, changes))[-MAX_TALLIES:]


def with_change(tallies: Tallies, number: int, effects: Sequence[Effect]) -> Tallies:
    """Count the effects of the change with this number."""
    is_continued = tallies and tallies[-1].upto == number - 1 and max(tallies[-1].counts) < MAX_COUNT
    if not is_continued:
        tallies = with_new_tally(tallies, number - 1)

    last = tallies[-1]
    counts = [*last.counts]
    for effect in effects:
        counts[effect] += 1
    return (*tallies[:-1], Tally(last.after, number, tuple(counts)))


def effects_since(shared: int, own: Tallies, others: Tallies) -> tuple[Counter[Effect], int]:
    """The effects of one branch's changes after the ``shared`` ones, and how many of its changes they account for.

    A tally that reaches across the parting counts only if the other branch has its part up to the parting.
    """
    effects: Counter[Effect] = Counter()
    counted = 0
    for tally in own:
        before: Tally | None = Tally(tally.after, tally.after)
        if tally.after < shared:
            before = next((each for each in others if (each.after, each.upto) == (tally.after, shared)), None)
        if tally.upto <= shared or before is None:
            continue

        for effect, last, first in zip(Effect, tally.counts, before.counts, strict=False):
            effects[effect] += last - first
        counted += tally.upto - before.upto
    return +effects, counted
