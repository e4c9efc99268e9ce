"""A running program with its children, and how to wait for one."""

import os
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

WAIT_TIMEOUT = 60.0
"""Seconds for a condition to come true."""
TIMEOUT = 90.0
"""Seconds for a command to end."""
LONGEST_PAUSE = 1.0
"""Seconds between two questions, at most."""


def require(condition: object, otherwise: str) -> None:
    if not condition:
        raise AssertionError(otherwise)


def pause(seconds: float) -> None:
    threading.Event().wait(seconds)


def wait(
    condition: Callable[[], Any],
    what: str,
    patience: float = WAIT_TIMEOUT,
    interval: float = 0.02,
    situation: Callable[[], str] = str,
) -> Any:
    """Ask until the answer is true, and return it.  Raises AssertionError, with the text of ``situation``.

    Between two questions the servers have the processors: for ten times as long as the question took, and at least
    for ``interval``.
    """
    latest = time.monotonic() + patience
    while True:
        asked = time.monotonic()
        if answer := condition():
            return answer
        now = time.monotonic()
        if now > latest:
            raise AssertionError(f"{what} did not come within {patience:.0f} s\n{situation()}")
        pause(max(interval, min(LONGEST_PAUSE, 10 * (now - asked))))


def free_ports(count: int) -> list[int]:
    """Ports of the loopback interface that nobody uses now."""
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [int(each.getsockname()[1]) for each in sockets]
    for each in sockets:
        each.close()
    return ports


def listens(port: int, host: str = "127.0.0.1") -> bool:
    """Whether something answers there."""
    try:
        socket.create_connection((host, port), timeout=1.0).close()
    except OSError:
        return False
    return True


def is_running(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def end(process: subprocess.Popen[bytes]) -> None:
    """Kill a process of ours that may still run, and take its last words."""
    if process.poll() is None:
        process.kill()
    process.communicate()


class Process:
    """A program that writes its output to files, such as `dfs serve`."""

    def __init__(self, process: subprocess.Popen[bytes], out: Path, errors: Path) -> None:
        self.process, self._out, self._errors = process, out, errors

    @property
    def out(self) -> str:
        return self._out.read_text()

    @property
    def errors(self) -> str:
        return self._errors.read_text()

    def family(self) -> dict[int, str]:
        """The names of all its processes, by pid."""
        found, waiting = {}, [self.process.pid]
        while waiting:
            pid = waiting.pop()
            with suppress(OSError):
                found[pid] = Path(f"/proc/{pid}/comm").read_text().strip()
                waiting += map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())
        return found

    def pid_of(self, name: str) -> int:
        (pid,) = (pid for pid, each in self.family().items() if each == name)
        return pid

    def open_files(self, name: str) -> list[str]:
        """What the descriptors of the process with this name refer to."""
        found = []
        for link in Path(f"/proc/{self.pid_of(name)}/fd").iterdir():
            with suppress(FileNotFoundError):
                found.append(os.readlink(link))
        return found

    def stop(self) -> int:
        self.process.terminate()
        return self.process.wait(TIMEOUT)

    def signal(self, number: signal.Signals) -> list[int]:
        """Send a signal to all its processes.  Returns their ids."""
        pids = list(self.family()) if self.process.poll() is None else []
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, number)
        return pids


def kill_all(*programs: Process) -> None:
    """Send SIGKILL to all their processes at once, and wait for their end."""
    pids = [pid for program in programs for pid in program.signal(signal.SIGKILL)]
    wait(lambda: not any(map(is_running, pids)), "the end of the killed processes")
