"""Command lines of release 0.1.0 mean what they meant."""

from __future__ import annotations

import json
import shlex
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.parse import parse

LINES = Path(__file__).with_name("released_command_lines.jsonl")
"""Every flag of every command, and the lines of its manual, each with what that release understood."""

SEVERAL = ("file", "name", "id")
"""Flags of file commands that were single values and are lists now."""


class ReleasedTests(SynchronousTestCase):
    def test_lines(self) -> None:
        """Each line is understood, with the same value for each of its flags."""
        lines = [json.loads(line) for line in LINES.read_text("utf-8").splitlines()]
        self.assertGreater(len(lines), 100)
        for each in lines:
            options = vars(parse(shlex.split(each["line"])))
            for key, value in each["options"].items():
                if key in SEVERAL and isinstance(options[key], list):
                    value = [value]
                self.assertEqual(options[key], value, f"{key} of `dfs {each['line']}`")
