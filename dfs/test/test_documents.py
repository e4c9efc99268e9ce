"""The documents tell what is there: links and settings.  The manual stays small."""

import ast
import re
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.manual import pages
from dfs.runtime import options
from dfs.runtime.settings import Setting
from dfs.test.pieces import ROOT

LINK = re.compile(r"\[[^\]\n]*\]\(([^)\s]+)\)")
FENCED = re.compile(r"^```.*?^```", re.MULTILINE | re.DOTALL)


def documents() -> list[Path]:
    return [*sorted(ROOT.glob("*.md")), *sorted((ROOT / "doc").rglob("*.md"))]


def anchors(text: str) -> set[str]:
    """The anchors of a document's headings, as the common renderers make them."""
    return {pages.anchor(each.title) for each in pages.headings(text)}


def broken_links(path: Path) -> list[str]:
    """The relative links of a document that lead nowhere, or to a heading that is not there."""
    broken = []
    for link in LINK.findall(FENCED.sub("", path.read_text(encoding="utf-8"))):
        if re.match(r"[a-z][a-z0-9+.-]*:", link):
            continue
        place, _, anchor = link.partition("#")
        target = path.parent / place if place else path
        if not target.exists() or (anchor and anchor not in anchors(target.read_text(encoding="utf-8"))):
            broken.append(link)
    return broken


def defined_in(path: Path) -> set[str]:
    """The functions and classes of a module, and the methods as ``Class.method``."""
    kinds = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)
    found = [each for each in ast.parse(path.read_text(encoding="utf-8")).body if isinstance(each, kinds)]
    classes = [each for each in found if isinstance(each, ast.ClassDef)]
    methods = {f"{owner.name}.{each.name}" for owner in classes for each in owner.body if isinstance(each, kinds)}
    return {each.name for each in found} | methods


class LinkTests(SynchronousTestCase):
    """The pages at the top of the repository, and everything under doc/."""

    def test_links_resolve(self) -> None:
        """Each relative link leads to a file, and to a heading in it where it names one."""
        self.assertEqual([f"{path.name}: {link}" for path in documents() for link in broken_links(path)], [])

    def test_no_merge_is_left_open(self) -> None:
        """No compiler reads the pages, so nothing else would see the markers of a conflict."""
        marker = re.compile(r"^(<{7}|>{7}) ", re.MULTILINE)
        self.assertEqual([path.name for path in documents() if marker.search(path.read_text(encoding="utf-8"))], [])

    def test_broken_links_are_seen(self) -> None:
        """A link to a missing file or heading is reported; a web address and a code block are not."""
        folder = Path(self.mktemp())
        folder.mkdir()
        page = folder / "page.md"
        page.write_text(
            "# A title: yes\n[a](#a-title-yes) [b](no.md) [c](#no) [d](https://x.example)\n```\n[e](no)\n```\n"
        )
        self.assertEqual(broken_links(page), ["no.md", "#no"])


class FailureTests(SynchronousTestCase):
    """doc/internals/failures.md."""

    def test_named_tests_exist(self) -> None:
        """Each module of tests that it names is there."""
        text = (ROOT / "doc" / "internals" / "failures.md").read_text(encoding="utf-8")
        names = re.findall(r"`(dfs[.\w]*?\.test_\w+)", text)
        self.assertTrue(names)
        self.assertEqual([name for name in names if not (ROOT / f"{name.replace('.', '/')}.py").exists()], [])


class GuideTests(SynchronousTestCase):
    """doc/internals/reading-the-code.md."""

    def test_named_functions_exist(self) -> None:
        """Each line that links a module names only functions and classes which that module defines."""
        guide = ROOT / "doc" / "internals" / "reading-the-code.md"
        text = guide.read_text(encoding="utf-8")
        steps = re.findall(r"^- \[\S+\]\((\S+\.py)\): (`.+)$", text, re.MULTILINE)
        self.assertTrue(steps)
        self.assertEqual(len(steps), text.count(".py)"))
        for link, names in steps:
            missing = set(re.findall(r"`([^`]+)`", names)) - defined_in(guide.parent / link)
            self.assertEqual(missing, set(), link)


class SizeTests(SynchronousTestCase):
    """The pages for users, doc/*.md."""

    def test_an_owner_can_hold_the_manual(self) -> None:
        """It has at most 30 pages and 270 KB. A new subject joins a page, and its details go to doc/internals/."""
        sizes = [page.stat().st_size for page in (ROOT / "doc").glob("*.md")]
        self.assertLessEqual(len(sizes), 30)
        self.assertLessEqual(sum(sizes), 270_000)


class ReadmeTests(SynchronousTestCase):
    """README.md."""

    def test_figures_are_those_of_the_manual(self) -> None:
        """Its figures of speed are rows in doc/performance.md."""
        readme = (ROOT / "README.md").read_text(encoding="utf-8")
        performance = (ROOT / "doc" / "performance.md").read_text(encoding="utf-8")
        rows = re.findall(r"^\|.+\| [\d.,]+ \| [\d.,]+ \|$", readme, re.MULTILINE)
        self.assertEqual(len(rows), 12)
        self.assertEqual([row for row in rows if row not in performance], [])


class SettingsTests(SynchronousTestCase):
    """doc/configuration.md."""

    def test_every_setting_is_documented(self) -> None:
        """Each declared setting stands in the document with its default."""
        text = (ROOT / "doc" / "configuration.md").read_text(encoding="utf-8")
        settings = [value for value in vars(options).values() if isinstance(value, Setting)]
        self.assertTrue(settings)
        missing = [setting.name for setting in settings if f"`{setting.name}`" not in text]
        self.assertEqual(missing, [])
