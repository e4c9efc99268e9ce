"""Backpressure for coroutines: they wait at a switch that a transport shuts while it is full."""

from twisted.internet.defer import Deferred


class FlowSwitch:
    """A switch at which coroutines wait while it is shut.  It is the producer's side of a transport's flow control."""

    def __init__(self) -> None:
        self._waiting: list[Deferred[None]] = []
        self.is_open = True

    def shut(self) -> None:
        self.is_open = False

    def open(self) -> None:
        self.is_open = True
        waiting = self._waiting
        self._waiting = []
        for each in waiting:
            each.callback(None)

    async def passed(self) -> None:
        """Wait until the switch is open."""
        while not self.is_open:
            waiter: Deferred[None] = Deferred(self._waiting.remove)
            self._waiting.append(waiter)
            await waiter
