"""The patterns of ``--exclude``, which match as those of rsync do."""

import re
import string
from collections.abc import Sequence

from dfs.runtime.errors import UsageError

CLASSES = {
    "alpha": "a-zA-Z", "digit": "0-9", "alnum": "a-zA-Z0-9", "upper": "A-Z", "lower": "a-z", "xdigit": "0-9a-fA-F",
    "space": r" \t-\r", "blank": r" \t", "punct": re.escape(string.punctuation), "cntrl": r"\x00-\x1f\x7f",
    "print": " -~", "graph": "!-~",
}  # fmt: skip

_TOKEN = re.compile(r"\*+|\[[!^]?+\]?+(?:\[:\w+:\]|\\.|[^\]])*\]|\\.|.", re.DOTALL)
_MEMBER = re.compile(r"\[:(\w+):\]|\\?(.)(?:-\\?(.))?", re.DOTALL)


class Excludes:
    """The patterns of ``--exclude``, which say which paths a sync leaves alone.  ``*`` and ``?`` match within one part
    of a path, and ``**`` matches across parts.  A pattern is compared with the end of a path, or with all of it if the
    pattern begins with ``/``.  One that ends in ``/`` matches folders only.

    :raises UsageError: a pattern is malformed.
    """

    def __init__(self, patterns: Sequence[str]) -> None:
        self._patterns = [_compile(pattern) for pattern in patterns if pattern]

    def match(self, path: str) -> bool:
        """Whether a pattern matches the path.  The path is relative to the top folder, and that of a folder ends in
        ``/``.
        """
        name = "/" + path.removesuffix("/")
        is_folder = path.endswith("/")
        return any(pattern.search(name) for pattern, for_files in self._patterns if is_folder or for_files)

    def cover(self, path: str) -> bool:
        """Whether a pattern matches the path, or a folder above it."""
        folders = (path[: slash.end()] for slash in re.finditer("/", path))
        return bool(self._patterns) and (self.match(path) or any(map(self.match, folders)))


def _compile(pattern: str) -> tuple[re.Pattern[str], bool]:
    """Compile a pattern.  Returns its regular expression, and whether it matches files as well as folders."""
    folders_only = pattern.endswith(("/", "/***"))
    body = pattern.removesuffix("/***").removesuffix("/")
    try:
        has_wildcard = re.search(r"[*?\[]", pattern)  # without one, a backslash is an ordinary character
        expression = "".join(map(_translate, _TOKEN.findall(body))) if has_wildcard else re.escape(body)
        if pattern.startswith("/"):
            start = r"\A"
        elif pattern.startswith("**"):
            start = ""
        else:
            start = "/"
        return re.compile(rf"{start}{expression}\Z", re.DOTALL), not folders_only
    except re.error, KeyError:
        hint = r"check what stands in [ ], or write \[ for the bracket itself"
        raise UsageError(f"the pattern {pattern!r} of --exclude is malformed", hint) from None


def _translate(token: str) -> str:
    if token[0] == "*":
        return "[^/]*" if token == "*" else ".*"
    if token[0] == "[" and len(token) > 1:
        negated = token[1] in "!^"
        members = "".join(
            CLASSES[name] if name else "-".join(map(re.escape, filter(None, (first, last))))
            for name, first, last in _MEMBER.findall(token[1 + negated : -1])
        )
        return f"(?!/)[{'^' * negated}{members}]"
    return {"?": "[^/]"}.get(token) or re.escape(token[-1])
