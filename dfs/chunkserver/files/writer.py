"""Writes one replica to a file of its own, and verifies and hashes it in the same pass.

Everything here blocks and runs on a thread, one call at a time.  The bytes go to a temporary file that is this write's
alone.  The system begins to write them out at once, so that the sync of a chunk waits for little more than its end.
The client's SHA-256 is compared with ours, unless the chunk server that forwards the bytes did that.

The steps after that, and their order, are those of dfs.chunkserver.store.publishing.
"""

import errno
from collections.abc import Iterator, Sequence

from attrs import frozen

from dfs.chunkserver.files import footer as footers
from dfs.chunkserver.files import markers
from dfs.chunkserver.files.free_space import FreeSpace
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.segment_format import SMALL
from dfs.codec.record import record
from dfs.disk.errors import DiskError, DiskFull, NotFound, SyncFailed
from dfs.disk.interfaces import IDisk, IDiskFile
from dfs.disk.sparse import write_sparse
from dfs.disk.watermarks import WatermarksOf, watermarks_of
from dfs.protocol.blocks import first_unsound, piece_crc
from dfs.protocol.digests import new_digest
from dfs.protocol.errors import BadRequest, NoSpace, ReplicaCorrupt
from dfs.protocol.interfaces import Block
from dfs.protocol.limits import MAX_MEDIUM
from dfs.protocol.redundancy import data_of, is_shard, position_of
from dfs.protocol.values import PIECE, ChunkRef, Description

FULL = "the disk is full"
CRC_OF_ZEROS = piece_crc(memoryview(bytes(PIECE)))

MAX_WRITE_BYTES = 8 << 20
"""Bytes of one write.  A read or a sync of the Raft log may have to wait for so many."""


@record
class WriteRules:
    """The settings for writing replicas.

    :ivar watermarks: how much of the disk writes leave free.
    :ivar durable: False skips every sync (DFS_DURABILITY=none).
    :ivar segments: pack small replicas into segments (DFS_SEGMENTS).  Those packed already are served either way.
    :ivar segment_size: the bytes at which a segment is full.
    """

    watermarks: WatermarksOf = watermarks_of
    durable: bool = True
    segments: bool = False
    segment_size: int = 64 << 20


def check_pieces(block: Block) -> None:
    """Compare a block's bytes with its checksums, one CRC-32C a piece.  Raises ReplicaCorrupt."""
    at = first_unsound(block)
    if at is not None:
        raise ReplicaCorrupt(f"the piece at offset {block.offset + at * PIECE} does not match its CRC-32C")


