"""Seeded random choices that are the same on every machine, because they use only ``random()`` and
``getrandbits()``."""

from collections.abc import Iterable, Sequence
from random import Random


class Dice:
    """A seeded source of random choices for one purpose.

    :param random: seeded for it.
    """

    def __init__(self, random: Random) -> None:
        self._random = random

    def chance(self, share: float) -> bool:
        """Return True with the probability ``share``."""
        return self._random.random() < share

    def between(self, low: float, high: float) -> float:
        """Return a random number between ``low`` and ``high``, evenly distributed."""
        return low + (high - low) * self._random.random()

    def below(self, count: int) -> int:
        """Return a random integer from 0 to ``count - 1``."""
        return min(count - 1, int(self._random.random() * count))

    def pick[T](self, choices: Sequence[T]) -> T:
        """Return one of the choices at random."""
        return choices[self.below(len(choices))]

    def weighted[T](self, choices: Sequence[tuple[T, float]]) -> T:
        """Return one of the choices at random, with a probability in proportion to its weight."""
        left = self._random.random() * sum(weight for _, weight in choices)
        for choice, weight in choices:
            left -= weight
            if left < 0:
                return choice
        return choices[-1][0]

    def shuffled[T](self, things: Iterable[T]) -> list[T]:
        """Return the things as a list in a random order."""
        left = list(things)
        order = []
        while left:
            order.append(left.pop(self.below(len(left))))
        return order

    def content(self, length: int) -> bytes:
        """Return ``length`` random bytes."""
        return self._random.getrandbits(8 * length).to_bytes(length, "big") if length else b""
