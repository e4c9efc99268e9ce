"""One chunk, or a range of it, from whichever replica gives it soundly.

Replicas are tried by health, speed and distance; of equals, the one with the fewest reads of ours first.
One that drips is left, once, for one that promises to be done sooner.
If the first has not answered after a short delay the next is asked beside it and
the first to answer serves (Dean and Barroso, "The Tail at Scale", 2013); blocks
flow from one replica at a time.  A corrupt replica is reported to metadata as a
hint.  When all have failed the places are looked up again, until patience ends.
"""

from __future__ import annotations

from functools import partial

from attrs import evolve, frozen

from dfs.client.concurrency import every
from dfs.client.context import Context
from dfs.client.context.context import LARGE
from dfs.client.context.patience import Patience
from dfs.client.destination import Destination
from dfs.client.download.chunk_map import file_gone
from dfs.client.download.replicas import ChunkRange, Opened, open_first, ranks
from dfs.client.errors import ChunkUnreachable, ChunkUnreadable, LocalFileError
from dfs.protocol.errors import (
    Cancelled,
    DeadlinePassed,
    DFSError,
    FileNotFound,
    Forbidden,
    ReplicaCorrupt,
    ReplicaNotFound,
)
from dfs.protocol.limits import MAX_SMALL
from dfs.protocol.messages import ChunkInfo, ChunkPage, ListChunks, Replica, ReportCorrupt
from dfs.protocol.values import NodeState

LOOK = 1.0  # seconds between looks at the pace of a read
SOONER = 4  # another replica must promise the whole so many times sooner than this one the rest
MAX_RENEWED = 1024  # files whose renewed grants are kept
FIRST_PAUSE = 0.1  # at most, before the second round
ROUNDS_OF_CORRUPTION = 2  # how often all replicas must be found bad before we say so
BRING_BACK = "`dfs stat` shows where its replicas are; bring one of those nodes back, then run the same command again"
FROM_ELSEWHERE = (
    "`dfs explain` names the nodes that may have damaged bytes of it in quarantine; if you have the file elsewhere, "
    "upload it under another name, then replace this one with `dfs mv --force`"
)
NONE_IS_SOUND = "no chunk server is known to have a sound replica"  # none is recorded, as a dead node's would be


@frozen
class Failed:
    """What was seen at a node, and whether it was the node, not its bytes, that failed."""

    reason: str
    unreachable: bool


