"""Disaster recovery: the rules of a rebuild, which records the files found on chunk servers in an empty namespace.

A file comes in parts, in order, as an upload of epoch 0 (uploads.RECOVERED); the last part makes the name appear, by
the rule of any commit.  Its chunks are recorded as committed, at no node: what each chunk server holds of them is
found by its inventory, as after any absence (S03).  So a rebuild orders nothing and deletes nothing (S16): an upload of
epoch 0 never expires, and what was not recovered is unknown, and kept.

Ids go on far above all that was seen, within the history that was seen: what is on a server that is away now is not
taken for something new, and what is issued from now on is never taken for something old (S28).

A file that was recovered, in part or whole, and then deleted is remembered for good: a server that comes late cannot
bring it back with a second run (S36).  Of what this namespace issued since, it knows best itself.

A rebuild also completes tables that came from a backup (dfs.metaserver.restored_folder).  It leaves the files alone
that the backup knew of, and a newer file takes its name from one of those.  If the owner has chosen against the branch
that those files are of, it is a *merge*, and they take no name from another file.  A merge also takes over the uploads
that earlier runs of this branch have left unfinished, because the other branch may have finished them.
"""

from collections.abc import Callable

from attrs import evolve

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.chunks import garbage
from dfs.metaserver.apply.cluster import lineage
from dfs.metaserver.apply.commands import CommitFile, SkipIds, filled
from dfs.metaserver.apply.files import commit, extents, feed, files, mirrors, names, ranges
from dfs.metaserver.apply.files.trees import Row
from dfs.metaserver.apply.files.uploads import LEAP, RECOVERED, check_shape
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.clock import EARLIEST_MS
from dfs.metaserver.tables.extents import HEIGHTS
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import ChunkRecord, FileRecord, FileState, Head, RebuildRecord, UploadRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileExists, FileNotFound, Forbidden
from dfs.protocol.levels import ERASING_LEVEL
from dfs.protocol.messages import (
    BACKUP_PART,
    BeginRebuild,
    CommittedChunk,
    FoundShards,
    Operation,
    Recipe,
    RecipeRow,
    RecoverFile,
    RecoverList,
    RecoverRecipe,
)
from dfs.protocol.redundancy import is_piece_of, is_shard, piece_length
from dfs.protocol.values import ANYTHING, HISTORY_SHIFT, HOLE, LOST, NO_DIGEST, check_name, check_properties

NOBODY = Operation(bytes(16), 0, 0)


def begin(state: Transaction, command: BeginRebuild) -> Changed:
    """Begin a rebuild, before anything has been issued or for the files of a fork.  It may be repeated."""
    head = state.head
    former = state.get(schema.REBUILD)
    if former is not None and not command.known_below:
        return Changed(0)
    has_issued = head.generation % (1 << HISTORY_SHIFT) if head.changes else head.file_counter  # a run skips ids
    is_in_use = has_issued or head.files or head.uploads or head.garbage or head.chunks
    if is_in_use and not command.known_below:
        raise Forbidden(
            "this metadata has files of its own: nothing is rebuilt into it",
            hint="a rebuild wants metadata nodes that were started with empty folders",
        )

    issued = (last_id(head), head.generation) if is_in_use else (0, 0)
    file_id = max(command.file_id, issued[0]) + LEAP
    generation = command.generation + LEAP
    if not command.file_id or not command.generation or max(file_id, generation) >= 1 << 64:
        raise BadRequest("a rebuild begins above a file id and a generation that a chunk server holds")
    generation = max(generation, issued[1])

    record = RebuildRecord(file_id, generation)
    if is_in_use:
        keeps_redundancy = former is not None and former.keeps_redundancy
        record = RebuildRecord(file_id, generation, command.known_below, 0, keeps_redundancy, *unknown_ids(former))
    state.put(schema.REBUILD, record)
    head.incarnation, head.file_counter = divmod(file_id, 1 << 48)
    head.generation = generation
    return Changed(1)


