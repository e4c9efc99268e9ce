"""Run tests under trial and write one JSON line for each: what `make test` counts.

Trial's own machinery loads and runs them (its clean-up checks too); only the reporter is ours.  The last
line is ``{"done": N}``: where it is missing, the run died.  What tests print goes to stdout.
"""

import inspect
import json
import os
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, TextIO

from twisted.trial import _synctest
from twisted.trial.reporter import Reporter
from twisted.trial.runner import ErrorHolder, TestLoader, TestSuite, TrialRunner
from twisted.trial.unittest import TestCase

WORST = ("passed", "skipped", "failed")


def cpu_time() -> float:
    """Seconds that this process and its ended children have computed."""
    return sum(os.times()[:4])


class LineReporter(Reporter):
    """A trial reporter that writes one JSON line for each test: its id, outcome, seconds, CPU seconds, and the reason
    of a skip or the text of a failure.

    A test may report more than once (a failure, then a dirty reactor): the worst stands.  An expected failure
    counts as a skip, and an unexpected success as a failure.  Errors outside of any test, such as a module that
    cannot be imported, are lines of their own.

    :cvar overdue: where the running test stood when its time ran out.  It then fails, even if it caught the error.
    """

    out: TextIO
    overdue = ""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._running: str | None = None
        self._outcome = "passed"
        self._detail = ""
        self._began = 0.0
        self._cpu_before = 0.0

    def startTest(self, method: Any) -> None:
        super().startTest(method)
        self._running = method.id()
        self._outcome = "passed"
        self._detail = ""
        case = getattr(method, "_originalTest", method)  # trial wraps a SynchronousTestCase
        self._began = time.perf_counter()
        self._cpu_before = cpu_time()
        if name := never_run(case):
            self._reported(method, "failed", f"{name} is a coroutine or generator, which this class does not run")

    def stopTest(self, method: Any) -> None:
        super().stopTest(method)
        if LineReporter.overdue:
            self._reported(method, "failed", LineReporter.overdue)
            LineReporter.overdue = ""
        if self._running is not None:
            seconds = time.perf_counter() - self._began
            cpu = cpu_time() - self._cpu_before
            self._record(self._running, self._outcome, self._detail, seconds, cpu)
        self._running = None

    def _reported(self, test: Any, outcome: str, detail: str) -> None:
        if self._running is None:
            self._record(test.id(), outcome, detail)
        elif WORST.index(outcome) > WORST.index(self._outcome):
            self._outcome = outcome
            self._detail = detail

    def _record(self, test: str, outcome: str, detail: str, seconds: float = 0.0, cpu: float = 0.0) -> None:
        line = {"test": test, "outcome": outcome, "seconds": round(seconds, 4), "detail": detail, "cpu": round(cpu, 2)}
        self.out.write(json.dumps(line) + "\n")
        self.out.flush()

    def addError(self, test: Any, error: Any) -> None:
        super().addError(test, error)
        self._reported(test, "failed", self._formatFailureTraceback(self._getFailure(error)))

    def addFailure(self, test: Any, fail: Any) -> None:
        super().addFailure(test, fail)
        self._reported(test, "failed", self._formatFailureTraceback(self._getFailure(fail)))

    def addSkip(self, test: Any, reason: Any) -> None:
        super().addSkip(test, reason)
        self._reported(test, "skipped", str(reason))

    def addExpectedFailure(self, test: Any, error: Any, todo: Any = None) -> None:
        super().addExpectedFailure(test, error, todo)
        self._reported(test, "skipped", f"expected to fail: {getattr(todo, 'reason', '')}")

    def addUnexpectedSuccess(self, test: Any, todo: Any = None) -> None:
        super().addUnexpectedSuccess(test, todo)
        self._reported(test, "failed", "it was expected to fail, and passed")


def never_run(case: Any) -> str:
    """Return the name of a method of this test whose body would silently not run, or "".  A generator never runs, and
    only trial's TestCase awaits coroutines.
    """
    for name in ("setUp", getattr(case, "_testMethodName", ""), "tearDown"):
        method = getattr(case, name, None)
        is_lazy = inspect.isgeneratorfunction(method) or inspect.isasyncgenfunction(method)
        if is_lazy or (inspect.iscoroutinefunction(method) and not isinstance(case, TestCase)):
            return name
    return ""


def leaves(suite: Any) -> Iterator[Any]:
    if hasattr(suite, "__iter__"):
        for part in suite:
            yield from leaves(part)
    else:
        yield suite


def mark_of(test: Any) -> str:
    """Return the group to which a mark of dfs.test.marks moves this test, or ""."""
    if getattr(test, "is_marked_simulated", False):
        return "simulated"
    method = getattr(test, getattr(test, "_testMethodName", ""), None)
    is_slow = any(getattr(each, "marked_in", None) == type(test).__module__ for each in (method, type(test)))
    return "slow" if is_slow else ""


def find(module: str) -> dict[str, str]:
    """The names of the tests that trial finds in a module, inherited ones too, each with the group of its mark.

    A module that cannot be imported or has no test stands for itself, so that its run tells what is wrong.
    """
    tests = list(leaves(TestLoader().loadByNames([module])))
    if not tests or any(isinstance(test, ErrorHolder) for test in tests):
        return {module: ""}
    return {test.id(): mark_of(test) for test in tests}


def run(out: Path, folder: Path, names: list[str], without_marked: bool = False) -> None:
    """Run the named tests, which are imported from the current folder.  A name without a test is a failed line.

    :param out: takes the lines.
    :param folder: where the tests run, and leave what they write.
    """
    # Before each test, trial writes to every imported module, so that no warning is suppressed as a repetition.  That
    # takes a twentieth of the unit tests' time, and Python resets these registries itself when trial sets its filter.
    vars(_synctest)["_setWarningRegistryToNone"] = lambda modules: None
    with out.open("w", encoding="utf-8") as lines:
        LineReporter.out = lines
        runner = TrialRunner(LineReporter, stream=sys.stdout, workingDirectory=str(folder.absolute()))
        tests = leaves(TestLoader().loadByNames(names))
        result: Any = runner.run(TestSuite(test for test in tests if not (without_marked and mark_of(test))))
        for name in names:
            if not list(leaves(TestLoader().loadByNames([name]))):
                line = {"test": f"run of {name}", "outcome": "failed", "seconds": 0.0, "detail": "no test was found"}
                lines.write(json.dumps(line) + "\n")
        lines.write(json.dumps({"done": result.testsRun}) + "\n")
