"""The traffic of all gateways in the last hour, summed from the counters that they report.  Pure."""

from dfs.protocol.messages import Metrics, TrafficSample
from dfs.protocol.messages.trends import TRAFFIC_MINUTES


class Traffic:
    def __init__(self) -> None:
        self._minutes: dict[int, TrafficSample] = {}

    def add(self, before: Metrics, after: Metrics, wall_time: float) -> None:
        """Count what a gateway did between two reports.  Its counters begin at zero when it restarts."""
        received = after.received - before.received
        sent = after.sent - before.sent
        if min(after.uptime_ms - before.uptime_ms, received, sent) < 0:
            received = after.received
            sent = after.sent
        minute = int(wall_time // 60)
        if minute not in self._minutes:
            self._minutes = {each.minute: each for each in self.samples(wall_time)}
        known = self._minutes.get(minute, TrafficSample(minute, 0, 0))
        self._minutes[minute] = TrafficSample(minute, known.received + received, known.sent + sent)

    def samples(self, wall_time: float) -> tuple[TrafficSample, ...]:
        """The traffic of each recent minute, oldest first.  A minute in which no gateway reported has no sample."""
        return tuple(each for each in self._minutes.values() if 0 <= wall_time // 60 - each.minute < TRAFFIC_MINUTES)