def unknown_ids(former: RebuildRecord | None) -> tuple[int, int]:
    """The range of file ids (from, below) in which earlier rebuilds may have missed files; (0, 0) if there was none."""
    if former is None:
        return 0, 0
    first = min(former.known_below, former.unknown_from) if former.unknown_below else former.known_below
    return first, former.file_id + 1


def last_id(head: Head) -> int:
    """The highest file id that was issued or reserved."""
    return head.incarnation << 48 | max(head.file_counter, head.reserved)


MAX_SKIPPED = 1 << 38


def draw_skip(entropy: Callable[[int], bytes], wall_time: float) -> SkipIds:
    """
    A SkipIds command with a random count, which the proposer draws.  The 48 bits of the counter last for a thousand of
    these.
    """
    seconds = int(wall_time) - EARLIEST_MS // 1000  # so that the positions of feeds stay exact for JSON readers
    return SkipIds(int.from_bytes(entropy(5), "big") >> 2, seconds if 0 < seconds < 1 << 32 else 1)


def skip_ids(state: Transaction, command: SkipIds) -> Changed:
    """Skip the file ids and generations that lost log entries may have issued.  Chunk servers may hold their chunks,
    which no new file may be confused with.
    """
    head = state.head
    after = head.incarnation << 48 | head.file_counter
    head.file_counter = max(head.file_counter, head.reserved) + LEAP + min(command.further, MAX_SKIPPED)
    lineage.note_skip(state, after)
    head.generation += LEAP
    if command.seconds:
        feed.skip_positions(state, command.seconds)
        mirrors.stop_all(state)
    return Changed(1)


def recover(state: Transaction, command: RecoverFile) -> Changed:
    """Record some chunks of a file that a rebuild has found.  With its last chunks the file gets its name.  Returns how
    many chunks were new, plus one for the name.
    """
    rebuild = _begun(state)
    file_id = command.file_id
    is_issued_since = rebuild.file_id < file_id <= last_id(state.head)
    if is_issued_since or (rebuild.knew(file_id) and not command.is_backup):
        return Changed(0)
    if rebuild.is_merge and not command.is_backup:
        _forget_unfinished(state, file_id)
    if rebuild.is_merge and _is_ours(state, file_id):
        return Changed(0)

    _check(command, rebuild)
    if state.has(schema.DELETED, file_id) or state.garbage(file_id) is not None:
        raise FileNotFound(f"{quoted(command.name)} was deleted since it was recovered")
    done = state.file(file_id)
    if done is not None:
        if (done.size, done.digest) != (command.size, command.digest):
            raise FileExists(f"{quoted(done.name)} was recovered from other chunks before")
        return Changed(0)

    if not command.is_backup:
        _check_free(state, command.name, file_id)
    if rebuild.is_merge and ranges.unused(state, file_id) is ranges.Unused.PENDING:  # the other branch has used it
        ranges.use(state, file_id, ranges.generation_of(state, file_id))
    upload, new = _put_chunks(state, command)
    if command.first_index + len(command.chunks) < command.count:
        return Changed(new)

    fields = (file_id, RECOVERED, command.size, command.count, command.digest, command.created_ms)
    upload = evolve(upload, replaces=ANYTHING, part=BACKUP_PART if command.is_backup else None)
    commit.publish(state, CommitFile(NOBODY, *fields, command.properties), upload, bool(rebuild.known_below))
    return Changed(new + 1)


def _forget_unfinished(state: Transaction, file_id: int) -> None:
    """Forget an upload that an earlier run has left unfinished, whether it has expired since or not.  The records of
    its chunks go as the recovered ones replace them.
    """
    if not state.has_level(ERASING_LEVEL) or file_id > lineage.read(state).skipped_to:
        return
    if (upload := state.upload(file_id)) is not None and upload.epoch != RECOVERED:
        state.put_upload(file_id, None)
        state.head.uploads -= 1
    if (ended := state.garbage(file_id)) is not None and not ended.was_committed:
        state.put_garbage(file_id, None)
        state.head.garbage -= 1


