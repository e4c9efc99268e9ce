"""Run tests in forks of this process, commands in processes of their own, and read back what they wrote.

Imports take longer than most modules of tests.  So this process imports the libraries and the product once, and each
fork has them already.
"""

import contextlib
import ctypes
import gc
import importlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import FrameType, ModuleType

import run_trial

ROOT = Path(__file__).resolve().parent.parent
BUILD = ROOT / ".build"
UNWIND_TIMEOUT = 120.0  # seconds for the cleanups of a test that ran out of time
PR_SET_CHILD_SUBREAPER = 36

SHARED = (
    "attrs", "automat", "construct", "hypothesis.strategies", "twisted.scripts.twistd",
    "twisted.application.service", "twisted.internet.endpoints", "twisted.internet.epollreactor",
    "twisted.internet.testing", "twisted.python.usage", "twisted.trial.unittest",
)  # fmt: skip
"""What most tests import and no tree changes.  None of them makes a reactor, which forks could not share."""
for name in SHARED:
    importlib.import_module(name)


def import_product() -> None:
    """Import every module of dfs/ except the tests.  The garbage collector never scans them again, which a simulation
    would otherwise pay for twice.
    """
    sys.path.insert(0, str(ROOT))
    sys.dont_write_bytecode = False
    for path in sorted(path.relative_to(ROOT).with_suffix("") for path in ROOT.glob("dfs/**/*.py")):
        if not {"test", "__main__"} & set(path.parts):
            with contextlib.suppress(Exception):  # its tests import it again, and show the error
                importlib.import_module(".".join(path.parts).removesuffix(".__init__"))
    with contextlib.suppress(Exception):  # as above
        importlib.import_module("dfs.test.harness.fork").warm_up()
    del sys.path[0]
    gc.collect()
    gc.freeze()


@dataclass(frozen=True)
class Outcome:
    """The result of one test, or of one check of the lint.

    :ivar cpu: its seconds of CPU time, with all that it started.
    :ivar unsteady: it failed beside others, and then passed alone.
    """

    test: str
    outcome: str  # passed, failed or skipped
    seconds: float
    detail: str
    cpu: float = 0.0
    unsteady: bool = False


def environment(cwd: Path) -> dict[str, str]:
    """Return the environment variables for a process that runs in the source tree at ``cwd``."""
    environ = {**os.environ, "PYTHONPATH": str(cwd)}
    environ.pop("PYTHONDONTWRITEBYTECODE", None)  # every process would compile every module
    environ.pop("DFS_LOGIN", None)  # no test finds, or adds to, the logins of whoever runs it
    environ["XDG_CONFIG_HOME"] = str(cwd / ".build" / "config")
    environ["XDG_STATE_HOME"] = str(cwd / ".build" / "state")
    return environ


def lead_session() -> None:
    """Start a new session with the niceness of this process.  Linux may share the processors equally among sessions."""
    os.setsid()
    with contextlib.suppress(OSError):
        Path("/proc/self/autogroup").write_text(str(os.nice(0)), encoding="ascii")


def execute(arguments: list[str], log: Path, timeout: float, cwd: Path = ROOT) -> int | None:
    """Run a command with its output in ``log``.  Returns its exit status, or None after the timeout.

    It leads a process group, so that a run that is given up leaves no daemon of a test behind.
    """
    log.parent.mkdir(parents=True, exist_ok=True)
    with log.open("w", encoding="utf-8") as output:
        process = subprocess.Popen(
            arguments,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            cwd=cwd,
            env=environment(cwd),
            preexec_fn=lead_session,
        )
        try:
            return process.wait(timeout)
        except subprocess.TimeoutExpired:
            return None
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()


def start(work: Callable[[], None]) -> int:
    """Do ``work`` in a fork, and return the fork's pid.  It exits with 0, or with 1 and a traceback.  This process must
    have no threads.
    """
    assert "twisted.internet.reactor" not in sys.modules, "forks cannot share a reactor"
    sys.stdout.flush()
    sys.stderr.flush()
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])  # Python's hooks at a fork would swallow Ctrl-C
    pid = os.fork()
    if pid:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        return pid
    status = 1
    try:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        work()
        status = 0
    except KeyboardInterrupt:
        pass  # the runner says so, once
    except BaseException:  # noqa: BLE001 - told, and the end of the fork
        traceback.print_exc()
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(status)


def settle(log: Path, timeout: float, cwd: Path) -> None:
    """Give this fork the log, timeout, folder and environment that :func:`execute` gives a command."""
    lead_session()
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


def unwind_at_timeout() -> None:
    """Make a test that runs out of time fail where it stands, so that its cleanups run.  Call it in a fork, after
    :func:`settle`.

    So it shows where it hung, and leaves no mount, loop device or namespace.
    """

    def unwind(number: int, frame: FrameType | None) -> None:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.setitimer(signal.ITIMER_REAL, UNWIND_TIMEOUT)
        run_trial.LineReporter.overdue = "".join([*traceback.format_stack(frame), "the test ran out of time here"])
        raise AssertionError("the test ran out of time here")

    signal.signal(signal.SIGALRM, unwind)


