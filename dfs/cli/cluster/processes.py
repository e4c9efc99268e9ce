"""One node's twistd process: start it, find it, signal it.

A pid file may outlive its process, and its number may by then be somebody
else's: a process counts as the node's only if its command line names the node's
data folder.  And a process may be there before its pid file is, or without it.
"""

import contextlib
import ctypes
import json
import os
import select
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterable
from typing import NamedTuple

from dfs.cli.cluster.config import Layout, Node
from dfs.cli.errors import CommandFailed
from dfs.runtime.local_cluster import is_free
from dfs.runtime.supervisor import ExitCause

LOG_TAIL = 64 << 10
PIDFD_SEND_SIGNAL = 424  # numbers of Linux system calls
PIDFD_OPEN = 434
KILL_TIMEOUT = 10.0
"""Seconds that a killed process gets to end."""
TWISTD = "from twisted.scripts.twistd import run; run()"


def running_pid(node: Node) -> int | None:
    """The pid of the node's live process, or None."""
    # what went to the background while we looked for it has written its file by now
    return recorded_pid(node) or unrecorded_pid(node) or recorded_pid(node)


def recorded_pid(node: Node) -> int | None:
    """Return the pid in the node's pid file, if that process is alive and is this node's."""
    pid = _written_pid(node)
    return pid if pid is not None and is_of(node, pid) else None


def _written_pid(node: Node) -> int | None:
    try:
        with open(node.pid_file, encoding="ascii") as file:
            return int(file.read().strip())
    except OSError, ValueError:
        return None


def wait_for_killed(nodes: Iterable[Node]) -> None:
    """Wait until those of the nodes' processes that got SIGKILL have ended.  Blocks.

    That takes a while on a busy machine, or in the middle of a sync.  At first such a process looks as if it ran, and
    then as if it were gone, while it still has its port and its lock.
    """
    end = time.monotonic() + KILL_TIMEOUT
    for pid in map(_written_pid, nodes):
        if pid is not None and _is_killed(pid):
            with contextlib.suppress(OSError):  # it is gone
                descriptor = _system_call(PIDFD_OPEN, pid, 0)
                poll = select.poll()
                try:
                    poll.register(descriptor, select.POLLIN)
                    poll.poll(max(0.0, end - time.monotonic()) * 1000)
                finally:
                    os.close(descriptor)


def _is_killed(pid: int) -> bool:
    """Whether a process has been sent SIGKILL.  SIGKILL stays among the pending signals of a process to its end."""
    with contextlib.suppress(OSError), open(f"/proc/{pid}/status", "rb") as file:
        masks = [int(line.split()[1], 16) for line in file if line.startswith(b"ShdPnd:")]
        return any(mask >> (signal.SIGKILL - 1) & 1 for mask in masks)
    return False


def unrecorded_pid(node: Node) -> int | None:
    """Search /proc for the node's process.  It has no pid file if its start was interrupted, or the file was
    removed."""
    if not os.path.exists(node.folder):
        return None
    pids = (int(name) for name in os.listdir("/proc") if name.isdigit())
    found = [pid for pid in pids if is_of(node, pid)]
    return max(found, default=None)  # while twistd goes to the background, its child is the one that stays


def is_of(node: Node, pid: int) -> bool:
    """Whether a live process is this node's, by its command line and its working folder.  The folder is compared by
    inode, because it may have been moved, and another mount namespace has another folder at the same path.
    """
    if not any(word.endswith(f"/{node.name}/data") for word in arguments_of(pid)):
        return False
    try:
        return os.path.samefile(f"/proc/{pid}/cwd", node.folder)
    except OSError:
        return False


def arguments_of(pid: int) -> list[str]:
    """Return the command line of a live process, or an empty list if it has ended."""
    try:
        with open(f"/proc/{pid}/cmdline", "rb") as file:
            command = file.read()
        with open(f"/proc/{pid}/stat", "rb") as file:
            state = file.read().rpartition(b")")[2].split()[0]
    except OSError:
        return []
    return [] if state == b"Z" else os.fsdecode(command).split("\0")


def command_line(layout: Layout, node: Node) -> list[str]:
    """Return the twistd command that starts this node as a daemon."""
    listen = f"tcp:{node.port}:interface={node.address.rpartition(':')[0]}"
    twistd = [sys.executable, "-c", TWISTD, "--pidfile", node.pid_file, "--logfile", node.log]
    shared = ["--data", node.data, "--listen", listen, "--key-file", layout.key_file]
    meta = ",".join(peer.address for peer in layout.of_kind("meta"))
    if node.kind == "gateway":
        return [*twistd, "dfs-s3", *shared, "--meta", meta]
    shared += ["--advertise", node.address, "--node-id", node.name]
    if node.kind == "meta":
        join = ["--join"] if node.joined else []
        return [*twistd, "dfs-meta", *shared, "--peers", layout.peers_of(node), *join]
    rack = ["--rack", node.rack] if node.rack else []
    return [*twistd, "dfs-chunk", *shared, "--meta", meta, *rack]


def start(layout: Layout, node: Node) -> subprocess.Popen[bytes]:
    """Spawn the node's process; :func:`started` waits for the outcome.  Raises CommandFailed."""
    wait_for_killed([node])
    if not is_free(node.port):
        raise CommandFailed(
            f"the port of {node.name}, {node.port}, is in use by another program",
            "stop that program, or "
            + ("give another --gateway PORT" if node.kind == "gateway" else "start a new cluster in another --dir"),
        )
    if os.path.islink(node.folder) and not os.path.exists(node.folder):
        raise CommandFailed(
            f"{node.name} did not start: {node.folder} links to {os.readlink(node.folder)}, which is missing",
            "mount its disk",
        )
    try:
        os.makedirs(node.folder, exist_ok=True)
        with contextlib.suppress(FileNotFoundError):
            os.unlink(node.pid_file)
    except OSError as error:
        raise CommandFailed(f"cannot use {node.folder}: {error.strerror}", "check the permissions of --dir") from error
    environment = {name: value for name, value in os.environ.items() if not name.startswith("DFS_")}
    environment.update(layout.environment)
    return subprocess.Popen(
        command_line(layout, node),
        env=environment,
        cwd=node.folder,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        start_new_session=True,
    )


