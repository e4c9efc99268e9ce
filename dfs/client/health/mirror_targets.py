"""How a mirror's report names its target, so that advice can print a command that reads from there.  Pure.

    s3://backup/ at s3.example (with --profile offsite)

It is a text, because servers and clients of every release store and show it as one.  The mirror's user has written it,
so only the flags that choose a service or a login are ever taken from it.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping

FLAGS = ("--profile", "--endpoint-url", "--from")

_TARGET = re.compile(r"(?P<address>(?:s3://|dfs:).*?/)(?: at \S*)?(?: \(with (?P<flags>.*)\))?")


def with_flags(title: str, flags: Mapping[str, str | None]) -> str:
    """Add to the title of a target those of the FLAGS that have a value."""
    words = [word for flag in FLAGS if (value := flags.get(flag)) for word in (flag, value)]
    return f"{title} (with {shlex.join(words)})" if words else title


def words_of(target: str) -> tuple[str, ...]:
    """The address in a report's target, and the flags that reach it.  () if it has no address."""
    if (found := _TARGET.fullmatch(target)) is None:
        return ()
    try:
        words = shlex.split(found["flags"] or "")
    except ValueError:  # a report that was too long is cut
        words = []
    given = dict(zip(words[::2], words[1::2], strict=False))
    return found["address"], *(word for flag in FLAGS if flag in given for word in (flag, given[flag]))
