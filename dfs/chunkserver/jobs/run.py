"""Carries out a run: the jobs that copy small chunks, or rebuild small shards, for one target.

One by one, each of them would cost a seek here, and a stream, a flush and a seek at the target.  Together they cost
about as much as one::

    read our pieces together --> fetch the other shards in batches --> decode --> send all in one stream

A piece is sent only if it has the hash that metadata recorded.  A job whose piece cannot be made so gets no result
here.  The queue then runs it alone, which finds out what is damaged, reports that, and tries other shards.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial

from attrs import evolve
from twisted.internet.defer import Deferred, gatherResults
from twisted.logger import Logger

from dfs.chunkserver.files.segment_writer import SmallPut
from dfs.chunkserver.jobs.jobs import failed
from dfs.chunkserver.jobs.recode import READ_TIMEOUT, BlockBuffer, make_pieces
from dfs.chunkserver.store.run_reads import sound_replicas
from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.transfer.forward import Pool, connected
from dfs.chunkserver.transfer.put_run import send_run
from dfs.codec.record import record
from dfs.protocol.blocks import piece_crcs
from dfs.protocol.digests import is_fast
from dfs.protocol.errors import DFSError, ReplicaCorrupt
from dfs.protocol.interfaces import IConnection
from dfs.protocol.limits import MAX_BATCH, MAX_TOGETHER
from dfs.protocol.messages import (
    ChunkCommit,
    ChunksHead,
    DurableReplica,
    GetChunks,
    Job,
    JobResult,
    PieceOrder,
    Recoded,
    WantedChunk,
)
from dfs.protocol.redundancy import ShardLabel, data_of, piece_length
from dfs.protocol.values import ChunkRef, Grant, NodeNumber, Target
from dfs.runtime.interfaces import Runtime

_log = Logger()


@record
class _Order:
    """What one job of a run reads, and where its piece goes.

    :ivar own: the copy or shard on this server.
    :ivar others: the further shards that a rebuild decodes.
    """

    job: Job
    own: ChunkRef
    others: tuple[PieceOrder, ...]
    target: Target
    grant: Grant


class Run:
    """Makes and sends the pieces of one run.

    :param node: our own number.
    :param sent: is called when the run only waits for its target.
    """

    def __init__(
        self, runtime: Runtime, store: ChunkStore, pool: Pool, node: NodeNumber, sent: Callable[[], None]
    ) -> None:
        self._runtime = runtime
        self._store = store
        self._pool = pool
        self._node = node
        self._sent = sent

    async def perform(self, jobs: Sequence[Job]) -> list[JobResult]:
        """Return the results of the jobs whose pieces were sent.  Raises DFSError where the whole run fails."""
        orders = [order for job in jobs if (order := _order_of(job, self._node))]
        orders = [order for order in orders if order.target == orders[0].target]

        own = await sound_replicas(self._store, (order.own for order in orders))
        orders = [order for order in orders if order.own in own]
        fetched = await self._fetch(orders)
        made: list[tuple[_Order, SmallPut]] = await self._runtime.threads.run(_make_all, orders, own, fetched)
        if not made:
            return []

        target = orders[0].target
        pieces = [(order.grant, piece) for order, piece in made]
        outcomes = await connected(self._pool, target, partial(send_run, target=target, pieces=pieces, sent=self._sent))
        if refusals := [each for each in outcomes if isinstance(each, DFSError)]:
            _log.warn(
                "{name} refused {count} copies: {error}", name=target.name, count=len(refusals), error=refusals[0]
            )
        return [self._result(order.job, piece, each) for (order, piece), each in zip(made, outcomes, strict=True)]

    async def _fetch(self, orders: Sequence[_Order]) -> dict[ChunkRef, memoryview]:
        """Fetch the shards of other servers, from all servers at once.  Returns those that came."""
        wanted: dict[Target, dict[ChunkRef, int]] = defaultdict(dict)
        for order in orders:
            for shard in order.others:
                wanted[shard.target][_ref(order.job, shard)] = piece_length(shard.index, order.job.length)

        fetched: dict[ChunkRef, memoryview] = {}

        async def fetch_from(server: Target) -> None:
            try:
                for batch in _batches(wanted[server]):
                    fetched.update(await connected(self._pool, server, partial(_get_batch, refs=batch)))
            except DFSError as error:
                _log.info("{name} did not send its shards: {error}", name=server.name, error=error)

        await gatherResults([Deferred.fromCoroutine(fetch_from(server)) for server in wanted], consumeErrors=True)
        return fetched

    def _result(self, job: Job, piece: SmallPut, outcome: DurableReplica | DFSError) -> JobResult:
        if isinstance(outcome, DFSError):
            return failed(job, outcome)
        result = JobResult(
            job.job, job.kind, job.file_id, job.index, job.generation, outcome.node, outcome.number, 0, ""
        )
        if job.recode is None:
            return result
        ref = piece.ref
        written = ChunkCommit(ref.file_id, ref.index, ref.generation, len(piece.content), piece.sha256, (outcome,))
        return evolve(result, node=self._node, number=0, recoded=Recoded((written,), (), ()))


def _ref(job: Job, piece: Job | PieceOrder) -> ChunkRef:
    return ChunkRef(job.file_id, piece.index, job.generation)


def _order_of(job: Job, node: NodeNumber) -> _Order | None:
    """Choose what a job reads: our own piece first, then shards in the leader's order.  None if it must run alone."""
    if job.recode is None:
        return _Order(job, _ref(job, job), (), job.targets[0], job.grant) if job.targets and job.grant else None

    own = next((each for each in job.recode.sources if each.target.node == node), None)
    if own is None or len(job.recode.outputs) != 1 or (output := job.recode.outputs[0]).grant is None:
        return None
    others: dict[int, PieceOrder] = {}
    for each in job.recode.sources:
        if each.index != own.index and len(others) < data_of(own.index) - 1:
            others.setdefault(each.index, each)
    return _Order(job, _ref(job, own), tuple(others.values()), output.target, output.grant)


