"""A webhook on loopback that keeps what it is sent."""

import json
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread


class Receiver(HTTPServer):
    def __init__(self, case, host="127.0.0.1", handler=None):
        super().__init__((host, 0), handler or _Handler)
        self.status, self.calls, self.heartbeats = 200, [], []
        self.page = b""
        self.address = f"{host}:{self.server_port}"
        Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()
        case.addCleanup(self.server_close)
        case.addCleanup(self.shutdown)

    def messages(self, event):
        return [body["message"] for _, _, body in self.calls if body["event"] == event]


class KeepingReceiver(Receiver):
    """It keeps a connection for so many requests, and then closes it without a word."""

    def __init__(self, case, each):
        self.each, self.connections = each, 0
        super().__init__(case, handler=_KeepingHandler)


class RawReceiver(Receiver):
    """``answers`` has for each path the pieces that it sends.  It closes the connection after them."""

    def __init__(self, case, answers):
        self.answers = answers
        super().__init__(case, handler=_RawHandler)


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.heartbeats.append(self.path)
        self.send_response(self.server.status)
        self.end_headers()
        self.wfile.write(self.server.page)

    do_HEAD = do_GET

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.server.status == 200:
            self.server.calls.append((self.path, self.headers, body))
        self.send_response(self.server.status)
        self.end_headers()

    def log_message(self, *arguments):
        """Nothing goes to stderr."""


class _RawHandler(_Handler):
    def do_POST(self):
        self.server.calls.append((self.path, self.headers, self.rfile.read(int(self.headers["Content-Length"]))))
        with suppress(ConnectionError):
            for piece in self.server.answers[self.path]:
                self.wfile.write(piece)


class _KeepingHandler(_Handler):
    protocol_version = "HTTP/1.1"

    def handle(self):
        self.server.connections += 1
        for _ in range(self.server.each):
            self.handle_one_request()

    def end_headers(self):
        self.send_header("Transfer-Encoding", "chunked")
        super().end_headers()
        self.wfile.write(b"2\r\nok\r\n0\r\n\r\n")