class ChunkWriter:
    """Writes one replica to a temporary file, syncs it and renames it.  After any error, call :meth:`abort`.

    :param limit: the most bytes that the chunk may have.
    :param expected: its length, or None where only the end will tell.
    :param nonce: 8 random bytes that no other write has.
    :param description: what the footer says of the file; None where nobody told.
    :param hashes: False compares only the CRCs of a chunk above SMALL bytes (doc/adr/checksums.md).
    :param is_spare: readers will ask another replica first, so this one need not stay in the kernel's cache.
    :param is_upload: the bytes come from a client, so they stop at a higher watermark than those of healing.
    :param is_marking: the temporary file lies among the markers (dfs.chunkserver.files.markers).
    :param has_fast_hash: it is a shard that is known by its fast hash, in place of a SHA-256.
    :ivar is_renamed: the file has its final name, and keeps it after an error.
    """

    def __init__(
        self,
        disk: IDisk,
        layout: Layout,
        ref: ChunkRef,
        limit: int,
        expected: int | None,
        nonce: bytes,
        rules: WriteRules,
        free_space: FreeSpace,
        description: Description | None = None,
        hashes: bool = True,
        is_spare: bool = False,
        is_upload: bool = True,
        is_marking: bool = False,
        has_fast_hash: bool = False,
    ) -> None:
        self._disk = disk
        self._layout = layout
        self._ref = ref
        self._limit = limit
        self._expected = expected
        self._rules = rules
        self._free_space = free_space
        self.is_upload = is_upload
        self._description = description
        self._temporary = layout.temporary(ref, nonce)
        if is_marking:
            self._temporary = f"{layout.changed}/{self._temporary.rpartition('/')[2]}"
        self._file: IDiskFile | None = None
        self._hash = new_digest(has_fast_hash)
        self._hashes = hashes
        self._is_spare = is_spare
        self._crcs: list[int] = []
        self._length = 0
        self._unwritten: list[memoryview] = []  # verified bytes, which follow the written ones
        self._written = 0
        self._promised = 0  # bytes of the chunk when it is whole
        self.is_renamed = False

    def verify(self, blocks: Sequence[Block]) -> None:
        """Check and hash blocks that follow one another, and keep them for the next :meth:`append`.  It does not touch
        the disk.  Raises ReplicaCorrupt (bytes do not match their checksums), BadRequest (a gap, too long).
        """
        for block in blocks:
            self._accept(block)
            check_pieces(block)
            if self._hashes or max(self._expected or 0, self._length + block.length) <= SMALL:
                for view in block.pieces:
                    self._hash.update(view)
            self._unwritten += block.pieces
            self._crcs += block.crcs
            self._length += block.length

    def append(self, blocks: Sequence[Block]) -> None:
        """Verify further blocks, and write all that is verified.  Raises as :meth:`verify`, and NoSpace, DiskError."""
        file = self._opened()
        self.verify(blocks)
        pieces = self._unwritten
        self._unwritten = []
        has_zeros = CRC_OF_ZEROS in self._crcs[self._written // PIECE :]
        for run, length in _runs(pieces):
            if has_zeros:
                write_sparse(file, run, self._written)  # the footer comes behind a hole at the end
            else:
                file.pwrite(run, self._written)
            if self._rules.durable:
                file.begin_writeback(length, self._written)
            self._written += length

    def compare(self, length: int, sha256: bytes) -> None:
        """Check the appended bytes against the sender's length and hash.  Raises BadRequest, ReplicaCorrupt.  Does not
        block.
        """
        if length != self._length or (self._expected is not None and length != self._expected):
            raise BadRequest(f"the chunk ended after {self._length} bytes, not {length} or {self._expected}")
        if (self._hashes or length <= SMALL) and self._hash.digest() != sha256:
            raise ReplicaCorrupt(f"the SHA-256 of the {length} bytes received differs from the sender's")

    def abort(self) -> None:
        """Remove the temporary file.  Idempotent, and harmless after :meth:`sync_name`.  Raises DiskError if the
        temporary file cannot be removed: :meth:`FreeSpace.measure` tries again.
        """
        self._free_space.writers.discard(self)
        self._unwritten = []
        if self._file is None:
            return
        self._file.close()
        self._file = None
        try:
            self._disk.unlink(self._temporary)
        except DiskError as error:
            self._free_space.abandoned.append(self._temporary)
            if not isinstance(error, NotFound):  # else the disk is not mounted, or the file was renamed
                raise

    @property
    def missing(self) -> int:
        """Bytes that the file will still take."""
        return max(0, self._promised - self._written)

    def _opened(self) -> IDiskFile:
        """Return the temporary file, and create it at the first call.  Raises NoSpace if the disk is nearly full."""
        if self._file is None:
            wanted = self._limit if self._expected is None else self._expected
            self._promised = wanted
            self._free_space.writers.add(self)
            if self._free_space.left(self.is_upload) < 0:
                self._free_space.has_refused = True
                raise NoSpace(FULL)
            self._file = self._disk.open(self._temporary, create=True, exclusive=True)
            if self._is_spare or not is_read_soon(self._ref, wanted, self._description):
                self._file.bypass_cache()
        return self._file

    def _accept(self, block: Block) -> None:
        """Raise BadRequest if the block leaves a gap, follows a partial piece, exceeds the limit or has a wrong count
        of checksums.
        """
        if block.offset != self._length or self._length % PIECE:
            raise BadRequest(f"a block at offset {block.offset} does not follow {self._length} whole bytes")
        if self._length + block.length > self._limit:
            raise BadRequest(f"the chunk is longer than its limit of {self._limit} bytes")
        if len(block.crcs) != footers.piece_count(block.length):
            raise BadRequest(f"a block of {block.length} bytes came with {len(block.crcs)} checksums")

    def seal(self, sha256: bytes, number: int, marker: str) -> None:
        """Write the footer and create the marker, if there is one.  Neither is durable yet."""
        file = self._file
        ref = self._ref
        assert file is not None
        assert self._written == self._length
        footer = footers.Footer(
            self._layout.cluster,
            ref.file_id,
            ref.index,
            ref.generation,
            self._length,
            number,
            sha256,
            tuple(self._crcs),
            description=self._description,
        )
        file.pwrite([footers.encode(footer)], self._length)
        if marker:
            markers.create(self._disk, self._layout, marker)

    @property
    def file(self) -> IDiskFile:
        """The temporary file, once something was appended."""
        assert self._file is not None
        return self._file

    def begin_sync(self) -> None:
        """Begin to write the footer out, so that the sync of another file commits the journal for this one too."""
        if self._rules.durable:
            self.file.begin_writeback(self.file.size() - self._length, self._length)

    def sync(self) -> None:
        if self._rules.durable:
            sync_file(self.file)

    def rename(self) -> None:
        """Give the temporary file its final name.  Bytes and marker must be durable by now."""
        self.file.close()
        self._disk.rename(self._temporary, self._layout.path(self._ref))
        self.is_renamed = True

    @property
    def folder(self) -> str:
        return self._layout.folder(self._ref)

    def sync_name(self, is_synced: bool = False) -> None:
        """
        Make the replica's name durable, which completes the write.

        :param is_synced: the caller has synced the folder since the rename.
        """
        if self._rules.durable and not is_synced:
            self._disk.sync_folder(self.folder)
        self._file = None
        self._free_space.writers.discard(self)


@frozen
class NewFile:
    """A replica file that is written and verified, and waits for its sync and rename.  ``number`` is its change
    number."""

    writer: ChunkWriter
    sha256: bytes
    number: int
    marker: str


def _runs(pieces: Sequence[memoryview]) -> Iterator[tuple[list[memoryview], int]]:
    """Cut pieces into runs of MAX_WRITE_BYTES and a last shorter one, and yield each with its length."""
    run: list[memoryview] = []
    length = 0
    for rest in pieces:
        while rest:
            run.append(rest[: MAX_WRITE_BYTES - length])
            rest = rest[len(run[-1]) :]
            length += len(run[-1])
            if length == MAX_WRITE_BYTES:
                yield run, length
                run = []
                length = 0
    if run:
        yield run, length


def is_read_soon(ref: ChunkRef, length: int, description: Description | None) -> bool:
    """Whether a replica should stay in the kernel's cache.  A short file is often read right after its upload, and
    would wait for the disk for most of that read.  Parity is hardly ever read."""
    if is_shard(ref.index) and position_of(ref.index) >= data_of(ref.index):
        return False
    if description is not None and description.label.size is not None:
        return description.label.size <= MAX_MEDIUM
    return length * data_of(ref.index) < MAX_MEDIUM  # the chunks of a stream have at least so many bytes


def sync_file(file: IDiskFile) -> None:
    """Sync a file, and raise DiskFull instead of SyncFailed if the sync failed for lack of space.

    Some file systems notice only then that they are full (fsync(2): NFS, quotas, thin volumes).  That concerns only the
    new bytes, which the caller removes, and is no failure of the disk.
    """
    try:
        file.sync()
    except SyncFailed as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise DiskFull(error.path, error.reason, error.errno) from error
        raise
