"""The exceptions that disk operations raise.

Every provider of :class:`dfs.disk.interfaces.IDisk` raises these and nothing
else; ``errno`` keeps the system's own number for the log.
"""

import errno

MEDIA_ERRORS = frozenset((errno.EIO, errno.EBADMSG, errno.EUCLEAN))
"""The system's numbers where one file, or a part of it, cannot be read: by the device, or because the file system finds
its checksum wrong or its inode damaged."""


class DiskError(Exception):
    """An operation on a file failed.  ``path`` and ``errno`` say which and how."""

    def __init__(self, path: str, reason: str, errno: int = 0) -> None:
        super().__init__(f"{path}: {reason}")
        self.path = path
        self.reason = reason
        self.errno = errno


class NotFound(DiskError):
    """There is no such file or folder."""


class Exists(DiskError):
    """A file or folder of that name exists already."""


class DiskFull(DiskError):
    """No space, or no quota, for the bytes (ENOSPC, EDQUOT)."""


class ReadOnly(DiskError):
    """The file system or folder cannot be written (EROFS, EACCES, EPERM)."""


class Locked(DiskError):
    """Another process holds the lock."""


class SyncFailed(DiskError):
    """fdatasync or fsync failed: the file's durable state is unknown.

    It must not be retried: the kernel may already have dropped the dirty pages
    (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020).
    """
