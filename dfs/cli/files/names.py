"""Splits the plain names of a command line into the sources and the target.

The last name is the place to put things into where it ends in ``/``, and a new name where there are two and it is
nothing that could be moved itself.  What could mean two things is refused with both lines that it might mean.
"""

import posixpath
import shlex
from collections.abc import Sequence
from typing import NamedTuple

from dfs.cli.errors import UsageError


class Move(NamedTuple):
    """The sources and the target of a put, get, mv or cp.  ``target`` is a folder if it ends in ``/``, and else a new
    name.  With None each source keeps its last part as its name.
    """

    sources: list[str]
    target: str | None


MAX_SHOWN_WORDS = 8
"""The arguments of a command line that a hint shows."""


def line(command: str, *words: str) -> str:
    """Format a `dfs` command line for a hint, in backticks.  Of many arguments only the first few and the last are
    shown.
    """
    if len(words) > MAX_SHOWN_WORDS:
        words = (*words[: MAX_SHOWN_WORDS - 2], "...", words[-1])
    return f"`{shlex.join(['dfs', command, *words])}`"


def split(command: str, words: Sequence[str], last_is_source: bool) -> Move:
    """Split a command's plain names into the sources and the target.

    :param last_is_source: the last one is there, so it may be meant to be moved too.
    :raises UsageError: there are more than two, and the last one is neither a source nor a folder.
    """
    *others, last = words
    if not others:
        return Move([last], None)
    if last.endswith("/"):
        return Move(others, last)
    if last_is_source:
        return Move([*words], None)
    if len(words) == 2:
        return Move(others, last)
    raise UsageError(
        f"{last!r} does not exist, and {len(others)} files cannot all have that name",
        f"to put them into a folder: {line(command, *others, last + '/')}; otherwise check the last name",
    )


def either(message: str, first: str, second: str) -> UsageError:
    """Return the error for a command line that could mean two things, with both ways to type it clearly."""
    return UsageError(message, f"type {first} or {second}")


def within(target: str | None, source: str) -> str:
    """Return the new name of one source: ``target`` itself, or the source's last part within it if it is a folder.
    Without a target it is just that last part.
    """
    own = posixpath.basename(source.rstrip("/"))
    if target is None or target == "/":
        return own
    return target + own if target.endswith("/") else target


def check_plain(command: str, name: str, sources: Sequence[str], flag: str) -> None:
    """Raise UsageError for a new name with an empty part, . or .., which is probably a mistake.  The hint shows how to
    insist on it with ``flag``.
    """
    parts = name.removesuffix("/").split("/")
    if name == "/" or not any(part in ("", ".", "..") for part in parts):
        return
    normal = posixpath.normpath("/" + name).lstrip("/") + "/" * (name.endswith("/") and parts != ["."])
    meant = line(command, *sources, *([normal] if normal.strip("/") else []))
    raise either(
        f"{name!r} contains an empty part, . or .., which is probably a mistake",
        meant,
        f"to keep this exact name, {line(command, *sources, f'{flag}={name}')}",
    )


def title(sources: Sequence[str]) -> str:
    """The first name, and how many more there are."""
    return sources[0] if len(sources) == 1 else f"{sources[0]} and {len(sources) - 1} more"
