"""Keeps the names, keys and values of users from instructing the terminal, whichever command prints them.

A command still passes a name through :func:`dfs.cli.output.printable`, which also escapes line ends, and also for a
pipe.  The bytes of files are written to the stream's buffer, and stay as they are.
"""

import io
import re
from typing import TextIO

_CONTROLS = re.compile("[\\x00-\\x08\\x0b-\\x1f\\x7f-\\x9f\u202a-\u202e\u2066-\u2069]")
"""The control characters but tab and line feed, and the marks that turn the direction of text."""


class Control(str):
    """A control sequence of the command's own, which ``write`` passes on as it is."""


CARRIAGE_RETURN = Control("\r")
CLEAR_SCREEN = Control("\x1b[H\x1b[J")


class _Terminal(io.TextIOWrapper):
    def write(self, text: str) -> int:
        if isinstance(text, Control):
            return super().write(text)
        super().write(_CONTROLS.sub(lambda found: found[0].encode("unicode_escape").decode(), text))
        return len(text)

    def close(self) -> None:
        """Flush, and leave the buffer open: it belongs to the standard stream, which outlives this one."""
        if not self.closed:
            self.flush()


def guarded(stream: TextIO) -> TextIO:
    """The stream to print to in place of a standard stream.  On a terminal it escapes control characters."""
    if not stream.isatty():
        return stream
    return _Terminal(stream.buffer, stream.encoding, stream.errors, line_buffering=True)
