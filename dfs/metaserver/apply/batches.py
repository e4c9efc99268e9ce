"""The rules for many small files in one entry of the log.

A batch is one operation with one remembered answer, so asked again it does nothing twice (S26).  Within it each part is
judged alone, by the very rules of a single one, in the order of the parts: a part that is refused is undone alone
and takes nothing of the others along.

These rules look at everything that may have happened to a file between its records (another writer, another placement,
a replica that was trimmed), and look again in each step.  To a file that was begun and stored by one writer in one go,
which is nearly every small file, none of that has happened.  So :func:`begin_ordinary` and :func:`finish_ordinary` tell
the ordinary case by a few comparisons and write its last records at once; whatever does not fit they leave to the
general rules before anything is changed.  Both ways leave the same records, to the byte: a test holds them equal, and a
member of an older version computes the same state.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from dfs.metaserver.apply import chunks, commands, files, uploads
from dfs.metaserver.apply.answers import LEASE_MS
from dfs.metaserver.apply.commands import CommitFiles, CreateUploads, FinishUploads
from dfs.metaserver.apply.uploads import NO_HASH, RECOVERED, enter
from dfs.metaserver.tables.records import ChunkRecord, FileRecord, Standing
from dfs.metaserver.tables.transaction import Transaction, UploadCommitted
from dfs.protocol.errors import BadRequest, DFSError
from dfs.protocol.limits import MAX_HINT, MAX_SENTENCE, MAX_SMALL
from dfs.protocol.messages import (
    ChunkCommit,
    CommitChunks,
    CommitRefusal,
    DeletedFile,
    DeleteFiles,
    FilesCommitted,
    FilesDeleted,
    FinishedUpload,
    FinishOutcome,
    GrantedUpload,
    NewUpload,
    Operation,
    Refusal,
    UploadOutcome,
    UploadsFinished,
    UploadsGranted,
)
from dfs.protocol.values import ANYTHING, NOTHING, FileId, Generation, NodeNumber, Target, check_name, file_digest

Done = TypeVar("Done")
NO_MAC = bytes(32)
STEADY = (Standing.ALIVE, Standing.MAINTENANCE)
"""A new replica at a node in these standings changes its counts, and is news to nobody."""


def create(state: Transaction, command: CreateUploads) -> UploadsGranted:
    """Begin them; the grants are signed by who answers."""

    def one(part: NewUpload) -> GrantedUpload:
        if part.size > MAX_SMALL:
            raise BadRequest(f"{part.size} bytes are no small file: at most {MAX_SMALL} are")
        if nodes is not None and (begun := begin_ordinary(state, command, part, nodes)) is not None:
            return begun
        single = commands.CreateUpload(
            operation=command.operation,
            name=part.name,
            size=part.size,
            chunk_size=command.chunk_size,
            replication=command.replication,
            quorum=command.quorum,
            wall_ms=command.wall_ms,
            placements=(command.nodes,),
            replaces=part.replaces,
            properties=part.properties,
        )
        granted = uploads.create(state, single)
        generation = granted.placements[0].generation if granted.placements else Generation(0)
        return GrantedUpload(FileId(granted.file_id), generation, NO_MAC)

    outcomes = []
    nodes = _ordinary_nodes(state, command)
    for part in command.uploads:
        granted, refusal = _alone(state, lambda part=part: one(part))  # type: ignore[misc]
        outcomes.append(UploadOutcome(granted, refusal))
    return UploadsGranted(LEASE_MS, _targets(state, command), command.quorum, 0, tuple(outcomes))


def commit(state: Transaction, command: CommitFiles) -> FilesCommitted:
    """Make their names appear."""

    def one(part: FinishedUpload) -> None:
        single = commands.CommitFile(
            operation=command.operation,
            file_id=part.file_id,
            epoch=part.epoch,
            size=part.size,
            count=part.count,
            digest=part.digest,
            wall_ms=command.wall_ms,
        )
        files.commit(state, single)

    outcomes = []
    for part in command.files:
        _, refusal = _alone(state, lambda part=part: one(part))  # type: ignore[misc]
        outcomes.append(CommitRefusal(refusal))
    return FilesCommitted(tuple(outcomes))


def finish(state: Transaction, command: FinishUploads) -> UploadsFinished:
    """Commit chunks, and with the only chunk of an upload its file.  Where that is refused, the name being taken say,
    the chunk stays committed, and the writer hears why when it commits the file."""
    outcomes = []
    for item in command.commits:
        if finish_ordinary(state, item, command.wall_ms):
            outcomes.append(FinishOutcome.FINISHED)
            continue
        (outcome,) = chunks.commit(state, CommitChunks((item,))).outcomes
        finished = FinishOutcome(outcome)
        if finished is FinishOutcome.COMMITTED and _is_whole(state, item):
            _, refusal = _alone(state, lambda item=item: _finish(state, item, command.wall_ms))  # type: ignore[misc]
            finished = FinishOutcome.FINISHED if refusal is None else FinishOutcome.COMMITTED
        outcomes.append(finished)
    return UploadsFinished(tuple(outcomes))


def delete(state: Transaction, command: DeleteFiles) -> FilesDeleted:
    """End them."""
    outcomes = []
    for part in command.files:
        info, refusal = _alone(state, lambda part=part: files.remove(state, part.name, part.file_id))  # type: ignore[misc]
        outcomes.append(DeletedFile(info, refusal))
    return FilesDeleted(tuple(outcomes))


def _is_whole(state: Transaction, item: ChunkCommit) -> bool:
    """Whether the chunk is all of its file: of an upload of this size by the writer to whom it was granted, or of a
    file that was finished already."""
    upload = state.upload(item.file_id)
    if upload is not None:
        chunk = state.chunk(item.file_id, item.index)
        fenced_off = chunk is None or chunk.epoch != upload.epoch  # somebody took the upload over since
        return item.index == 0 and upload.size == item.length and not fenced_off
    file = state.file(item.file_id)
    return item.index == 0 and file is not None and file.size == item.length


def _finish(state: Transaction, item: ChunkCommit, wall_ms: int) -> None:
    holder = state.upload(item.file_id) or state.file(item.file_id)
    assert holder is not None  # it is whole
    operation = Operation(bytes(16), 0, 0)  # none is remembered: said again it finds the same file
    digest = file_digest(item.sha256)
    files.commit(
        state, commands.CommitFile(operation, item.file_id, holder.epoch, item.length, 1, digest, wall_ms)
    )  # fmt: skip


def _ordinary_nodes(state: Transaction, command: CreateUploads) -> tuple[int, ...] | None:
    """The nodes of each chunk of the batch, () where they are too few; None where all of this shape is refused."""
    try:
        uploads.check_shape(None, command.chunk_size, command.replication, command.quorum)
    except BadRequest:
        return None
    nodes = tuple(node for node in dict.fromkeys(command.nodes) if state.has_node(node))[: command.replication]
    return nodes if len(nodes) >= command.quorum else ()


def _alone(state: Transaction, rule: Callable[[], Done]) -> tuple[Done | None, Refusal | None]:
    """One part: what it did, or why it did nothing."""
    state.begin(state.index)
    try:
        return rule(), None
    except DFSError as error:
        state.roll_back()
        return None, Refusal(error.code, _cut(error.message, MAX_SENTENCE), _cut(error.hint, MAX_HINT))


def _targets(state: Transaction, command: CreateUploads) -> tuple[Target, ...]:
    """Where the chunks go: the nodes that :func:`dfs.metaserver.apply.uploads.create` took."""
    targets = []
    for node in dict.fromkeys(command.nodes):
        record = state.node(node)
        if record is not None:
            targets.append(Target(NodeNumber(node), record.name, record.address))
    return tuple(targets[: command.replication])


def _cut(sentence: str, limit: int) -> str:
    return sentence.encode()[:limit].decode(errors="ignore")


# ---- the ordinary life of a small file: begun, and finished with its only chunk


def begin_ordinary(
    state: Transaction, command: CreateUploads, part: NewUpload, nodes: tuple[int, ...]
) -> GrantedUpload | None:
    """As :func:`dfs.metaserver.apply.uploads.create` does.  Raises BadRequest for a name that is none.

    :param nodes: where its chunk goes; () where there are too few, which is enough for an empty file.
    """
    if part.size > (command.chunk_size if nodes else 0):
        return None
    check_name(part.name)
    if part.replaces not in (NOTHING, ANYTHING) or state.name(part.name) is not None:
        return None
    file_id, _ = enter(state, command, part)
    generation = 0
    if part.size:
        head = state.head
        head.generation += 1
        generation = head.generation
        state.add_chunk(file_id, 0, ChunkRecord(generation, 1, False, 0, NO_HASH, nodes, ()))
    return GrantedUpload(FileId(file_id), Generation(generation), NO_MAC)


def finish_ordinary(state: Transaction, item: ChunkCommit, wall_ms: int) -> bool:
    """As the commits of the chunk and of the file do; whether it was the ordinary case.

    It is where the chunk is all of its file, was granted to the only writer and not committed yet, is durable at as
    many steady nodes as are wanted, and the name is free."""
    file_id = item.file_id
    upload, chunk = state.upload(file_id), state.chunk(file_id, 0)
    if upload is None or chunk is None or chunk.committed or item.index or upload.count:
        return False
    if (chunk.generation, upload.epoch, upload.size) != (item.generation, chunk.epoch, item.length):
        return False
    nodes = tuple([replica.node for replica in item.replicas])
    enough = max(upload.replication, upload.quorum) <= len(nodes) == len(set(nodes))
    if not enough or not 0 < item.length <= upload.chunk_size or upload.epoch == RECOVERED:
        return False
    for node in nodes:
        record = state.node(node)
        if record is None or record.standing not in STEADY:
            return False
    if upload.replaces not in (NOTHING, ANYTHING) or state.name(upload.name) is not None:
        return False
    if not state.fits(upload.name, item.length):
        return False
    tried = tuple([node for node in chunk.tried + chunk.nodes if node not in nodes])
    whole = ChunkRecord(chunk.generation, chunk.epoch, True, item.length, item.sha256, nodes, tried)
    file = FileRecord(
        name=upload.name,
        size=item.length,
        digest=file_digest(item.sha256),
        replication=upload.replication,
        chunk_size=upload.chunk_size,
        count=1,
        created_ms=wall_ms,
        epoch=upload.epoch,
        properties=upload.properties,
    )
    state.finish_upload(file_id, file, whole, item.replicas)
    head = state.head
    head.chunks += 1
    head.uploads -= 1
    state.tell(UploadCommitted(file_id))
    return True
