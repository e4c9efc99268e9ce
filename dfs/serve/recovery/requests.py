"""How a command reaches the `dfs serve` that runs on a disk: `dfs serve --recover`, and `dfs meta discard`.

The command leaves a request in the disk's folder.  That process does the work, and leaves its answer there.  So whoever
may write the disk may ask.  Each kind has a file of its own, because a running older release must not mistake it.
"""

import fcntl
import json
import os
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from pathlib import Path

from dfs.runtime.concurrency import pause
from dfs.runtime.disk_names import DISK_FILE
from dfs.runtime.errors import CommandFailed, DeadlineExceeded
from dfs.runtime.interfaces import Runtime
from dfs.runtime.timeout import deadline
from dfs.serve.contents import DISCARD_FILE, RECOVER_FILE, SET_ASIDE
from dfs.serve.disk import Disk
from dfs.serve.machine import LOCK_TIMEOUT, Machine
from dfs.serve.system import Folder, RealSystem

REQUEST_TIMEOUT = 60.0
POLL_INTERVAL = 0.1
LEADER_TIMEOUT = 15.0  # seconds for which a discard is asked for again, because the leader may just be changing
UNAVAILABLE = 5  # the exit code for a cluster that does not answer
STOP = "stop the running `dfs serve`, then run this command again"
RESTART = "restart `dfs serve`, then run this command again"
AGAIN = "start `dfs serve`, then run this command again if it does not go on"

type Handler = Callable[[str], Awaitable[str]]
"""Takes the path in a request, or "".  It returns the outcome, or raises CommandFailed."""


# ---- the command's side


async def send_recover(machine: Machine, runtime: Runtime) -> str:
    """Have the `dfs serve` that runs on these disks recover.  Returns its answer, or "" if none runs.

    This locks no disk and saves no record, so root may ask a service of another user.  Raises CommandFailed."""
    if not machine.in_use():
        raise CommandFailed("none of these folders is a disk of a cluster", "name the disks that are left", 3)
    if await _served_disk(machine) is None:
        return ""
    await pause(runtime.reactor, LOCK_TIMEOUT)
    if (served := await _served_disk(machine)) is None:
        return ""

    async def is_running() -> bool:
        return await _served_disk(machine) is not None

    return await _send(Path(served.path, RECOVER_FILE), machine.options.base, runtime, is_running, STOP)


async def _served_disk(machine: Machine) -> Disk | None:
    """Return a disk that a running `dfs serve` has locked, or None.  Raises CommandFailed."""
    for disk, _ in machine.in_use():
        folder = disk.contents.folder if disk.contents and not disk.problem else None
        if folder is not None and await disk.executor.run(_is_served, folder):
            return disk
    return None


def _is_served(folder: Folder) -> bool:
    """Whether a running `dfs serve` holds the lock of this folder.  Blocks.  Raises CommandFailed."""
    return _is_locked(Path(folder.path)) and not RealSystem().is_left_locked(folder)


async def send_discard(folder: str, runtime: Runtime) -> str:
    """Have the running `dfs serve` erase metadata that is set aside.  Returns its answer.  Raises CommandFailed."""
    path = Path(os.path.realpath(folder))
    if not (path.name.startswith(SET_ASIDE) and os.path.exists(path.parent / DISK_FILE) and os.path.isdir(path)):
        hint = "run this on the disk's machine as the user of `dfs serve`, and name a folder that `dfs status` shows"
        raise CommandFailed(f"{folder} is no metadata that dfs has set aside", hint, 3)

    async def is_running() -> bool:
        return _is_locked(path.parent)

    if not await is_running():
        hint = "start it, because only a running cluster can tell whether that metadata is still needed"
        raise CommandFailed(f"no `dfs serve` runs on {path.parent}", hint, 5)

    end = runtime.reactor.seconds() + LEADER_TIMEOUT
    while True:
        try:
            return await _send(path.parent / DISCARD_FILE, str(path), runtime, is_running, RESTART)
        except CommandFailed as failure:
            if failure.exit_code != UNAVAILABLE or runtime.reactor.seconds() > end:
                raise
        await pause(runtime.reactor, POLL_INTERVAL)


def _is_locked(disk: Path) -> bool:
    """Whether another process holds the lock of this folder.  Raises CommandFailed."""
    try:
        descriptor = os.open(disk, os.O_RDONLY | os.O_DIRECTORY)
    except OSError as error:
        raise CommandFailed(f"cannot use {disk}: {error.strerror}", "run this as the disks' owner") from error
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    finally:
        os.close(descriptor)
    return False


