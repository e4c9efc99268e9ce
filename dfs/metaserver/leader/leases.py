"""Leases of uploads, in the leader's memory.

A lease says that a writer is alive.  It is renewed without an entry in the log; a new leader grants each upload a
full lease.  An upload ends a day (DFS_UPLOAD_TTL) after its lease, by a command that names the epoch.
Times are cluster time in ms, which stands still while nobody leads.
"""

from heapq import heapify, heappop, heappush, heapreplace

from attrs import define

from dfs.metaserver.apply.answers import LEASE_MS
from dfs.protocol.errors import StaleEpoch, UploadGone

UPLOAD_TTL_MS = 86_400_000
MAX_ENDED = 1_000  # entries of ended uploads in the heap, beyond as many as there are leases
RETRY_MS = 60_000  # an expiry whose command failed is proposed again after that


@define
class _Lease:
    epoch: int
    due_ms: int


class LeaseTable:
    """
    The leases of open uploads.  One entry for each upload, and one in a heap, which renewals do not touch.  Entries of
    uploads that ended stay in the heap until they are most of it; then it is built again.

    :ivar lease_ms: how long a lease lasts.
    """

    def __init__(self, ttl_ms: int = UPLOAD_TTL_MS, lease_ms: int = LEASE_MS) -> None:
        self._term_ms = ttl_ms + lease_ms
        self.lease_ms = lease_ms
        self._leases: dict[int, _Lease] = {}
        self._heap: list[tuple[int, int]] = []

    def __len__(self) -> int:
        return len(self._leases)

    def granted(self, file_id: int, epoch: int, now_ms: int) -> None:
        """Give an upload a full lease: it has begun, was resumed, or a new leader has found it in the tables."""
        due = now_ms + self._term_ms
        if file_id not in self._leases:
            heappush(self._heap, (due, file_id))
        self._leases[file_id] = _Lease(epoch, due)

    def began(self, file_id: int, epoch: int, now_ms: int) -> None:
        """Give an upload in the tables a lease, unless it has one for this epoch.  Its writer may have gone before it
        was answered.
        """
        lease = self._leases.get(file_id)
        if lease is None or lease.epoch < epoch:
            self.granted(file_id, epoch, now_ms)

    def renew(self, file_id: int, epoch: int, now_ms: int) -> int:
        """Renew an upload's lease, and return its length in ms.  Raises UploadGone, StaleEpoch."""
        lease = self._leases.get(file_id)
        if lease is None:
            raise UploadGone("the upload was deleted, aborted or has expired", hint="start it again")
        if lease.epoch != epoch:
            raise StaleEpoch("another writer resumed this upload", hint="resume the upload again to take it over")
        lease.due_ms = now_ms + self._term_ms
        return self.lease_ms

    def has_lapsed(self, file_id: int, now_ms: int) -> bool:
        """Whether the writer has been silent for the time of a lease."""
        lease = self._leases.get(file_id)
        return lease is not None and lease.due_ms - self._term_ms + self.lease_ms <= now_ms

    def ended(self, file_id: int) -> None:
        """Drop the lease of an upload that was committed, aborted or deleted, or has expired.  Idempotent."""
        self._leases.pop(file_id, None)
        if len(self._heap) > 2 * len(self._leases) + MAX_ENDED:
            self._heap = [(lease.due_ms, number) for number, lease in self._leases.items()]
            heapify(self._heap)

    def expired(self, now_ms: int, limit: int = 100) -> list[tuple[int, int]]:
        """At most ``limit`` uploads whose time is over, as (file id, epoch).  The caller proposes ExpireUpload for
        them.
        """
        found: list[tuple[int, int]] = []
        while self._heap and self._heap[0][0] <= now_ms and len(found) < limit:
            _due, file_id = self._heap[0]
            lease = self._leases.get(file_id)
            if lease is None:
                heappop(self._heap)
                continue
            if lease.due_ms <= now_ms:
                found.append((file_id, lease.epoch))
                lease.due_ms = now_ms + RETRY_MS
            heapreplace(self._heap, (lease.due_ms, file_id))
        return found
