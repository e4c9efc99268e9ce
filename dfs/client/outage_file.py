"""The file by which `dfs serve` reports an outage to commands on its machine, while no member runs.  Everything blocks.

The file lies beside the saved logins, and so on none of the disks.  It counts only while its writer holds a lock on
it, so a `dfs serve` that was killed leaves nothing that misleads.  One that cannot start leaves its reason in a second
file, and the next start removes that.
"""

import fcntl
import os
from contextlib import suppress
from typing import BinaryIO

from dfs.client import logins
from dfs.codec.compile import Codec, Malformed
from dfs.protocol.limits import MAX_BODY
from dfs.protocol.messages import ServeOutage

CODEC = Codec(ServeOutage, version=1)
ENDED = ".ended"
NO_CLUSTER = b""
"""Stands for the id of the cluster while `dfs serve` has found no disk."""


def _path(cluster: bytes, home: str = "") -> str:
    own = os.path.dirname(os.path.dirname(logins.path_of(cluster)))
    settings = os.path.join(home, ".config", "dfs") if home else own
    return os.path.join(settings, "outages", cluster.hex() or "no-cluster")


class OutageFile:
    """Writes the outage file for `dfs serve`, and holds its lock."""

    def __init__(self) -> None:
        self._locked: BinaryIO | None = None

    def publish(self, cluster: bytes, outage: ServeOutage | None) -> None:
        """Publish an outage in place of the former one.  None ends the outage."""
        former = self._locked
        self._locked = None
        if outage is not None:
            with suppress(OSError):  # the home folder cannot be written; the log has the same problem
                self._locked = _write(_path(cluster), CODEC.encode(outage))
        if former is not None:
            former.close()


def _write(path: str, content: bytes) -> BinaryIO:
    """Write the outage file atomically, and return it open and locked.  Raises OSError."""
    os.makedirs(os.path.dirname(path), exist_ok=True)
    file = open(f"{path}.new", "ab", buffering=0)  # noqa: SIM115 - it stays open for its lock
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        file.truncate(0)
        file.write(content)
        os.replace(file.name, path)
    except OSError:
        file.close()
        raise
    return file


def read(cluster: bytes, home: str = "") -> ServeOutage | None:
    """The outage that a running `dfs serve` on this machine has published for the cluster, or None.

    :param home: that of the user who runs `dfs serve`, if that is another one.
    """
    with suppress(OSError, Malformed), open(_path(cluster, home), "rb") as file:
        if _is_locked(file):
            return CODEC.decode(file.read(MAX_BODY))
    return None


def leave(cluster: bytes, outage: ServeOutage) -> None:
    """Leave the reason why `dfs serve` has ended, for the commands that come after it."""
    with suppress(OSError):  # as in OutageFile.publish
        _write(_path(cluster) + ENDED, CODEC.encode(outage)).close()


def read_end(cluster: bytes, home: str = "") -> ServeOutage | None:
    """What :func:`leave` has left, or None.  ``home`` is as for :func:`read`."""
    with suppress(OSError, Malformed), open(_path(cluster, home) + ENDED, "rb") as file:
        return CODEC.decode(file.read(MAX_BODY))
    return None


def forget_end(cluster: bytes) -> None:
    """Remove what :func:`leave` has left."""
    with suppress(OSError):
        os.unlink(_path(cluster) + ENDED)


def _is_locked(file: BinaryIO) -> bool:
    try:
        fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    return False
