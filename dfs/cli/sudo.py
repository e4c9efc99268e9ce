"""Runs a command that works on the disks themselves, or on a backup's disk, with the installed service's rights."""

import os
import shlex
import shutil
import sys
from collections.abc import Iterable
from contextlib import suppress
from typing import NoReturn

from dfs.runtime.disk_names import DISK_FILE
from dfs.runtime.errors import CommandFailed, OtherUsersFolder
from dfs.runtime.options import SHARED
from dfs.runtime.service_unit import service_user

OWN_VARIABLES = "DFS_", "MINIO_"
FLAG_VARIABLES = (
    "DFS_PROCESSES", "DFS_GATEWAY_PROCESSES", "DFS_ADDRESS", "DFS_ADVERTISE", "DFS_SITE", "DFS_DOMAIN", "DFS_METADATA",
    "DFS_GATEWAY", "DFS_HTTPS", "DFS_CONSOLE", "DFS_EXTERNAL_URL", "DFS_MINIO_METRICS", "DFS_TRUSTED_PROXY",
    "DFS_WEBSITE_DOMAIN",
)  # fmt: skip
"""Those that stand for flags of `dfs serve`.  None of them is a secret."""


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
    has_login = "DFS_LOGIN" in os.environ  # a sudo that ignores -E would reach another cluster
    if sudo and service and service.pw_name == error.owner and not has_login:
        _run_again(sudo, name, f"{error.message}, the user of the service")
    raise CommandFailed(error.message, f"type `{shlex.join([*dfs_as(name), *sys.argv[1:]])}`") from error


def program() -> str:
    """The path of the command `dfs` that belongs to this interpreter."""
    return os.path.join(os.path.dirname(sys.executable), "dfs")


def dfs_as(user: str = "root") -> list[str]:
    """Return the words that run this dfs as another user, with the variables that are set now.  They have the whole
    path, because sudo has a PATH of its own.
    """
    path = program() if os.path.exists(program()) else shutil.which("dfs") or "dfs"
    return ["sudo", *([] if user == "root" else ["-u", user]), *_with_variables(), path]


def _with_variables() -> list[str]:
    """Return the words for sudo that keep the variables of dfs.

    Settings are given to `env`, which every sudo allows.  Any other variable may be a secret, which must stand neither
    on a command line nor in sudo's log.  Only -E keeps it out of both.
    """
    given = {name: value for name, value in sorted(os.environ.items()) if name.startswith(OWN_VARIABLES)}
    public = {*(each.name for each in SHARED), *FLAG_VARIABLES}
    settings = [f"{name}={value}" for name, value in given.items() if name in public]
    return [*([] if given.keys() <= public else ["-E"]), *(["env", *settings] if settings else [])]


def _run_again(sudo: str, name: str, reason: str) -> NoReturn:
    if "--json" not in sys.argv:
        print(f"dfs: {reason}, so sudo runs this as {name}", file=sys.stderr, flush=True)
    for each in [each for each in os.environ if each.startswith("XDG_")]:  # -E would pass on the caller's folders
        del os.environ[each]
    command = [sys.executable, "-P", "-m", "dfs.cli.entry", *sys.argv[1:]]
    os.execv(sudo, [sudo, "-H", "-u", name, *_with_variables(), *command])


def _owner(path: str) -> int | None:
    with suppress(OSError):
        return os.stat(path).st_uid
    return None
