"""The rate limit of copies, in bytes a second for each node and for the cluster.  A node gets less while clients use
it.

Pure; times are monotonic seconds.  Token buckets that may be overdrawn by one chunk, so that a chunk larger than a
second's share is copied too.
"""

from attrs import define

MIN_SHARE_DIVISOR = 2
"""A node gives clients up to half of its rate."""
BURST_SECONDS = 1.0
"""Seconds of the rate that an idle bucket saves up."""


@define
class _Bucket:
    level: float
    at: float


class RateLimit:
    """
    Limits the rate of copies, for each node and for the cluster.

    :param node_rate, cluster_rate: bytes/s, 0 for no limit.
    """

    def __init__(self, node_rate: int = 0, cluster_rate: int = 0) -> None:
        self.node_rate = node_rate
        self.cluster_rate = cluster_rate
        self._buckets: dict[int, _Bucket] = {}

    def is_open(self, now: float) -> bool:
        """Whether the cluster's rate allows another move now."""
        return not self.cluster_rate or self._level(0, self.cluster_rate, now) > 0

    def wait(self, node: int, client_rate: int, now: float) -> float:
        """The seconds until a node's own rate limit allows another copy, or 0 if it does now.

        :param client_rate: bytes/s that clients take of the node.
        """
        rate = self.rate_of(client_rate)
        if not rate:
            return 0.0
        level = self._level(node, rate, now)
        return 0.0 if level > 0 else (1 - level) / rate

    def rate_of(self, client_rate: int) -> int:
        """
        The bytes a second that a node may copy, or 0 for no limit.  It gets what clients leave, but at least a fixed
        share, so that repair never starves.
        """
        return max(self.node_rate // MIN_SHARE_DIVISOR, self.node_rate - client_rate)

    def began(self, source: int, target: int, length: int, now: float) -> None:
        """Charge a copy of ``length`` bytes to both of its nodes, and once to the cluster."""
        for node in {source, target}:
            if self.node_rate:
                self._level(node, self.node_rate, now)
                self._buckets[node].level -= length
        if self.cluster_rate:
            self._level(0, self.cluster_rate, now)
            self._buckets[0].level -= length

    def _level(self, number: int, rate: int, now: float) -> float:
        """Refill a token bucket, and return the bytes in it.  Number 0 is the cluster's bucket; nodes count from 1."""
        bucket = self._buckets.get(number)
        if bucket is None:
            bucket = self._buckets[number] = _Bucket(rate * BURST_SECONDS, now)
        bucket.level = min(rate * BURST_SECONDS, bucket.level + rate * (now - bucket.at))
        bucket.at = now
        return bucket.level
