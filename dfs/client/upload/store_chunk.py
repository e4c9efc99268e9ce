"""Stores one chunk of an upload.  After a failed try it gets other servers and a new generation, until it is durable.

What is durable is metadata's to say: after a lost answer the client asks, it
never guesses (S24, S26).

In a coded folder the first try sends shards (:mod:`dfs.client.upload.stripe`).  Every later try writes copies.
On the chunk servers' machine it goes through shared memory (:mod:`dfs.client.upload.shared`), and if that fails, over
sockets to the same servers.
"""

from collections import deque
from collections.abc import Callable, Collection
from functools import partial

from attrs import evolve
from twisted.logger import Logger

from dfs.client.context import Context
from dfs.client.context.context import LARGE_TRANSFER
from dfs.client.context.retry_budget import RetryBudget
from dfs.client.errors import LocalFileChanged, LocalFileError, Unavailable
from dfs.client.progress import Meter
from dfs.client.upload.placements import PlacementsAhead
from dfs.client.upload.send import BodyContent, ChunkSender, hash_body
from dfs.client.upload.servers import KnownServers
from dfs.client.upload.shared import SlotWriter, slot_length
from dfs.client.upload.sources import ChunkBody
from dfs.client.upload.stripe import StripeWriter, memory_to_code
from dfs.codec.record import record
from dfs.protocol.connecting.paths import TICK
from dfs.protocol.errors import (
    BadRequest,
    DFSError,
    Disconnected,
    FileExists,
    InternalError,
    PreconditionFailed,
    SessionExpired,
    StaleEpoch,
    UnknownRequest,
    UploadGone,
    VersionMismatch,
)
from dfs.protocol.interfaces import IConnection
from dfs.protocol.messages import (
    ChunkWritten,
    CommitOutcome,
    CommitOutcomes,
    CommittedChunk,
    Placement,
    PutLabelled,
    SharedChunk,
    StoreChunk,
    UploadGranted,
)
from dfs.protocol.redundancy import Scheme, can_be_coded
from dfs.protocol.values import Description, Label
from dfs.runtime.cleanup import Afterwards
from dfs.runtime.flow_switch import FlowSwitch
from dfs.runtime.locks import Semaphore, locked
from dfs.runtime.periodic import call_every

_log = Logger()

#: No other placement fixes these.  All else is tried again until patience ends; Forbidden too, for grants expire.
FATAL_ERRORS = (
    BadRequest,
    FileExists,
    LocalFileError,
    PreconditionFailed,
    SessionExpired,
    StaleEpoch,
    UnknownRequest,
    UploadGone,
    VersionMismatch,
)
MAX_AVOIDED = 8  # as many of the nodes that failed last are avoided


@record
class Stored:
    """A durable chunk: its SHA-256, the bytes ``sent`` now or ``resumed`` from before, and whether copies are
    missing."""

    sha256: bytes
    sent: int
    resumed: int
    degraded: bool