def _forget_unfinished_chunk(state: Transaction, file_id: int, index: int) -> None:
    """Forget what a writer has recorded of a chunk.  The inventories then tell where its pieces are."""
    chunk = state.chunk(file_id, index)
    if chunk is None or chunk.epoch == RECOVERED:
        return
    for piece in dict.fromkeys((index, *(chunk.scheme.indexes(index) if chunk.scheme else ()))):
        if (record := state.chunk(file_id, piece)) is not None:
            for node in (*record.nodes, *record.tried, 0):  # a record without nodes goes too
                garbage.free(state, file_id, piece, node)


def _is_ours(state: Transaction, file_id: int) -> bool:
    """Whether a merge must leave this file id alone: it belongs to a running or abandoned upload of this branch, or to
    a file that has ended.
    """
    upload = state.upload(file_id)
    rebuild = _begun(state)
    was_recovered = rebuild.unknown_from <= file_id < rebuild.unknown_below  # it is refused, which tells the owner
    if (upload is not None and upload.epoch != RECOVERED) or (state.garbage(file_id) and not was_recovered):
        return True
    return file_id > lineage.read(state).skipped_to and ranges.unused(state, file_id) is not None


def _check_free(state: Transaction, name: str, file_id: int) -> None:
    """Raises FileExists unless a recovered file may take this name: the name is free, or belongs to an older file from
    the backup.
    """
    there = state.named_file(name)
    if there is None:
        return

    other_id, other = there
    rebuild = _begun(state)
    completes_backup = rebuild.known_below and not rebuild.is_merge
    is_older_file_of_backup = other_id <= file_id and other.since <= rebuild.stamp
    if not (completes_backup and is_older_file_of_backup):
        raise FileExists(f"{quoted(name)} belongs to another file")


def _begun(state: Transaction) -> RebuildRecord:
    rebuild = state.get(schema.REBUILD)
    if rebuild is None:
        raise Forbidden("no rebuild was begun here", hint="dfs rebuild does both")
    return rebuild


def _check(command: RecoverFile, rebuild: RebuildRecord) -> None:
    """Validate a recovered file.  Raises BadRequest."""
    check_name(command.name)
    check_shape(command.size, command.chunk_size, command.replication, 1)
    highest = max((chunk.generation for chunk in command.chunks), default=0)
    if command.file_id > rebuild.file_id or highest > rebuild.generation:
        raise BadRequest("the file is of another history than the one that was rebuilt, or of a later time")
    indexes = tuple(chunk.index for chunk in command.chunks)
    if not indexes or indexes != tuple(range(command.first_index, command.first_index + len(indexes))):
        raise BadRequest("a part of a file is some chunks in order")
    if indexes[-1] >= command.count:
        raise BadRequest(f"chunk {indexes[-1]} lies behind the last of {command.count}")
    if not all(0 < chunk.length <= command.chunk_size for chunk in command.chunks):
        raise BadRequest(f"a chunk has 1 to {command.chunk_size} bytes")


def _put_chunks(state: Transaction, command: RecoverFile) -> tuple[UploadRecord, int]:
    """Record the recovered chunks that have no record yet, and count them in the upload.  Returns the upload and their
    number.  Raises BadRequest.
    """
    upload = state.upload(command.file_id)
    if upload is None:
        state.head.uploads += 1
        upload = filled(UploadRecord, command, quorum=1, epoch=RECOVERED, count=0, began_ms=state.head.time_ms)
    if state.has_level(ERASING_LEVEL):
        for chunk in command.chunks:
            _forget_unfinished_chunk(state, command.file_id, chunk.index)
    fresh = [chunk for chunk in command.chunks if _is_new(state, command.file_id, chunk)]
    for chunk in fresh:
        record = ChunkRecord(chunk.generation, RECOVERED, True, chunk.length, chunk.sha256, (), ())
        state.put_chunk(command.file_id, chunk.index, record)
        state.index_replica_count(command.file_id, chunk.index, 0, command.replication)
    for found in command.shards:
        if any(chunk.index == found.index for chunk in fresh):
            _put_shards(state, command.file_id, found)

    state.head.chunks += len(fresh)
    upload = evolve(
        upload,
        name=command.name,
        count=upload.count + len(fresh),
        bytes=upload.bytes + sum(chunk.length for chunk in fresh),
        extent=max([upload.extent, *(chunk.index + 1 for chunk in fresh)]),
    )
    state.put_upload(command.file_id, upload)
    return upload, len(fresh)


