"""Describes one simulated run, by seed or by scenario, and gives the command that repeats it.

``dfs sim`` is the command; :mod:`dfs.simulation.runs.workers` runs many, :mod:`dfs.simulation.runs.report` reports
them, and :mod:`dfs.simulation.runs.shrink` makes a failing one smaller.
"""

import gc
from collections.abc import Callable
from functools import partial
from typing import Any

from attrs import evolve, frozen
from twisted.logger import ILogObserver, globalLogBeginner
from zope.interface import provider

from dfs.simulation import events, locks
from dfs.simulation.mirror import hunt as mirror
from dfs.simulation.mounts import hunt as mounts
from dfs.simulation.scenarios import SCENARIOS
from dfs.simulation.scenarios.scenario import run_scenario
from dfs.simulation.serve import hunt as serve
from dfs.simulation.thresholds.draw import REAL, draw_thresholds
from dfs.simulation.thresholds.table import Needs
from dfs.simulation.workload.draw import FOCUS, calm_plan_of, plan_of
from dfs.simulation.workload.plan import Plan, Result
from dfs.simulation.workload.workload import run_plan

type Say = Callable[[str], None]

NO_FAULT = "none"
HUNTS: dict[str, Callable[[int, frozenset[int] | None, Say | None, bool], Result]] = {
    "serve": serve.run_hunt,
    "ordinary": partial(serve.run_hunt, is_ordinary=True),
    "mirror": mirror.run_hunt,
    "events": events.run_hunt,
    "locks": locks.run_hunt,
    "mounts": mounts.run_hunt,
}
"""The focuses that draw events of their own, and have no plan."""
FOCUSES = (*FOCUS, *HUNTS)


@frozen
class Run:
    """The parameters of one run: the scenarios of a line (``S24``) with a seed, or the workload of a seed.

    :ivar keep: numbers of the faults that are carried out; None is all.
    :ivar clients, seconds: replace the number of clients and the time with faults that the seed draws.
    :ivar calm: hours with few faults (:mod:`dfs.simulation.workload.draw`), not half a minute with many.
    :ivar focus: the one feature that a short run exercises; one of ``FOCUSES``.
    :ivar is_real: the seed draws no small thresholds.  A scenario never does.
    """

    seed: int
    scenario: str = ""
    keep: frozenset[int] | None = None
    clients: int | None = None
    seconds: float | None = None
    calm: bool = False
    focus: str = ""
    is_real: bool = False

    @property
    def command(self) -> str:
        """The `dfs sim` command that repeats this run."""
        command = f"dfs sim --seed {self.seed}"
        if self.scenario:
            command += f" --scenario {self.scenario}"
        if self.calm:
            command += " --calm"
        if self.focus:
            command += f" --focus {self.focus}"
        if self.is_real:
            command += " --real-thresholds"
        if self.keep is not None:
            command += f" --keep {','.join(map(str, sorted(self.keep))) or NO_FAULT}"
        if self.clients is not None:
            command += f" --clients {self.clients}"
        if self.seconds is not None:
            command += f" --phase {self.seconds:g}"
        return command

    @property
    def plan(self) -> Plan:
        """The plan that the seed draws, with this run's own faults to keep, clients and seconds."""
        if self.focus:
            drawn = FOCUS[self.focus](self.seed)
        elif self.calm:
            drawn = calm_plan_of(self.seed)
        else:
            drawn = plan_of(self.seed)
        return evolve(
            drawn,
            keep=self.keep,
            clients=drawn.clients if self.clients is None else self.clients,
            seconds=drawn.seconds if self.seconds is None else self.seconds,
        )

    def results(self, write_trace: Say | None = None) -> list[Result]:
        """Carry out the run.  Returns a list, since a line may have several scenarios.  ``write_trace`` gets the trace
        in pieces of text.
        """
        if self.focus in HUNTS:
            return [HUNTS[self.focus](self.seed, self.keep, write_trace, self.is_real)]
        if self.scenario:
            return [run_scenario(scenario, self.seed, write_trace) for scenario in SCENARIOS[self.scenario]]

        # A plan has small limits of its own, and enough operations to cross some real thresholds.
        draws_thresholds = self.seed % 4 == 1 and not self.is_real
        thresholds = draw_thresholds(self.seed, Needs.NOTHING) if draws_thresholds else REAL
        with thresholds.in_force():
            result = run_plan(self.seed, self.plan, write_trace)
        return [evolve(result, thresholds=thresholds.values)]


def parse_seeds(text: str) -> range:
    """Parse a seed such as ``7``, or a range such as ``0..20`` with both ends included.  Raises ValueError with a
    message.
    """
    first, _, last = text.partition("..")
    try:
        seeds = range(int(first), int(last or first) + 1)
    except ValueError:
        raise ValueError(f"{text!r} is neither a seed nor a range like 0..20") from None
    if not seeds or seeds[0] < 0:
        raise ValueError(f"{text!r} names no seed")
    return seeds


def parse_keep(text: str) -> frozenset[int]:
    """Parse the numbers of the faults to keep: ``3,17,21``, or ``none``.  Raises ValueError with a message."""
    try:
        return frozenset(int(number) for number in text.split(",")) if text != NO_FAULT else frozenset()
    except ValueError:
        raise ValueError(f"{text!r} is no list of faults by number like 3,17,21, nor {NO_FAULT!r}") from None


def check_scenario(name: str) -> str:
    """Return the name if it is empty or names a scenario.  Raises ValueError with a message otherwise."""
    if name and name not in SCENARIOS:
        raise ValueError(f"there is no scenario {name!r}; there are {', '.join(sorted(SCENARIOS))}")
    return name


GARBAGE = (20_000, 20, 20)
"""Thresholds of the collector: hardly anything that a run makes is a cycle, so it looks less often than it usually
does; the cycles of a run are gone at the next one's beginning, where it is asked to look (:mod:`.logs`)."""


def prepare() -> None:
    """Prepare a process that does nothing but run simulations: drop the servers' logs, and look for garbage less
    often."""
    globalLogBeginner.beginLoggingTo([forget], redirectStandardIO=False, discardBuffer=True)
    gc.collect()
    gc.freeze()
    gc.set_threshold(*GARBAGE)


@provider(ILogObserver)
def forget(event: Any) -> None:
    """A log observer that drops every event."""


def writer(stream: Any) -> Say:
    """A function that writes lines to a stream and flushes it."""

    def say(line: str) -> None:
        stream.write(f"{line}\n")
        stream.flush()

    return say