def list_tests(modules: Sequence[str]) -> dict[str, str]:
    """Return the names of the tests in these modules, each with the group of its mark, or "".  A fork imports them,
    since this process must stay without them.
    """

    def work() -> None:
        settle(BUILD / "list.txt", UNWIND_TIMEOUT, ROOT)
        json.dump({name: mark for module in modules for name, mark in run_trial.find(module).items()}, found)
        found.flush()

    with tempfile.TemporaryFile("w+", encoding="utf-8") as found:
        if os.waitpid(start(work), 0)[1]:
            return dict.fromkeys(modules, "")  # their runs tell what is wrong
        found.seek(0)
        return dict(json.load(found))


def wait_as_parent_of_all(work: Callable[[], None]) -> int:
    """Do ``work`` in a fork, and return its exit status.  The daemons that it starts become children of this process.

    So their CPU time counts as ours, and those that outlive the fork are found and killed.
    """
    prctl = ctypes.CDLL(None).prctl
    prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    fork = start(work)
    former_handler = signal.signal(signal.SIGTERM, signal.default_int_handler)  # the fork has left our process group
    try:
        return reap_until(fork)
    except KeyboardInterrupt:
        os.kill(fork, signal.SIGALRM)  # as if its time were over, so that it may clean up
        reap_until(fork)
        raise
    finally:
        signal.signal(signal.SIGTERM, former_handler)
        kill_descendants(os.getpid())
        with contextlib.suppress(OSError):
            os.killpg(fork, signal.SIGKILL)  # not every kernel lists children
        prctl(PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


def reap_until(pid: int) -> int:
    """Wait for this child, and return its exit status.  Other children that have ended are reaped too, so that their
    CPU time counts.
    """
    while (ended := os.wait())[0] != pid:
        pass
    with contextlib.suppress(ChildProcessError):  # of several zombies, wait returns the oldest child first
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    return os.waitstatus_to_exitcode(ended[1])


def children_of(pid: int) -> list[int]:
    """Return the ids of a process's children.  Linux lists each child under the thread that started it."""
    found: list[int] = []
    with contextlib.suppress(OSError):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(OSError):  # it has ended
                found += map(int, (thread / "children").read_text(encoding="ascii").split())
    return found


def kill_descendants(pid: int) -> None:
    """Kill all descendants of a process.  It does not wait for them, since one may hang in a frozen file system."""
    for child in children_of(pid):
        with contextlib.suppress(OSError):
            os.kill(child, signal.SIGSTOP)  # or it might start others meanwhile
            kill_descendants(child)
            os.kill(child, signal.SIGKILL)


def execute_in_fork(work: Callable[[], None], log: Path, timeout: float, cwd: Path = ROOT) -> int | None:
    """Call a function in a fork, with a log and a timeout as in :func:`execute`.  Returns the exit status, or None
    after the timeout.
    """

    def settled() -> None:
        settle(log, timeout, cwd)
        work()

    log.parent.mkdir(parents=True, exist_ok=True)
    status = wait_as_parent_of_all(settled)
    return None if status == -signal.SIGALRM else status


def execute_module(argv: Sequence[str], log: Path, timeout: float) -> int | None:
    """Run a module's ``main`` in a fork, as ``python -m`` would.  ``argv[0]`` names the module.  The result is that of
    :func:`execute`.
    """

    def work() -> None:
        sys.argv = list(argv)
        code = importlib.import_module(argv[0]).main()
        assert not code, f"it ended with {code}"

    return execute_in_fork(work, log, timeout)


def run_tests(
    label: str,
    names: list[str],
    timeout: float,
    cwd: Path = ROOT,
    prepare: Callable[[], None] = lambda: None,
    without_marked: bool = False,
) -> list[Outcome]:
    """Run tests in one process, in the tree at ``cwd``; a run that dies or hangs is one more failed line.

    :param prepare: called in the fork before the tests are imported.
    :param without_marked: leave out the tests that have a mark of dfs.test.marks.
    """

    def work() -> None:
        os.environ["KEEP_LOGS_IN"] = str(folder / "servers")  # for dfs.test.harness
        prepare()
        run_trial.run(out, folder / "temp", names, without_marked)

    folder = BUILD / "trial" / label
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    out = folder / "tests.jsonl"
    log = folder / "output.txt"
    status = execute_in_fork(work, log, timeout, cwd)
    lines = [json.loads(line) for line in out.read_text(encoding="utf-8").splitlines()] if out.exists() else []
    outcomes = [Outcome(**line) for line in lines if "test" in line]
    if not lines or "done" not in lines[-1]:
        ended = f"gave no answer within {timeout:.0f} s" if status is None else f"died with status {status}"
        tail = "\n".join(log.read_text(encoding="utf-8", errors="replace").splitlines()[-12:])
        detail = f"the test run {ended}; its output ({log}) ends:\n{tail}"
        outcomes.append(Outcome(f"run of {label}", "failed", 0.0, detail))
    return outcomes
