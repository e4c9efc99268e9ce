"""The output of `dfs sim`: a line for each run, and at the end a summary for people or one JSON document.

Sums are kept as they grow and results are not: a run of a thousand hours takes the memory of one.
"""

import hashlib
from collections import Counter
from collections.abc import Mapping
from typing import Any

from dfs.simulation.runs.run import Run
from dfs.simulation.workload.plan import REQUESTS, Result

MAX_REPORTED_VIOLATIONS = 100
"""Violations that are kept for the document; more are counted."""


class Totals:
    """Sums up the results of all runs so far.

    :ivar violated: how many violations there were.
    """

    def __init__(self) -> None:
        self.violated = 0
        self.failed_seeds: list[int] = []
        self.virtual_seconds = 0.0
        self._runs = 0
        self._ordinary_runs = 0
        self._ordinary_violations = 0
        self._thresholds: Counter[str] = Counter()
        self._wall_seconds = 0.0
        self._events = 0
        self._faults: Counter[str] = Counter()
        self._operations: Counter[str] = Counter()
        self._decisions: Counter[str] = Counter()
        self._violations: list[dict[str, Any]] = []
        self._traces = hashlib.sha256()
        self._last_trace = ""

    def add(self, result: Result, command: str) -> None:
        """Add the result of a run to the totals, with the command that repeats the run."""
        self._runs += 1
        self.virtual_seconds += result.virtual_seconds
        self._wall_seconds += result.wall_seconds
        self._events += result.events
        self._faults.update(result.faults)
        self._operations.update(result.operations)
        self._decisions.update({reason: int(count > 0) for reason, count in result.decisions.items()})
        self._thresholds.update(result.thresholds.keys())
        if result.is_ordinary:
            self._ordinary_runs += 1
            self._ordinary_violations += len(result.violations)
        self._traces.update(result.trace.encode())
        self._last_trace = result.trace
        self.violated += len(result.violations)
        if result.violations:
            self.failed_seeds.append(result.seed)
        for violation in result.violations[: MAX_REPORTED_VIOLATIONS - len(self._violations)]:
            self._violations.append({"seed": result.seed, "violation": violation, "command": command})

    def document(self, wall_seconds: float | None = None) -> dict[str, Any]:
        """Return the totals as ``--json`` prints them.  ``trace`` is that of the only run, or a hash over the traces in
        order.

        ``decisions`` tells in how many runs the product gave each reason, where the runs count that.
        ``thresholds`` tells in how many each was small, and ``ordinary`` counts the runs with only ordinary events.

        :param wall_seconds: from the first run's begin to the last one's end, where several ran at once.
        """
        wall = self._wall_seconds if wall_seconds is None else wall_seconds
        ordinary = {"seeds": self._ordinary_runs, "violations": self._ordinary_violations}
        return {
            "seeds": self._runs,
            "virtual_seconds": round(self.virtual_seconds, 3),
            "wall_seconds": round(wall, 3),
            "events": self._events,
            "faults": dict(sorted(self._faults.items())),
            "operations": dict(sorted(self._operations.items())),
            **({"decisions": dict(sorted(self._decisions.items()))} if self._decisions else {}),
            **({"thresholds": dict(sorted(self._thresholds.items()))} if self._thresholds else {}),
            **({"ordinary": ordinary} if self._ordinary_runs else {}),
            "violations": self._violations,
            "trace": self._last_trace if self._runs == 1 else self._traces.hexdigest(),
        }

    def closing(self, wall_seconds: float | None = None) -> list[str]:
        """Return the lines of the summary that is printed after the last run."""
        total = self.document(wall_seconds)
        virtual = total["virtual_seconds"]
        wall = total["wall_seconds"]
        faults = ", ".join(f"{kind} {count}" for kind, count in total["faults"].items())
        unreached = [reason for reason, runs in total.get("decisions", {}).items() if not runs]
        ordinary = f"ordinary events only: {self._ordinary_runs} runs, {self._ordinary_violations} violations"
        return [
            *([f"never decided: {', '.join(unreached)}"] if unreached else []),
            f"faults: {faults or 'none'}",
            *([ordinary] if self._ordinary_runs else []),
            f"{total['seeds']} runs: {virtual / 3600:.2f} virtual hours in {wall:.1f} s "
            f"({virtual / max(wall, 0.001):.0f} times faster than real time), {total['events']} events, "
            f"{sum(total['faults'].values())} faults, {operations(total['operations'])} checked, "
            f"{self.violated} violations",
        ]


def operations(counts: Mapping[str, int]) -> str:
    """Format the numbers of operations and of metadata requests for a summary line."""
    requests = counts.get(REQUESTS, 0)
    return f"{sum(counts.values()) - requests} operations and {requests} metadata requests"


def _thresholds(values: Mapping[str, float]) -> str:
    """Format small thresholds, each with the last two parts of its name."""
    return " ".join(f"{'.'.join(name.split('.')[-2:])}={value:g}" for name, value in values.items())


def lines(run: Run, result: Result) -> list[str]:
    """The lines to print for one run."""
    what = f"seed {run.seed}" + (f" {run.scenario}" if run.scenario else "")
    if result.is_ordinary:
        what += " (ordinary)"
    reported = [
        f"{what}: {result.virtual_seconds:.1f} virtual s in {result.wall_seconds:.2f} s, {result.events} events, "
        f"{sum(result.faults.values())} faults, {operations(result.operations)}, "
        f"{len(result.violations)} violations, trace {result.trace[:16]}"
    ]
    if result.thresholds:
        reported.append(f"  small thresholds: {_thresholds(result.thresholds)}")
    reported += [f"  VIOLATION {violation}" for violation in result.violations]
    if result.violations:
        reported.append(f"  repeat it: {run.command}")
    return reported