def _batches(lengths: Mapping[ChunkRef, int]) -> Iterator[list[ChunkRef]]:
    """Group shards so that one GetChunks can ask for each group."""
    batch: list[ChunkRef] = []
    total = 0
    for ref, length in lengths.items():
        if total + length > MAX_BATCH or len(batch) == MAX_TOGETHER:
            yield batch
            batch = []
            total = 0
        batch.append(ref)
        total += length
    yield batch


async def _get_batch(connection: IConnection, refs: Sequence[ChunkRef]) -> dict[ChunkRef, memoryview]:
    """Download small shards from another server, and return those that it has.  Raises DFSError."""
    sink = BlockBuffer(MAX_BATCH)
    request = GetChunks(tuple(WantedChunk(ref.file_id, ref.index, ref.generation) for ref in refs))
    head, _ = await connection.open_get(request, sink, READ_TIMEOUT)
    assert isinstance(head, ChunksHead)  # nothing else answers this request
    outcome = await sink.done
    rest = memoryview(b"".join(piece for block in sink.take() for piece in block.pieces))
    if isinstance(outcome, DFSError):
        raise outcome

    found = {}
    for ref, chunk in zip(refs, head.chunks, strict=True):
        if chunk.refusal is None:
            found[ref] = rest[: chunk.length]
            rest = rest[chunk.length :]
    return found


# ---- on a thread


def _make_all(
    orders: Sequence[_Order], own: Mapping[ChunkRef, SmallPut], fetched: Mapping[ChunkRef, memoryview]
) -> list[tuple[_Order, SmallPut]]:
    """Return the orders whose pieces have the recorded hashes, each with its piece."""
    made = []
    for order in orders:
        piece = own[order.own]
        if order.job.recode is not None:
            with suppress(ReplicaCorrupt):
                made.append((order, _rebuilt(order, piece, fetched)))
        elif (len(piece.content), piece.sha256) == (order.job.length, order.job.sha256):
            made.append((order, piece))
    return made


def _rebuilt(order: _Order, own: SmallPut, fetched: Mapping[ChunkRef, memoryview]) -> SmallPut:
    """Compute a lost shard.  Raises ReplicaCorrupt unless its chunk and the shard itself have the recorded hashes."""
    job = order.job
    assert job.recode is not None
    (output,) = job.recode.outputs
    length = piece_length(output.index, job.length)

    shards = {each.index: fetched.get(_ref(job, each), memoryview(b"")) for each in order.others}
    shards[own.ref.index] = memoryview(own.content)
    if len(shards) < data_of(output.index) or any(len(shard) != length for shard in shards.values()):
        raise ReplicaCorrupt("a shard is missing, or has another length than is recorded")

    found = {index: [shard] for index, shard in shards.items()}
    fast = {output.index} if is_fast(output.sha256) else set()
    (content,), sha256 = make_pieces(found, job.length, job.sha256, [output.index], fast)[output.index]
    if sha256 != output.sha256:
        raise ReplicaCorrupt("the shard came out with another hash than is recorded")

    label = ShardLabel.decode(own.description)
    of_file = own.description if label is None else label.description
    description = ShardLabel(job.recode.parity, job.length, job.sha256, of_file).encode()
    return SmallPut(_ref(job, output), content, piece_crcs(content), sha256, description)
