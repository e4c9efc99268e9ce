"""The rules for batches: many small files created, committed or deleted by one log entry.

A batch is one operation with one remembered answer, so asked again it does nothing twice.  Within it each part is
applied alone, by the very rules of a single one, in the order of the parts: a part that is refused is undone alone
and takes nothing of the others along.

Nearly every small file has a reserved id, a free name and all its replicas.  :func:`add_ordinary` recognises that case
by a few comparisons and writes the final records at once; any other file becomes an upload first and goes by the
general rules.  Both ways leave the same records, to the byte: a test holds them equal.
"""

from collections.abc import Callable, Container
from functools import partial
from itertools import filterfalse
from operator import attrgetter

from dfs.metaserver.apply import commands, walks
from dfs.metaserver.apply.answers import LEASE_MS
from dfs.metaserver.apply.chunks import chunks, stripes
from dfs.metaserver.apply.commands import CommitFiles, CreateFiles, CreateUploads, FinishUploads, ReservedUpload, filled
from dfs.metaserver.apply.files import files, names, quota, ranges, trash, uploads
from dfs.metaserver.apply.files.commit import commit as commit_file
from dfs.metaserver.apply.files.uploads import NO_HASH
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import ChunkRecord, ReplicaRecord, Standing
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, DFSError
from dfs.protocol.limits import MAX_HINT, MAX_MESSAGE_TEXT, MAX_SMALL
from dfs.protocol.messages import (
    ChunkCommit,
    CodedCommit,
    CommitChunks,
    CommitOutcome,
    CommitRefusal,
    DeletedFile,
    DeleteFiles,
    FilesCommitted,
    FilesDeleted,
    FilesStored,
    FinishOutcome,
    GrantedUpload,
    NewUpload,
    Operation,
    Refusal,
    ReservedAborted,
    UploadOutcome,
    UploadsFinished,
    UploadsGranted,
)
from dfs.protocol.messages.audit import AuditedName, Effect
from dfs.protocol.values import ANYTHING, NOTHING, PIECE, FileId, Generation, NodeNumber, Target, file_digest

NO_MAC = bytes(32)
STEADY = (Standing.ALIVE, Standing.MAINTENANCE)
"""A new replica at a node in these standings changes its counts, and is news to nobody."""


def create(state: Transaction, command: CreateUploads) -> UploadsGranted:
    """Begin a batch of uploads.  The request handler signs the grants."""

    def one(part: NewUpload) -> GrantedUpload:
        if part.size > MAX_SMALL:
            raise BadRequest(f"{part.size} bytes are no small file: at most {MAX_SMALL} are")
        granted = uploads.create(state, filled(commands.CreateUpload, part, command, placements=(command.nodes,)))
        generation = granted.placements[0].generation if granted.placements else Generation(0)
        return GrantedUpload(FileId(granted.file_id), generation, NO_MAC)

    outcomes = [UploadOutcome(*_alone(state, partial(one, part))) for part in command.uploads]
    return UploadsGranted(LEASE_MS, _targets(state, command), command.quorum, 0, tuple(outcomes))


def commit(state: Transaction, command: CommitFiles) -> FilesCommitted:
    """Commit a batch of finished uploads, each independently, so that their names appear."""
    singles = (filled(commands.CommitFile, part, command) for part in command.files)
    outcomes = [CommitRefusal(_alone(state, partial(commit_file, state, single))[1]) for single in singles]
    return FilesCommitted(tuple(outcomes))


def finish(state: Transaction, command: FinishUploads) -> UploadsFinished:
    """Commit a batch of chunks.  A chunk that is the whole of its upload also commits the file."""
    return UploadsFinished(tuple([_finish_one(state, item, command.wall_ms) for item in command.commits]))


def _finish_one(state: Transaction, item: ChunkCommit, wall_ms: int) -> FinishOutcome:
    """Commit a chunk, and its file if that is then complete.  If the file is refused, for example because its name is
    taken, the chunk stays committed, and the writer learns why when it commits the file.
    """
    (outcome,) = chunks.commit(state, CommitChunks((item,))).outcomes
    if FinishOutcome(outcome) is FinishOutcome.COMMITTED and _is_whole(state, item):
        _, refusal = _alone(state, lambda: _finish(state, item, wall_ms))
        if refusal is None:
            return FinishOutcome.FINISHED
    return FinishOutcome(outcome)


def delete(state: Transaction, command: DeleteFiles) -> FilesDeleted:
    """Delete a batch of files, each independently."""
    outcomes = [DeletedFile(*_alone(state, partial(trash.delete, state, single))) for single in command.singles()]
    return FilesDeleted(tuple(outcomes))


def _is_whole(state: Transaction, item: ChunkCommit) -> bool:
    """Whether the chunk is all of its file.  That may be a finished file, or an upload of this size that no other
    writer has taken over.
    """
    upload = state.upload(item.file_id)
    if upload is not None:
        chunk = state.chunk(item.file_id, item.index)
        fenced_off = chunk is None or chunk.epoch != upload.epoch  # somebody took the upload over since
        return item.index == 0 and upload.size == item.length and not fenced_off
    file = state.file(item.file_id)
    return item.index == 0 and file is not None and file.size == item.length


