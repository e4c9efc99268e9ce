"""The errors of the key-value stores.  The first StoreFailed is fatal for its node."""


class StoreError(Exception):
    """The base class of the stores' errors."""


class StoreFailed(StoreError):
    """The engine reported an error: what is on disk is unknown; the node stops."""


class StoreCorrupt(StoreError):
    """Stored data fails its checks.  The message names the file and the offset."""


class MarkerLost(StoreCorrupt):
    """The tables exist, but the marker file that names those in use is missing.  It may have been moved."""


class WrongStore(StoreError):
    """The folder was made by another engine, or its engine is not installed.  The message says what to do."""


class NotConverted(StoreError):
    """A copy for another engine failed and was removed.  The store is as it was."""


class StoreClosed(StoreError):
    """The store was used after :meth:`close`, which is a bug of the caller."""


class SnapshotOpen(StoreError):
    """A second snapshot was asked for while one is open."""


class SnapshotTooOld(StoreError):
    """A snapshot has given up, because the former values of the keys changed since it was opened outgrew its memory.
    The store itself is sound.
    """


class LimitExceeded(StoreError):
    """A key, a value or a batch is outside of the limits of dfs.kv.interfaces; nothing of the batch was applied."""


class BadStream(StoreError, ValueError):
    """A snapshot stream failed a check.  The message says which and at what offset.  Discard whatever was loaded."""
