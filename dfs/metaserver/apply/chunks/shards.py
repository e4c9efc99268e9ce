"""The rules by which a chunk changes its scheme: from copies to shards, to other shards, or back to copies.

1. BeginPieces records where the new pieces will be written, so that garbage collection reaches whatever gets there.
2. AddReplicas records each piece as it becomes durable.  The first report of a shard also gives its hash.  Pieces that
   do not belong to the scheme in force count for nothing yet, and the healer does not look at them.
3. SwitchScheme names the new pieces that a server has read and decoded to the committed SHA-256.  If they are still
   recorded under the numbers that were read, the new scheme comes into force and every other piece is retired.

Any step may be the last.  SwitchScheme is the only way in which pieces of another scheme are retired.  It is also used,
with the scheme that is in force already, for a piece that turns up later.

AdoptScheme is for a chunk that cannot be read in its scheme in force, while enough pieces of another one are recorded.
That happens when the metadata has lost the log entries of a conversion.  It needs a proof too, and retires nothing.
"""

from collections import Counter

from attrs import evolve

from dfs.metaserver.apply import walks
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.chunks.chunks import blank_shard, tried_with, wanted
from dfs.metaserver.apply.chunks.trims import stays, take_off
from dfs.metaserver.apply.commands import AdoptScheme, BeginPieces, PlacedPiece, SetCopies, SwitchScheme
from dfs.metaserver.apply.files import settings
from dfs.metaserver.tables.records import Check, ChunkRecord
from dfs.metaserver.tables.schema import REBUILD
from dfs.metaserver.tables.transaction import FileStored, Transaction
from dfs.protocol.messages import Done, SetPolicy
from dfs.protocol.redundancy import Scheme, is_piece_of, is_shard
from dfs.protocol.values import CopiesChosenBy, FileSpec


def set_policy(state: Transaction, command: SetPolicy) -> Done:
    if command.policy is not None:
        command.policy.scheme.check()
    settings.change(state, command.folder, policy=command.policy)
    rebuild = state.get(REBUILD)
    if rebuild is not None and rebuild.keeps_redundancy and not (command.policy and command.policy.automatic):
        state.put(REBUILD, evolve(rebuild, keeps_redundancy=False))
        walks.policy_changed(state, "")
    return Done()


def set_copies(state: Transaction, command: SetCopies) -> Changed:
    """Change the number of copies of files.  The repair planner is notified of each chunk, and copies or trims it as
    usual.
    """
    Scheme.copies(command.copies).check()
    for place in command.places:
        file = state.file(place.file_id)
        chunk = state.chunk(place.file_id, place.index)
        if file is None:
            continue
        if file.replication != command.copies:
            spec = evolve(file.spec or FileSpec(), copies=CopiesChosenBy.FOLDER)
            state.put_file(place.file_id, evolve(file, replication=command.copies, spec=spec))
            last = command.places[-1]
            if last.file_id == place.file_id and last.index < file.count - 1:
                walks.mark(state, Check.SCHEME, place.file_id, is_recounting=True)  # the next command may never come
                state.notify(FileStored(place.file_id))
        if chunk is not None and chunk.committed and chunk.scheme is None:
            state.index_replica_count(place.file_id, place.index, len(chunk.nodes), command.copies, may_be_dead=True)
    return Changed(len(command.places))


def begin(state: Transaction, command: BeginPieces) -> Changed:
    """
    Record the pieces that are about to be written.  A shard that nobody holds or needs forgets its hash, which may be
    that of a shard that failed its proof.
    """
    file_id = command.file_id
    chunk = _living(state, file_id, command.index)
    if chunk is None or not all(is_piece_of(each.index, command.index) for each in command.pieces):
        return Changed(0)
    for piece in command.pieces:
        blank = blank_shard(chunk, piece.index)
        record = state.chunk(file_id, piece.index) or blank
        is_held = record.committed and record.nodes
        if is_shard(piece.index) and not is_held and not wanted(state, file_id, piece.index):
            record = evolve(blank, tried=record.tried)
        if piece.node not in record.nodes:
            record = evolve(record, tried=tried_with(record.tried, piece.node))
        state.put_chunk(file_id, piece.index, record)
    return Changed(1)


