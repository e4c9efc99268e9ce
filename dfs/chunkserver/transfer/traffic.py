"""Measures the rate of client transfers, by which metadata throttles repair copies.  Pure."""

RATE_WINDOW_SECONDS = 2.0
"""Seconds that a rate is measured over, at least: several metadata servers ask for it."""

BUSY_RATE = 20 << 20
"""Bytes a second that keep a disk so busy that its syncs may be long."""

BUSY_HEALING_RATE = 1 << 20
"""The same for the bytes that a heal writes.  It hands the disk dozens of files at once, and only that disk."""


class ClientTraffic:
    """Counts transferred bytes, and computes the rate of the clients' finished transfers.

    :ivar received, sent: bytes since the start; they include transfers between servers.
    """

    def __init__(self) -> None:
        self.received = self.sent = self._bytes = self._healed = 0
        self._since: float | None = None
        self._rate = 0

    def count(self, length: int, is_clients: bool = True) -> None:
        """Count a finished read of ``length`` bytes."""
        self.sent += length
        if is_clients:
            self._bytes += length

    def count_put(self, length: int, is_clients: bool) -> None:
        """Count a finished put of ``length`` bytes."""
        self.received += length
        if is_clients:
            self._bytes += length
        else:
            self._healed += length

    def work(self) -> float:
        """The seconds for which the transfers since the start may have kept a sound disk busy."""
        return (self.received + self.sent) / BUSY_RATE + self._healed / BUSY_HEALING_RATE

    def rate(self, now: float) -> int:
        """The clients' bytes per second, over the last complete window of measurement."""
        if self._since is None:
            self._since = now
            self._bytes = 0
        elif now - self._since >= RATE_WINDOW_SECONDS:
            self._rate = int(self._bytes / (now - self._since))
            self._since = now
            self._bytes = 0
        return self._rate
