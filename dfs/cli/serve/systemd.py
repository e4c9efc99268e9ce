"""Has systemd run the service, and finds out whether it serves.  The plain functions block."""

import os
import shutil
import subprocess
from collections.abc import Mapping

from dfs.cli.errors import CommandFailed
from dfs.runtime.concurrency import pause
from dfs.runtime.interfaces import Runtime
from dfs.runtime.service_unit import SERVICE

START_TIMEOUT = 120.0
POLL_INTERVAL = 0.25


class Ended(Exception):
    """The service has ended at its start.  The text is a colon and its last message, or is empty."""


def write(texts: Mapping[str, str | None]) -> None:
    """Replace each of these files atomically, or remove it for None, and have systemd read them.  Raises
    CommandFailed.
    """
    for path, text in texts.items():
        try:
            if text is None:
                os.unlink(path)
            else:
                _replace(os.path.realpath(path), text)
        except OSError as error:
            raise CommandFailed(f"cannot write {path}: {error.strerror}") from error
    run("systemctl", "daemon-reload")


def _replace(path: str, text: str) -> None:
    with open(f"{path}.new", "w", encoding="utf-8", errors="surrogateescape") as file:
        if os.path.exists(path):  # the owner may have hidden a file with secrets
            shutil.copymode(path, file.name)
        else:
            os.chmod(file.name, 0o644)
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    os.replace(file.name, path)


def show(name: str, unit: str = SERVICE) -> str:
    """Return a property of a unit.  Raises CommandFailed."""
    return run("systemctl", "show", "--value", f"--property={name}", unit)


def restart() -> str:
    """Enable and restart the service.  Returns the id of this start, under which the journal has its output."""
    run("systemctl", "enable", SERVICE)
    run("systemctl", "restart", SERVICE)
    return show("InvocationID")


def is_enabled() -> bool:
    return show("UnitFileState") == "enabled"


def present_start() -> str:
    """Return systemd's id of the service's present start, or "" if it does not run."""
    lines = run("systemctl", "show", "--property=ActiveState,InvocationID", SERVICE).splitlines()
    shown = dict(line.partition("=")[::2] for line in lines)
    return shown.get("InvocationID", "") if shown.get("ActiveState") == "active" else ""


def _output(invocation: str) -> str:
    """Return what one start of the service has printed.  It is only quoted, since the owner may send it elsewhere."""
    run("journalctl", "--sync")
    return run("journalctl", "--quiet", "--all", "--output=cat", f"_SYSTEMD_INVOCATION_ID={invocation}")


async def first_start(invocation: str, runtime: Runtime) -> str:
    """Wait until the service serves, and return what it has printed.  Raises Ended, or CommandFailed if it takes too
    long.
    """
    in_thread = runtime.threads.run
    end = runtime.reactor.seconds() + START_TIMEOUT
    while True:
        status: str = await in_thread(show, "StatusText")  # see tell_serving; each start empties it
        has_ended = not invocation or await in_thread(present_start) != invocation
        if status or has_ended or runtime.reactor.seconds() > end:
            break
        await pause(runtime.reactor, POLL_INTERVAL)
    output: str = await in_thread(_output, invocation)
    last = output[max(output.rfind("\ndfs: "), 0) :].strip().removeprefix("dfs: ")  # with the lines of its hint
    said = ": " + "; ".join(map(str.strip, last.splitlines())) if last else ""
    if has_ended:
        raise Ended(said)
    if not status:
        hint = "the service keeps trying, also after a reboot. Watch its log with `sudo journalctl -u dfs -f`"
        raise CommandFailed(f"{SERVICE} is installed, but does not serve after {START_TIMEOUT:.0f} s{said}", hint, 5)
    return output or status


def run(*command: str) -> str:
    try:
        done = subprocess.run(command, capture_output=True, check=False)
    except OSError as error:
        raise CommandFailed(f"cannot run {command[0]}: {error.strerror}") from error
    if done.returncode:
        raise CommandFailed(f"`{' '.join(command)}` failed: {done.stderr.decode(errors='replace').strip()}")
    return os.fsdecode(done.stdout).rstrip("\n")  # text mode would turn a carriage return into a line feed
