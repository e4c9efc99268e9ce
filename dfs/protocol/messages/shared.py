"""Short-circuit writes: requests by which a writer on the chunk servers' machine stores from shared memory
(doc/adr/short-circuit.md).

Only addresses and checksums travel.  Unless the answer says that all is stored, a disk may still be written from the
memory, so the writer must never change it again.
"""

from typing import Annotated

from dfs.codec.fields import U8, U32, U64, AtMost, Text
from dfs.codec.record import record
from dfs.protocol.limits import MAX_TOGETHER
from dfs.protocol.messages.batches import NewUpload
from dfs.protocol.messages.files import Operation
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import MAX_CHUNK_SIZE, MAX_REPLICATION, PIECE, FastHashes, FileId, Generation, Sha256

MemoryAddress = Annotated[str, Text(128)]


@record
class SharedPiece:
    """The offset of a copy or a shard in the shared memory, and its checksums."""

    offset: U32
    sha256: Sha256
    crcs: Annotated[tuple[U32, ...], AtMost(MAX_CHUNK_SIZE // PIECE)]


@record
class SharedChunk:
    """A chunk that lies in shared memory.  ``pieces`` has one for all copies, or one for each shard.  That of an empty
    file has none.
    """

    length: U32
    sha256: Sha256
    pieces: Annotated[tuple[SharedPiece, ...], AtMost(MAX_REPLICATION)]
    fast_hashes: FastHashes = ()


@record
class StoreFiles:
    """Give ids to small or medium files, store them and commit them.  The fields are those of ReserveUploads, and each
    upload has its chunk.  Empty files need no memory, so any writer may send those.  A part that comes alone may
    be as long as its chunk size."""

    operation: Operation
    chunk_size: U32
    replication: U8
    uploads: Annotated[tuple[NewUpload, ...], AtMost(MAX_TOGETHER)]
    scheme: Scheme | None
    memory: MemoryAddress
    chunks: Annotated[tuple[SharedChunk, ...], AtMost(MAX_TOGETHER)]


@record
class FilesStored:
    """The answer to StoreFiles: the id of each file, or 0 where nothing of it is left; a stream then finds the reason,
    or stores it.  ``copies`` is on how many disks each is.  ``has_failed``: a server did not store its part, or is not
    in the leader's process.
    """

    ids: Annotated[tuple[U64, ...], AtMost(MAX_TOGETHER)]
    copies: U8
    has_failed: bool = False


@record
class StoreChunk:
    """Store and commit a chunk of an upload, at the servers that its generation was placed at.  After any outcome but
    COMMITTED the writer sends it over sockets."""

    file_id: FileId
    index: U32
    generation: Generation
    last: bool
    memory: MemoryAddress
    chunk: SharedChunk
