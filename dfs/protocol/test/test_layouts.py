"""The public construct layouts read what the connections write."""

from functools import partial

from construct import ChecksumError, GreedyRange
from crc32c import crc32c
from twisted.trial.unittest import SynchronousTestCase

from dfs.codec.compile import Codec, Malformed
from dfs.codec.declare import parse_first
from dfs.protocol.connection.frames import FrameType, encode_block, encode_end, encode_frame
from dfs.protocol.connection.hello import Hello
from dfs.protocol.connection.requests import encode_failure, encode_request
from dfs.protocol.connection.test.test_sealing import LOGIN, login
from dfs.protocol.errors import FileNotFound
from dfs.protocol.interfaces import Block
from dfs.protocol.layouts import FRAME, HELLO, MESSAGES
from dfs.protocol.messages import table
from dfs.protocol.test.samples import samples


class LayoutTests(SynchronousTestCase):
    def test_every_message(self):
        """Each request and answer is read from its frame, and is built to the same bytes."""
        for code, _, message in samples():
            body = table.encode(message)
            if code in table.REQUESTS:
                data = encode_request(7, message, 1.5)
            else:
                data = encode_frame(FrameType.RESPONSE, code, 7, body)
            frame = FRAME.parse(data)
            self.assertEqual((frame.code, frame.request, frame.content.message), (code, 7, message))
            self.assertEqual(MESSAGES[code].build(message), body)

    def test_a_capture(self):
        """Blocks, ends and failures are read one after the other."""
        data = bytes(70_000)
        block = Block(0, len(data), (crc32c(data[:65536]), crc32c(data[65536:])), (memoryview(data),))
        capture = encode_block(1, block) + encode_end(1, len(data), b"") + encode_failure(2, FileNotFound("no file"))
        first, end, failure = GreedyRange(FRAME).parse(capture)
        self.assertEqual((first.content.data, tuple(first.content.crcs)), (data, block.crcs))
        self.assertEqual((end.type, end.content.length), ("END", len(data)))
        self.assertEqual((failure.code, failure.content.message), (FileNotFound.code, "no file"))

    def test_hello(self):
        """The Hello of a login is read, and is built to the bytes that stand before its Noise message."""
        dialer, _ = login()
        body = FRAME.parse(dialer.start()).content
        parsed = HELLO.parse(body)
        self.assertEqual((parsed.hello.name, parsed.terms.claim), ("client-1", LOGIN.claim))
        self.assertEqual(HELLO.build(parsed), body[:-48])

    def test_both_sides_read_a_damaged_hello_alike(self):
        """The listener's layout and the dialer's codec agree on a Hello that is cut, or has a changed byte."""

        def outcome(parse, data):
            try:
                return parse(data)
            except Malformed:
                return None

        body = FRAME.parse(login()[0].start()).content
        cut = [body[:at] for at in range(len(body))]
        changed = [body[:at] + bytes([byte]) + body[at + 1 :] for at in range(100) for byte in (0, 2, 0xFF)]
        parsed = [outcome(partial(parse_first, Hello), data) for data in cut + changed]
        self.assertEqual(parsed, [outcome(Codec(Hello).decode_first, data) for data in cut + changed])
        self.assertEqual({each is None for each in parsed}, {True, False})

    def test_checksum(self):
        """A frame with a changed byte is refused."""
        data = encode_end(1, 5, b"")
        self.assertRaises(ChecksumError, FRAME.parse, data[:-1] + b"\6")
