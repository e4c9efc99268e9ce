"""The patterns of --exclude.  The expected values are what rsync 3.4 does."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.sync.exclude import Excludes
from dfs.runtime.errors import UsageError

PATHS = ["a.log", "d/", "d/a.log", "d/e/", "d/e/b1", "d/e/d", "t_a.py", "t_d/", "t_d/m.py", "x*", "x\\"]

MATCHES = {
    "*.log": "a.log d/a.log",
    "/*.log": "a.log",
    "t_*.py": "t_a.py",
    "t_**.py": "t_a.py t_d/m.py",
    "d": "d/ d/e/d",
    "d/": "d/",
    "d/*": "d/a.log d/e/",
    "d/**": "d/a.log d/e/ d/e/b1 d/e/d",
    "/d/***": "d/",
    "e/b?": "d/e/b1",
    "d?a.log": "",
    "d[!x]a.log": "",
    "**/a.log": "a.log d/a.log",
    "[a-c][[:digit:]]": "d/e/b1",
    "[!a].*": "t_d/m.py",
    "x\\*": "x*",
    "x\\": "x\\",
}


class ExcludeTests(SynchronousTestCase):
    def test_patterns(self):
        """A star stops at a slash, two stars do not, and a slash anchors a pattern or restricts it to folders."""
        for pattern, expected in MATCHES.items():
            self.assertEqual(" ".join(filter(Excludes([pattern]).match, PATHS)), expected, pattern)

    def test_malformed(self):
        """A range that runs backwards and an unknown class are usage errors."""
        for pattern in ("[z-a]", "[[:vowel:]]"):
            self.assertRaises(UsageError, Excludes, [pattern])
