"""The rules for uploads: create, resume, allocate or replace chunks, abort and expire.  An upload's epoch is the
fencing token of its writer.

Invariants: a generation is issued once, to one epoch of one chunk; a resume raises the epoch, so what was allocated
before and is not committed gets a new generation (the model shows why); a committed chunk is never allocated again.
"""

from collections.abc import Sequence

from attrs import evolve

from dfs.metaserver.apply.answers import LEASE_MS, Changed
from dfs.metaserver.apply.commands import (
    AllocateChunks,
    CreateUpload,
    ExpireUpload,
    LowerQuorum,
    Nodes,
    ReplaceChunk,
    ReservedUpload,
    ResumeUpload,
    Striped,
    filled,
)
from dfs.metaserver.apply.files import locks, quota
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.multipart import known
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import (
    MAX_NODES_OF_A_CHUNK,
    ChunkRecord,
    FileRecord,
    GarbageRecord,
    MultipartRecord,
    UploadRecord,
)
from dfs.metaserver.tables.transaction import FileEnded, Transaction, UploadBegan
from dfs.protocol.errors import (
    BadRequest,
    FileExists,
    FileNotFound,
    PreconditionFailed,
    StaleEpoch,
    Unavailable,
    UploadGone,
)
from dfs.protocol.levels import LEVEL_6
from dfs.protocol.messages import AbortUpload, CommittedChunk, Done, NewUpload, Placement, Placements, UploadGranted
from dfs.protocol.messages.metadata_backups import BACKUP_PART
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import (
    ANYTHING,
    APPEND,
    MAX_CHUNK_SIZE,
    MAX_REPLICATION,
    MIN_CHUNK_SIZE,
    NOTHING,
    PIECE,
    Generation,
    NodeNumber,
    PartKey,
    Target,
    check_name,
    check_properties,
    is_patch,
    patch_key,
)

MAX_INDEX = (1 << 32) - 2
LEAP = 1 << 32
"""After a recovery or a rebuild, so many ids and generations are skipped: the lost metadata may have issued them."""
NO_HASH = bytes(32)
RECOVERED = 0  # the epoch of an upload that a rebuild fills: it has no writer, gets none, and never expires


def check_shape(size: int | None, chunk_size: int, replication: int, quorum: int) -> None:
    """Validate an upload's size, chunk size, replication and quorum.  Raises BadRequest."""
    if not MIN_CHUNK_SIZE <= chunk_size <= MAX_CHUNK_SIZE or chunk_size % PIECE:
        raise BadRequest(
            f"chunk size {chunk_size} is not a multiple of {PIECE} from {MIN_CHUNK_SIZE} to {MAX_CHUNK_SIZE}"
        )
    if not 1 <= replication <= MAX_REPLICATION:
        raise BadRequest(f"replication {replication} is not from 1 to {MAX_REPLICATION}")
    if not 1 <= quorum <= replication:
        raise BadRequest(f"write quorum {quorum} is not from 1 to the replication, {replication}")
    if size is not None and size > chunk_size * MAX_INDEX:
        raise BadRequest(f"{size} bytes are more than {MAX_INDEX} chunks of {chunk_size}")


def new_id(state: Transaction) -> int:
    """Issue an id for a file or an extent list.  Ids are never reused."""
    head = state.head
    head.file_counter += 1
    if head.file_counter <= head.reserved:
        head.file_counter += head.file_counter % 2
    return head.incarnation << 48 | head.file_counter


def check_new(state: Transaction, part: CreateUpload | NewUpload) -> None:
    """Check that a new file could take its name now, so that no byte is sent in vain.  The commit checks again.  Raises
    FileExists, PreconditionFailed, BadRequest, QuotaExceeded.
    """
    if part.replaces == NOTHING and part.part is None and state.name(part.name) is not None:
        raise FileExists(f"{quoted(part.name)} exists already", hint="delete it first, or choose another name")
    check_version(state, part.name, part.replaces)
    check_properties(part.properties)
    locks.check_wanted(state, part.name, part.spec)
    if is_patch(part.spec) and (part.replaces in (NOTHING, ANYTHING, APPEND) or part.part != patch_key(part.replaces)):
        raise BadRequest("a patch must name the version that it edits")
    if part.size and not quota.fits(state, part.name, part.size):
        is_replacing = part.replaces != APPEND and state.name(part.name) is not None
        quota.check(state, part.name, part.size - (named_file(state, part.name)[1].size if is_replacing else 0))


def enter(
    state: Transaction, file_id: int, shape: CreateUpload | ReservedUpload, part: CreateUpload | NewUpload, wall_ms: int
) -> UploadRecord:
    """Store and return the record of a new upload, under an id that has no records yet."""
    head = state.head
    head.uploads += 1
    upload = filled(UploadRecord, part, shape, epoch=1, began_ms=head.time_ms, created_ms=wall_ms)
    state.add(schema.UPLOADS, file_id, upload)
    state.notify(UploadBegan(file_id, upload.epoch))
    return upload


