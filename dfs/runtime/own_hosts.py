"""Lets the programs of a machine reach its `dfs serve` without the host that it advertises (doc/adr/sites.md).

That host may be an address or a name of a VPN, which can be down.  So a connection to it goes to loopback instead.
The servers of `dfs serve` learn that from their environment.  Other programs learn it at their start from a file.  The
file counts only while `dfs serve` holds its lock, and only in the network in which it was written.  Everything blocks.
"""

import fcntl
import glob
import json
import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

SERVICE_FOLDER = "/run/dfs"
"""The RuntimeDirectory of the service.  Every user can read it."""

VARIABLE = "_DFS_OWN_HOSTS"
PREFIX = "advertised-"


def of_flags(advertise: str, address: str) -> dict[str, str]:
    """Return the host of --advertise with the IP address at which this machine reaches it, or nothing without it."""
    loopback = "::1" if ":" in advertise else "127.0.0.1"
    return {advertise: address or loopback} if advertise else {}


def publish(hosts: Mapping[str, str]) -> None:
    """Tell this process's children and the machine's other programs of these hosts, for as long as the process runs."""
    os.environ[VARIABLE] = json.dumps(hosts)
    folder = SERVICE_FOLDER if os.access(SERVICE_FOLDER, os.W_OK) else _user_folder()
    for host, ip in hosts.items():
        # Another `dfs serve` has the lock, or the folder cannot be written.  The servers do not need the file.
        with suppress(OSError):
            os.makedirs(folder, mode=0o700, exist_ok=True)
            file = os.open(f"{folder}/{PREFIX}{host}", os.O_WRONLY | os.O_CREAT)  # it stays open for its lock
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            os.fchmod(file, 0o644)
            os.ftruncate(file, 0)
            os.write(file, json.dumps([_network(), host, ip]).encode())


def find() -> dict[str, str]:
    """Return the hosts that a running `dfs serve` advertises for this machine, each with the IP address to use."""
    if VARIABLE in os.environ:
        return dict(json.loads(os.environ[VARIABLE]))

    found = {}
    for folder in (_user_folder(), SERVICE_FOLDER):
        for path in glob.glob(f"{glob.escape(folder)}/{PREFIX}*"):
            with suppress(OSError, ValueError), open(path, "rb") as file:  # it is just being written or removed
                if _is_locked(file.fileno()):
                    network, host, ip = json.load(file)
                    if network == _network():
                        found[host] = ip
    return found


def _user_folder() -> str:
    home = os.environ.get("XDG_CONFIG_HOME") or os.path.join(os.path.expanduser("~"), ".config")
    return os.path.join(home, "dfs")


def _network() -> str:
    """Name the machine and its network namespace, because several of them may share a home folder."""
    boot = Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
    return f"{boot} {os.readlink('/proc/self/ns/net')}"


def _is_locked(file: int) -> bool:
    try:
        fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    return False
