"""Patterns of names, written as in IAM: ``*`` is any text, ``?`` any character, and ``${*}`` a real ``*``.  Pure.

Users write patterns into the policies of their own keys, so matching never backtracks: each part between two ``*`` is
searched once, from where the former one ended.
"""

import re

OWN_NAME = "${aws:username}"
"""It stands for the name of the user."""

_TOKEN = re.compile(r"\$\{[*?$]\}|[^*?$]+|.")


def escaped(text: str) -> str:
    """The pattern that matches just this text."""
    return re.sub(r"[*?$]", r"${\g<0>}", text)


def overlap(one: str, other: str) -> bool:
    """Whether one name can begin with both prefixes."""
    return one.startswith(other) or other.startswith(one)


class _Part:
    """The part of a pattern between two ``*``.  A piece that is None stands for a ``?``."""

    def __init__(self, pieces: list[str | None]) -> None:
        self.text = "".join(piece or "?" for piece in pieces)
        self.is_plain = None not in pieces
        self._regex = "" if self.is_plain else "(?s)" + "".join(re.escape(each) if each else "." for each in pieces)

    def find(self, name: str, start: int, end: int) -> int:
        if self.is_plain:
            return name.find(self.text, start, end)
        return found.start() if (found := re.compile(self._regex).search(name, start, end)) else -1


class Pattern:
    """A parsed wildcard pattern that names are matched against.

    :ivar beginning: the text before the first wildcard.
    :ivar is_literal: it has no wildcard.
    :ivar is_prefix: it matches just the names that start with ``beginning``.
    :ivar slow_length: the characters of its parts that have a ``?``.  Those are searched in quadratic time.
    """

    def __init__(self, text: str) -> None:
        groups: list[list[str | None]] = [[]]
        for token in _TOKEN.findall(text):
            if token != "*":
                literal = token[2] if token.startswith("${") else token
                groups[-1].append(None if token == "?" else literal)
            elif groups[-1] or len(groups) == 1:
                groups.append([])
        self._parts = parts = [*map(_Part, groups)]
        self.beginning = "".join(map(str, groups[0][: [*groups[0], None].index(None)]))
        self.is_literal = len(parts) == 1 and parts[0].is_plain
        self._is_open = len(parts) > 1 and not parts[-1].text
        self.is_prefix = self._is_open and len(parts) == 2 and parts[0].is_plain
        self.slow_length = sum(len(part.text) for part in parts if not part.is_plain)

    def matches(self, name: str) -> bool:
        if not name.startswith(self.beginning):
            return False
        if self.is_prefix:
            return True
        first = self._parts[0]
        last = self._parts[-1]
        at = len(first.text)
        end = len(name) - len(last.text)
        if first is last:
            return end == 0 and first.find(name, 0, at) == 0
        if at > end or first.find(name, 0, at) < 0 or last.find(name, end, len(name)) < 0:
            return False
        for part in self._parts[1:-1]:
            if (found := part.find(name, at, end)) < 0:
                return False
            at = found + len(part.text)
        return True

    def covers(self, prefix: str) -> bool:
        """Whether the pattern matches every name that starts with ``prefix``."""
        return self._is_open and self.matches(prefix)

    def touches(self, prefix: str) -> bool:
        """Whether the pattern may match some name that starts with ``prefix``."""
        return self.beginning.startswith(prefix) or (not self.is_literal and prefix.startswith(self.beginning))
