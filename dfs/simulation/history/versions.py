"""Checks the linearizability of files that are replaced, appended to or composed.  Each name is modelled as a register.

A name is a register that is absent or holds a :class:`Version`.  Each write has a stamp of its own, and an append adds
bytes, so stamp and bytes tell versions apart as their ids do, also where nobody heard the id.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator
from itertools import count

from attrs import define, frozen

from dfs.simulation.history.linearizability import Verdict, explain

CHANGING = "changing"
"""Names that begin so are checked here, and by no other history."""


@frozen
class Version:
    """The model of one version of a file.  ``mode`` stands for the properties that change in place; None where it is
    not known.
    """

    stamp: int
    content: bytes
    mode: int | None = 0

    def is_in(self, state: Version | None) -> bool:
        """Whether the name has this version, with any properties."""
        return state is not None and (state.stamp, state.content) == (self.stamp, self.content)


type State = Version | None
type Condition = Callable[[State], bool]
type Effect = Callable[[State], State]


@define(eq=False)
class Change[S: Hashable]:
    """An operation on a register, for the linearizability checker: where ``condition`` holds it has its ``effect``.  A
    read and a refusal have none.
    """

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


class VersionHistory[S: Hashable]:
    """Records changes and reads of named registers, each of which begins as ``initial``, and checks their
    linearizability.
    """

    def __init__(self, initial: S) -> None:
        self._initial = initial
        self._changes: dict[str, list[Change[S]]] = defaultdict(list)
        self._positions = count(1)

    def begin(
        self, name: str, text: str, condition: Callable[[S], bool], effect: Callable[[S], S] | None = None
    ) -> Change[S]:
        """Record that a change begins.  Until it ends, it may have taken effect or not."""
        self._changes[name].append(Change(text, next(self._positions), condition, effect))
        return self._changes[name][-1]

    def done(self, change: Change[S]) -> None:
        """Record that a change has taken effect."""
        change.ended = next(self._positions)

    def saw(self, change: Change[S], text: str, condition: Callable[[S], bool]) -> None:
        """Record that an operation had no effect, and found the register in a state for which ``condition`` holds."""
        change.text = f"{change.text} {text}"
        change.condition = condition
        change.effect = None
        self.done(change)

    def violations(self) -> Iterator[str]:
        """Yield a message for each name for whose operations no valid order is found."""
        for name, changes in self._changes.items():
            if (verdict := explain(changes, self._initial)) is not Verdict.RIGHT:
                listing = "; ".join(f"{each.text} [{each.began}, {each.ended or ''}]" for each in changes)
                yield f"the order of the changes of {name!r} is {verdict.value}: {listing}"
