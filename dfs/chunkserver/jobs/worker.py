"""Runs the leader's jobs.  Copying and verifying a replica are here; the modules remove and recode have the others.

A copy is read, checked against the footer's CRC-32C and hashed while it is sent.  It is ended, and so becomes a replica
at the target, only if that hash is the one that metadata recorded at the commit.  A source that does not match is never
copied as good, and is reported.  It is quarantined only if its own footer and bytes disagree.
"""

from collections.abc import Callable, Sequence
from functools import partial

from attrs import evolve
from twisted.internet.defer import succeed

from dfs.chunkserver.jobs.jobs import failed
from dfs.chunkserver.jobs.recode import Recoding
from dfs.chunkserver.jobs.remove import Remover
from dfs.chunkserver.jobs.run import Run
from dfs.chunkserver.store.handles import ReadHandle
from dfs.chunkserver.store.local_copy import salvage
from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.transfer.forward import Pool, connected
from dfs.chunkserver.transfer.send import copy_request, send_copy
from dfs.protocol.errors import (
    BadRequest,
    DiskFailed,
    ReplicaCorrupt,
    ReplicaNotFound,
)
from dfs.protocol.lineage import Lineage
from dfs.protocol.messages import PROBE_FILE, Job, JobKind, JobResult
from dfs.protocol.values import ChunkRef, NodeNumber
from dfs.runtime.interfaces import Runtime


class Worker:
    """Runs the leader's jobs: it copies and verifies replicas itself, and delegates removing and recoding.

    :param number: our own node number, 0 while it is not known.
    :ivar on_sent: called with a job that only waits for its target.
    """

    def __init__(
        self,
        runtime: Runtime,
        node: str,
        store: ChunkStore,
        pool: Pool,
        remover: Remover,
        number: Callable[[], NodeNumber],
    ) -> None:
        self._runtime = runtime
        self._node = node
        self._store = store
        self._pool = pool
        self._remover = remover
        self._number = number
        self.on_sent: Callable[[Job], None] = lambda job: None

    async def perform(self, job: Job, issuer: Lineage) -> Sequence[JobResult]:
        """Run a job and return its results.  ``issuer`` is the lineage of the leader that sent it.  Raises DFSError."""
        match job.kind:
            case JobKind.COPY if job.file_id == PROBE_FILE and job.targets:
                return [await self._probe(job)]
            case JobKind.COPY:
                return await self._copy(job)
            case JobKind.DELETE:
                return [_done(job, self._number(), await self._remover.delete(job, issuer))]
            case JobKind.VERIFY:
                return [await self._verify_job(job)]
            case JobKind.TRIM:
                return [_done(job, self._number(), await self._remover.trim(job, issuer))]
            case JobKind.RESTORE:
                return [_done(job, self._number(), await self._remover.restore(job))]
            case JobKind.SALVAGE:
                return [await self._salvage(job)]
            case JobKind.RECODE:
                sent = partial(self.on_sent, job)
                return [await Recoding(self._runtime, self._store, self._pool, self._number(), job, sent).run()]

    async def perform_run(self, jobs: Sequence[Job]) -> Sequence[JobResult]:
        """Do the jobs of a run together.  Those without a result have to be done alone.  Raises DFSError."""
        sent = partial(self.on_sent, jobs[0])
        return await Run(self._runtime, self._store, self._pool, self._number(), sent).perform(jobs)

    # ---- copy -------------------------------------------------------------------------------------

    async def _copy(self, job: Job) -> list[JobResult]:
        if not job.targets or job.grant is None:
            raise BadRequest("an order to copy needs a target and a grant")
        ref = _ref(job)

        async def check(sha256: bytes) -> None:
            if sha256 != job.sha256:
                if await self._store.damage.recheck(ref, "its bytes are not those that were committed") is None:
                    raise self._other_bytes()
                raise DiskFailed(f"{self._node} read a replica wrongly once", nodes=(self._node,))

        reading = await self._store.open_in_turns(ref)
        try:
            self._check_source(job, reading)
            request = copy_request(ref, job.length, job.sha256, job.targets, job.grant, reading.footer.description)
            send = partial(send_copy, self._runtime.reactor, request=request, source=reading, sha256=job.sha256)
            sent = partial(self.on_sent, job)
            written = await connected(self._pool, job.targets[0], partial(send, check=check, sent=sent))
        finally:
            reading.close()
        wanted = {target.node for target in job.targets}
        return [_done(job, one.node, one.number) for one in written.replicas if one.node in wanted]

    async def _salvage(self, job: Job) -> JobResult:
        """Look for a replica of a lost chunk.  Most servers have none, so that is not logged as a failure."""
        await self._remover.await_puts(job)  # the leader remembers a refusal
        number = await salvage(self._store, _ref(job), job.sha256)
        if number is None:
            return failed(job, ReplicaNotFound(f"{self._node} has no replica with the committed bytes"))
        return _done(job, self._number(), number)

    async def _probe(self, job: Job) -> JobResult:
        target = job.targets[0]
        await connected(self._pool, target, lambda connection: succeed(None))
        return _done(job, target.node, 0)

    def _check_source(self, job: Job, reading: ReadHandle) -> None:
        footer = reading.footer
        if (footer.length, footer.sha256) != (job.length, job.sha256):
            raise self._other_bytes()

    def _other_bytes(self) -> ReplicaCorrupt:
        """The error for a replica that differs from the committed hash.  Metadata then drops it from its record.  The
        file stays, because a wrong order must not move a good replica.
        """
        return ReplicaCorrupt(f"{self._node} holds bytes that differ from the committed ones", nodes=(self._node,))

    # ---- verify --------------------------------------------------------------------------

    async def _verify_job(self, job: Job) -> JobResult:
        """Verify a replica.  The result of a bad or missing one has the change number at which the check began, so it
        says nothing about a replica that was stored later.
        """
        result = _done(job, self._number(), self._store.numbers.as_of)
        try:
            await self._verify(job)
        except (ReplicaCorrupt, ReplicaNotFound) as error:
            return evolve(result, code=error.code, message=error.message)
        return result

    async def _verify(self, job: Job) -> None:
        footer = await self._store.verify(_ref(job))
        if job.sha256 and footer.sha256 != job.sha256:
            raise self._other_bytes()


def _ref(job: Job) -> ChunkRef:
    return ChunkRef(job.file_id, job.index, job.generation)


def _done(job: Job, node: NodeNumber, number: int) -> JobResult:
    return JobResult(job.job, job.kind, job.file_id, job.index, job.generation, node, number, 0, "")
