"""The errors of the client, in ``dfs.client.errors``.

Each is a :class:`DFSError` with a ``message``, a ``hint`` that says what to do next, and the ``exit_code`` that the
command gives it.  Many are also one of Python's own errors, so ``except FileNotFoundError`` works.
"""

import errno as numbers

from dfs.protocol.errors import (
    BadRequest,
    Cancelled,
    ClusterFull,
    DeleteMarker,
    DFSError,
    Fenced,
    FileExists,
    FileNotFound,
    FileTooLarge,
    FolderNotEmpty,
    Forbidden,
    HistoryGone,
    Locked,
    NoSpace,
    PermissionDenied,
    PreconditionFailed,
    QuotaExceeded,
    ReplicaCorrupt,
    SessionExpired,
    StaleEpoch,
    Unavailable,
    UploadGone,
    WrongCluster,
)

__all__ = [
    "BadName",
    "BadRequest",
    "Cancelled",
    "ChunkUnreachable",
    "ChunkUnreadable",
    "ClusterFull",
    "DFSError",
    "BadTime",
    "DeleteMarker",
    "HistoryGone",
    "Incomplete",
    "Locked",
    "Fenced",
    "FileExists",
    "FileNotFound",
    "FileNotStored",
    "FileTooLarge",
    "FolderNotEmpty",
    "Forbidden",
    "LocalFileChanged",
    "LocalFileError",
    "LocalFileMissing",
    "NoSpace",
    "OutputExists",
    "PermissionDenied",
    "PreconditionFailed",
    "QuotaExceeded",
    "ReplicaCorrupt",
    "SessionExpired",
    "StaleEpoch",
    "Unavailable",
    "UploadGone",
    "WrongCluster",
]


class BadName(BadRequest):
    """The name is not valid for a file (S44)."""

    exit_code = 2


class BadTime(BadRequest):
    """The text is no time, is ambiguous, or names a time in the future."""

    exit_code = 2


class LocalFileError(DFSError, OSError):
    """A file or folder of this machine cannot be read or written."""


class LocalFileMissing(LocalFileError, FileNotFoundError):
    """There is no such file on this machine."""

    errno = numbers.ENOENT


class LocalFileChanged(LocalFileError):
    """The file changed while it was read, or since its upload began (S40)."""


class OutputExists(LocalFileError, FileExistsError):
    """The download's target is there already."""

    errno = numbers.EEXIST
    exit_code = 4


class ChunkUnreadable(DFSError, OSError):
    """Every replica of a chunk failed.  The message names the file, the chunk, and each server's error (S42)."""

    errno = numbers.EIO
    exit_code = 6


class FileGone(ChunkUnreadable):
    """The file was deleted or replaced while it was read (S47)."""


class ChunkUnreachable(ChunkUnreadable):
    """No replica of a chunk could be reached at all: the bytes may be fine, the nodes are not."""

    exit_code = 5


class Incomplete(DFSError):
    """A call on many files did what it could, but some failed.  The message names the first."""


class FileNotStored(RuntimeWarning):
    """A warning, not an error: a file that was opened for writing was closed or dropped without being stored."""
