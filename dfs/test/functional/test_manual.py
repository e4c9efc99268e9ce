"""The manual as it is built: in the wheel, and as a site."""

import json
import re
import subprocess
import sys
import zipfile
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.manual import pages
from dfs.test.pieces import ROOT

LOADED = re.compile(r'<(?:script|link|img)\b[^>]*\b(?:src|href)="((?:https?:)?//[^"]*)"')


class BuildTests(SynchronousTestCase):
    def setUp(self):
        self.folder = Path(self.mktemp()).resolve()
        self.folder.mkdir()

    def python(self, *words, folder=ROOT):
        done = subprocess.run([sys.executable, *map(str, words)], cwd=folder, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def test_wheel(self):
        """The wheel has the man page, and its `dfs manual` finds every page without the checkout."""
        self.python("-m", "hatchling", "build", "--target", "wheel", "--directory", self.folder)
        (wheel,) = self.folder.glob("*.whl")
        with zipfile.ZipFile(wheel) as archive:
            archive.extractall(self.folder)
        self.assertEqual(len(list(self.folder.glob("*.data/data/share/man/man1/dfs.1"))), 1)

        found = self.python("-c", "from dfs.manual.pages import *; print(root(), *files())", folder=self.folder)
        self.assertEqual(found.split(), [str(self.folder / "dfs" / "manual" / "files"), *pages.files()])
        shown = self.python("-m", "dfs.cli.entry", "manual", "grow", "add-a-disk", folder=self.folder)
        self.assertTrue(shown.startswith("## Add a disk\n"), shown)

    def test_site(self):
        """MkDocs builds the site without a warning.  Its search knows the sections, and it loads nothing from afar."""
        self.python("-m", "mkdocs", "build", "--strict", "--site-dir", self.folder)
        index = json.loads((self.folder / "search" / "search_index.json").read_text("utf-8"))
        self.assertIn("grow.html#add-a-disk", [each["location"] for each in index["docs"]])
        for page in self.folder.rglob("*.html"):
            self.assertEqual(LOADED.findall(page.read_text("utf-8")), [], page)
