"""tools/reference.py prints what the code declares."""

import re
import runpy
import sys

from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.messages.table import TABLE
from dfs.test.pieces import ROOT


class ReferenceTests(SynchronousTestCase):
    def test_every_topic_is_printed(self) -> None:
        """Each kind of field has a description, and each message a line with its code."""
        topics = runpy.run_path(str(ROOT / "tools" / "reference.py"))["TOPICS"]
        printed = {name: "\n".join(lines()) for name, lines in topics.items()}
        self.assertTrue(all(printed.values()))
        for code, entry in TABLE.items():
            self.assertIn(f"{code:#04x} {entry.cls.__name__}", printed["messages"])

    def test_command_reference(self) -> None:
        """The reference is what the commands declare (`make docs` writes it), and every argument is explained."""
        tool = runpy.run_path(str(ROOT / "tools" / "command_reference.py"))
        lines = tool["page"]().splitlines()
        self.assertEqual(tool["PAGE"].read_text(encoding="utf-8").splitlines(), lines)
        self.assertEqual([line for line in lines if line.endswith("|  |")], [])

    def test_man_page(self) -> None:
        """The man page is what the commands declare (`make docs` writes it), and roff takes no text for a request."""
        self.patch(sys, "path", [str(ROOT / "tools"), *sys.path])
        tool = runpy.run_path(str(ROOT / "tools" / "man_page.py"))
        self.assertEqual(tool["PAGE"].read_text(encoding="utf-8").splitlines(), tool["page"]().splitlines())
        self.assertEqual(tool["roff"](".a `--b` 'c' \\"), r"\&.a \fB\-\-b\fR \(aqc\(aq \e")

    def test_python_reference(self) -> None:
        """doc/reference/python.md is what the code declares; `make docs` writes it anew."""
        tool = runpy.run_path(str(ROOT / "tools" / "python_reference.py"))
        self.assertEqual(tool["PAGE"].read_text(encoding="utf-8").splitlines(), tool["page"]().splitlines())

    def test_python_reference_says_what_is_public(self) -> None:
        """Twenty common calls come first, no call comes twice, and just the plumbing is left out."""
        tool = runpy.run_path(str(ROOT / "tools" / "python_reference.py"))
        listed = re.findall(r"^### (.*)", tool["page"](), re.MULTILINE)
        declared = {name for _, _, entries in tool["call_sections"]() for name in entries}
        self.assertEqual(listed[:20], list(tool["COMMON"]))
        self.assertEqual(len(listed), len(set(listed)))
        self.assertEqual(declared - set(listed), tool["PLUMBING"])
