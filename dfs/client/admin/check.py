"""Checks whether files are whole, for fsck: by their metadata, and on demand by the bytes of every replica.

From the record alone: every chunk is there, in order; their lengths add up to the file's size, their hashes to its
digest; and each has as many readable replicas as the file asks for.  ``deep`` reads every replica and verifies it.
Nothing is changed; a replica that turns out bad is reported to metadata where the caller wants that.
"""

import enum
import hashlib
from collections.abc import Awaitable, Callable, Iterator, Sequence

from attrs import evolve, frozen

from dfs.client.admin.survey import Part
from dfs.client.context import Context
from dfs.client.destination import Destination, MemoryDestination
from dfs.client.download.replicas import ChunkRange, open_replica
from dfs.client.errors import DFSError
from dfs.codec import erasure
from dfs.protocol.errors import Disconnected, FileNotFound, Forbidden, ReplicaCorrupt, ReplicaNotFound, StaleGeneration
from dfs.protocol.messages import ChunkInfo, ChunkPage, ListChunks, Replica, ReportCorrupt, SurveyedChunk, SurveyedNode
from dfs.protocol.redundancy import chunk_of, is_shard, position_of
from dfs.protocol.values import FileId, NodeState, chunk_id
from dfs.runtime.concurrency import gather


class Damage(enum.StrEnum):
    """What is wrong with a file, worst first."""

    UNSOUND = "no sound copy"  # every replica of a chunk was found damaged or missing, and struck off the record
    LOST = "lost"  # a chunk has replicas, on dead nodes only
    BROKEN = "broken"  # the record contradicts itself
    CORRUPT = "corrupt"  # a replica's bytes are not those that were committed
    MISSING = "missing"  # a replica is recorded and not there
    SINGLE = "single copy"  # a chunk has one readable replica and should have more
    SHORT = "short of copies"
    UNREACHABLE = "unreachable"  # a replica could not be read now


DAMAGE_OF: dict[type[DFSError], Damage] = {
    ReplicaCorrupt: Damage.CORRUPT,
    ReplicaNotFound: Damage.MISSING,
    StaleGeneration: Damage.MISSING,
}
"""What an answer to a read says of the replica."""


@frozen
class Finding:
    """
    A problem that a check found.  ``index`` is None if it concerns the whole file, and ``node`` is "" if it concerns
    the metadata record.

    :ivar is_past: the file was deleted or replaced, and only the trash or the history keeps it.
    :ivar is_shared: it was deleted or replaced, and a copy, or the past under another name, shares its bytes.
    """

    name: str
    file_id: int
    index: int | None
    damage: Damage
    node: str
    sentence: str
    is_past: bool = False
    is_shared: bool = False


class RecordCheck:
    """Checks the metadata of files for consistency and redundancy, one part of the survey at a time.

    :ivar files: how many were checked, with their ``chunks`` and ``bytes``.
    """

    def __init__(self) -> None:
        self.files = self.chunks = self.bytes = 0
        self._next = self._size = 0
        self._hashes = hashlib.sha256()

    def take(self, part: Part) -> list[Finding]:
        """Check the metadata of the next chunks of a file, and return the findings."""
        found = []
        for chunk in part.chunks:
            if chunk.index != self._next:
                found.append(self._finding(part, self._next, Damage.BROKEN, "chunks are not recorded in a row"))
            self._next = chunk.index + 1
            self._size += chunk.length
            self._hashes.update(chunk.sha256)
            found += self._redundancy(part, chunk)
        self.chunks += len(part.chunks)
        if part.last:
            found += self._whole(part)
        return found

    def _redundancy(self, part: Part, chunk: SurveyedChunk) -> list[Finding]:
        readable = part.live(chunk)
        scheme = part.scheme(chunk)
        if scheme.is_whole(readable):
            return []
        recorded = part.recorded(chunk)
        tolerance = scheme.tolerance(readable)
        if tolerance < 0:
            damage = Damage.LOST if recorded >= scheme.data else Damage.UNSOUND
        else:
            damage = Damage.SHORT if tolerance else Damage.SINGLE

        sentence = f"{readable} of {scheme.pieces} replicas can be read ({recorded} are recorded)"
        if scheme.is_coded:
            sentence = f"{readable} of {scheme.pieces} shards can be read, and {scheme.data} are needed"
        return [self._finding(part, chunk.index, damage, sentence)]

    def _whole(self, part: Part) -> list[Finding]:
        found = []
        info = part.info
        if (self._next, self._size) != (info.count, info.size):
            sentence = f"{self._next} chunks, {self._size} bytes are recorded; {info.count}, {info.size} belong there"
            found.append(self._finding(part, None, Damage.BROKEN, sentence))
        elif self._hashes.digest() != info.digest:
            sentence = "the hashes of its chunks do not give its digest"
            found.append(self._finding(part, None, Damage.BROKEN, sentence))
        self.files += 1
        self.bytes += info.size
        self._next = self._size = 0
        self._hashes = hashlib.sha256()
        return found

    def _finding(self, part: Part, index: int | None, damage: Damage, sentence: str) -> Finding:
        return Finding(part.info.name, part.info.file_id, index, damage, "", sentence)


