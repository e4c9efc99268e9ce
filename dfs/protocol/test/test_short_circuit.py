"""The question for a file: its bytes, and what is none."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.errors import BadRequest
from dfs.protocol.short_circuit import LENGTH, decode_question, encode_question, socket_name
from dfs.protocol.values import ChunkRef, FileId, Generation

REF = ChunkRef(FileId(0x0102030405060708), 9, Generation(10))
GOLDEN = bytes.fromhex("44465346 01 0102030405060708 00000009 000000000000000a")


class QuestionTests(SynchronousTestCase):
    def test_bytes(self) -> None:
        """A question has the bytes that are written down, and comes back from them."""
        self.assertEqual(encode_question(REF), GOLDEN)
        self.assertEqual(decode_question(GOLDEN).ref, REF)
        self.assertEqual(len(GOLDEN), LENGTH)

    def test_strangers(self) -> None:
        """Cut, longer, of another version or no question at all: BadRequest (S43, S39)."""
        for bad in (b"", GOLDEN[:-1], GOLDEN + b"x", b"GET / HTTP/1.1\r\nHost: x"[:LENGTH], b"DFSF\2" + GOLDEN[5:]):
            self.assertRaises(BadRequest, decode_question, bad)

    def test_names(self) -> None:
        """A socket's name fits whatever the node is called, lies in no folder, and is another for each node and
        cluster."""
        names = {socket_name(cluster, node) for cluster in (b"a" * 16, b"b" * 16) for node in ("n", "ü" * 127)}
        self.assertEqual(len(names), 4)
        for name in names:
            self.assertLess(len(name), 108)
            self.assertEqual(name[0], "\0")
