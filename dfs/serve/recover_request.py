"""How `dfs serve --recover` reaches a `dfs serve` that already runs on the disks.

The command leaves a request in one of them.  That process does the work, and leaves its answer there.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

from dfs.client.concurrency import pause
from dfs.runtime.errors import CommandFailed, DeadlineExceeded
from dfs.runtime.interfaces import Runtime
from dfs.runtime.timeout import deadline
from dfs.serve.contents import RECOVER_FILE
from dfs.serve.disk import IN_USE, Disk
from dfs.serve.machine import Machine

ANSWER_FILE = "recover.answer"
TIMEOUT = 60.0
POLL = 0.1
STOP = "stop the running `dfs serve`, then run this command again"
AGAIN = "start `dfs serve`, then run this command again if it does not go on"


async def _busy_disk(machine: Machine) -> Disk | None:
    """One that another `dfs serve` has locked.  Raises CommandFailed."""
    try:
        await machine.saved()
    except CommandFailed:
        if busy := next((disk for disk in machine.disks if disk.failure == IN_USE), None):
            return busy
        raise
    return None


async def send(machine: Machine, runtime: Runtime) -> str:
    """Have the `dfs serve` that runs on these disks recover.  Returns its answer, or "" if none runs.

    Raises CommandFailed."""
    if not machine.in_use():
        raise CommandFailed("none of these folders is a disk of a cluster", "name the disks that are left", 3)
    if (busy := await _busy_disk(machine)) is None:
        return ""
    asking = Path(busy.path, RECOVER_FILE)
    answer = Path(busy.path, ANSWER_FILE)
    end = runtime.reactor.seconds() + TIMEOUT
    try:
        answer.unlink(missing_ok=True)
        _replace(asking, os.fsencode(machine.options.base))
        while not answer.exists():
            if not (asking.exists() or _draft(answer).exists() or answer.exists()):
                raise CommandFailed("the running `dfs serve` could not write its answer", "see its log", 5)
            if runtime.reactor.seconds() > end and asking.exists():
                raise CommandFailed("the running `dfs serve` does not answer", STOP, 5)
            if runtime.reactor.seconds() > end:  # large tables take long
                await machine.poll_once()
                if await _busy_disk(machine) is None:
                    raise CommandFailed("the running `dfs serve` has ended before it answered", AGAIN, 5)
            await pause(runtime.reactor, POLL)
        message, hint, exit_code = json.loads(answer.read_bytes())
        answer.unlink()
    except OSError as error:
        hint = "run this as the disks' owner" if isinstance(error, PermissionError) else STOP
        raise CommandFailed(f"cannot use {error.filename or busy.path}: {error.strerror}", hint) from error
    finally:
        with suppress(OSError):
            asking.unlink()
    if exit_code:
        raise CommandFailed(message, hint, exit_code)
    return str(message)


async def answer(machine: Machine, runtime: Runtime, recover: Callable[[str], Awaitable[str]]) -> None:
    """In the running `dfs serve`: recover if a command has asked for it.

    :param recover: takes the path of --from, or "".  It returns the outcome, or raises CommandFailed.
    """
    for disk, _ in machine.in_use():
        if disk.contents is None or not disk.contents.wants_recovery:
            continue
        with suppress(OSError, DeadlineExceeded):  # the command that asked says that it got no answer
            if (base := await deadline(disk.lane.run(_take, disk.path), TIMEOUT, runtime.reactor)) is not None:
                try:
                    outcome = (await recover(base), "", 0)
                except CommandFailed as failure:
                    outcome = (failure.message, failure.hint, failure.exit_code)
                writing = disk.lane.run(_replace, Path(disk.path, ANSWER_FILE), json.dumps(outcome).encode())
                await deadline(writing, TIMEOUT, runtime.reactor)


def _take(path: str) -> str | None:
    """What the request says, or None if nobody waits for it any more."""
    asking = Path(path, RECOVER_FILE)
    age = time.time() - asking.stat().st_mtime
    base = os.fsdecode(asking.read_bytes())
    if abs(age) >= TIMEOUT:
        asking.unlink()
        return None
    asking.rename(_draft(Path(path, ANSWER_FILE)))  # it shows that an answer will come
    return base


def _draft(path: Path) -> Path:
    return path.with_name(f"{path.name}.new")


def _replace(path: Path, content: bytes) -> None:
    try:
        _draft(path).write_bytes(content)
        _draft(path).rename(path)
    finally:
        _draft(path).unlink(missing_ok=True)
