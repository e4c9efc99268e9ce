"""Brings the bytes of files into a repository, and reads only the pieces that it lacks.

A file is cut at every PIECE_LENGTH, and each piece is a blob.  Its id is known without reading it in three cases:

- It is one whole chunk, whose SHA-256 the cluster has recorded.
- It is a hole.
- A file of an earlier snapshot had a piece with the same *source*, which is a hash of its ranges of chunks.

So an edit reads the pieces that it has touched, and a rename reads none.  A file whose pieces all fall under the first
two cases keeps no sources.  All that is read is hashed again, so a blob's id is always that of its bytes.
"""

import hashlib
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

from attrs import Factory, define

from dfs.client.backup.repository.changes import NAMES_AT_ONCE, Pair, SourceBucket
from dfs.client.backup.repository.draft import Draft
from dfs.client.backup.repository.ledger import Ledger
from dfs.client.backup.repository.nodes import PIECE_LENGTH, BackedUpFile, inline_bytes
from dfs.client.backup.repository.packs import BlobType
from dfs.client.download.chunk_map import ChunkMap
from dfs.client.errors import BadRequest, ChunkUnreadable, DFSError, FileGone
from dfs.client.remote_file import RemoteFile
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import NO_DIGEST
from dfs.runtime.concurrency import batches, for_each, gather, pause
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_size

SOURCE_LENGTH = 16
PIECES_AT_ONCE = 256  # of which the repository is asked whether it has them
READS_AT_ONCE = 3  # each of at most PIECE_LENGTH bytes

MAX_FILE = 16 << 40
"""A node lists each piece, also of a hole.  That of a longer file would take gigabytes of memory."""

type Job = tuple[SourceBucket, Pair]


class Copied(NamedTuple):
    """The end of one file's copy.  It has a ``file``, or the ``error`` for which it was not copied.

    :ivar read: the bytes that the repository lacked.
    """

    bucket: SourceBucket
    info: FileInfo
    former: BackedUpFile | None
    file: BackedUpFile | None
    read: int = 0
    error: DFSError | None = None


@define(eq=False)
class _Copy:
    """A file under way.

    :ivar content: for each piece that was cut so far, its blob, or b"" while that is not in the repository.
    :ivar waiting: the pieces without a blob, and one more until the last is cut.
    """

    bucket: SourceBucket
    file: RemoteFile
    former: BackedUpFile | None
    content: list[bytes] = Factory(list)
    sources: list[bytes] = Factory(list)
    needs_sources: bool = False
    waiting: int = 1
    read: int = 0
    error: ChunkUnreadable | None = None


class _Piece(NamedTuple):
    """:ivar id: the blob that the metadata tells, or b""."""

    copy: _Copy
    place: int
    length: int
    source: bytes
    id: bytes
    is_hole: bool


class _Range(NamedTuple):
    """Bytes of the chunk with this hash, which is NO_DIGEST for a hole."""

    sha256: bytes
    offset: int
    length: int
    is_whole: bool


