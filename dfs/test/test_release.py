"""tools/release.py builds nothing under a version that the chart, the changelog or the tag contradicts."""

import importlib
import sys
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs import __version__
from dfs.test.pieces import ROOT

CHECKOUT = {
    "dfs/__init__.py": '__version__ = "1.2.3"\n',
    "chart/Chart.yaml": 'version: 1.2.3\nappVersion: "1.2.3"\n',
    "CHANGELOG.md": "# Changes\n\n## 1.2.3 (2030-01-02)\n\n## 1.2.2 (2030-01-01)\n",
}


class VersionTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.patch(sys, "path", [str(ROOT / "tools"), *sys.path])
        self.release = importlib.import_module("release")

    def problems(self, changes: dict[str, str], tag: str | None = "v1.2.3") -> list[str]:
        """Return the problems of CHECKOUT with these files changed."""
        root = Path(self.mktemp())
        for name, text in (CHECKOUT | changes).items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        return self.release.version_problems(root, tag)

    def test_this_checkout(self) -> None:
        """The chart has the version of the package."""
        self.assertEqual(self.release.version_of(ROOT), __version__)
        self.assertEqual(self.release.version_problems(ROOT, None), [])

    def test_each_contradiction_is_named(self) -> None:
        """Another version in the tag or the chart, and an unfinished changelog, are one problem each."""
        self.assertEqual(self.problems({}), [])
        self.assertEqual(len(self.problems({}, tag="v1.2.4")), 1)
        for name, text in [
            ("chart/Chart.yaml", 'version: 1.2.2\nappVersion: "1.2.3"\n'),
            ("chart/Chart.yaml", 'version: 1.2.3\nappVersion: "1.2.2"\n'),
            ("CHANGELOG.md", "## Unreleased\n\n## 1.2.3 (2030-01-02)\n"),
            ("CHANGELOG.md", "## 1.2.3\n"),
        ]:
            [problem] = self.problems({name: text})
            self.assertIn(name, problem)

    def test_trial_build(self) -> None:
        """Without a tag, the changelog may be unfinished."""
        self.assertEqual(self.problems({"CHANGELOG.md": "## Unreleased\n"}, tag=None), [])
