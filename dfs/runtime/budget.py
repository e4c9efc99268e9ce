"""A memory budget that the servers of one process share.

Each of these servers has a reactor of its own, and may end without any notice (:mod:`dfs.runtime.reactors`).  So a
server never wakes another: whoever waits polls by itself, and every claim expires.
"""

from attrs import define
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

CODING_MEMORY = 128 << 20  # three repairs of large chunks at 4+2
POLL_INTERVAL = 0.025  # seconds between two polls of a claim that waits


@define(eq=False)
class Claim:
    """A claim on ``count`` bytes of the budget, which lasts at most until ``until``."""

    count: int
    until: float = 0.0

    def keep(self, count: int) -> None:
        """Shrink the claim to at most ``count`` bytes."""
        self.count = min(self.count, count)


class Budget:
    """A budget of ``size`` bytes, whose claims are granted first come, first served.  A larger claim gets all of it."""

    def __init__(self, size: int) -> None:
        self.size = size
        self._claims: list[Claim] = []

    async def claim(self, clock: IReactorTime, count: int, seconds: float) -> Claim:
        """Wait until ``count`` bytes are free, and claim them.  They count as free again after ``seconds``, even if
        they are still held.
        """
        claim = Claim(min(count, self.size))
        while True:
            now = clock.seconds()
            before = 0
            claim.until = now + seconds
            self._claims = [each for each in self._claims if each is claim or (each.count and each.until > now)]
            for each in self._claims:
                if each is claim:
                    break
                before += each.count
            else:
                self._claims.append(claim)
            if before + claim.count <= self.size:
                return claim
            await deferLater(clock, POLL_INTERVAL)
