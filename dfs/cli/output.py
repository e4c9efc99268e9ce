"""The output of the commands: text for people, JSON for scripts, and errors as one message and a hint."""

import json
import os
import sys
import time
from collections.abc import Callable
from typing import Any, TextIO

from dfs.cli.terminal import CARRIAGE_RETURN
from dfs.client.progress import Progress
from dfs.runtime.units import SIZES, format_duration, format_size


def print_json(document: dict[str, Any]) -> None:
    """Print a document on one line of stdout, in ASCII, so that it is the same in every locale."""
    sys.stdout.write(json.dumps(document) + "\n")


def printable(name: str) -> str:
    """Escape the control characters and line ends in a name, so that printing it cannot instruct a terminal (S44)."""
    return "".join(letter if letter.isprintable() else letter.encode("unicode_escape").decode() for letter in name)


def print_error(code: int, message: str, hint: str, as_json: bool) -> None:
    """Print an error or a warning with its hint on stderr, as text or as JSON."""
    if as_json:
        document = {"error": {"code": code, "message": message, "hint": hint}}
        sys.stderr.write(json.dumps(document) + "\n")
        return
    sys.stderr.write(f"dfs: {printable(message)}\n")
    if hint:
        sys.stderr.write(f"     {printable(hint)}\n")


def count(number: int, noun: str) -> str:
    """Format a number with its noun: ``1 chunk``, ``2 chunks``."""
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def speed(size: int, seconds: float) -> str:
    """Format a transfer's speed to follow its size, as in ``, 24.7 MiB/s``.  It is "" below a MiB, where it would only
    show the latency of one request.
    """
    return f", {format_size(int(size / seconds))}/s" if size >= SIZES["mib"] and seconds > 0 else ""


def show_time(milliseconds: int) -> str:
    """Format a Unix time in UTC as RFC 3339 has it, to the second.  `date -d`, jq's fromdate and datetime.fromisoformat
    read it.
    """
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(milliseconds // 1000))


def table(rows: list[tuple[str, ...]], indent: str = "") -> str:
    """Format rows as aligned columns, without spaces at the ends of the lines."""
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]))] if rows else []
    lines = []
    for row in rows:
        padded = [cell.ljust(width) for cell, width in zip(row, widths, strict=True)]
        lines.append((indent + "  ".join(padded)).rstrip())
    return "\n".join(lines)


class Bar:
    """A progress line on a terminal; nothing in a pipe.  Call :meth:`end` before anything else is printed."""

    def __init__(self, label: str, stream: TextIO, wanted: bool) -> None:
        self._label = printable(label)
        self._stream = stream
        self._wanted = wanted and stream.isatty()
        self._drawn = 0.0
        self._width = 0

    def __call__(self, progress: Progress) -> None:
        self.show(lambda: describe(progress), progress.done == progress.total)

    def show(self, text: Callable[[], str], is_last: bool = False) -> None:
        """Draw the progress line with this text, unless it was drawn a moment ago."""
        now = time.monotonic()
        if not self._wanted or (now - self._drawn < 0.1 and not is_last):
            return
        self._drawn = now
        line = f"{self._label}  {text()}"[: columns(self._stream) - 1]
        self._stream.write(CARRIAGE_RETURN)
        self._stream.write(line.ljust(self._width))
        self._stream.flush()
        self._width = len(line)

    def end(self) -> None:
        """End the progress line, so that the next output begins on a fresh line (S48)."""
        if self._width:
            self._stream.write("\n")
            self._stream.flush()
            self._width = 0


def columns(stream: TextIO) -> int:
    """Return the width of the stream's terminal, or 80.  A longer progress line could not be drawn over."""
    try:
        return os.get_terminal_size(stream.fileno()).columns or 80
    except OSError, ValueError:
        return 80


def describe(progress: Progress) -> str:
    """Format a transfer's progress, as in ``45%  12.0 MiB of 64.0 MiB  110.2 MiB/s  3 s to go``."""
    parts = []
    if progress.total is None:
        parts.append(format_size(progress.done))
    else:
        percent = 100 * progress.done // progress.total if progress.total else 100
        parts += [f"{percent:3d}%", f"{format_size(progress.done)} of {format_size(progress.total)}"]
    if max(progress.done, progress.total or 0) >= SIZES["mib"]:
        parts.append(f"{format_size(int(progress.rate))}/s")
    if progress.remaining is not None:
        parts.append(f"{format_duration(progress.remaining)} to go")
    return "  ".join(parts)
