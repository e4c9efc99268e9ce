"""The chunk server's own errors, and the table that translates disk errors into protocol errors."""

from dfs.disk.errors import DiskError, DiskFull, ReadOnly
from dfs.protocol.errors import DFSError, DiskFailed, NoSpace, ReplicaCorrupt

CHECK_FOLDER = "check that this is the right disk, and with twistd check --data and --key-file"
"""The advice for a folder that holds another cluster's data."""


class RefusedStart(Exception):
    """The server cannot start on this folder or with these settings.  The message says what to do."""


TABLE: tuple[tuple[type[DiskError], type[DFSError], str], ...] = (
    (DiskFull, NoSpace, "no space is left on the disk"),
    (ReadOnly, DiskFailed, "the data folder cannot be written"),
    (DiskError, DiskFailed, "the disk failed"),
)
"""First match wins: the disk's class, the protocol's, and the message."""


def dfs_error(error: DiskError, node: str) -> DFSError:
    """Translate a disk error at ``node`` into the error that is sent to a peer.  The file's path is left out."""
    for disk_class, wire_class, message in TABLE:
        if isinstance(error, disk_class):
            return wire_class(f"{node}: {message} ({error.reason})", nodes=(node,))
    raise AssertionError(error)


class CorruptPiece(ReplicaCorrupt):
    """
    A piece of a replica failed its checksum.  It is sent as ReplicaCorrupt.  ``offset`` is that of the first bad piece.
    """

    def __init__(self, message: str, offset: int) -> None:
        super().__init__(message)
        self.offset = offset


class Unreadable(DiskFailed):
    """The disk gave a media error while reading a replica.  It is sent as DiskFailed.  ``offset`` is that of the first
    unreadable piece, or None if opening the file or reading its footer failed.
    """

    def __init__(self, message: str, offset: int | None) -> None:
        super().__init__(message)
        self.offset = offset
