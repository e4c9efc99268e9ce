"""Measures the progress of a transfer: bytes done, rate, and time left."""

from collections import deque
from collections.abc import Callable

from attrs import frozen

RATE_WINDOW = 5.0  # seconds of history that the rate is taken from


@frozen
class Progress:
    """
    The progress of a transfer.  ``total`` and ``remaining`` (seconds) are None while unknown; ``rate`` is bytes a
    second.
    """

    done: int
    total: int | None
    rate: float
    remaining: float | None


type Observer = Callable[[Progress], None]


class Meter:
    """Counts the bytes of a transfer and notifies an observer.  A retry takes its bytes back by a negative ``advance``.

    :ivar short_circuit: bytes that moved without the network, among the others.
    """

    def __init__(self, seconds: Callable[[], float], total: int | None, observer: Observer | None) -> None:
        self._seconds = seconds
        self._observer = observer
        self._samples: deque[tuple[float, int]] = deque([(seconds(), 0)])
        self._moved = 0
        self.total = total
        self.done = 0
        self.short_circuit = 0

    def skip(self, count: int) -> None:
        """Count bytes as done that needed no transfer."""
        self.done += count
        self._notify()

    def advance(self, count: int) -> None:
        """Count bytes that were transferred."""
        now = self._seconds()
        self.done += count
        self._moved += count
        if now - self._samples[-1][0] >= 0.1:
            self._samples.append((now, self._moved))
            while now - self._samples[0][0] > RATE_WINDOW and len(self._samples) > 2:
                self._samples.popleft()
        self._notify()

    def _notify(self) -> None:
        if self._observer is not None:
            self._observer(self.progress())

    def progress(self) -> Progress:
        """The current progress, with the recent rate and the estimated time left."""
        began, moved = self._samples[0]
        elapsed = self._seconds() - began
        rate = max(0.0, (self._moved - moved) / elapsed) if elapsed > 0 else 0.0
        remaining = (self.total - self.done) / rate if self.total is not None and rate > 0 else None
        return Progress(self.done, self.total, rate, remaining)