def named_file(state: Transaction, name: str, version: int = 0) -> tuple[int, FileRecord]:
    """The id and record of the file that has the name.  Unless ``version`` is 0, it must be that id.  Raises
    FileNotFound, PreconditionFailed, BadRequest.
    """
    check_name(name)
    if (found := state.named_file(name)) is None:
        raise FileNotFound(f"there is no file named {quoted(name)}")
    file_id, file = found
    if version not in (0, file_id):
        raise PreconditionFailed(f"{quoted(name)} is not version {version} any more")
    return file_id, file


def check_version(state: Transaction, name: str, replaces: int) -> None:
    """Raises PreconditionFailed unless the name still has the file that ``replaces`` names (compare-and-swap).  This is
    checked when an upload begins, so that no byte is sent in vain, and again at its commit.
    """
    if replaces in (NOTHING, ANYTHING, APPEND):
        return
    there = state.name(name)
    if replaces == there:
        return
    raise PreconditionFailed(
        f"{quoted(name)} is not version {replaces} any more" if there else f"{quoted(name)} is gone",
        hint="look at the present version, then decide again",
    )


def open_multipart(state: Transaction, name: str, upload_id: int) -> MultipartRecord:
    """Look up an open multipart upload, and record that it was used now.  Raises UploadGone."""
    record = evolve(known(state.get(schema.MULTIPARTS, upload_id), name), active_ms=state.head.time_ms)
    if not record.is_open:
        raise UploadGone("the multipart upload is completed")
    state.put_multipart(upload_id, record)
    return record


def is_backup(state: Transaction, part: PartKey) -> bool:
    """
    Whether the part key marks a metadata backup.  Before level 6 it is a part of a multipart upload that does not
    exist.
    """
    return part == BACKUP_PART and state.has_level(LEVEL_6)


def create(state: Transaction, command: CreateUpload) -> UploadGranted:
    check_name(command.name)
    check_shape(command.size, command.chunk_size, command.replication, command.quorum)
    check_new(state, command)
    file_id = new_id(state)
    upload = enter(state, file_id, command, command, command.wall_ms)
    is_part = command.part is not None and command.part.number and not is_patch(command.spec)
    if command.part is not None and is_part and not is_backup(state, command.part):
        open_multipart(state, command.name, command.part.owner)
    return granted(file_id, upload, allocate_range(state, file_id, upload, 0, command.placements, command.striped))


def resume(state: Transaction, command: ResumeUpload) -> UploadGranted:
    upload = state.upload(command.file_id)
    if upload is None or upload.epoch == RECOVERED:
        raise gone(state, command.file_id)
    upload = evolve(upload, epoch=upload.epoch + 1)
    state.put_upload(command.file_id, upload)
    state.notify(UploadBegan(command.file_id, upload.epoch))
    placements = allocate_range(state, command.file_id, upload, 0, command.placements)
    return granted(command.file_id, upload, placements)


def granted(file_id: int, upload: UploadRecord, placements: tuple[Placement, ...]) -> UploadGranted:
    degraded = any(p.committed is None and p.scheme is None and len(p.targets) < upload.replication for p in placements)
    return filled(UploadGranted, upload, file_id=file_id, lease_ms=LEASE_MS, degraded=degraded, placements=placements)


def gone(state: Transaction, file_id: int) -> UploadGone | FileExists:
    """The error that says why there is no upload with this id: it is finished, or has ended otherwise."""
    if (file := state.file(file_id)) is not None:
        return FileExists(f"the upload of {quoted(file.name)} is finished")
    return UploadGone("the upload was deleted, aborted or has expired", hint="start it again")


def writer(state: Transaction, file_id: int, epoch: int) -> UploadRecord:
    """The record of an upload, after checking that ``epoch`` is that of its present writer.  Raises StaleEpoch,
    UploadGone, FileExists.
    """
    upload = state.upload(file_id)
    if upload is None or upload.epoch == RECOVERED:
        raise gone(state, file_id)
    if epoch != upload.epoch:
        raise StaleEpoch("another writer resumed this upload", hint="resume it again to take it back")
    return upload


def allocate(state: Transaction, command: AllocateChunks) -> Placements:
    upload = writer(state, command.file_id, command.epoch)
    if command.first_index + len(command.placements) > MAX_INDEX:
        raise BadRequest(f"a file has at most {MAX_INDEX} chunks")
    first = command.first_index
    proposed = command.placements
    return Placements(allocate_range(state, command.file_id, upload, first, proposed, command.striped))


