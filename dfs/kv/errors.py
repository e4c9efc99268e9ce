"""What can go wrong in a key-value store.  The first StoreFailed is fatal for its node."""

from __future__ import annotations


class StoreError(Exception):
    """The base class of the stores' errors."""


class StoreFailed(StoreError):
    """The engine reported an error: what is on disk is unknown; the node stops."""


class StoreCorrupt(StoreError):
    """The folder holds something that fails its checks; the message names file and offset."""


class MarkerLost(StoreCorrupt):
    """The tables exist, but the marker file that names those in use is missing.  It may have been moved."""


class WrongStore(StoreError):
    """The folder was made by another engine; the message names the command that converts it."""


class NotConverted(StoreError):
    """A copy for another engine failed and was removed.  The store is as it was."""


class StoreClosed(StoreError):
    """A call came after :meth:`close`: a defect of the caller."""


class SnapshotOpen(StoreError):
    """A second snapshot was asked for while one is open."""


class SnapshotTooOld(StoreError):
    """More has changed since a snapshot was opened than it can remember.  The store itself is sound."""


class LimitExceeded(StoreError):
    """A key, a value or a batch is outside of the limits of dfs.kv.interfaces; nothing of the batch was applied."""


class BadStream(StoreError, ValueError):
    """A stream of pairs failed a check; the message says which and at what offset.  What was loaded is worthless."""
