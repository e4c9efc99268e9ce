"""Replays the changes of a folder since the last finished round.  Pure.

A round may come while the owner is bringing a mass delete back.  Its snapshot then shows only a small loss, and those
are the very files that the owner still needs.  So the guard judges the worst moment, and not the last one.
"""

from collections.abc import Iterable, Sequence, Set
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from dfs.protocol.messages import Cause, ChangeKind


class Event(NamedTuple):
    """A row of the feed: a path got a file of this size, or lost it."""

    stamp: int
    path: str
    kind: ChangeKind
    size: int = 0
    cause: Cause = Cause.PLAIN


class Low(NamedTuple):
    """The worst that a folder has been through.

    :ivar regained: how many more files it has at the end than when it had the fewest.
    :ivar gone: the former files that it lacked when it lacked most of them.
    """

    regained: int
    gone: set[str]


def last_changes(events: Iterable[Event]) -> dict[str, ChangeKind]:
    return {each.path: each.kind for each in events}


def low_of(events: Sequence[Event], former: Set[str]) -> Low:
    """Find the worst moments.  Events with one stamp happen at once, as the two of a rename do.

    :param former: those of the events' paths that had a file before the first event.
    """
    present = set(former)
    fewest = len(present)
    gone = set[str]()
    most_gone = worst_stamp = 0
    for stamp, together in groupby(events, attrgetter("stamp")):
        for each in together:
            if each.kind is ChangeKind.PUT:
                present.add(each.path)
                gone.discard(each.path)
            else:
                present.discard(each.path)
                gone.update({each.path} & former)
        fewest = min(fewest, len(present))
        if len(gone) > most_gone:
            most_gone, worst_stamp = len(gone), stamp

    at_worst = last_changes(each for each in events if each.stamp <= worst_stamp and each.path in former)
    return Low(len(present) - fewest, {path for path, kind in at_worst.items() if kind is ChangeKind.DELETED})


def awaited(events: Iterable[Event], held_until: int, copied_until: int) -> set[str]:
    """The paths whose delete is held, and whose file's return no round has seen.

    :param held_until: the deletes up to this stamp are held.
    :param copied_until: the target has each file that was put up to this stamp.
    """
    paths = set[str]()
    for each in events:
        if each.kind is ChangeKind.DELETED and each.stamp <= held_until:
            paths.add(each.path)
        elif each.kind is ChangeKind.PUT and each.stamp <= copied_until:
            paths.discard(each.path)
    return paths
