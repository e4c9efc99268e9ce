"""Runs a command that works on the disks themselves, or on a backup's disk, with the installed service's rights."""

from __future__ import annotations

import os
import shlex
import shutil
import sys
from collections.abc import Iterable
from contextlib import suppress
from typing import NoReturn

from dfs.runtime.disk_names import DISK_FILE
from dfs.runtime.errors import CommandFailed, OtherUsersFolder
from dfs.runtime.service_unit import service_user


def become_service_user(folders: Iterable[str]) -> None:
    """Replace this process by the same command under `sudo -u`, if one of these disks belongs to the service's user
    and we are another.  So the commands that status prints work as they are for the owner of a service.
    """
    user = service_user()
    sudo = shutil.which("sudo")
    if user is None or sudo is None or os.geteuid() in (0, user.pw_uid):
        return
    if any(_owner(os.path.join(folder, DISK_FILE)) == user.pw_uid for folder in folders):
        _run_again(sudo, user.pw_name, "these disks belong to the service")


def use_backup_folder(error: OtherUsersFolder, only_reads: bool) -> NoReturn:
    """Replace this process by the same command under sudo, because its backup's folder belongs to the service.  Where
    that cannot be done, raise CommandFailed with the command to type.

    :param only_reads: the command then runs as root, who can read the caller's backup key too.
    """
    name = "root" if only_reads else error.owner
    service = service_user()
    sudo = shutil.which("sudo")
    has_variables = any(each.startswith("DFS_") for each in os.environ)  # without them it may reach another cluster
    if sudo and service and service.pw_name == error.owner and not has_variables:
        _run_again(sudo, name, f"{error.message}, the user of the service")

    words = "sudo" if only_reads else f"sudo -u {name}"
    variables = ", and give it your DFS_ variables, which sudo drops" if has_variables else ""
    raise CommandFailed(error.message, f"type `{words} dfs {shlex.join(sys.argv[1:])}`{variables}") from error


def _run_again(sudo: str, name: str, reason: str) -> NoReturn:
    if "--json" not in sys.argv:
        print(f"dfs: {reason}, so sudo runs this as {name}", file=sys.stderr, flush=True)
    os.execv(sudo, [sudo, "-H", "-u", name, sys.executable, "-P", "-m", "dfs.cli.entry", *sys.argv[1:]])


def _owner(path: str) -> int | None:
    with suppress(OSError):
        return os.stat(path).st_uid
    return None
