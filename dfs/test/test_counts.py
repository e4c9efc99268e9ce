"""bench/counts.py counts the calls of the product."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from bench.counts import is_counted
from dfs.codec.compile import Codec
from dfs.protocol.messages import GetStatus


class CallTests(SynchronousTestCase):
    def test_compiled_functions(self) -> None:
        """The functions that a codec has compiled count, though no file has them.  Those of a test do not."""
        codec = Codec(GetStatus)
        for function in (codec._read, codec._write, Codec.encode):
            self.assertTrue(is_counted(function.__code__))
        self.assertFalse(is_counted(self.test_compiled_functions.__code__))
