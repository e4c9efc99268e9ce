"""Reads the directives of systemd's unit files, and changes single ones.  Pure.  See systemd.syntax(7).

The owner may have edited these files.  So each directive and each word knows how it was written, and whatever is not
changed stays byte for byte.
"""

import os
import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

_COMMENT = r"[ \t]*[#;].*\n"
_LINE = re.compile(
    rf"^[ \t]*(?:\[(?P<section>.*)\]|(?P<key>[\w-]+)[ \t]*=(?P<value>(?:.*\\\n(?:{_COMMENT})*)*.*)).*\n?", re.MULTILINE
)
_WORD = re.compile(r"""(?:\\.|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|\S)+""", re.ASCII)
_PART = re.compile(r"""\\.|"((?:\\.|[^"\\])*)"|'((?:\\.|[^'\\])*)'""")
_ESCAPE = re.compile(r"\\(x[0-9a-fA-F]{2}|[0-3][0-7]{2}|.)")
_ESCAPES = dict(zip("abfnrtvs", "\a\b\f\n\r\t\v ", strict=True))
_ASSIGNMENT = re.compile(r"""^[ \t]*(\w+)[ \t]*=[ \t]*("(?:\\.|[^"\\])*"|'[^']*'|(?:.*\\\n)*.*)""", re.MULTILINE)


class Directive(NamedTuple):
    """One ``key=value`` of a file, with its continued lines joined.  It stands in the text from ``start`` to
    ``end``.
    """

    path: str
    section: str
    key: str
    value: str
    start: int
    end: int


class Word(NamedTuple):
    """A word of a value, as it is ``written``, and its ``text`` without quotes and escapes."""

    written: str
    text: str


def directives(path: str, text: str) -> list[Directive]:
    """Return the directives of a file, in their order."""
    found = []
    section = ""
    for line in _LINE.finditer(text):
        if line["key"]:
            value = re.sub(rf"\\\n(?:{_COMMENT})*", " ", line["value"]).strip()
            found.append(Directive(path, section, line["key"], value, *line.span()))
        else:
            section = line["section"]
    return found


def words(value: str) -> list[Word]:
    """Split a value at the blanks that are not quoted.  `systemctl show` quotes its lists in the same way."""
    return [Word(each, os.fsdecode(os.fsencode(_PART.sub(_unquote, each)))) for each in _WORD.findall(value)]


def joined(key: str, parts: Iterable[Word]) -> str:
    """Return the line of a directive with these words, or "" if there is none."""
    value = " ".join(word.written for word in parts)
    return value and f"{key}={value}\n"


def _unquote(part: re.Match[str]) -> str:
    return _ESCAPE.sub(_unescape, part[0] if part.lastindex is None else part[part.lastindex])


def _unescape(escape: re.Match[str]) -> str:
    if len(escape[1]) > 1:
        return os.fsdecode(bytes([int(escape[1][1:], 16) if escape[1][0] == "x" else int(escape[1], 8)]))
    return _ESCAPES.get(escape[1], escape[1])


def expanded(argument: Word, environment: Mapping[str, str]) -> list[str]:
    """Return what a command gets for one word of its line.  ``$NAME`` may stand for several arguments, or for none."""
    if re.fullmatch(r"\$\w+", argument.text):
        return [word.text for word in words(environment.get(argument.text[1:], ""))]
    return [re.sub(r"\$\$|\$\{(\w+)\}", lambda use: environment.get(use[1], "") if use[1] else "$", argument.text)]


def variables(text: str) -> dict[str, str]:
    """Return the variables that the text of an ``EnvironmentFile`` sets."""
    found = {}
    for name, value in _ASSIGNMENT.findall(text):
        if value.startswith("'"):
            found[name] = value[1:-1]
        else:
            inner = value[1:-1] if value.startswith('"') else value.strip()
            found[name] = re.sub(r"\\\n|\\(.)", lambda escape: escape[1] or "", inner)
    return found
