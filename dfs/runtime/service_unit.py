"""The systemd unit that `dfs serve --install` writes, as far as other commands need to know it.  All blocks."""

from __future__ import annotations

import pwd
import re
from contextlib import suppress

SERVICE = "dfs.service"
UNIT_FILE = f"/etc/systemd/system/{SERVICE}"


def service_user() -> pwd.struct_passwd | None:
    """The user whom the installed service runs as, or None if there is no service."""
    with suppress(OSError, KeyError), open(UNIT_FILE, encoding="utf-8", errors="surrogateescape") as file:
        if found := re.search(r"^User=(.+)", file.read(), re.MULTILINE):
            return pwd.getpwnam(found[1])
    return None


def service_home() -> str:
    """The home folder of the service's user, or "" if there is no service."""
    user = service_user()
    return user.pw_dir if user else ""
