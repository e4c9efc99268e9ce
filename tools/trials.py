"""Run tests in forks of this process, commands in processes of their own, and read back what they wrote.

Half a second of each run of a few tests went into importing what all of them need.  A fork has it already; what the
project itself consists of it imports from the tree that it is to try.
"""

from __future__ import annotations

import contextlib
import gc
import importlib
import json
import os
import shutil
import signal
import subprocess
import sys
import traceback
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType

import run_trial

ROOT = Path(__file__).resolve().parent.parent
BUILD = ROOT / ".build"

SHARED = (
    "Crypto.Protocol.KDF", "attrs", "automat", "construct", "crc32c", "hypothesis.strategies",
    "twisted.application.service", "twisted.internet.endpoints", "twisted.internet.epollreactor",
    "twisted.internet.testing", "twisted.python.usage", "twisted.trial.unittest",
)  # fmt: skip
"""What most tests import and no tree changes.  None of them makes a reactor, which forks could not share."""
for name in SHARED:
    importlib.import_module(name)


@dataclass(frozen=True)
class Outcome:
    """One counted line: a test, or a check of the lint."""

    test: str
    outcome: str  # passed, failed or skipped
    seconds: float
    detail: str


def environment(cwd: Path) -> dict[str, str]:
    """Of what runs in the tree at ``cwd``."""
    environ = {**os.environ, "PYTHONPATH": str(cwd)}
    environ.pop("PYTHONDONTWRITEBYTECODE", None)  # every process would compile every module
    environ.pop("DFS_LOGIN", None)  # no test finds, or adds to, the logins of whoever runs it
    environ["XDG_CONFIG_HOME"] = str(cwd / ".build" / "config")
    return environ


def execute(arguments: list[str], log: Path, timeout: float, cwd: Path = ROOT) -> int | None:
    """The exit status of a command whose output goes to ``log``; None when it ran out of time.

    It leads a process group, so that a run that is given up leaves no daemon of a test behind.
    """
    log.parent.mkdir(parents=True, exist_ok=True)
    with log.open("w", encoding="utf-8") as output:
        process = subprocess.Popen(
            arguments, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, cwd=cwd,
            env=environment(cwd), start_new_session=True,
        )  # fmt: skip
        try:
            return process.wait(timeout)
        except subprocess.TimeoutExpired:
            return None
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()


def start(work: Callable[[], None]) -> int:
    """Fork this process, which must have no threads; the pid of the fork, which does the work and ends with 0, or with
    1 and a traceback."""
    assert "twisted.internet.reactor" not in sys.modules, "forks cannot share a reactor"
    sys.stdout.flush()
    sys.stderr.flush()
    pid = os.fork()
    if pid:
        return pid
    status = 1
    try:
        work()
        status = 0
    except BaseException:  # noqa: BLE001 - told, and the end of the fork
        traceback.print_exc()
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(status)


def settle(log: Path, timeout: float, cwd: Path) -> None:
    """Make this fork what :func:`execute` makes of a command."""
    os.setsid()
    signal.setitimer(signal.ITIMER_REAL, timeout)  # SIGALRM ends it, whatever it hangs in
    output = os.open(log, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    for number, descriptor in enumerate((os.open(os.devnull, os.O_RDONLY), output, output)):
        os.dup2(descriptor, number)
    os.chdir(cwd)
    environ = environment(cwd)
    os.environ.clear()
    os.environ.update(environ)
    sys.path[0] = str(cwd)
    sys.modules["__main__"] = ModuleType("__main__")  # what processes started by multiprocessing would import
    sys.dont_write_bytecode = False
    gc.freeze()  # what was there before is no garbage, and need not be looked at
    gc.set_threshold(50_000)  # simulations make many objects and few cycles


def execute_tests(
    names: list[str], folder: Path, log: Path, timeout: float, cwd: Path, prepare: Callable[[], None]
) -> int | None:
    """As :func:`execute`, for tests, in a fork."""

    def work() -> None:
        settle(log, timeout, cwd)
        prepare()
        run_trial.run(folder / "tests.jsonl", folder / "temp", names)

    pid = start(work)
    status = None
    try:
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    finally:
        if status is None or status < 0:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(pid, signal.SIGKILL)
    return None if status == -signal.SIGALRM else status


def run_tests(
    label: str, names: list[str], timeout: float, cwd: Path = ROOT, prepare: Callable[[], None] = lambda: None
) -> list[Outcome]:
    """Run tests in one process, in the tree at ``cwd``; a run that dies or hangs is one more failed line.

    :param prepare: called in the fork before anything is imported there.
    """
    folder = BUILD / "trial" / label
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    out, log = folder / "tests.jsonl", folder / "output.txt"
    status = execute_tests(names, folder, log, timeout, cwd, prepare)
    lines = [json.loads(line) for line in out.read_text(encoding="utf-8").splitlines()] if out.exists() else []
    outcomes = [Outcome(**line) for line in lines if "test" in line]
    if not lines or "done" not in lines[-1]:
        ended = f"gave no answer within {timeout:.0f} s" if status is None else f"died with status {status}"
        tail = "\n".join(log.read_text(encoding="utf-8", errors="replace").splitlines()[-12:])
        detail = f"the test run {ended}; its output ({log}) ends:\n{tail}"
        outcomes.append(Outcome(f"run of {label}", "failed", 0.0, detail))
    elif not outcomes:
        outcomes.append(Outcome(f"run of {label}", "failed", 0.0, f"no test was found in {' '.join(names)}"))
    return outcomes