class ChunkUploader:
    """Stores the chunks of one upload, several at a time.

    :param durable: chunks that are committed already, by index (a resumed upload): their bodies are hashed
        again and not sent (S40).
    :param senders: chunks that are sent at once; others wait for their replicas' disks meanwhile.
    :param scheme: the erasure code with which chunks are coded here, if their placements say so.
    """

    def __init__(
        self,
        context: Context,
        name: str,
        granted: UploadGranted,
        count: int | None,
        durable: dict[int, CommittedChunk],
        meter: Meter,
        senders: int,
        scheme: Scheme | None,
    ) -> None:
        self._context = context
        self._granted = granted
        self._label = Label(name, granted.size, granted.chunk_size, granted.replication)
        self._durable = durable
        self._meter = meter
        self._senders = Semaphore(senders)
        self._scheme = scheme
        self._placements = PlacementsAhead(context, granted, count, scheme)
        self._servers = KnownServers(context)
        self._trying: dict[int, RetryBudget] = {}  # by chunk, for those that are on their way
        self._queued: set[SlotWriter] = set()  # of the chunks that wait for a coder
        self._none_queued = FlowSwitch()
        if context.shared_memory is not None and granted.placements:
            context.shared_memory.is_offered = granted.is_beside

    def memory_for(self, body: ChunkBody) -> int:
        """The bytes of memory that a chunk needs while it is stored.  A coded chunk is held whole, with its parity."""
        if (shared := self._context.shared_memory) is not None and shared.is_usable:
            return slot_length(body.length, self._scheme)
        return body.memory if self._scheme is None else memory_to_code(body, self._scheme)

    async def store(self, body: ChunkBody, shards_sent: Callable[[], None]) -> Stored:
        """Make one chunk durable.  Raises DFSError.

        :param shards_sent: called if the chunk was coded, once it holds no more memory than its body.
        """
        known = self._durable.pop(body.index, None)
        if known is None:
            placement = await self._placements.take(body.index)
            known = placement.committed
        if known is not None:
            await self._verify(body, known)
            self._meter.skip(body.length)
            return Stored(known.sha256, 0, body.length, False)
        budget = self._trying[body.index] = RetryBudget(self._context)
        try:
            stored = await self._store_new(body, placement, budget, shards_sent)
        finally:
            del self._trying[body.index]
        for other in self._trying.values():
            other.start_anew()
        return stored

    async def _store_new(
        self, body: ChunkBody, placement: Placement, budget: RetryBudget, shards_sent: Callable[[], None]
    ) -> Stored:
        wants_near = body.length >= LARGE_TRANSFER and placement.scheme is None
        for _ in range(1 + wants_near):  # another placement may name a server whose distance is not known
            if wants_near:
                await self._context.find_nearest({target.address: target.name for target in placement.targets})
            is_too_short = placement.scheme is not None and not can_be_coded(body.index, body.length, "")
            if not (is_too_short or self._servers.could_be_better(placement)):
                break
            placement = await self._replace(placement, ())

        shared = self._context.shared_memory
        if shared is None or not shared.is_usable or placement.committed is not None:
            return await self._send_until_stored(body, placement, budget, shards_sent)

        with SlotWriter(self._context, shared, body, placement.scheme) as writer:
            if stored := await self._store_shared(writer, placement):
                writer.is_done = True
                return stored
            if writer.body is body:  # no slot was free
                return await self._send_until_stored(body, placement, budget, shards_sent)
            return await self._send_until_stored(writer.body, placement, budget, lambda: None)

    async def wait_for_coders(self) -> None:
        """Wait until no chunk of this upload waits for a coder.  To read further ahead would only touch new pages."""
        await self._none_queued.passed()

    async def _write_slot(self, writer: SlotWriter) -> SharedChunk | None:
        def stop_waiting() -> None:
            self._queued.discard(writer)
            if not self._queued:
                self._none_queued.open()

        self._queued.add(writer)
        self._none_queued.shut()
        with Afterwards(stop_waiting):
            return await writer.write(stop_waiting)

    async def _store_shared(self, writer: SlotWriter, placement: Placement) -> Stored | None:
        """Store a chunk from shared memory.  Returns None if it has to go over sockets, where any error of the upload
        shows too.
        """
        context = self._context
        try:
            chunk = await self._write_slot(writer)
        except InternalError as error:
            _log.warn("a chunk is coded again: {error}", error=error)
            return None
        if chunk is None:
            return None

        body = writer.body
        named = (self._granted.file_id, body.index, placement.generation)
        answer = await context.ask(StoreChunk(*named, body.last, writer.address, chunk), CommitOutcomes)
        if answer.outcomes != (CommitOutcome.COMMITTED,):
            if context.shared_memory is not None:
                context.shared_memory.hold_off("the servers did not store a chunk from it")
            return None
        self._moved(body.index, body.length)
        is_degraded = placement.scheme is None and len(placement.targets) < self._granted.replication
        return Stored(chunk.sha256, body.length, 0, is_degraded)

    async def _send_until_stored(
        self, body: ChunkBody, placement: Placement, budget: RetryBudget, shards_sent: Callable[[], None]
    ) -> Stored:
        avoid: deque[str] = deque(maxlen=MAX_AVOIDED)
        while placement.committed is None:
            try:
                if placement.scheme is not None:
                    return Stored(await self._put_shards(placement, body, shards_sent), body.length, 0, False)
                written = await self._put(placement, body, may_leave=not avoid)
            except DFSError as error:
                self._raise_if_hopeless(error, placement, budget)
                suspects = self._suspects(placement, error)
                self._servers.failed(suspects)
                avoid.extend(name for name in suspects if name not in avoid)
                await budget.pause()
                placement = await self._replace(placement, avoid)
            else:
                self._servers.failed(written.dropped)
                return Stored(written.sha256, body.length, 0, len(written.replicas) < self._granted.replication)
        await self._verify(body, placement.committed)  # it was committed after all: only the answer was lost
        self._meter.advance(body.length)
        return Stored(placement.committed.sha256, body.length, 0, False)

    async def _replace(self, placement: Placement, avoid: Collection[str]) -> Placement:
        return await self._placements.replace(placement, avoid, self._servers.preference())

    async def _verify(self, body: ChunkBody, committed: CommittedChunk) -> None:
        """Raise LocalFileChanged unless the local chunk has the length and the hash of the committed one."""
        ours = await self._context.runtime.threads.run(hash_body, body)
        if (committed.length, committed.sha256) != (body.length, ours):
            raise LocalFileChanged(
                f"chunk {body.index} differs from what was uploaded before: the local file changed",
                "upload it again",
            )

    def _raise_if_hopeless(self, error: DFSError, placement: Placement, budget: RetryBudget) -> None:
        """Raise if another placement cannot fix the error, or if the patience has run out."""
        if isinstance(error, FATAL_ERRORS):
            raise error
        if budget.is_over(error):
            index = placement.index
            mtu_error = self._context.mtu_error(target.address for target in placement.targets)
            raise mtu_error or Unavailable(
                f"no progress for {budget.lasted:.0f} s; chunk {index} could not be stored: {error.message}",
                "check `dfs status`, then run the same command again: it resumes, unless it reads a stream",
                error.nodes,
            ) from error

    def _moved(self, index: int, count: int) -> None:
        self._meter.advance(count)
        if count > 0:
            self._trying[index].moved()

    def _suspects(self, placement: Placement, error: DFSError) -> list[str]:
        """The servers to avoid after a failed put: those that the error names, or else the primary.

        A primary that names all the others may be the one that is cut off, so then all are avoided.
        """
        named = [target.name for target in placement.targets if target.name in error.nodes]
        if placement.scheme is not None:
            return named
        if len(named) == len(placement.targets) - 1 > 1:
            self._servers.cut_off(placement.targets[0].name)
            return [target.name for target in placement.targets]
        return named or [placement.targets[0].name]

    def _description(self, placement: Placement, body: ChunkBody) -> Description:
        return Description(evolve(self._label, name=placement.note + self._label.name), body.last, 0)

    async def _put_shards(self, placement: Placement, body: ChunkBody, all_sent: Callable[[], None]) -> bytes:
        """Erasure-code a chunk, store and commit its shards, and return the chunk's SHA-256."""
        description = self._description(placement, body)
        moved = partial(self._moved, body.index)
        writer = StripeWriter(self._context, self._granted.file_id, placement, description, moved)
        return await writer.write(body, all_sent)

    async def _put(self, placement: Placement, body: ChunkBody, may_leave: bool) -> ChunkWritten:
        """Try once to store a chunk as copies, through the primary of its placement.

        :param may_leave: the put fails if the link to its primary turns out to be slow.
        """
        assert placement.grant is not None
        request = PutLabelled(
            self._granted.file_id,
            body.index,
            placement.generation,
            body.length,
            self._granted.chunk_size,
            placement.targets,
            0,
            placement.quorum,
            True,
            placement.grant,
            self._description(placement, body),
        )

        context = self._context
        primary, *others = placement.targets

        def leave_if_slow(connection: IConnection) -> None:
            if may_leave and context.pool.paths.is_slow(primary.address, [other.address for other in others]):
                connection.abort(Disconnected(f"the link to {primary.name} is slow"))

        async def put(connection: IConnection) -> ChunkWritten:
            with call_every(context.runtime.reactor, TICK, partial(leave_if_slow, connection)):
                sending = await locked(self._senders, partial(self._send, connection, request, body))
                return await sending.answer()

        return await context.put_at(primary, put)

    async def _send(self, connection: IConnection, request: PutLabelled, body: ChunkBody) -> ChunkSender:
        moved = partial(self._moved, body.index)
        context = self._context
        content = BodyContent(body, context.runtime.threads)
        sending = ChunkSender(connection, request, content, context.idle_timeout, moved)
        await sending.send()
        return sending
