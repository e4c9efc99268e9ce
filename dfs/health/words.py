"""Formats numbers, lists and durations for the messages about health.  Pure."""

import math
import re
import shlex
from collections.abc import Sequence

from dfs.protocol.messages.nodes import RepairObstacle
from dfs.protocol.messages.space import TrashCause, TrashedName, TrashState
from dfs.protocol.redundancy import Scheme
from dfs.runtime.units import format_size

MINUTE = 60
HOUR = 3600
DAY = 86400

MIN_LARGE_TRASH = 16 << 20  # from here on a trash is mentioned, if it is a tenth of the files
ALWAYS_LARGE_TRASH = 10 << 30
MAX_NAMED_IN_TRASH = 3
NUMBERS = {1: "one", 2: "two", 3: "three", 4: "four"}
FIRST_WORDS = frozenset(("the", "no", "nobody", "nothing", "large", "too", "events", "requests", "uploads"))
_FIGURE = re.compile(r"(?<![\w./:-])\d[\d,]*(\.\d+)?(?![\w:-]|\.\d)( (([KMGTP]i)?B|s|min|h|d)\b)?|s\b")


def joined(*sentences: str) -> str:
    """Join the sentences that are not empty, with spaces."""
    return " ".join(filter(None, sentences))


def sentence_of(message: str) -> str:
    """Turn a server's message into a sentence with a full stop.  Most begin with a name or a path, whose case must
    stay.
    """
    is_word = message.partition(" ")[0] in FIRST_WORDS
    return message and f"{message[0].upper() + message[1:] if is_word else message}."


def without_figures(message: str) -> str:
    """A message without its figures and plurals, so that it stays the same while its counts change."""
    return _FIGURE.sub("", message)


def count(number: int, one: str, more: str = "") -> str:
    return f"{number:,} {one if number == 1 else more or one + 's'}"


def shell_word(name: str) -> str:
    """Quote a name for a shell command."""
    return shlex.quote(name)


def spelled(number: int, noun: str) -> str:
    """A number with its noun, small numbers in words, as in "two disks"."""
    return f"{NUMBERS.get(number, number)} {noun}{'s' * (number != 1)}"


def listed(names: Sequence[str]) -> str:
    *first, last = names
    return f"{', '.join(first)} and {last}" if first else last


def in_order(name: str) -> list[tuple[int, str]]:
    """A key for natural sorting, by which chunk-2 comes before chunk-10."""
    return [(int(part), "") if part.isdecimal() else (-1, part) for part in re.split(r"(\d+)", name)]


def rounded(seconds: float) -> str:
    """Format an estimated duration coarsely, as in "15 s" or "3 weeks"."""
    if seconds <= 90:
        return f"{5 * max(1, math.ceil(seconds / 5))} s"
    if seconds < 2 * HOUR:
        return f"{round(seconds / MINUTE)} min"
    if seconds < 2 * DAY:
        return f"{round(seconds / HOUR)} h"
    for days, unit in ((365, "years"), (30.4, "months"), (7, "weeks")):
        if seconds >= 2 * days * DAY:
            return f"{round(seconds / DAY / days)} {unit}"
    return f"{round(seconds / DAY)} days"


def too_few_answer(answering: int, members: int) -> str:
    if not answering:
        return "No metadata server answers."
    return f"Only {answering} of {members} metadata servers answer{'s' * (answering == 1)}, which is too few."


def scheme_name(scheme: Scheme) -> str:
    return f"the erasure code {scheme}" if scheme.is_coded else str(scheme)


def repair_need(obstacle: RepairObstacle, noun: str = "disk") -> str:
    """Name what a blocked repair waits for, such as "another disk" or "free space"."""
    needs = {RepairObstacle.TOO_FEW_DISKS: f"another {noun}", RepairObstacle.NO_FREE_SPACE: "free space"}
    return needs.get(obstacle, f"a {noun} that can take the data")


def large_trash(trash: int, files: int, largest: Sequence[TrashedName]) -> str:
    """The size of a trash and the names that add most to it, or "" if it is too small to mention.

    :param trash, files: the stored bytes of the trash, and of the present files beside it.
    """
    if trash < max(MIN_LARGE_TRASH, min(ALWAYS_LARGE_TRASH, files // 10)):
        return ""
    named = [f"{each.name} ({format_size(each.bytes)})" for each in largest if each.bytes >= trash // 20]
    most = f", above all of {listed(named[:MAX_NAMED_IN_TRASH])}" if named else ""
    return f"{format_size(trash)} of deleted files and former states{most}"


def trash_warning(trash: TrashState) -> str:
    """The warning that the trash may erase deleted files early, or "" if it will keep them for their time."""
    if trash.threat is None:
        return ""
    if trash.threat is TrashCause.DISKS:
        return "the disks are nearly full, so the trash may erase the former files within seconds"
    why = "DFS_TRASH_FILES allows" if trash.threat is TrashCause.SETTING else "the metadata has space for"
    return (
        f"{why} {count(trash.limit or 0, 'file')} in the trash, "
        f"so the oldest {trash.surplus:,} will be erased ten minutes after their deletion"
    )
