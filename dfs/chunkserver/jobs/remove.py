"""Garbage collection on a chunk server: jobs that delete, trim or restore replicas.  Each job must carry a proof.

- DELETE, of garbage: a grant names what ended the file, and its last generation.  Garbage that is in doubt goes to
  the quarantine, unless the disk is so short of space that its time there would be over at once.
- TRIM, of a surplus replica or one of a stale generation: a signed Removal names it by its number, and those that stay.
  It goes to the quarantine.  One that another scheme has replaced is deleted at once, because freeing its space is the
  purpose of the change.
- RESTORE: a replica that was trimmed is served again.

A writer that fails leaves copies or shards of an older generation, of which metadata has no record.  It only knows that
this node was tried for the chunk.  So they go with any order after which metadata forgets that.

The signature shows that a leader gave the order.  Whether it may be obeyed now is for the store to find out, piece by
piece (dfs.erasing).
"""

from collections.abc import Callable, Coroutine
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from dfs.chunkserver.clock import ClusterClock
from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.upkeep.quarantine import UNFINISHED, QuarantineReview
from dfs.erasing.proofs import Cause, Order
from dfs.protocol.errors import BadRequest, Busy, Forbidden
from dfs.protocol.lineage import Lineage
from dfs.protocol.messages import Job
from dfs.protocol.messages.removal import RemovalKind, refusal
from dfs.protocol.redundancy import is_shard
from dfs.protocol.security.keys import KeyRing
from dfs.protocol.values import ChunkRef, FileId, Generation, GrantKind, NodeNumber, may_delete
from dfs.runtime.errors import DeadlineExceeded
from dfs.runtime.timeout import deadline

PUT_WAIT_TIMEOUT = 2.0
"""Seconds for which an order to delete waits for a put, while it holds up other jobs.  A later sweep repeats it."""


class Remover:
    """
    Carries out orders to delete, trim and restore replicas.

    :param number: our own node number, 0 while it is not known.
    :param term: the highest of the leaders that were heard.
    :param wait_for_puts: returns when no put of a chunk is in progress.
    """

    def __init__(
        self,
        reactor: IReactorTime,
        store: ChunkStore,
        quarantine: QuarantineReview,
        keys: KeyRing,
        clock: ClusterClock,
        number: Callable[[], NodeNumber],
        term: Callable[[], int],
        wait_for_puts: Callable[[FileId, int], Coroutine[Any, Any, None]],
    ) -> None:
        self._wait_for_puts = wait_for_puts
        self._reactor = reactor
        self._store = store
        self._quarantine = quarantine
        self._keys = keys
        self._clock = clock
        self._number = number
        self._term = term

    async def delete(self, job: Job, issuer: Lineage) -> int:
        """Delete the replicas of a chunk whose file has ended, and return the change number of the last removal.

        The job needs a grant, signed by metadata, that names what ended the file and its last generation.  Replicas of
        another history stay.
        """
        grant = job.grant
        if grant is None or grant.evidence == 0 or grant.generation == 0:
            raise Forbidden("an order to delete needs a grant that names what ended the file, and its last generation")
        self._keys.check(grant, GrantKind.DELETE, job.file_id, job.index, job.generation, self._now_ms())

        # Puts in progress must end first, or their bytes would stay for good.
        await self.await_puts(job)

        store = self._store
        order = Order(Cause.FILE_ENDED, issuer)
        sets_aside = job.is_in_doubt and not store.disk.is_short
        store.ended.note(job.file_id, grant.generation, order)

        number = store.numbers.as_of
        index = store.index
        for held in (*index.generations(job.file_id, job.index), *index.shards(job.file_id, job.index)):
            if not may_delete(grant.generation, held.generation):
                continue
            if sets_aside:
                number = await store.trim(held.ref, held.number, UNFINISHED, order)
            else:
                number = await store.delete(held.ref, order)

        await self._quarantine.garbage(job.file_id, job.index, grant.generation, order, keeps_whole=sets_aside)
        return number

    async def await_puts(self, job: Job) -> None:
        """Wait a moment for the puts of a job's chunk to end.  Raises Busy if one goes on."""
        puts = Deferred.fromCoroutine(self._wait_for_puts(job.file_id, job.index))
        try:
            await deadline(puts, PUT_WAIT_TIMEOUT, self._reactor)
        except DeadlineExceeded:
            raise Busy("the chunk is still being written") from None

    async def trim(self, job: Job, issuer: Lineage) -> int:
        """Quarantine or delete the one replica that a signed removal names (see dfs.protocol.messages.removal), and
        return the change number of that removal.  A replica that is not there counts as success.  Raises Forbidden.
        """
        removal = job.removal
        if removal is None:
            raise Forbidden("an order to trim needs a signed removal")
        self._keys.check_removal(removal, job.file_id, job.index, job.generation, self._now_ms())

        ref = ChunkRef(job.file_id, job.index, job.generation)
        held = self._store.index.get(ref)
        held_number = removal.number if held is None else held.number
        message = refusal(removal, self._number(), held_number, self._term())
        if message:
            raise Forbidden(message)

        order = Order(Cause.NEVER_COMMITTED if removal.kind is RemovalKind.STALE else Cause.REPLACED, issuer)
        await self._remove_abandoned(ref, Generation(removal.committed - 1), Order(Cause.NEVER_COMMITTED, issuer))

        is_stale_shard = removal.kind is RemovalKind.STALE and is_shard(job.index)  # it was never acknowledged
        if is_stale_shard or removal.kind is RemovalKind.RECODED:
            return await self._store.delete(ref, order, removal.number)
        return await self._store.trim(ref, removal.number, removal.kind.name.lower(), order)

    async def _remove_abandoned(self, ref: ChunkRef, bound: Generation, order: Order) -> None:
        """Remove what failed writers left of this chunk: other pieces of a generation up to ``bound``.  Copies go to
        the quarantine.
        """
        store = self._store
        for shard in store.index.shards(ref.file_id, ref.index):
            if may_delete(bound, shard.generation):
                await store.delete(shard.ref, order)

        if is_shard(ref.index):
            return
        for copy in store.index.generations(ref.file_id, ref.index):
            if copy.generation != ref.generation and may_delete(bound, copy.generation):
                await store.trim(copy.ref, copy.number, "stale", order)

    async def restore(self, job: Job) -> int:
        """Bring a trimmed replica back from the quarantine, and return its new change number."""
        if not any(job.sha256):
            raise BadRequest("an order to restore needs the committed SHA-256")
        return (await self._quarantine.restore(ChunkRef(job.file_id, job.index, job.generation), job.sha256)).number

    def _now_ms(self) -> int:
        return self._clock.now_ms(self._reactor.seconds())
