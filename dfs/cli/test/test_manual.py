"""`dfs manual`, and the pages that messages send their reader to."""

import json
import re
from contextlib import redirect_stdout
from io import StringIO

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.admin.manual import read
from dfs.cli.errors import CommandFailed
from dfs.cli.parse import parse
from dfs.cli.test.test_named_commands import product_texts, texts_in
from dfs.manual import pages
from dfs.test.marks import slow
from dfs.test.pieces import ROOT

NAMED = re.compile(r"dfs manual ([a-z][^`\\]*)")
"""The arguments of the command in a message.  A script of the shell writes a backslash before the backtick."""

CHECKOUT_ONLY = re.compile(r"\bdoc/[\w/-]+\.md")


def printed(*words):
    options = parse(["manual", *words])
    with redirect_stdout(StringIO()) as output:
        options.chosen.run(options)
    return output.getvalue()


def messages():
    """The texts that the product and the container's scripts print, each with its file."""
    script = (ROOT / "tools" / "container-mc.sh").read_text("utf-8")
    entry = (ROOT / "tools" / "container.py").read_text("utf-8")
    return [*product_texts(), ("container-mc.sh", script), *(("container.py", text) for text in texts_in(entry))]


class CommandTests(SynchronousTestCase):
    def test_list(self):
        """Without a page it lists the pages for users, and each of their names opens a page with that title."""
        listed = [json.loads(line) for line in printed("--json").splitlines()]
        self.assertIn({"page": "grow", "title": "Grow"}, listed)
        for each in listed:
            self.assertEqual(printed(each["page"]).partition("\n")[0], f"# {each['title']}")
        self.assertNotIn("adr/", printed())

    def test_section(self):
        """A section is named by its anchor, by its words, or by a link.  It ends before the next of its level."""
        section = printed("grow", "add-a-disk")
        self.assertEqual(re.findall(r"(?m)^#+ .*", section), ["## Add a disk"])
        for words in (("grow", "Add", "a", "disk"), ("grow.md#add-a-disk",), ("doc/grow.md", "add-a-disk")):
            self.assertEqual(printed(*words), section)

    def test_subsections_and_code(self):
        """A section has its subsections, and a comment in a block of code does not end it."""
        wanted = "## One\n```\n# comment\n```\n### Within\ntext\n"
        self.assertEqual(pages.section(f"# Title\n{wanted}\n## Two\n", "one"), wanted)

    def test_unknown(self):
        """A wrong page or section is refused with what exists, and no name leads out of the manual."""
        self.assertIn("did you mean grow?", self.assertRaises(CommandFailed, read, "grwo").hint)
        self.assertIn("add-a-disk", self.assertRaises(CommandFailed, read, "grow", "shrink").hint)
        for name in ("../README.md", "doc/../README.md", str(ROOT / "doc" / "grow.md"), ""):
            self.assertRaises(CommandFailed, read, name)


class MessageTests(SynchronousTestCase):
    @slow
    def test_named_pages_exist(self):
        """Each `dfs manual PAGE SECTION` in a message names the page that has the section today."""
        named = {words for _, text in messages() for words in NAMED.findall(text)}
        self.assertGreater(len(named), 10)
        for words in sorted(named):
            page, *_ = words.split()
            text = (ROOT / "doc" / f"{page}.md").read_text("utf-8")
            self.assertIn(printed(*words.split()).strip(), text, words)

    @slow
    def test_no_path_of_the_checkout(self):
        """No message names a file in doc/, which somebody who has only the wheel cannot find."""
        sources = (path for path in (ROOT / "dfs").rglob("*.py") if "test" not in path.relative_to(ROOT).parts)
        naming = (text for path in sources if "doc/" in (text := path.read_text("utf-8")))
        texts = [*(text for source in naming for text in texts_in(source)), *(text for _, text in messages())]
        self.assertEqual([text for text in texts if " " in text and CHECKOUT_ONLY.search(text)], [])
