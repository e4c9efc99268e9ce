"""A value that one process changes, and that the processes of all users on this machine can read, on Linux.

It is a file of eight bytes in /dev/shm, which tells nothing but that it has changed.  Its process holds a lock on it,
so a reader sees when that process has ended.  The file of a killed process stays until the next one makes its own.
"""

import errno
import fcntl
import mmap
import os
import re
from contextlib import suppress
from pathlib import Path

from zope.interface import implementer

from dfs.disk.interfaces import ICounterReader, ISharedCounter

FOLDER = Path("/dev/shm")
LENGTH = 8
_NAME = re.compile(r"dfs-changes-[0-9a-f]{32}")


@implementer(ISharedCounter)
class SharedCounter:
    """A new counter.  Raises OSError."""

    def __init__(self) -> None:
        _remove_abandoned()
        self.address = f"dfs-changes-{os.urandom(16).hex()}"
        self._file = file = (FOLDER / self.address).open("xb+", buffering=0)
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            file.write(bytes(LENGTH))  # so that a full /dev/shm fails here, and not at the first change
            os.fchmod(file.fileno(), 0o444)
            self._mapping = mmap.mmap(file.fileno(), LENGTH, trackfd=False)
        except OSError:
            self.close()
            raise

    def move(self) -> None:
        self._mapping[:] = os.urandom(LENGTH)  # so a read of half a change is no value that will come

    def close(self) -> None:
        (FOLDER / self.address).unlink(missing_ok=True)
        fcntl.flock(self._file, fcntl.LOCK_UN)  # the mapping would keep the lock
        self._file.close()


@implementer(ICounterReader)
class CounterReader:
    """Reads another process's counter.  The address may come from anybody.  Raises OSError."""

    def __init__(self, address: str) -> None:
        if not _NAME.fullmatch(address):
            raise OSError(errno.EINVAL, "its address is malformed")
        descriptor = os.open(FOLDER / address, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        self._file = os.fdopen(descriptor, "rb", buffering=0)

    def read(self) -> bytes | None:
        descriptor = self._file.fileno()
        try:
            fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return os.pread(descriptor, LENGTH, 0)
        return None

    def close(self) -> None:
        self._file.close()


def _remove_abandoned() -> None:
    for path in FOLDER.glob("dfs-changes-*"):
        with suppress(OSError):  # it is another user's, or has just gone
            reader = CounterReader(path.name)
            try:
                if reader.read() is None:
                    path.unlink()
            finally:
                reader.close()
