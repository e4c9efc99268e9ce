"""A busy gateway of `dfs serve` on real processes."""

import contextlib
import os
import re
import signal
import socket
import ssl
import threading
from http.client import HTTPSConnection

from dfs.test.functional.cluster import TIMEOUT
from dfs.test.functional.served import ServeCase, is_ready, is_running

REQUESTS = 200 * b"GET /health/live HTTP/1.1\r\nHost: h\r\n\r\n"
FURTHER = "gateway.2"


class GatewayProcessesTests(ServeCase):
    def keep_busy(self, done):
        """Pipelined requests leave a gateway no time to wait, however slow this client is."""
        while not done.is_set():
            with contextlib.suppress(OSError), socket.create_connection((self.address(1), 9000), TIMEOUT) as connection:
                connection.sendall(REQUESTS)  # one batch stays ahead, for the time in which this thread does not run
                answers = b""
                while not done.is_set():
                    connection.sendall(REQUESTS)
                    while answers.count(b"ok\n") < 200:
                        if not (piece := connection.recv(1 << 16)):
                            raise ConnectionError
                        answers += piece
                    answers = answers.split(b"ok\n", 200)[-1]

    def load(self):
        """Until the event is set."""
        done = threading.Event()
        for _ in range(4):
            thread = threading.Thread(target=self.keep_busy, args=(done,))
            thread.start()
            self.addCleanup(thread.join)
            self.addCleanup(done.set)
        return done

    def is_served_by_further(self, served, context):
        """Whether one of several new connections is.  One alone goes to the first gateway while both have as many."""
        with contextlib.ExitStack() as stack:
            place = self.address(1), 9443
            sockets = [stack.enter_context(socket.create_connection(place, TIMEOUT)) for _ in range(6)]
            return any(self.is_at_further(served, context, each) for each in sockets)

    def is_at_further(self, served, context, plain):
        """It gets its answer by HTTPS in any case."""
        connection = HTTPSConnection(self.address(1), 9443, timeout=TIMEOUT, context=context)
        connection.sock = context.wrap_socket(plain, server_hostname=self.address(1))
        with contextlib.closing(connection):
            connection.request("GET", "/_console/")
            self.assertIn(b"<html", connection.getresponse().read())
            if connection.sock is None or FURTHER not in served.family().values():
                return False
            with open("/proc/net/tcp", encoding="ascii") as table:
                rows = [line.split() for line in table]
            port = f":{connection.sock.getsockname()[1]:04X}"
            return bool({f"socket:[{row[9]}]" for row in rows if row[2].endswith(port)} & {*served.open_files(FURTHER)})

    def test_life_of_a_further_gateway(self):
        """It starts under load, serves HTTPS, is replaced after either gateway is killed, and ends at rest."""
        served = self.serve(1, self.disks("one"), "--gateway-processes", "2")
        self.until(lambda: is_ready(self.address(1), 9000), "the gateway")
        at_rest = sorted(served.family().values())
        self.assertNotIn(FURTHER, at_rest)
        context = ssl.create_default_context(cafile=self.document("login", "--s3", data=b"")["authority"])
        done = self.load()
        for victim in (FURTHER, "gateway"):
            self.until(lambda: self.is_served_by_further(served, context), "a connection at the further gateway")
            further = served.pid_of(FURTHER)
            os.kill(served.pid_of(victim), signal.SIGKILL)
            self.until(lambda further=further: not is_running(further), "the end of the further gateway")
            self.until(lambda: is_ready(self.address(1), 9000), "the gateway")
        self.until(lambda: self.is_served_by_further(served, context), "a connection at the further gateway")
        done.set()
        self.until(lambda: sorted(served.family().values()) == at_rest, "the end of the further gateway")
        self.assertEqual(re.findall(r"(\S+) is started again", served.errors), [FURTHER, "gateway"])
        self.assertNotIn("Traceback", served.errors)
        self.assertEqual(served.stop(), 0, served.errors)
