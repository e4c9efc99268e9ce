"""Keep-alive: detects a peer that has vanished, or that sends or reads too slowly.

Each side sends PING when it has sent nothing for a while; no answer is needed.  A side closes the connection if it
receives nothing for too long, if a frame stays incomplete, or if the peer does not read what it was sent.  Silence does
not count while the side has paused its own reading.
"""

import math
from collections.abc import Callable
from typing import Any

from dfs.protocol.connection.buffers import BUFFERS
from dfs.protocol.connection.frames import FrameDecoder, FrameType, encode_frame
from dfs.protocol.connection.transport import Port
from dfs.protocol.errors import DFSError, Disconnected
from dfs.protocol.limits import FRAME_TIMEOUT, IDLE_BULK_TIMEOUT, PING_INTERVAL, SILENCE_TIMEOUT, STALL_TIMEOUT

_PING = encode_frame(FrameType.PING, 0, 0)


class KeepAlive:
    """
    Pings the peer, and ends a connection that is silent or idle.

    :param busy: whether a request or stream is in progress.
    :param give_up: ends the connection at once.

    :ivar frame_since: when a frame last became whole; the connection says so.
    """

    def __init__(
        self, port: Port, decoder: FrameDecoder, busy: Callable[[], bool], give_up: Callable[[DFSError], None]
    ) -> None:
        self._port = port
        self._decoder = decoder
        self._busy = busy
        self._give_up = give_up
        self._closes_idle = False
        now = port.reactor.seconds()
        self.frame_since = self._used = self._taken_since = now
        self._taken = 0
        self._timer: Any = None

    def start(self, closes_idle: bool) -> None:
        """
        Start the timer, once Hello is finished.  ``closes_idle``: close the connection when it is not used for long.
        """
        self._closes_idle = closes_idle
        self._timer = self._port.reactor.callLater(PING_INTERVAL, self._tick)

    def stop(self) -> None:
        """Cancel the timer.  Idempotent."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()

    def note_request(self) -> None:
        """Count the connection as used now.  The timer alone would miss a request that ends between two ticks."""
        self._used = self._port.reactor.seconds()

    def _tick(self) -> None:
        now = self._port.reactor.seconds()
        self._note(now)
        message = self._reason_to_close(now)
        if message:
            self._give_up(Disconnected(message))
        elif self._closes_idle and now - self._used >= IDLE_BULK_TIMEOUT:
            self._port.close()
        else:
            if now - self._port.last_sent >= PING_INTERVAL:
                self._port.write(_PING)
            due = math.ceil(self._port.last_sent + PING_INTERVAL)  # at a whole second, with the other connections
            self._timer = self._port.reactor.callLater(max(due - now, 1.0), self._tick)

    def _note(self, now: float) -> None:
        if self._busy():
            self._used = now
        elif self._decoder.blocks:
            BUFFERS.give_back()
        if not self._decoder.buffered or not self._port.reading:
            self.frame_since = now
        taken = self._port.taken
        if taken != self._taken or not self._port.unsent:
            self._taken = taken
            self._taken_since = now

    def _reason_to_close(self, now: float) -> str:
        if self._port.reading:
            if now - max(self._port.last_received, self._port.reading_since) >= SILENCE_TIMEOUT:
                return f"the peer sent nothing for {SILENCE_TIMEOUT:g} s"
            if now - self.frame_since >= FRAME_TIMEOUT:
                return f"one frame took more than {FRAME_TIMEOUT:g} s"
        if now - self._taken_since >= STALL_TIMEOUT:
            return f"the peer read nothing for {STALL_TIMEOUT:g} s"
        return ""