def switch(state: Transaction, command: SwitchScheme) -> Changed:
    """Put a chunk's new scheme in force, and retire all pieces that do not belong to it.  Returns Changed(0) if the
    verified pieces are no longer recorded as they were read.
    """
    file_id = command.file_id
    scheme = command.scheme
    scheme.check()
    chunk = _living(state, file_id, command.index)
    file = state.file(file_id)
    if chunk is None or file is None or not _is_proven(state, command):
        return Changed(0)
    if not scheme.is_coded and scheme.pieces != file.replication:
        return Changed(0)

    chunk = evolve(chunk, fast_hashes=command.fast_hashes or chunk.fast_hashes)
    state.put_chunk(file_id, command.index, evolve(chunk, scheme=scheme if scheme.is_coded else None))
    walks.mark(state, Check.SCHEME, file_id)  # its policy may have changed since the conversion began
    kept = scheme.indexes(command.index)

    # Pieces of the new scheme are counted, and all others are retired.
    for index in (command.index, *state.shards(file_id, command.index)):
        record = state.chunk(file_id, index)
        assert record is not None
        if index in kept:
            count = kept.count(index)
            state.index_replica_count(file_id, index, len(record.nodes), count, may_be_dead=len(record.nodes) > count)
        else:
            state.index_replica_count(file_id, index, 0, 0)
            if record.committed:
                for node in record.nodes:
                    take_off(state, node, file_id, index)
    return Changed(1)


def adopt(state: Transaction, command: AdoptScheme) -> Changed:
    """Put a scheme in force for a chunk that is unreadable in its present one.  Nothing is retired, and repair makes
    the missing pieces.  Returns Changed(0) if the verified pieces are no longer recorded as they were read.
    """
    file_id = command.file_id
    scheme = command.scheme
    scheme.check()
    chunk = _living(state, file_id, command.index)
    file = state.file(file_id)
    kept = scheme.indexes(command.index)
    proven = {piece.index for piece in command.pieces}
    if chunk is None or file is None or len(proven) < scheme.data or not proven <= set(kept):
        return Changed(0)
    if not all(_is_recorded(state, file_id, piece) for piece in command.pieces):
        return Changed(0)

    chunk = evolve(chunk, scheme=scheme if scheme.is_coded else None)
    state.put_chunk(file_id, command.index, chunk)
    walks.mark(state, Check.SCHEME, file_id)
    for index in sorted({command.index, *kept, *state.shards(file_id, command.index)}):
        record = state.chunk(file_id, index)
        if record is None or (is_shard(index) and index in kept and not record.nodes):  # its hash was never proven
            record = evolve(blank_shard(chunk, index), tried=record.tried if record else ())
            state.put_chunk(file_id, index, record)
        count = chunk.wants(command.index, index, file.replication)
        state.index_replica_count(file_id, index, len(record.nodes), count, may_be_dead=bool(count))
    return Changed(1)


def _is_recorded(state: Transaction, file_id: int, piece: PlacedPiece) -> bool:
    replica = state.replica(piece.node, file_id, piece.index)
    return replica is not None and replica.number == piece.number


def _living(state: Transaction, file_id: int, index: int) -> ChunkRecord | None:
    """The record of a chunk, or None unless both the chunk and its file are committed."""
    chunk = None if is_shard(index) or state.file(file_id) is None else state.chunk(file_id, index)
    return chunk if chunk is not None and chunk.committed else None


def _is_proven(state: Transaction, command: SwitchScheme) -> bool:
    """Whether every piece is recorded as it was read, on different nodes that stay, and no machine has too many."""
    pieces = command.pieces
    machines = Counter[str]()
    if tuple(piece.index for piece in pieces) != command.scheme.indexes(command.index):
        return False
    for piece in pieces:
        replica = state.replica(piece.node, command.file_id, piece.index)
        node = state.node(piece.node)
        if replica is None or replica.number != piece.number:
            return False
        if node is None or not stays(state, piece.node):
            return False
        machines[node.machine] += 1
    return len({piece.node for piece in pieces}) == len(pieces) and max(machines.values()) <= command.per_machine