class Copier:
    """Copies the files of one round.

    :param advance: is called with the number of bytes that were read.
    :param ended: is called for each file.
    :param reuses_nodes: a file with an unchanged digest keeps its blobs unchecked.
    """

    def __init__(
        self,
        runtime: Runtime,
        draft: Draft,
        ledger: Ledger,
        advance: Callable[[int], None],
        ended: Callable[[Copied], None],
        reuses_nodes: bool,
    ) -> None:
        self._reactor = runtime.reactor
        self._draft = draft
        self._writer = draft.writer
        self._ledger = ledger
        self._advance = advance
        self._ended = ended
        self._reuses_nodes = reuses_nodes
        self._under_way: dict[str, _Copy] = {}
        self._zeros = b""  # the blob of a piece that is a hole

    async def copy(self, jobs: AsyncIterator[Job], should_pause: Callable[[], bool]) -> AsyncIterator[bool]:
        """Copy files.  This yields True whenever ``should_pause`` says so, and False at the end.  Nothing is in flight
        then.
        """
        reads = self._reads(jobs)
        has_more = True

        async def until_pause() -> AsyncIterator[list[_Piece]]:
            nonlocal has_more
            async for pieces in reads:
                yield pieces
                if should_pause():
                    return
            has_more = False

        while has_more:
            await for_each(self._reactor, until_pause(), self._store, READS_AT_ONCE)
            yield has_more

    async def measure(self, jobs: AsyncIterator[Job]) -> None:
        """End each copy as if its lacking pieces had been read, but read none.  Only ``Copied.read`` is of use then."""
        async for pieces in self._reads(jobs):
            for piece in pieces:
                piece.copy.read += piece.length
                self._count_down(piece.copy)

    def unfinished(self) -> Iterator[tuple[str, dict[bytes, bytes]]]:
        """The long files that are under way, each with the blobs of its full pieces so far, by their sources."""
        for key, copy in self._under_way.items():
            full = copy.content[: copy.file.size // PIECE_LENGTH]
            if blobs := {source: blob for source, blob in zip(copy.sources, full, strict=False) if blob}:
                yield key, blobs

    # ---- which pieces must be read

    async def _reads(self, jobs: AsyncIterator[Job]) -> AsyncIterator[list[_Piece]]:
        """The pieces to read, in lists of bounded bytes.  A list is empty where much was done without reading."""
        async for batch in batches(jobs, NAMES_AT_ONCE):
            new = [job for job in batch if not self._ends_at_once(*job)]
            formers = [pair.former for _, pair in new if pair.former]
            begun = [file for _, pair in new if (file := self._draft.unfinished(pair.key))]
            await self._ledger.note_pieces([*formers, *begun])

            copies = await gather(self._reactor, (self._open(*job) for job in new))
            async for pieces in batches(self._pieces(copies), PIECES_AT_ONCE):
                await pause(self._reactor, 0.0)  # nothing else lets the reactor run within a long hole
                for read in _of_bounded_bytes(await self._lacking(pieces)):
                    yield read

    def _ends_at_once(self, bucket: SourceBucket, pair: Pair) -> bool:
        """End the copy of a file whose blobs are known, which needs none, or which is too long."""
        info = pair.info
        former = pair.former
        assert info is not None
        if info.size > MAX_FILE:
            error = BadRequest(f"a backup takes no file above {format_size(MAX_FILE)}", "shorten it, or split it")
            self._ended(Copied(bucket, info, former, None, error=error))
            return True
        if inline_bytes(info) is not None:
            file = BackedUpFile.of(info, ())
        elif former is not None and former.content and pair.has_same_bytes and self._reuses_nodes:
            file = BackedUpFile.of(info, former.content, former.sources)
        else:
            return False
        self._ended(Copied(bucket, info, former, file))
        return True

    async def _open(self, bucket: SourceBucket, pair: Pair) -> _Copy:
        return _Copy(bucket, pair.opened or await bucket.files.open(pair.key), pair.former)

    async def _pieces(self, copies: Iterable[_Copy]) -> AsyncIterator[_Piece]:
        for copy in copies:
            self._under_way[copy.file.info.name] = copy
            try:
                async for ranges in _cut(copy):
                    if copy.error is not None:
                        break
                    yield _next_piece(copy, ranges)
            except FileGone:
                raise
            except ChunkUnreadable as error:
                copy.error = error
            self._count_down(copy)

    async def _lacking(self, pieces: Sequence[_Piece]) -> list[_Piece]:
        """Give the pieces that the repository has their blobs, and return the others."""
        if not self._zeros and any(each.is_hole for each in pieces):
            self._zeros = await self._writer.add(BlobType.DATA, bytes(PIECE_LENGTH))
        known = await self._ledger.blobs_of([each.source for each in pieces if not (each.id or each.is_hole)])
        ids = [self._zeros if each.is_hole else each.id or known.get(each.source, b"") for each in pieces]
        lacking = await self._writer.lacking(BlobType.DATA, filter(None, ids))

        unknown = []
        for piece, blob in zip(pieces, ids, strict=True):
            if blob and blob not in lacking:
                piece.copy.content[piece.place] = blob
                self._count_down(piece.copy)
            else:
                unknown.append(piece)
        return unknown

    # ---- reading and storing

    async def _store(self, pieces: list[_Piece]) -> None:
        if not pieces:
            return
        contents = await gather(self._reactor, map(_read, pieces))
        ids = iter(await self._writer.add_many(BlobType.DATA, [each for each in contents if each is not None]))
        for piece, content in zip(pieces, contents, strict=True):
            if content is not None:
                piece.copy.content[piece.place] = next(ids)
                piece.copy.read += piece.length
            self._count_down(piece.copy)
        self._advance(sum(len(each) for each in contents if each))

    def _count_down(self, copy: _Copy) -> None:
        copy.waiting -= 1
        if copy.waiting:
            return
        info = copy.file.info
        del self._under_way[info.name]
        copy.file.close()
        sources = copy.sources if copy.needs_sources else ()
        file = None if copy.error else BackedUpFile.of(info, copy.content, sources)
        self._ended(Copied(copy.bucket, info, copy.former, file, copy.read, copy.error))


async def _read(piece: _Piece) -> bytes | None:
    """The bytes of a piece, or None if its file cannot be read."""
    copy = piece.copy
    try:
        return None if copy.error else await copy.file.read_range(piece.place * PIECE_LENGTH, piece.length)
    except FileGone:  # the round's snapshot has ended
        raise
    except ChunkUnreadable as error:
        copy.error = copy.error or error
        return None


async def _cut(copy: _Copy) -> AsyncIterator[list[_Range]]:
    """The ranges of chunks that make up each piece of a file.  Neighbours are joined, so that an edit elsewhere in
    their chunk or hole does not change them.
    """
    info, _, only, _ = copy.file.state
    chunks = ChunkMap(copy.bucket.files._context, info, only).walk()
    ranges: list[_Range] = []
    room = PIECE_LENGTH
    while taken := await chunks.take():
        part = taken[1]
        done = 0
        while done < part.length:
            length = min(room, part.length - done)
            offset = part.offset + done
            done += length
            room -= length

            last = ranges[-1] if ranges else None
            if last and last.sha256 == part.chunk.sha256 and (part.is_hole or last.offset + last.length == offset):
                offset = last.offset
                length += ranges.pop().length
            is_whole = length == part.chunk.length and not part.is_hole
            ranges.append(_Range(part.chunk.sha256, 0 if part.is_hole else offset, length, is_whole))
            if not room:
                yield ranges
                ranges = []
                room = PIECE_LENGTH
    chunks.check()
    if ranges:
        yield ranges


def _next_piece(copy: _Copy, ranges: Sequence[_Range]) -> _Piece:
    packed = b"".join(each.sha256 + each.offset.to_bytes(4) + each.length.to_bytes(4) for each in ranges)
    source = hashlib.sha256(packed).digest()[:SOURCE_LENGTH]
    first = ranges[0]
    blob = first.sha256 if first.is_whole and len(ranges) == 1 else b""
    is_hole = first.sha256 == NO_DIGEST and first.length == PIECE_LENGTH
    piece = _Piece(copy, len(copy.content), sum(each.length for each in ranges), source, blob, is_hole)

    copy.content.append(b"")
    copy.sources.append(copy.sources[-1] if copy.sources[-1:] == [source] else source)  # a hole's pieces share one
    copy.needs_sources |= not (blob or is_hole)
    copy.waiting += 1
    return piece


def _of_bounded_bytes(pieces: Iterable[_Piece]) -> Iterator[list[_Piece]]:
    """Group pieces into lists of at most PIECE_LENGTH bytes.  Without pieces there is one empty list."""
    group: list[_Piece] = []
    size = 0
    for piece in pieces:
        if size + piece.length > PIECE_LENGTH:
            yield group
            group = []
            size = 0
        group.append(piece)
        size += piece.length
    yield group
