"""A webhook on loopback that keeps what it is sent."""

import json
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread


class Receiver(HTTPServer):
    def __init__(self, case, host="127.0.0.1"):
        super().__init__((host, 0), _Handler)
        self.status, self.calls, self.heartbeats = 200, [], []
        self.address = f"{host}:{self.server_port}"
        Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()
        case.addCleanup(self.server_close)
        case.addCleanup(self.shutdown)

    def messages(self, event):
        return [body["message"] for _, _, body in self.calls if body["event"] == event]


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.heartbeats.append(self.path)
        self.send_response(self.server.status)
        self.end_headers()

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.server.status == 200:
            self.server.calls.append((self.path, self.headers, body))
        self.send_response(self.server.status)
        self.end_headers()

    def log_message(self, *arguments):
        """Nothing goes to stderr."""
