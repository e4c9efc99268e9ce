"""The measurements of scale still run, at a small size."""

from contextlib import redirect_stdout
from io import StringIO

from twisted.trial.unittest import SkipTest, SynchronousTestCase


class SmallTests(SynchronousTestCase):
    def test_objects(self):
        """A second run finds the objects of the first, and its listing has them all."""
        try:
            from bench.scale import objects  # noqa: PLC0415 - the library may be missing
        except ImportError as error:
            raise SkipTest(str(error)) from None
        words = ["--only", "dfs", "--sizes", "1100", "--requests", "16", "--folder", self.mktemp()]
        objects.main([*words, "--rounds", "0"])
        with redirect_stdout(StringIO()) as out:
            objects.main([*words, "--rounds", "1"])
        self.assertIn(f"| {objects.FULL} | ", out.getvalue())

    def test_tables(self):
        """The filled tables are served, and a lost member gets them."""
        try:
            from bench.scale import tables  # noqa: PLC0415 - the library may be missing
        except ImportError as error:
            raise SkipTest(str(error)) from None
        with redirect_stdout(StringIO()) as out:
            tables.main(["--files", "2000"])
        self.assertIn("| a lost member is replaced | ", out.getvalue())