def _put_shards(state: Transaction, file_id: int, found: FoundShards) -> None:
    """Record the shards of a recovered chunk, without nodes until the inventories report them.  Missing shards get
    their hash when repair has made them.  Raises BadRequest.
    """
    chunk = state.chunk(file_id, found.index)
    hashes = {shard.index: shard.sha256 for shard in found.shards}
    assert chunk is not None
    if not hashes or not all(is_shard(index) and is_piece_of(index, found.index) for index in hashes):
        raise BadRequest(f"the shards that are given for chunk {found.index} are not its own")
    needed: tuple[int, ...] = ()
    if found.scheme is not None and found.scheme.is_coded:
        found.scheme.check()
        needed = found.scheme.indexes(found.index)
        state.put_chunk(file_id, found.index, evolve(chunk, scheme=found.scheme))
        state.index_replica_count(file_id, found.index, 0, 0)
    for index in sorted({*hashes, *needed}):
        length = piece_length(index, chunk.length)
        sha256 = hashes.get(index, NO_DIGEST)
        state.put_chunk(file_id, index, evolve(chunk, committed=index in hashes, length=length, sha256=sha256))
        state.index_replica_count(file_id, index, 0, needed.count(index))


def _is_new(state: Transaction, file_id: int, chunk: CommittedChunk) -> bool:
    known = state.chunk(file_id, chunk.index)
    if known is None:
        return True
    if (known.generation, known.length, known.sha256) != (chunk.generation, chunk.length, chunk.sha256):
        raise BadRequest(f"chunk {chunk.index} was recovered as generation {known.generation} before")
    return False


# ---- composed files


def recover_recipe(state: Transaction, command: RecoverRecipe) -> Changed:
    """Recover a composed file, or some rows of its extent list, from a recipe found on chunk servers.  The answer is 0
    if nothing was new.  A list has no holder until its first file is recovered, and is kept meanwhile.
    """
    recipe = command.recipe
    info = command.recipe.file
    if max(command.content, recipe.extents, info.file_id) > _begun(state).file_id:
        return Changed(0)  # this namespace made it
    if _begun(state).knew(command.content):
        return Changed(0)
    if state.has(schema.ENDED_LISTS, recipe.extents) or (command.name and state.has(schema.DELETED, info.file_id)):
        raise FileNotFound(f"{quoted(info.name)} was deleted since it was recovered")
    if command.name and state.file(info.file_id) is not None:
        is_loose = state.has(schema.FILES, command.content) and not state.has(schema.REFERENCES, command.content)
        if _begun(state).known_below and is_loose:
            extents.hold_recipe(state, info.file_id, 0, command.content)  # the file is in the backup, and this is not
            _hide(state, command.content)
        return Changed(0)

    _content(state, command.content)
    added = _put_rows(state, recipe)
    if added:
        extents.record_rows(state, recipe.extents, recipe.first_row + len(recipe.rows), command.content)
    if command.name:
        _put_composed(state, recipe, command.name)
        extents.hold_recipe(state, info.file_id, 0, command.content)
    if state.has(schema.REFERENCES, command.content):
        _hide(state, command.content)
    return Changed(added + bool(command.name))


def recover_list(state: Transaction, command: RecoverList) -> Changed:
    """Recover one list of a tree.  It has no holder until the list above it is recovered, or its file."""
    found = command.found
    if max(command.content, found.extents, command.file_id) > _begun(state).file_id:
        return Changed(0)  # this namespace made it
    if state.has(schema.ENDED_LISTS, found.extents) or state.has(schema.DELETED, command.file_id):
        raise FileNotFound("the file was deleted since it was recovered")

    record = state.get(schema.EXTENT_LISTS, found.extents)
    if not found.rows or not 0 < found.height < HEIGHTS or (record is not None and record.height != found.height):
        raise BadRequest(f"list {found.extents:016x} does not fit what is there now")
    if record is not None and record.recorded:
        return Changed(0)
    if record is None:
        for row in found.rows:
            _check_row(state, row, found.height)
        rows = [Row(row.content, row.offset, row.length) for row in found.rows]
        extents.put_tree_list(state, found.extents, found.height, rows)
        for row in found.rows:
            if row.nameless:
                _hide(state, row.content)

    _content(state, command.content)
    extents.record_rows(state, found.extents, state.extent_list(found.extents).rows, command.content)
    _hide(state, command.content)
    return Changed(1)


