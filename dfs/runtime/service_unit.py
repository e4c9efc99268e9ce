"""What commands need of systemd: the unit that `dfs serve --install` writes, and how to report readiness.  Blocks."""

import os
import pwd
import re
import socket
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


def tell_serving(text: str) -> None:
    """Tell systemd that this process serves, and give it a line for `systemctl status`.  See sd_notify(3)."""
    if place := os.environ.get("NOTIFY_SOCKET"):
        # The files are served whether or not anybody listens.
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
            channel.sendto(f"READY=1\nSTATUS={text}".encode(), socket.MSG_DONTWAIT, re.sub("^@", "\0", place))