def _finish(state: Transaction, item: ChunkCommit | CodedCommit, wall_ms: int) -> None:
    holder = state.upload(item.file_id) or state.file(item.file_id)
    assert holder is not None  # it is whole
    operation = Operation(bytes(16), 0, 0)  # none is remembered: said again it finds the same file
    digest = file_digest(item.sha256)
    commit_file(state, commands.CommitFile(operation, item.file_id, holder.epoch, item.length, 1, digest, wall_ms))


def _alone[Done](state: Transaction, rule: Callable[[], Done]) -> tuple[Done | None, Refusal | None]:
    """Apply one item of a batch, and roll it back if it fails.  Returns (result, refusal)."""
    state.begin(state.index)
    try:
        return rule(), None
    except DFSError as error:
        state.roll_back()
        return None, Refusal(error.code, _cut(error.message, MAX_MESSAGE_TEXT), _cut(error.hint, MAX_HINT))


def _targets(state: Transaction, command: CreateUploads) -> tuple[Target, ...]:
    """The chunk servers to which the batch's chunks go: those that :func:`dfs.metaserver.apply.files.uploads.create`
    chose.
    """
    targets = []
    for node in dict.fromkeys(command.nodes):
        record = state.node(node)
        if record is not None:
            targets.append(Target(NodeNumber(node), record.name, record.address))
    return tuple(targets[: command.replication])


def _cut(message: str, limit: int) -> str:
    return message.encode()[:limit].decode(errors="ignore")


# ---- files with reserved ids: one entry begins and finishes them


def create_files(state: Transaction, command: CreateFiles) -> UploadsFinished:
    """Like :func:`finish`, but also creates the files that have reserved ids and no upload record yet.  An id that may
    not be used gets no upload, so its commit is GONE, or finds its existing file.
    """
    by_id = {each.file_id: each for each in command.reserved}
    nodes = {replica.node: None for item in command.commits for replica in item.replicas}
    known = {node: record for node in nodes if (record := state.node(node))}
    steady = {node for node, record in known.items() if record.standing in STEADY}

    added: dict[int, tuple[int, int, int]] = {}  # by node: replicas, bytes, the highest number
    outcomes = []
    for item in command.commits:
        reserved = by_id.get(item.file_id)
        if reserved and _is_stored(reserved, item, known) and ranges.use(state, item.file_id, item.generation):
            if add_ordinary(state, reserved, item, steady, command.wall_ms):
                for replica in item.replicas:
                    count, length, highest = added.get(replica.node, (0, 0, 0))
                    added[replica.node] = count + 1, length + item.length, max(highest, replica.number)
                outcomes.append(FinishOutcome.FINISHED)
                continue
            uploads.enter(state, item.file_id, reserved, reserved.upload, command.wall_ms)
            state.put_chunk(item.file_id, 0, ChunkRecord(item.generation, 1, False, 0, NO_HASH, reserved.nodes, ()))
        outcomes.append(_finish_one(state, item, command.wall_ms))

    for node, counts in added.items():
        state.count_replicas(node, *counts)
    return UploadsFinished(tuple(outcomes))


def create_coded_files(state: Transaction, command: commands.CreateCodedFiles) -> UploadsFinished:
    """Create files with reserved ids whose writer has stored them as shards.  A refused file leaves no record and its
    id stays unused, so its writer can abort it.
    """
    return UploadsFinished(tuple([_create_coded(state, each, command.wall_ms) for each in command.files]))


def _create_coded(state: Transaction, file: commands.CodedFile, wall_ms: int) -> FinishOutcome:
    reserved = file.reserved
    item = file.chunk
    if reserved is None:
        return FinishOutcome.GONE

    def commit_chunk() -> None:
        is_whole = (item.file_id, item.index, item.length) == (reserved.file_id, 0, reserved.upload.size)
        if not is_whole or not ranges.use(state, item.file_id, item.generation):
            raise BadRequest("these are not the shards of a file with an unused id")
        uploads.enter(state, item.file_id, reserved, reserved.upload, wall_ms)
        allocated = ChunkRecord(item.generation, 1, False, 0, NO_HASH, reserved.nodes, (), item.scheme)
        state.put_chunk(item.file_id, 0, allocated)
        if stripes.commit(state, item).outcomes != (CommitOutcome.COMMITTED,):
            raise BadRequest("the shards are not as safe as their folder asks")

    if _alone(state, commit_chunk)[1] is not None:
        return FinishOutcome.STALE
    _, refusal = _alone(state, lambda: _finish(state, item, wall_ms))
    return FinishOutcome.FINISHED if refusal is None else FinishOutcome.COMMITTED


