"""What a command says while it waits."""

import io
import sys

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.waiting import explained


class WaitingTests(SynchronousTestCase):
    def test_told_once(self) -> None:
        """Each time that something is in the way there is one line, after the progress line was ended."""
        err, clock, found, ended = io.StringIO(), Clock(), [""], []
        self.patch(sys, "stderr", err)
        with explained(clock, lambda after: found[0], 30.0, lambda: ended.append(err.getvalue())):
            clock.pump([0.5] * 4)
            self.assertEqual(err.getvalue(), "")
            for reason in ("meta-1 is\ndown", "", "no room"):
                found[0] = reason
                clock.pump([0.5] * 4)
        lines = err.getvalue().splitlines()
        self.assertEqual(lines[0], "dfs: still waiting, for at most 30 s: meta-1 is\\ndown")
        self.assertEqual((len(lines), len(ended), ended[0]), (2, 2, ""))
        self.assertEqual(clock.getDelayedCalls(), [])

    def test_no_single_limit(self) -> None:
        """A command whose calls have different limits names none."""
        err, clock = io.StringIO(), Clock()
        self.patch(sys, "stderr", err)
        with explained(clock, lambda after: "no room", None, lambda: None):
            clock.advance(1)
        self.assertEqual(err.getvalue(), "dfs: still waiting: no room\n")
