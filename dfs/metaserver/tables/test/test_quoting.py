"""Messages that members must agree on."""

import inspect
import unicodedata

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply.cluster import nodes
from dfs.metaserver.apply.cluster import rebuild as rebuilding
from dfs.metaserver.apply.files import files, uploads
from dfs.metaserver.tables.quoting import quoted

LATER = "\N{HANGUL SYLLABLE GA}\U00040000"  # Unicode has not assigned the second yet


class QuotingTests(SynchronousTestCase):
    def test_as_ever(self) -> None:
        """Members of an earlier release wrote ``repr``: it is the same for every letter of the tables that do not
        change (S38, S39)."""
        fixed = unicodedata.ucd_3_2_0
        known = [chr(code) for code in range(0x110000) if fixed.category(chr(code)) != "Cn"]
        self.assertEqual([hex(ord(letter)) for letter in known if quoted(letter) != repr(letter)], [])
        for name in ("it's", 'a "b"', "'\"", "a\\b\n", "", "häuser/数.txt"):
            self.assertEqual(quoted(name), repr(name))

    def test_whatever_python(self) -> None:
        """A letter that only newer tables have is written as it is (S38)."""
        self.assertEqual(quoted(LATER), f"'{LATER}'")

    def test_used_by_apply(self) -> None:
        """No message of a command's outcome leaves it to ``repr``."""
        for module in (files, nodes, rebuilding, uploads):
            self.assertNotIn("!r}", inspect.getsource(module), module.__name__)