class Fetch:
    """Tries one replica after the other until the bytes are there."""

    def __init__(self, context: Context, wanted: ChunkRange, destination: Destination) -> None:
        self._context = context
        self._wanted = wanted
        self._destination = destination
        self._tried: dict[str, Failed] = {}
        self._has_left = False
        self._patience = Patience(context, FIRST_PAUSE)
        self._was_refused = False
        listed, renewed = wanted.chunk.grant, context.renewed.get(wanted.file_id)
        if listed and renewed and renewed.expires_ms >= listed.expires_ms:
            self._wanted = evolve(wanted, chunk=evolve(wanted.chunk, grant=renewed))

    async def run(self) -> bool:
        """Whether the bytes came by a short circuit.  Raises ChunkUnreadable, LocalFileError."""
        replicas = self._wanted.chunk.replicas
        if await self._short_circuit(replicas):
            return True
        if self._wanted.length >= LARGE:
            alive = {each.address: each.node for each in replicas if each.state is NodeState.ALIVE}
            await self._context.find_nearest(alive)
        rounds = 0
        while True:
            remaining = self._ordered(replicas)
            while remaining:
                with self._context.read_rates.reading(remaining[0].node):
                    if await self._attempt(remaining):
                        return False
                rank = ranks(self._context, replicas)
                remaining.sort(key=lambda each: rank[each.node])
            rounds += 1
            self._judge(rounds)
            await self._patience.pause()
            replicas = await self._look_up()

    async def _short_circuit(self, replicas: tuple[Replica, ...]) -> bool:
        """Whether a chunk server on this machine passed its file, and the whole chunk came from it."""
        wanted, short_circuit = self._wanted, self._context.short_circuit
        if short_circuit is None or not wanted.whole or wanted.length <= MAX_SMALL:  # the small ones are packed
            return False
        ticket = None if wanted.chunk.grant is None else await self._context.pool.ticket()
        for replica in self._ordered(replicas):
            try:
                cluster, node = self._context.caller.cluster, replica.node
                if await short_circuit.read(cluster, node, wanted.file_id, wanted.chunk, self._destination, ticket):
                    return True
            except ReplicaCorrupt as error:
                self._note(replica.node, error)
        return False

    def _ordered(self, replicas: tuple[Replica, ...]) -> list[Replica]:
        context = self._context
        rank, reads, draw = ranks(context, replicas), context.read_rates.reads, context.runtime.random.random
        return sorted(replicas, key=lambda each: (rank[each.node], reads[each.node], draw()))

    async def _attempt(self, remaining: list[Replica]) -> bool:
        """Ask the first of ``remaining`` (whoever answers or fails is taken off it); True when the bytes are there."""
        opened = await open_first(self._context, self._wanted, self._destination, remaining, self._note)
        if opened is None:
            return False
        opened.sink.moved = self._patience.moved
        reactor = self._context.runtime.reactor
        began = reactor.seconds()
        try:
            with every(reactor, LOOK, partial(self._leave_if_slow, opened, began, remaining)):
                await opened.sink.finished()
        except Exception as error:
            if isinstance(error, DeadlinePassed):
                self._context.pool.paths.probes.start(opened.address)
            self._context.pool.release(opened.connection)
            if isinstance(error, LocalFileError) or not isinstance(error, DFSError):
                raise
            self._note(opened.node, error)
            return False
        self._context.pool.release(opened.connection)
        if opened.sink.received >= LARGE:
            self._note_rate(opened, began)
        return True

    def _note_rate(self, opened: Opened, began: float) -> float:
        now = self._context.runtime.reactor.seconds()
        rate: float = opened.sink.received / max(now - began, 0.001)
        self._context.read_rates.note(opened.node, rate, now)
        return rate

    def _leave_if_slow(self, opened: Opened, began: float, others: list[Replica]) -> None:
        """A healthy replica of unknown speed is worth a try while less than half has come, unless it is far."""
        context, length = self._context, self._wanted.length
        rest = length - opened.sink.received
        if opened.sink.is_writing or length < LARGE:  # the destination or the round trips set the pace
            return
        rate = self._note_rate(opened, began)
        if self._has_left or rest <= rate * LOOK:
            return
        for other in others:
            known = context.read_rates.get(other.node, context.runtime.reactor.seconds())
            if known is None:
                is_better = rest > length / 2 and not context.pool.paths.is_far(other.address, [opened.address])
            else:
                is_better = known * rest > SOONER * rate * length
            if is_better and other.state is NodeState.ALIVE:
                self._has_left = True
                opened.connection.abort(Cancelled("it is slow"))  # what is on its way would hold up the next read
                return

    def _note(self, node: str, error: BaseException) -> None:
        """Remember what was tried where; report what looks corrupt."""
        self._was_refused |= isinstance(error, Forbidden)
        corrupt = isinstance(error, ReplicaCorrupt)
        self._tried[node] = Failed(
            str(error) or type(error).__name__, not corrupt and not isinstance(error, ReplicaNotFound)
        )
        if corrupt:
            chunk = self._wanted.chunk
            self._context.reports.send(ReportCorrupt(self._wanted.file_id, chunk.index, chunk.generation, node))

    def _judge(self, rounds: int) -> None:
        """Raise when there is no sense in another round."""
        unreachable = any(failed.unreachable for failed in self._tried.values())
        all_bad = bool(self._tried) and not unreachable and rounds >= ROUNDS_OF_CORRUPTION
        tried = sorted(self._tried.items())
        where = "; ".join(f"{node}: {failed.reason}" for node, failed in tried) or NONE_IS_SOUND
        if not self._patience.is_over(where) and not all_bad:
            return
        wanted = self._wanted
        if unreachable and (error := self._context.mtu_error(each.address for each in wanted.chunk.replicas)):
            raise ChunkUnreachable(f"{wanted.name!r} cannot be read: {error.message}", error.hint)
        kind = ChunkUnreachable if unreachable else ChunkUnreadable
        raise kind(
            f"chunk {wanted.chunk.index} of {wanted.name!r} ({wanted.chunk.chunk_id.hex()}) cannot be read: {where}",
            BRING_BACK if unreachable else FROM_ELSEWHERE,
            tuple(node for node, _ in tried),
        )

    async def _look_up(self) -> tuple[Replica, ...]:
        """Where the replicas are now; a new grant comes with it.  Raises FileGone, PermissionDenied."""
        wanted = self._wanted
        found: list[ChunkInfo] = []
        try:
            request = ListChunks(wanted.file_id, wanted.chunk.index, 1, wanted.shown_by)
            page = await self._context.read(request, ChunkPage)
            found = [chunk for chunk in page.chunks if chunk.index == wanted.chunk.index]
        except FileNotFound:
            found = []
        if not found or found[0].generation != wanted.chunk.generation:
            raise file_gone(wanted.name)
        self._wanted, renewed = evolve(wanted, chunk=found[0]), self._context.renewed
        if self._was_refused and found[0].grant is not None:
            if len(renewed) >= MAX_RENEWED:
                del renewed[next(iter(renewed))]
            renewed[wanted.file_id] = found[0].grant
        return found[0].replicas
