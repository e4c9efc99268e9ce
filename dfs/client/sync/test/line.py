"""A bad line to an S3 service, for the stand-in and the proxy: it breaks, and single requests fail.

    service.line = Line(seed=1, failures=0.1, break_after=1 << 20, outage=3.0, clock=service.clock)

A seed gives the same faults for the same requests in the same order.  Leave AWS_MAX_ATTEMPTS unset, so that dfs retries
by time.
"""

import time
from math import inf
from random import Random
from threading import Lock

PIECE = 64 << 10
ERRORS = {"500": (500, "InternalError"), "503": (503, "SlowDown")}
FAULTS = *ERRORS, "request lost", "answer lost"


class Line:
    """Without arguments, the line is sound.

    :param failures: the share of the requests that meet one of ``faults``.
    :param break_after: the line breaks each time that it has carried so many bytes of bodies, in either direction.
    :param outage: seconds for which each connection is closed after a break.
    :ivar sent, received: the bytes of the bodies of requests and of answers, also of those that broke off.
    """

    def __init__(self, seed=0, failures=0.0, break_after=inf, outage=3.0, clock=time.time, faults=FAULTS) -> None:
        self._random = Random(seed)
        self._failures = failures
        self._faults = faults
        self._break_after = self._left = break_after
        self._outage = outage
        self._clock = clock
        self._down_until = -inf
        self._lock = Lock()
        self.sent = self.received = self.breaks = self.failed = 0

    def drop(self, seconds):
        """Break the line now."""
        self.breaks += 1
        self._left = self._break_after
        self._down_until = self._clock() + seconds

    def mend(self):
        self._down_until = -inf

    def check(self):
        """Raises ConnectionError while the line is down, which makes a handler close its connection."""
        if self._clock() < self._down_until:
            raise ConnectionResetError("the line is down")

    def fault(self):
        """Choose what happens to the next request: one of FAULTS, or ""."""
        with self._lock:
            if self._random.random() >= self._failures:
                return ""
            self.failed += 1
            return self._random.choice(self._faults)

    def read(self, file, length):
        """Read the body of a request.  Raises ConnectionError."""
        self.check()
        pieces = []
        while length:
            piece = file.read(min(length, PIECE))
            if not piece:
                raise ConnectionResetError("the client has left")
            with self._lock:
                count = self._carry(len(piece))
                self.sent += count
            self.check()
            pieces.append(piece)
            length -= count
        return b"".join(pieces)

    def write(self, file, body):
        """Write the body of an answer.  Raises ConnectionError."""
        for start in range(0, len(body), PIECE):
            piece = body[start : start + PIECE]
            with self._lock:
                count = self._carry(len(piece))
                self.received += count
            file.write(piece[:count])
            self.check()

    def _carry(self, count):
        """How many of these bytes get through."""
        self.check()
        count = min(count, self._left)
        self._left -= count
        if not self._left:
            self.drop(self._outage)
        return count

    def exchange(self, file, length, serve, error):
        """Read a request's body, and return what ``serve(body)`` answers, or else ``error(status, code)``.  Raises
        ConnectionError if the request or its answer is lost.
        """
        body = self.read(file, length)
        fault = self.fault()
        if fault == "request lost":
            raise ConnectionResetError(fault)
        answer = error(*ERRORS[fault]) if fault in ERRORS else serve(body)
        if fault == "answer lost":
            raise ConnectionResetError(fault)
        self.check()
        return answer