def create_stored_files(state: Transaction, command: commands.CreateStoredFiles) -> FilesStored:
    """Create the files of a StoreFiles request.  The writer never learns the id of a refused file, so its chunks become
    garbage here.
    """
    by_id = {each.file_id: each for each in command.reserved}
    wall_ms = command.wall_ms
    outcomes: dict[int, FinishOutcome] = {}
    if command.copies:
        finished = create_files(state, CreateFiles(wall_ms, command.copies, command.reserved))
        outcomes = {item.file_id: outcome for item, outcome in zip(command.copies, finished.outcomes, strict=True)}
    for item in command.shards:
        outcomes[item.file_id] = _create_coded(state, commands.CodedFile(by_id.get(item.file_id), item), wall_ms)

    for file_id, reserved in by_id.items():
        if not reserved.upload.size and _alone(state, partial(_create_empty, state, reserved, wall_ms))[1] is None:
            outcomes[file_id] = FinishOutcome.FINISHED
        elif outcomes.get(file_id) is FinishOutcome.FINISHED:
            continue
        elif state.upload(file_id) is None:
            abandon(state, commands.AbandonReserved(file_id, reserved.nodes))
        else:
            uploads.end_upload(state, file_id)

    ids = [file_id if outcomes.get(file_id) is FinishOutcome.FINISHED else 0 for file_id in command.ids]
    return FilesStored(tuple(ids), len(command.reserved[0].nodes) if command.reserved else 0)


def _create_empty(state: Transaction, reserved: ReservedUpload, wall_ms: int) -> None:
    file_id = FileId(reserved.file_id)
    if not ranges.unused(state, file_id) or not ranges.use(state, file_id, ranges.generation_of(state, file_id)):
        raise BadRequest("the id cannot be used any more")
    uploads.enter(state, file_id, reserved, reserved.upload, wall_ms)
    commit_file(state, commands.CommitFile(Operation(bytes(16), 0, 0), file_id, 1, 0, 0, file_digest(b""), wall_ms))


def abandon(state: Transaction, command: commands.AbandonReserved) -> ReservedAborted:
    """Abort a reserved id, and mark its chunk as garbage.  The order to delete it reaches copies and shards alike, also
    those that are still being written.
    """
    aborted = ranges.abort(state, command)
    if aborted.in_time and state.garbage(command.file_id) is None:
        generation = ranges.generation_of(state, command.file_id)
        nodes = tuple(filter(state.has_node, command.nodes))
        if nodes:
            state.put_chunk(command.file_id, 0, ChunkRecord(generation, 1, False, 0, NO_HASH, (), nodes))
            uploads.mark_garbage(state, command.file_id, was_committed=False)
    return aborted


def _is_stored(reserved: ReservedUpload, item: ChunkCommit, known: Container[int]) -> bool:
    """Whether all of the file is durable at a quorum of known nodes."""
    has_quorum = len({replica.node for replica in item.replicas if replica.node in known}) >= reserved.quorum
    return has_quorum and item.index == 0 and 0 < item.length == reserved.upload.size <= reserved.chunk_size


def add_ordinary(
    state: Transaction, reserved: ReservedUpload, item: ChunkCommit, steady: set[NodeNumber], wall_ms: int
) -> bool:
    """The fast path for a small file: write its final records at once, and return True.  Returns False and writes
    nothing unless it is no part, has all its replicas at steady nodes, a free name, and fits its quota.
    """
    upload = reserved.upload
    nodes = tuple(map(attrgetter("node"), item.replicas))
    if not reserved.replication <= len(nodes) == len(steady.intersection(nodes)):
        return False
    if upload.part is not None or upload.replaces not in (NOTHING, ANYTHING) or state.name(upload.name) is not None:
        return False
    if upload.spec and (upload.spec.lock or names.is_fenced(state, upload.spec.fence)):
        return False
    if upload.spec and upload.spec.provenance and state.has(schema.NULL_VERSIONS, upload.name):  # it may be locked
        return False
    if not quota.fits(state, upload.name, item.length):
        return False

    tried = tuple(filterfalse(nodes.__contains__, reserved.nodes))
    chunk = ChunkRecord(item.generation, 1, True, item.length, item.sha256, nodes, tried)
    stored = files.Stored(item.length, file_digest(item.sha256), reserved.replication, reserved.chunk_size, 1)
    state.add(schema.CHUNKS, item.file_id, 0, chunk)
    for replica in item.replicas:
        state.add(schema.REPLICAS, replica.node, item.file_id, 0, ReplicaRecord(replica.number, item.length))

    file = files.new_file(upload, stored, wall_ms)
    state.add_file(item.file_id, file)
    state.next_change()
    names.link(state, item.file_id, file)
    state.audited.append(AuditedName(Effect.STORED, upload.name, item.file_id))
    state.head.chunks += 1
    if item.length > PIECE:  # it may have to be coded
        walks.stored(state, item.file_id, file, has_new_chunks=True)
    return True
