"""Runs a command that works on the disks themselves as the user of the installed service."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Iterable
from contextlib import suppress

from dfs.runtime.disk_names import DISK_FILE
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
        if "--json" not in sys.argv:
            print(
                f"dfs: these disks belong to the service, so sudo runs this as {user.pw_name}",
                file=sys.stderr,
                flush=True,
            )
        os.execv(sudo, [sudo, "-H", "-u", user.pw_name, sys.executable, "-P", "-m", "dfs.cli.entry", *sys.argv[1:]])


def _owner(path: str) -> int | None:
    with suppress(OSError):
        return os.stat(path).st_uid
    return None
