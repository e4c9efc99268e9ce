"""The systemd unit that `dfs serve --install` writes, as far as other commands need to know it."""

from __future__ import annotations

import pwd
import re
from contextlib import suppress

SERVICE = "dfs.service"
UNIT_FILE = f"/etc/systemd/system/{SERVICE}"


def service_home() -> str:
    """The home folder of the user whom the installed service runs as, or "" if there is no service.  Blocks."""
    with suppress(OSError, KeyError), open(UNIT_FILE, encoding="utf-8", errors="surrogateescape") as file:
        if found := re.search(r"^User=(.+)", file.read(), re.MULTILINE):
            return pwd.getpwnam(found[1]).pw_dir
    return ""
