"""How a mirror's report names its target, so that advice can print a command that reads from there.  Pure.

    s3://backup/ at s3.example (with --profile offsite)

It is a text, because servers of every release store it as one.  The mirror's user has written it, so only the flags
that choose a service or a login are ever taken from it.
"""

import re
import shlex
from collections.abc import Mapping

from dfs.protocol.messages.mirrors import split_target

FLAGS = ("--profile", "--endpoint-url", "--from")

_TITLE = re.compile(r"(?P<address>(?:s3://|dfs:|/).*?/)(?: at \S*)?")


def with_flags(title: str, flags: Mapping[str, str | None]) -> str:
    """Add to the title of a target those of the FLAGS that have a value."""
    words = [word for flag in FLAGS if (value := flags.get(flag)) for word in (flag, value)]
    return f"{title} (with {shlex.join(words)})" if words else title


def title_and_flags(target: str) -> tuple[str, tuple[str, ...]]:
    """Take a report's target apart into its title and the flags that reach it."""
    title, flags = split_target(target)
    try:
        words = shlex.split(flags)
    except ValueError:
        words = []
    given = dict(zip(words[::2], words[1::2], strict=False))
    return title, tuple(word for flag in FLAGS if flag in given for word in (flag, given[flag]))


def is_outside_dfs(target: str) -> bool:
    """Whether an address or a title is that of a bucket or of a disk's folder, and not of a second cluster."""
    return target.startswith(("s3://", "/"))


def address_of(title: str) -> str:
    """The address in the title of a target, or ""."""
    found = _TITLE.fullmatch(title)
    return found["address"] if found else ""
