"""The checks that all engines share: a batch is within the limits, the store is open, and it has not failed
(fail-stop).

The first error of an engine is final (as in every write-ahead system after
Rebello et al., ATC 2020): what is on disk is then unknown, so the store refuses
all that follows and its node stops, recovers from the log or from its peers.
A failed sync is remembered in the folder too, until the machine has started anew: an engine that recovered on the
same kernel would build on pages that a power cut takes away.  A full disk is no such failure.
"""

from attrs import define

from dfs.disk import failed_sync
from dfs.disk.errors import SyncFailed
from dfs.disk.interfaces import IDisk
from dfs.kv.errors import LimitExceeded, StoreClosed, StoreCorrupt, StoreError, StoreFailed
from dfs.kv.interfaces import KEYS_END, MAX_BATCH, MAX_KEY, MAX_VALUE, Batch


@define
class Guard:
    """Tracks whether a store is open, closed or failed.  ``name`` begins each error message."""

    name: str
    disk: IDisk | None
    folder: str
    failure: str | None = None
    is_closed: bool = False
    is_damaged: bool = False
    cause: Exception | None = None

    def check(self) -> None:
        """Raise StoreCorrupt after damage, StoreFailed after another failure, StoreClosed after the close."""
        if self.failure is not None:
            raise (StoreCorrupt if self.is_damaged else StoreFailed)(self.failure) from self.cause
        if self.is_closed:
            raise StoreClosed(f"{self.name}: is closed")

    def fail(self, error: Exception) -> StoreError:
        """Mark the store as failed, and return the error to raise: StoreCorrupt for damage, else StoreFailed.  The
        first failure's message is kept.
        """
        if isinstance(error, SyncFailed) and self.disk is not None:
            failed_sync.leave_mark(self.disk, self.folder)
        if self.failure is None:
            self.failure = str(error) if isinstance(error, StoreError) else f"{self.name}: {error}"
            self.is_damaged = isinstance(error, StoreCorrupt)
            self.cause = error if isinstance(error, SyncFailed) else None
        return StoreCorrupt(self.failure) if isinstance(error, StoreCorrupt) else StoreFailed(self.failure)


def check_batch(batch: Batch) -> int:
    """Check a batch against the size limits, and return the bytes of its keys and values.  Raises LimitExceeded."""
    total = 0
    for key, value in batch.changes.items():
        if not 0 < len(key) <= MAX_KEY:
            raise LimitExceeded(f"a key has {len(key)} bytes; 1 to {MAX_KEY} are allowed")
        if key >= KEYS_END:
            raise LimitExceeded(f"a key may not begin with {KEYS_END.hex()}")
        total += len(key)
        if value is not None:
            if len(value) > MAX_VALUE:
                raise LimitExceeded(f"a value has {len(value)} bytes; at most {MAX_VALUE} are allowed")
            total += len(value)
    if total > MAX_BATCH:
        raise LimitExceeded(f"a batch has {total} bytes; at most {MAX_BATCH} are allowed")
    return total