async def _send(
    asking: Path, argument: str, runtime: Runtime, is_running: Callable[[], Awaitable[bool]], if_silent: str
) -> str:
    """Leave a request in the file ``asking``, wait for the running `dfs serve`, and return its answer.  Raises
    CommandFailed.

    :param if_silent: the hint for a `dfs serve` that does not take the request.
    """
    answer = _answer_to(asking)
    end = runtime.reactor.seconds() + REQUEST_TIMEOUT
    try:
        answer.unlink(missing_ok=True)
        _leave_request(asking, argument)
        while not answer.exists():
            is_late = runtime.reactor.seconds() > end  # large tables take long
            if not (asking.exists() or _draft(answer).exists() or answer.exists()):
                raise CommandFailed("the running `dfs serve` could not write its answer", "see its log", 5)
            if is_late and asking.exists():
                raise CommandFailed("the running `dfs serve` does not answer", if_silent, 5)
            if is_late and not await is_running():
                raise CommandFailed("the running `dfs serve` has ended before it answered", AGAIN, 5)
            await pause(runtime.reactor, POLL_INTERVAL)
        message, hint, exit_code = json.loads(answer.read_bytes())
        answer.unlink()
    except OSError as error:
        hint = "run this as the disks' owner" if isinstance(error, PermissionError) else if_silent
        raise CommandFailed(f"cannot use {error.filename or asking.parent}: {error.strerror}", hint) from error
    finally:
        with suppress(OSError):
            asking.unlink()
    if exit_code:
        raise CommandFailed(message, hint, exit_code)
    return str(message)


def _leave_request(asking: Path, argument: str) -> None:
    """Write a request file atomically.  Root gives the file to the disk's owner, whose `dfs serve` writes the answer
    into it.  Raises OSError.
    """
    owner = asking.with_name(DISK_FILE).stat().st_uid
    draft = _draft(asking)
    try:
        draft.unlink(missing_ok=True)
        with draft.open("xb") as file:  # root must not write through a link
            file.write(os.fsencode(argument))
            if os.fstat(file.fileno()).st_uid == 0 and owner != 0:
                os.fchown(file.fileno(), owner, -1)
        draft.rename(asking)
    finally:
        draft.unlink(missing_ok=True)


# ---- the side of the running `dfs serve`


async def answer(machine: Machine, runtime: Runtime, handlers: Mapping[str, Handler]) -> None:
    """Carry out the requests that commands have left on the disks, and write the answers there.

    :param handlers: by the name of the request's file.
    """
    for disk, _ in machine.in_use():
        for name in disk.contents.requests if disk.contents else ():
            with suppress(OSError, DeadlineExceeded):  # the command that asked says that it got no answer
                await _answer(disk, Path(disk.path, name), handlers[name], runtime)


async def _answer(disk: Disk, asking: Path, handler: Handler, runtime: Runtime) -> None:
    argument = await deadline(disk.executor.run(_take, asking), REQUEST_TIMEOUT, runtime.reactor)
    if argument is None:
        return
    try:
        outcome = (await handler(argument), "", 0)
    except CommandFailed as failure:
        outcome = (failure.message, failure.hint, failure.exit_code)
    await deadline(
        disk.executor.run(_replace, _answer_to(asking), json.dumps(outcome).encode()), REQUEST_TIMEOUT, runtime.reactor
    )


def _take(asking: Path) -> str | None:
    """Read a request file and mark it as taken.  Returns its argument, or None if it is so old that nobody waits any
    more.
    """
    age = time.time() - asking.stat().st_mtime
    argument = os.fsdecode(asking.read_bytes())
    if abs(age) >= REQUEST_TIMEOUT:
        asking.unlink()
        return None
    asking.rename(_draft(_answer_to(asking)))  # it shows that an answer will come
    return argument


def _answer_to(asking: Path) -> Path:
    return asking.with_suffix(".answer")


def _draft(path: Path) -> Path:
    return path.with_name(f"{path.name}.new")


def _replace(path: Path, content: bytes) -> None:
    try:
        _draft(path).write_bytes(content)
        _draft(path).rename(path)
    finally:
        _draft(path).unlink(missing_ok=True)
