"""Coverage of decisions: counts the results of the pure functions by which the product erases or chooses, to show which
results the seeds reach.
"""

import enum
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from attrs import frozen

from dfs.erasing import rule
from dfs.serve import branches
from dfs.serve.recovery import bases


@frozen
class Decision:
    """A function of the product whose results are counted.

    :ivar reasons: all that it can answer.
    :ivar reason_of: finds the reason in its result.
    """

    name: str
    function: Callable[..., Any]
    reasons: type[enum.Enum]
    reason_of: Callable[[Any], enum.Enum] = lambda result: result

    def label(self, reason: enum.Enum) -> str:
        return f"{self.name}: {reason.name}"


DECISIONS = (
    Decision("erasure", rule.decide, rule.Verdict),
    Decision("branch", branches.choose, branches.Choice),
    Decision("base", bases.choose_base, bases.Reason, lambda chosen: chosen.reason),
)


@contextmanager
def counting() -> Iterator[dict[str, int]]:
    """Count the results of the deciding functions while the block runs.  A reason that is never given has the count
    0."""
    counts = Counter({each.label(reason): 0 for each in DECISIONS for reason in each.reasons})
    with ExitStack() as stack:
        for decision in DECISIONS:
            stack.enter_context(_replaced(decision.function, _counted(decision, counts)))
        yield counts


def _counted(decision: Decision, counts: Counter[str]) -> Callable[..., Any]:
    def decide(*arguments: Any, **keywords: Any) -> Any:
        result = decision.function(*arguments, **keywords)
        counts[decision.label(decision.reason_of(result))] += 1
        return result

    return decide


@contextmanager
def _replaced(function: Callable[..., Any], substitute: Callable[..., Any]) -> Iterator[None]:
    """Replace a function in its module, and in each one that has imported it."""
    name = function.__name__
    modules = [module for path, module in sys.modules.items() if path.startswith("dfs.")]
    users = [module for module in modules if vars(module).get(name) is function]
    for module in users:
        setattr(module, name, substitute)
    try:
        yield
    finally:
        for module in users:
            setattr(module, name, function)