def started(node: Node, process: subprocess.Popen[bytes], timeout: float) -> None:
    """Wait until twistd has gone to the background.  Raises CommandFailed with what it printed."""
    try:
        printed, _ = process.communicate(timeout=timeout)
    except subprocess.TimeoutExpired:
        process.kill()
        process.communicate()
        raise CommandFailed(f"{node.name} did not start within {timeout:.0f} s", f"see {node.log}") from None
    if process.returncode != 0:
        lines = printed.decode(errors="replace").strip().splitlines()
        raise CommandFailed(
            f"{node.name} did not start: {lines[-1] if lines else 'no reason given'}", f"see {node.log}"
        )


class LogEntry(NamedTuple):
    logger: str = ""
    message: str = ""


def exit_entry(node: Node) -> LogEntry:
    """Return the critical entry that the node's latest process has left in its log, or an empty one."""
    try:
        with open(node.log, "rb") as file:
            file.seek(max(0, os.fstat(file.fileno()).st_size - LOG_TAIL))
            lines = file.read().decode(errors="replace").splitlines()
    except OSError:
        return LogEntry()
    below: list[str] = []  # the further lines of an entry, from its last one upwards
    for line in reversed(lines):
        if "starting up." in line:
            return LogEntry()
        if "#critical] " in line:
            head, _, message = line.partition("#critical] ")
            return LogEntry(head.rpartition("[")[2], _with_error(message, reversed(below)))
        if '"level": "critical"' in line:
            with contextlib.suppress(ValueError, KeyError, TypeError):
                entry = json.loads(line)
                traceback = str(entry.get("traceback", "")).splitlines()
                return LogEntry(str(entry.get("logger", "")), _with_error(str(entry["message"]), traceback))
        below = [*below, line] if line.startswith("\t") else []
    return LogEntry()


def _with_error(message: str, traceback: Iterable[str]) -> str:
    """Append the last line of a traceback, which names the error, to a message."""
    last = [line.strip() for line in traceback if line.strip()][-1:]
    return " ".join(filter(None, (message, *(f"({line})" for line in last))))


def died(node: Node) -> CommandFailed:
    """Return the error for a node whose process ended while it started."""
    entry = exit_entry(node)
    message = entry.message or _silent_end(node)
    is_removed = entry.logger == ExitCause.WAS_REMOVED.logger_name
    hint = (
        f"take it off this list too: `dfs cluster remove {shlex.quote(node.name)}`" if is_removed else f"see {node.log}"
    )
    return CommandFailed(f"{node.name} stopped while it started: {message}", hint)


def _silent_end(node: Node) -> str:
    """Guess why a process ended that logged no reason.  One that stops in order removes its pid file."""
    if os.path.exists(node.pid_file):
        return "it was killed or it crashed, perhaps for lack of memory"
    return "it was told to stop, by SIGTERM or `dfs cluster down`"


def stop(nodes: list[Node], timeout: float) -> list[str]:
    """Stop the nodes with SIGTERM, and with SIGKILL after ``timeout``.  Returns the names of those that had to be
    killed.
    """
    left = signal_and_wait(nodes, signal.SIGTERM, timeout)
    signal_and_wait(left, signal.SIGKILL, timeout)
    return [node.name for node in left]


def kill(node: Node) -> int:
    """Kill the node's process with SIGKILL, and return its pid.  Raises CommandFailed if it does not run."""
    pid = running_pid(node)
    if pid is None:
        raise CommandFailed(
            f"{node.name} does not run", f"start it with `dfs cluster restart {shlex.quote(node.name)}`"
        )
    signal_and_wait([node], signal.SIGKILL, KILL_TIMEOUT)
    return pid


def signal_and_wait(nodes: list[Node], number: signal.Signals, timeout: float) -> list[Node]:
    """Send a signal to the nodes' processes and wait for their end.  Returns the nodes that still run after
    ``timeout``.

    A pid file descriptor names one process for good, so neither the signal nor the wait can hit another.
    """
    end = time.monotonic() + timeout
    waiting: dict[int, Node] = {}
    try:
        for node in nodes:
            pid = running_pid(node)
            with contextlib.suppress(ProcessLookupError):
                if pid is not None:
                    descriptor = _system_call(PIDFD_OPEN, pid, 0)
                    if running_pid(node) != pid:  # it ended before we had hold of it: the number may be another's now
                        os.close(descriptor)
                        continue
                    waiting[descriptor] = node
                    _system_call(PIDFD_SEND_SIGNAL, descriptor, number, 0, 0)
        poll = select.poll()
        for descriptor in waiting:
            poll.register(descriptor, select.POLLIN)
        left = dict(waiting)
        while left and (remaining := end - time.monotonic()) > 0:
            for descriptor, _ in poll.poll(remaining * 1000):
                poll.unregister(descriptor)
                del left[descriptor]
        return list(left.values())
    finally:
        for descriptor in waiting:
            os.close(descriptor)


def _system_call(*words: int) -> int:
    """Make a raw Linux system call.  Raises OSError. Some builds of Python, such as conda-forge's, lack
    ``os.pidfd_open``.
    """
    result = int(ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, words)))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