def allocate_range(
    state: Transaction,
    file_id: int,
    upload: UploadRecord,
    first: int,
    proposed: Sequence[Nodes],
    striped: Striped | None = None,
) -> tuple[Placement, ...]:
    """Allocate the chunks from index ``first`` on at the proposed nodes, and return their placements.  It stops at the
    end of a file of known size.  A chunk that is committed, or allocated in this epoch, keeps its placement.
    """
    end = first + len(proposed)
    if upload.size is not None:
        end = min(end, -(-upload.size // upload.chunk_size))
    found = []
    for at, index in enumerate(range(first, end)):
        chunk = state.chunk(file_id, index)
        if chunk is None or (not chunk.committed and _is_void(state, upload, chunk)):
            scheme = striped.scheme if striped is not None and at < striped.count else None
            chunk = _issue(state, file_id, upload, index, chunk, proposed[at], scheme)
        found.append(placement(state, upload, index, chunk))
    return tuple(found)


def _is_void(state: Transaction, upload: UploadRecord, chunk: ChunkRecord) -> bool:
    """Whether a chunk's allocation is useless: it was made for an earlier writer, or too many of its nodes were removed
    since.
    """
    return chunk.epoch != upload.epoch or sum(map(state.has_node, chunk.nodes)) < _needed(upload, chunk)


def _needed(upload: UploadRecord, chunk: ChunkRecord) -> int:
    """How many of its targets must store an allocated chunk."""
    return upload.quorum if chunk.scheme is None else chunk.scheme.pieces


def _issue(
    state: Transaction,
    file_id: int,
    upload: UploadRecord,
    index: int,
    former: ChunkRecord | None,
    proposed: Nodes,
    scheme: Scheme | None = None,
) -> ChunkRecord:
    """Allocate a new generation of a chunk at the ``proposed`` nodes, for copies or for the shards of a scheme.  The
    former targets are remembered, because they may hold bytes.
    """
    nodes = tuple(filter(state.has_node, dict.fromkeys(proposed)))
    if scheme is None or len(nodes) != scheme.pieces:
        nodes = nodes[: upload.replication]
        scheme = None
    if len(nodes) < upload.quorum:
        raise Unavailable(
            f"{len(nodes)} chunk servers can take the chunk; the write quorum is {upload.quorum}",
            hint="start more chunk servers, or upload with a smaller --replication",
        )

    tried: tuple[int, ...] = ()
    if former is not None:
        tried = tuple(node for node in dict.fromkeys(former.tried + former.nodes) if scheme or node not in nodes)
    if len(tried) + len(nodes) > MAX_NODES_OF_A_CHUNK:
        raise Unavailable(
            "the chunk was tried at too many chunk servers", hint="look at their health, then start again"
        )

    state.head.generation += 1
    chunk = ChunkRecord(state.head.generation, upload.epoch, False, 0, NO_HASH, nodes, tried, scheme)
    state.put_chunk(file_id, index, chunk)
    return chunk


def placement(state: Transaction, upload: UploadRecord, index: int, chunk: ChunkRecord) -> Placement:
    """Convert a chunk's record to the Placement that its writer gets.  The first target forwards to all others."""
    generation = Generation(chunk.generation)
    if chunk.committed:
        committed = CommittedChunk(index, generation, chunk.length, chunk.sha256)
        return Placement(index, generation, (), upload.quorum, None, committed)
    targets = []
    for node in chunk.nodes:
        record = state.node(node)
        if record is not None:  # else it was removed since
            targets.append(Target(NodeNumber(node), record.name, record.address))
    return Placement(index, generation, tuple(targets), _needed(upload, chunk), None, None, scheme=chunk.scheme)


def replace(state: Transaction, command: ReplaceChunk) -> Placements:
    """Allocate a new generation for a chunk whose write has failed.  If the generation was replaced already, the answer
    is its successor.
    """
    upload = writer(state, command.file_id, command.epoch)
    chunk = state.chunk(command.file_id, command.index)
    if chunk is None or command.generation > chunk.generation:
        raise BadRequest(f"generation {command.generation} of chunk {command.index} was never issued")
    if not chunk.committed and (chunk.generation == command.generation or _is_void(state, upload, chunk)):
        chunk = _issue(state, command.file_id, upload, command.index, chunk, command.nodes)
    return Placements((placement(state, upload, command.index, chunk),))


def lower_quorum(state: Transaction, command: LowerQuorum) -> Changed:
    """
    Lower an upload's write quorum.  It never rises, because chunks that are on their way were granted with the lower
    one.
    """
    upload = state.upload(command.file_id)
    if upload is None or not 1 <= command.quorum < upload.quorum:
        return Changed(0)
    state.put_upload(command.file_id, evolve(upload, quorum=command.quorum))
    return Changed(1)


def abort(state: Transaction, command: AbortUpload) -> Done:
    writer(state, command.file_id, command.epoch)
    end_upload(state, command.file_id)
    return Done()


def expire(state: Transaction, command: ExpireUpload) -> Changed:
    """End an expired upload, unless it was resumed since the command was proposed."""
    upload = state.upload(command.file_id)
    if upload is None or upload.epoch != command.epoch or upload.epoch == RECOVERED:
        return Changed(0)
    end_upload(state, command.file_id)
    return Changed(1)


def end_upload(state: Transaction, file_id: int) -> None:
    """Turn an upload into garbage.  Its chunks are removed later, in bounded commands."""
    if state.upload(file_id) is None:
        raise FileNotFound("there is no such upload")
    state.put_upload(file_id, None)
    state.head.uploads -= 1
    mark_garbage(state, file_id, was_committed=False)


def mark_garbage(state: Transaction, file_id: int, was_committed: bool) -> None:
    state.put_garbage(file_id, GarbageRecord(state.index, state.head.time_ms, was_committed))
    state.head.garbage += 1
    state.notify(FileEnded(file_id))
