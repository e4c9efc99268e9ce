"""Exponential backoff with full jitter: how long to wait before a retry.

Full jitter (a uniform draw from nothing to the bound) spreads a crowd of
callers best: Brooker, "Exponential Backoff And Jitter", AWS, 2015.  Twisted's own
policy for ClientService draws from the global ``random``, which no seed decides.
"""

import random
from collections.abc import Callable

FIRST_DELAY = 0.1
MAX_DELAY = 10.0
MIN_STARTING_DELAY = 0.05


def full_jitter(
    random: random.Random, first: float = FIRST_DELAY, limit: float = MAX_DELAY, factor: float = 2.0
) -> Callable[[int], float]:
    """Make a backoff policy: a function that gives the seconds to wait after ``attempt`` failures, counted from 0.

    The bound of the draw is ``first * factor ** attempt``, at most ``limit``.  It fits ClientService's
    ``retryPolicy``.  Only ``random.random()`` is used.
    """

    def delay(attempt: int) -> float:
        bound = first
        for _ in range(attempt):
            bound *= factor
            if bound >= limit:
                break
        return random.random() * min(bound, limit)

    return delay


def while_starting(delay: float, age: float) -> float:
    """Shorten the delay of a caller that began ``age`` seconds ago and has never been answered.

    Its peer is probably starting too.  The caller notices that at most a fifth of the time late, for some twenty
    further tries in all.
    """
    return min(delay, max(MIN_STARTING_DELAY, age / 5))


class Backoff:
    """Counts one caller's failures in a row, and gives the delay before each retry."""

    def __init__(self, policy: Callable[[int], float]) -> None:
        self._policy = policy
        self.failures = 0

    def next_delay(self) -> float:
        """Count a failure, and return the seconds to wait before the next try."""
        delay = self._policy(self.failures)
        self.failures += 1
        return delay

    def reset(self) -> None:
        """Reset the count after a success."""
        self.failures = 0
