"""Measures for how long a condition has held without a break, for each of several names.  Pure."""

from collections.abc import Iterable


class Stopwatches:
    def __init__(self) -> None:
        self._since: dict[str, float] = {}

    def read(self, names: Iterable[str], now: float) -> dict[str, float]:
        """Note that the condition holds for these names and no others.  Returns the seconds for each."""
        self._since = {name: self._since.get(name, now) for name in names}
        return {name: now - since for name, since in self._since.items()}