def _check_row(state: Transaction, row: RecipeRow, height: int) -> None:
    """Check that what a row of a tree refers to is there.  Raises FileNotFound, BadRequest."""
    if height == 1:
        fits = _fits(state, row)
    elif (lower := state.get(schema.EXTENT_LISTS, row.content)) is None or state.has(schema.ENDED_LISTS, row.content):
        raise FileNotFound(f"its list {row.content:016x} was not recovered, or was deleted since")
    else:
        fits = (lower.height, 0, lower.length) == (height - 1, row.offset, row.length)
    if not fits:
        raise BadRequest(f"its part {row.content:016x} does not fit what is there now")


def _fits(state: Transaction, row: RecipeRow) -> bool:
    """Whether a piece is a hole, or lies within its content.  Raises FileNotFound."""
    return row.length > 0 and (row.content == HOLE or row.length <= _content(state, row.content).size - row.offset)


def _content(state: Transaction, file_id: int) -> FileRecord:
    file = state.file(file_id)
    if file is None or file.extents:
        raise FileNotFound(f"its part {file_id:016x} was not recovered, or was deleted since")
    return file


def _put_rows(state: Transaction, recipe: Recipe) -> int:
    """
    Add the rows of a recipe that the extent list lacks, and return their count.  Raises BadRequest if existing rows
    differ.
    """
    record = state.extent_list(recipe.extents)
    if not recipe.extents or recipe.first_row > record.rows:
        raise BadRequest("recipes are recovered in the order of their rows")
    fresh = []
    for number, row in enumerate(recipe.rows, recipe.first_row):
        known = state.extent(recipe.extents, number)
        if known is None and _fits(state, row):
            fresh.append(Row(row.content, row.offset, row.length, row.part))
        elif known is None or (known.content, known.offset, known.length) != (row.content, row.offset, row.length):
            raise BadRequest(f"part {number + 1} of {quoted(recipe.file.name)} does not fit what is there now")
        if row.nameless:
            _hide(state, row.content)
    if fresh:
        state.put(schema.EXTENT_LISTS, recipe.extents, evolve(record, parts=recipe.parts))
        extents.add_rows(state, recipe.extents, fresh, NO_DIGEST)
    return len(fresh)


def _put_composed(state: Transaction, recipe: Recipe, name: str) -> None:
    info = recipe.file
    check_name(name)
    check_properties(info.properties)
    check_shape(None, info.chunk_size, info.replication, 1)
    last = state.extent(recipe.extents, max(0, recipe.count - 1))
    record = state.extent_list(recipe.extents)
    if record.height:
        is_whole = (record.length, record.digest) == (info.size, info.digest)
    else:
        is_whole = last is not None and last.end == info.size
    if not is_whole or state.upload(info.file_id) is not None:
        raise BadRequest(f"the parts of {quoted(name)} do not give its size")
    _check_free(state, name, info.file_id)
    stored = files.Stored(info.size, info.digest, info.replication, info.chunk_size, 0, RECOVERED, recipe.extents)
    stored = stored._replace(holes=record.holes)
    extents.hold(state, recipe.extents, 1)
    file = files.new_file(evolve(info, name=name), stored, info.created_ms)
    names.link(state, info.file_id, file, is_restoring=bool(_begun(state).known_below))


def _hide(state: Transaction, file_id: int) -> None:
    """Take a recovered file out of lost+found, because it is only the content of a composed file."""
    file = _content(state, file_id)
    place = f"{LOST}/{file_id:016x}"
    if file.state is FileState.LIVE and file.name.startswith(place):
        names.hide(state, file_id, file, file.name[len(place) + 1 :] or place)
