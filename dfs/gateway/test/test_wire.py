"""Our parser of plain requests and our framing of responses, each compared with h11."""

import h11
from hypothesis import example
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway import wire
from dfs.gateway.wire import HttpError, RequestParser, ResponseFramer
from dfs.test.marks import slow
from dfs.test.properties import given, settings

FIELDS = st.sampled_from(
    [
        b"Content-Length: 3", b"content-length:0", b"Content-Length: 007", b"Content-Length: 3, 3", b"Host: other",
        b"Content-Length: +3", b"Content-Length: \xb2", b"Content-Length:", b"Content-Length : 3", b"Upgrade: h2c",
        b"Transfer-Encoding: chunked", b"Transfer-Encoding: gzip", b"Connection: close", b"Connection: Keep-Alive",
        b"Connection: keep-alive, close", b"Expect: 100-Continue", b"Expect: x", b"A:", b"a: \t b \xe9\xa0\x85 \t",
        b"B: c:d", b" folded", b"X_y: 1",
    ]
)  # fmt: skip
NOISE = st.sampled_from([b"\r", b"\n", b"\r\n", b"\0", b" ", b"\t", b"\x0b", b":", b"\x7f"]) | st.binary(max_size=1)


@st.composite
def requests(draw):
    """A request that is plain or nearly so, and what follows it, cut in two."""
    method = draw(st.sampled_from([b"GET", b"PUT", b"PUT", b"HEAD", b"CONNECT"]))
    lines = [method + b" /a?b=%20 HTTP/1.1", b"Host: h", *draw(st.lists(FIELDS, max_size=3))]
    content = b"\r\n".join([*lines, b"", b"3\r\nabc\r\n0\r\n\r\nGET"])
    for noise in draw(st.lists(NOISE, max_size=1)):
        at = draw(st.integers(0, len(content)))
        content = content[:at] + noise + content[at + draw(st.integers(0, 1)) :]
    cut = len(content) - draw(st.integers(0, 20))
    return content[:cut], content[cut:]


def parsed(pieces):
    """All that a parser tells of a request."""
    parser, left = RequestParser(), [piece for piece in pieces if piece]

    def get(step):
        while (found := step()) is None:
            parser.receive(left.pop(0))
        return found

    try:
        head, waits, body = get(parser.head), parser.waits, b""
        while parser.in_body:
            body += get(parser.piece)
    except HttpError as error:
        return error.status
    except IndexError:
        return "incomplete"
    return head, waits, body, parser.keeps_alive, parser.takes_chunks, parser.rest + b"".join(left)


class RequestTests(SynchronousTestCase):
    @slow
    @settings(max_examples=600)
    @given(requests())
    @example([b"GET / HTTP/1.1\r\nA: b\r\n\r\n"])
    @example([b"PUT / HTTP/1.1\r\nHost: h\r\nContent-Length: " + b"1" * 30 + b"\r\n\r\n"])
    def test_agrees_with_h11(self, pieces):
        """Head, body, the bytes behind it and every refusal are the same with the short circuit and without it."""
        ours, patch = parsed(pieces), self.patch(wire, "plain_head", lambda _: None)
        try:
            self.assertEqual(ours, parsed(pieces))
        finally:
            patch.restore()

    def test_whole_url(self):
        """A target that is a whole URL gives the path and the host."""
        for url, expected in (
            (b"http://h:9000/a?b", ("/a?b", "h:9000")),
            (b"HTTP://other?b", ("/?b", "other")),
            (b"http://h:80//a", ("//a", "h")),
        ):
            head = RequestParser(b"GET %b HTTP/1.1\r\nHost: h\r\n\r\n" % url).head()
            self.assertEqual((head.target, head.headers["host"]), expected)

    def test_plain(self):
        """An ordinary upload does not need h11."""
        self.patch(wire, "h11", None)
        head = b"PUT /b/k HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 4\r\n\r\n"
        fields = {"host": "h", "expect": "100-continue", "content-length": "4"}
        self.assertEqual(parsed([head + b"a", b"bcdGET"]), (("PUT", "/b/k", fields), True, b"abcd", True, True, b"GET"))

    def test_endless_head(self):
        """A head above the limit is refused."""
        self.assertEqual(parsed([b"GET / HTTP/1.1\r\nHost: h\r\nA: ", b"a" * wire.MAX_HEAD]), 431)


class ResponseTests(SynchronousTestCase):
    def test_read_by_h11(self):
        """A client finds the body and the end of each kind of response, and agrees on whether another may follow."""
        for method, status, length, takes_chunks, expected in (
            ("GET", 200, 3, True, (b"abc", True)),
            ("GET", 200, None, True, (b"abc", True)),
            ("GET", 200, None, False, (b"abc", False)),
            ("HEAD", 200, 3, True, (b"", True)),
            ("HEAD", 200, None, True, (b"", True)),
            ("GET", 304, 3, True, (b"", True)),
        ):
            framer, client = ResponseFramer(status, {"A": "\xe9"}, length, method == "HEAD"), h11.Connection(h11.CLIENT)
            client.send(h11.Request(method=method, target="/", headers=[("Host", "h")]))
            sent = [framer.head(0.0, True, takes_chunks), *framer.body((b"",), 0)]
            sent += framer.body((b"a", b"bc"), 3) if expected[0] else ()
            client.receive_data(b"".join([*sent, framer.end()]))
            if not framer.keeps_alive:
                client.receive_data(b"")
            self.assertIn((b"a", b"\xe9"), list(client.next_event().headers))
            body = b"".join(event.data for event in iter(client.next_event, h11.EndOfMessage()))
            self.assertEqual((body, framer.keeps_alive, client.trailing_data[0]), (*expected, b""))
            self.assertEqual(client.their_state is h11.DONE, framer.keeps_alive)

    def test_no_header_is_injected(self):
        """A line break in a name or a value is never sent."""
        for headers in ({"A": "b\r\nC: d"}, {"A": "b\nc"}, {"A": "b\rc"}, {"A": "\0"}, {"A\r\nB": "c"}, {"": "c"}):
            self.assertRaises(ValueError, ResponseFramer(200, headers, 0, False).head, 0.0, True, True)

    def test_wrong_length(self):
        """A body that differs from its Content-Length fails, so that the connection is cut."""
        self.assertRaises(ValueError, ResponseFramer(200, {}, 2, False).body, (b"abc",), 3)
        self.assertRaises(ValueError, ResponseFramer(200, {}, 2, False).end)
