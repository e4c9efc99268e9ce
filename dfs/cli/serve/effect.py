"""Asks systemd which files the service has, and what they put into effect.  Everything here blocks, and needs root.

systemd answers only for a unit that it has loaded.  So the files are copied to /run under another name, and that unit
is shown but never started.  Thus a change is judged before the service's own files are touched.
"""

import glob
import os
import re
import secrets
import shlex
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from attrs import field, frozen

from dfs.cli.errors import CommandFailed
from dfs.cli.serve import systemd
from dfs.cli.serve import unit_syntax as syntax
from dfs.runtime.service_unit import SERVICE, UNIT_FILE

RUNTIME_UNITS = Path("/run/systemd/system")
PLACEHOLDER = "[Service]\nExecStart=/bin/false\n"
OWN_NAME = {"%n": SERVICE, "%N": "dfs", "%p": "dfs", "%%": "%%"}
"""The specifiers that would give a copy its own name."""


@frozen
class Effect:
    """What systemd makes of the service's files.

    :ivar command: the words of ExecStart, joined by blanks.  Its variables are not expanded yet.
    :ivar environment: all variables that the service gets.
    :ivar environment_files: the variables of each, by path.
    :ivar folder: the working directory, or "".
    """

    command: str
    environment: Mapping[str, str]
    environment_files: Mapping[str, Mapping[str, str]] = field(factory=dict)
    folder: str = ""


def drop_ins() -> list[str]:
    """Return the paths of the service's drop-ins, in the order in which they apply.  Raises CommandFailed."""
    # systemd finds no drop-ins for a service that is not installed.
    with _temporary({} if os.path.lexists(UNIT_FILE) else {SERVICE: PLACEHOLDER}):
        systemd.run("systemctl", "daemon-reload")
        return _words(systemd.show("DropInPaths"))


def effect_of(texts: Mapping[str, str]) -> Effect:
    """Have systemd read these files as those of the service.  Raises CommandFailed.

    :param texts: by path: the unit's own file, and its drop-ins.
    """
    name = f"dfs_check_{secrets.token_hex(4)}.service"
    copies = {}
    for path, text in texts.items():
        place = name if path == UNIT_FILE else f"{name}.d/{os.path.basename(path)}"
        copies[place] = re.sub("|".join(OWN_NAME), lambda found: OWN_NAME[found[0]], text)

    properties = "LoadState", "ExecStart", "Environment", "EnvironmentFiles", "UnsetEnvironment", "WorkingDirectory"
    with _temporary(copies):
        state, start, assigned, files, unset, folder = (systemd.show(each, name) for each in properties)
    command = re.search(r" ; argv\[\]=(.*) ; ignore_errors=", start, re.DOTALL)
    if state != "loaded" or command is None:
        word = shlex.quote(name)
        hint = f"`sudo journalctl -e -g {word}` says why, and `systemctl cat dfs` shows the files. Nothing was changed"
        raise CommandFailed(f"systemd does not accept the settings of {SERVICE}", hint, 4)

    # systemd reads environment files only at a start, so it cannot show their variables.
    patterns = re.findall(r"(?m)^(.*) \(ignore_errors=\w+\)$", files)
    paths = (path for pattern in patterns for path in sorted(glob.glob(pattern)))
    in_files = {path: syntax.variables(text_of(path)) for path in paths}
    environment = dict(each.partition("=")[::2] for each in _words(assigned))
    for variables in in_files.values():
        environment |= variables
    gone = set(_words(unset))
    kept = {key: value for key, value in environment.items() if gone.isdisjoint((key, f"{key}={value}"))}
    return Effect(command[1], kept, in_files, folder.removeprefix("!"))


def text_of(path: str) -> str:
    """Read one of the service's files.  Raises CommandFailed."""
    try:
        return Path(path).read_text(encoding="utf-8", errors="surrogateescape")
    except OSError as error:
        raise CommandFailed(f"cannot read {path}: {error.strerror}") from error


def _words(shown: str) -> list[str]:
    return [word.text for word in syntax.words(shown)]


@contextmanager
def _temporary(texts: Mapping[str, str]) -> Iterator[None]:
    """Within this block systemd has these files, by their paths below RUNTIME_UNITS.  Only root can read
    them, because they may hold secrets.
    """
    try:
        for place, text in texts.items():
            path = RUNTIME_UNITS / place
            path.parent.mkdir(exist_ok=True)
            path.touch(0o600)
            path.write_text(text, encoding="utf-8", errors="surrogateescape")
        yield
    except OSError as error:
        raise CommandFailed(f"cannot write {error.filename}: {error.strerror}", "check that systemd runs") from error
    finally:
        for place in texts:
            (RUNTIME_UNITS / place).unlink(missing_ok=True)
        for folder in {(RUNTIME_UNITS / place).parent for place in texts} - {RUNTIME_UNITS}:
            shutil.rmtree(folder, ignore_errors=True)
