"""What the commands print to a terminal."""

import io
import sys

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.admin import completion
from dfs.cli.main import main
from dfs.cli.output import Bar
from dfs.cli.terminal import guarded

NAME = "Köln\x1b]0;title\x07\x9b2J\r\u202e\tb\n"
ESCAPED = "Köln\\x1b]0;title\\x07\\x9b2J\\r\\u202e\tb\n"


class Screen(io.BytesIO):
    def isatty(self):
        return True


class TerminalTests(SynchronousTestCase):
    def printed_by_a_command(self, device):
        self.patch(completion, "SCRIPTS", {"bash": NAME})
        self.patch(sys, "stdout", stream := io.TextIOWrapper(device, "utf-8"))
        self.patch(sys, "stderr", io.StringIO())
        self.assertEqual(main(["completion", "bash"]), 0)
        return stream.buffer.getvalue().decode()

    def test_any_command(self):
        """Control characters are escaped on a terminal, also if a command forgets to.  A pipe gets the exact text."""
        self.assertEqual(self.printed_by_a_command(Screen()), ESCAPED)
        self.assertEqual(self.printed_by_a_command(io.BytesIO()), NAME)

    def test_progress_line(self):
        """The progress line still returns to its beginning, and a name in it cannot."""
        original = io.TextIOWrapper(Screen(), "utf-8")
        stream = guarded(original)
        Bar("put", stream, True).show(lambda: "a\rb")
        self.assertEqual(stream.buffer.getvalue(), b"\rput  a\\rb")
