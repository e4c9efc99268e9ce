"""An S3 service with faults: a proxy on loopback in front of a real one."""

import sys
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

DROPPED = "server", "x-amz-id-2", "transfer-encoding"
ERROR = b"<Error><Code>SlowDown</Code><Message>Reduce your request rate.</Message></Error>"


class Proxy(ThreadingHTTPServer):
    """``faults`` maps a method and a part of a URL to what happens to the next requests that have them:

    busy: they get 503.  drop: they get no answer.  cut: the answer ends in the middle.
    flip: a bit of the object's bytes changes on the way.
    """

    def __init__(self, url):
        super().__init__(("127.0.0.1", 0), Relay)
        self.target, self.url = url.removeprefix("http://"), f"http://127.0.0.1:{self.server_port}"
        self.faults, self.seen = {}, []
        Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request, client_address):
        if not isinstance(sys.exception(), ConnectionError):  # a client may leave before the end of an answer
            super().handle_error(request, client_address)

    def stop(self):
        self.shutdown()
        self.server_close()


def flipped(data):
    return data[:-1] + bytes([data[-1] ^ 1])


class Relay(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def relay(self):
        self.server.seen.append((self.command, self.path, self.headers.get("Range")))
        due = [
            left for (method, part), left in self.server.faults.items() if method == self.command and part in self.path
        ]
        fault = next((left.pop(0) for left in due if left), "")
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if fault == "drop":
            self.close_connection = True
            return
        if fault == "busy":
            status, headers, data = 503, [("Content-Length", len(ERROR))], ERROR
        else:
            target = HTTPConnection(self.server.target)
            target.request(self.command, self.path, flipped(body) if body and fault == "flip" else body, self.headers)
            answer = target.getresponse()
            status, data = answer.status, answer.read()
            headers = [each for each in answer.getheaders() if each[0].lower() not in DROPPED]
            headers += [("Content-Length", len(data))] * answer.chunked
            target.close()
        self.send_response_only(status)
        for name, value in [*headers, ("Connection", "close")]:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(
            data[: len(data) // 2] if fault == "cut" else flipped(data) if fault == "flip" and not body else data
        )

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = relay