def on_suspect_servers(part: Part) -> list[Finding]:
    """A finding for each replica on a suspect server, if its chunk would be short of copies without such servers."""
    found = []
    info = part.info
    for chunk in part.chunks:
        nodes = part.readable(chunk)
        suspect = [node.name for node in nodes if node.state is NodeState.SUSPECT]
        if not part.scheme(chunk).is_whole(part.live(chunk, lambda node: node.state is NodeState.SUSPECT)):
            where = info.name, info.file_id, chunk.index
            found += [Finding(*where, Damage.UNREACHABLE, name, "its disk has failed") for name in suspect]
    return found


class DeepCheck:
    """Verifies replicas by reading them from their servers.  The bytes are thrown away.

    :param report: report corrupt replicas to the leader, which has them read again, quarantined and replaced.
    :param confirm: whether a finding still holds.  It is asked right after the read, because a node soon reports the
        loss that a read has shown it, and then the replica looks as if it had moved.
    """

    def __init__(
        self, context: Context, parallel: int, report: bool, confirm: Callable[[Part, Finding], Awaitable[bool]]
    ) -> None:
        self._context = evolve(context, is_proof=True)
        self._parallel = parallel
        self._report = report
        self._confirm = confirm
        self.replicas = 0

    async def take(self, batch: Sequence[Part]) -> list[list[Finding]]:
        """Verify the replicas of these parts in parallel, and return the findings of each part."""
        found: list[list[Finding]] = [[] for _ in batch]
        jobs = ((at, read) for at, part in enumerate(batch) for read in self._reads(part))

        async def worker() -> None:
            for at, read in jobs:
                found[at].extend(await read or ())

        await gather(self._context.runtime.reactor, (worker() for _ in range(self._parallel)))
        return [sorted(each, key=lambda finding: (finding.index or 0, finding.node)) for each in found]

    def _reads(self, part: Part) -> Iterator[Awaitable[list[Finding] | None]]:
        for chunk in part.chunks:
            if chunk.stripe:
                yield self._shards(part, chunk)
            else:
                yield from (self._replica(part, chunk, node, NullDestination()) for node in part.readable(chunk))

    async def _shards(self, part: Part, chunk: SurveyedChunk) -> list[Finding]:
        """Read every shard.  If all are sound, prove that together they give the chunk."""
        found = []
        contents = {}
        scheme = part.scheme(chunk)
        is_sound = True
        for shard in part.stored(chunk):
            for node in part.readable(shard):
                destination = MemoryDestination(0, shard.length)
                if (wrong := await self._replica(part, shard, node, destination)) is not None:
                    found += wrong
                    is_sound = False
                contents[shard.index] = destination.data
        proof = erasure.is_proven, [[each] for each in contents.values()], scheme.data, chunk.length, chunk.sha256
        if is_sound and len(contents) == scheme.pieces and not await self._context.runtime.threads.run(*proof):
            sentence = "its shards do not give its SHA-256"
            broken = Finding(part.info.name, part.info.file_id, chunk.index, Damage.BROKEN, "", sentence)
            return [broken] if await self._confirm(part, broken) else []
        return found

    async def _replica(
        self, part: Part, chunk: SurveyedChunk, node: SurveyedNode, destination: Destination
    ) -> list[Finding] | None:
        """
        Verify one replica.  Returns None if it is sound, and otherwise the findings, which are empty if it has moved or
        its file is gone.
        """
        self.replicas += 1
        error = await self._read(part, chunk, node, destination)
        if isinstance(error, Disconnected):  # the server may have closed an idle connection just as it was used again
            error = await self._read(part, chunk, node, destination)
        if isinstance(error, Forbidden):  # a page of the survey may take longer than its grants last
            try:
                page = await self._context.ask(ListChunks(part.info.file_id, chunk_of(chunk.index), 1), ChunkPage)
            except FileNotFound:
                return []
            for listed in page.chunks:
                error = await self._read(part, evolve(chunk, grant=listed.grant), node, destination)
        if error is None:
            return None
        damage = DAMAGE_OF.get(type(error), Damage.UNREACHABLE)
        sentence = f"shard {position_of(chunk.index)}: {error}" if is_shard(chunk.index) else str(error)
        finding = Finding(part.info.name, part.info.file_id, chunk_of(chunk.index), damage, node.name, sentence)
        if not await self._confirm(part, finding):
            return []
        if self._report and damage in (Damage.CORRUPT, Damage.MISSING):
            report = ReportCorrupt(FileId(part.info.file_id), chunk.index, chunk.generation, node.name)
            self._context.reports.send(report)
        return [finding]

    async def _read(
        self, part: Part, chunk: SurveyedChunk, node: SurveyedNode, destination: Destination
    ) -> DFSError | None:
        """Read one replica into ``destination``.  Returns the error, or None if the replica is sound."""
        context = self._context
        identity = chunk_id(context.caller.cluster, FileId(part.info.file_id), chunk.index)
        replica = Replica(node.name, node.address, node.state)
        info = ChunkInfo(chunk.index, identity, chunk.generation, chunk.length, chunk.sha256, (replica,), chunk.grant)
        wanted = ChunkRange(part.info.name, part.info.file_id, info, 0, chunk.length)
        try:
            opened = await open_replica(context, wanted, destination, replica)
        except DFSError as error:
            return error
        try:
            await opened.sink.finished()
        except DFSError as error:
            return error
        finally:
            context.pool.release(opened.connection)
        return None


class NullDestination:
    """A download destination that discards all bytes."""

    def write(self, offset: int, pieces: Sequence[memoryview]) -> None:
        """Drop the bytes."""
