"""What clients were told about files that change, and whether one order of events explains it.

A name is a register that is absent or holds a :class:`Version`.  Each write has a stamp of its own, and an append adds
bytes, so stamp and bytes tell versions apart as their ids do, also where nobody heard the id.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from itertools import count
from typing import Generic

from attrs import define, frozen

from dfs.simulation.history.linearizability import S, Verdict, explain

CHANGING = "changing"
"""Names that begin so are judged here, and by no other history."""


@frozen
class Version:
    """``mode`` stands for the properties that change in place; None where it is not known."""

    stamp: int
    content: bytes
    mode: int | None = 0

    def is_in(self, state: Version | None) -> bool:
        """Whether the name has this version, with any properties."""
        return state is not None and (state.stamp, state.content) == (self.stamp, self.content)


State = Version | None
Condition = Callable[[State], bool]
Effect = Callable[[State], State]


@define(eq=False)
class Change(Generic[S]):
    """An Interval: where ``condition`` holds it has its ``effect``.  A read and a refusal have none."""

    text: str
    began: int
    condition: Callable[[S], bool]
    effect: Callable[[S], S] | None
    ended: int | None = None

    @property
    def is_read(self) -> bool:
        return self.effect is None

    def after(self, state: S) -> tuple[bool, S]:
        fits = self.condition(state)
        return fits, self.effect(state) if fits and self.effect else state


class VersionHistory(Generic[S]):
    """Changes and reads of registers by name, each of which begins as ``initial``."""

    def __init__(self, initial: S) -> None:
        self._initial = initial
        self._changes: dict[str, list[Change[S]]] = defaultdict(list)
        self._positions = count(1)

    def begin(
        self, name: str, text: str, condition: Callable[[S], bool], effect: Callable[[S], S] | None = None
    ) -> Change[S]:
        """Until it ends, it may have taken effect or not."""
        self._changes[name].append(Change(text, next(self._positions), condition, effect))
        return self._changes[name][-1]

    def done(self, change: Change[S]) -> None:
        """It took effect."""
        change.ended = next(self._positions)

    def saw(self, change: Change[S], text: str, condition: Callable[[S], bool]) -> None:
        """It had no effect, and found the name in such a state."""
        change.text = f"{change.text} {text}"
        change.condition = condition
        change.effect = None
        self.done(change)

    def violations(self) -> Iterator[str]:
        """One sentence for each name whose outcomes no order is found for."""
        for name, changes in self._changes.items():
            if (verdict := explain(changes, self._initial)) is not Verdict.RIGHT:
                listing = "; ".join(f"{each.text} [{each.began}, {each.ended or ''}]" for each in changes)
                yield f"the order of the changes of {name!r} is {verdict.value}: {listing}"
