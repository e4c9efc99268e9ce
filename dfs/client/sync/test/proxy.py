"""An S3 service with faults: a proxy on loopback in front of a real one."""

import sys
from functools import partial
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

from dfs.client.sync.test.line import Line

DROPPED = "server", "x-amz-id-2", "transfer-encoding"


class Proxy(ThreadingHTTPServer):
    """``faults`` maps a method and a part of a URL to what happens to the next requests that have them:

    busy: they get 503.  drop: they get no answer.  cut: the answer ends in the middle.
    flip: a bit of the object's bytes changes on the way.

    ``line`` breaks, and fails single requests, by a seed.  It is sound until a test sets another.
    """

    def __init__(self, url):
        super().__init__(("127.0.0.1", 0), Relay)
        self.target, self.url = url.removeprefix("http://"), f"http://127.0.0.1:{self.server_port}"
        self.faults, self.seen = {}, []
        self.line = Line()
        Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request, client_address):
        if not isinstance(sys.exception(), ConnectionError):  # a client may leave before the end of an answer
            super().handle_error(request, client_address)

    def stop(self):
        self.shutdown()
        self.server_close()


def flipped(data):
    return data[:-1] + bytes([data[-1] ^ 1])


def error(status, code):
    body = f"<Error><Code>{code}</Code><Message>so says the proxy</Message></Error>".encode()
    return status, [("Content-Length", len(body))], body


class Relay(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def relay(self):
        self.server.seen.append((self.command, self.path, self.headers.get("Range")))
        due = [
            left for (method, part), left in self.server.faults.items() if method == self.command and part in self.path
        ]
        fault = next((left.pop(0) for left in due if left), "")
        line = self.server.line
        length = int(self.headers.get("Content-Length", 0))
        status, headers, data = line.exchange(self.rfile, length, partial(self.forward, fault), error)

        self.send_response_only(status)
        for name, value in [*headers, ("Connection", "close")]:
            self.send_header(name, value)
        self.end_headers()
        if fault == "cut":
            data = data[: len(data) // 2]
        elif fault == "flip" and not length:
            data = flipped(data)
        if self.command != "HEAD":
            line.write(self.wfile, data)

    def forward(self, fault, body):
        """The status, the headers and the body of the answer."""
        if fault == "drop":
            raise ConnectionResetError(fault)
        if fault == "busy":
            return error(503, "SlowDown")
        target = HTTPConnection(self.server.target)
        target.request(self.command, self.path, flipped(body) if body and fault == "flip" else body, self.headers)
        answer = target.getresponse()
        data = answer.read()
        headers = [each for each in answer.getheaders() if each[0].lower() not in DROPPED]
        headers += [("Content-Length", len(data))] * answer.chunked
        target.close()
        return answer.status, headers, data

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = relay
