"""Read many small replicas in one call on a thread; each is checked and has its own outcome."""

from collections.abc import Sequence
from contextlib import ExitStack, suppress

from dfs.chunkserver.errors import Unreadable
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.reader import ChunkReader
from dfs.chunkserver.files.segment_format import BODY, REPLICA, SMALL, NewerRecord, RecordLocation, decode_head
from dfs.chunkserver.files.segment_writer import name_of
from dfs.chunkserver.store.damage import DamageCheck
from dfs.chunkserver.store.disk import StoreDisk
from dfs.chunkserver.store.index import ReplicaIndex
from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk, IDiskFile
from dfs.disk.read_ahead import RecordReadAhead
from dfs.protocol.digests import matches
from dfs.protocol.errors import BadRequest, DFSError, DiskFailed, ReplicaCorrupt, ReplicaNotFound
from dfs.protocol.values import ChunkRef


async def get_batch(
    disk: StoreDisk, index: ReplicaIndex, damage: DamageCheck, refs: Sequence[ChunkRef], limit: int
) -> dict[ChunkRef, memoryview | DFSError]:
    """Read those of these small replicas that are in the index, up to ``limit`` bytes in all.  Returns the bytes or an
    error for each.  One that fails is rechecked, and quarantined and reported if it is damaged.  Raises DiskFailed.
    """

    async def read(refs: Sequence[ChunkRef], limit: int) -> dict[ChunkRef, memoryview | DFSError]:
        wanted = [(ref, location) for ref in refs if (location := index.location(ref)) or index.get(ref)]
        contents: list[memoryview | DFSError] = await disk.with_files(read_batch, disk.read_ahead, wanted, limit)
        return {ref: content for (ref, _), content in zip(wanted, contents, strict=True)}

    found = await read(refs, limit)
    left = limit - sum(len(each) for each in found.values() if isinstance(each, memoryview))
    for ref, error in list(found.items()):
        if isinstance(error, ReplicaCorrupt | ReplicaNotFound | Unreadable):
            try:
                if await damage.recheck(ref, str(error)) is not None:  # read wrongly once, or moved meanwhile
                    found |= await read([ref], left)
            except DFSError as failed:
                found[ref] = failed
            again = found[ref]
            left -= len(again) if isinstance(again, memoryview) else 0
    return found


def read_batch(
    disk: IDisk,
    layout: Layout,
    read_ahead: RecordReadAhead,
    wanted: Sequence[tuple[ChunkRef, RecordLocation | None]],
    limit: int,
) -> list[memoryview | DFSError]:
    """Read and verify whole small replicas, and return the bytes or an error for each.  Blocks.

    :param wanted: with where each is packed, if it is.
    :param limit: bytes of all together; what is beyond is refused.
    """
    found: list[memoryview | DFSError] = []
    sound = _read_sound(disk, layout, wanted)
    for at, (ref, location) in enumerate(wanted):
        try:
            content = (
                sound[at] if at in sound and len(sound[at]) <= limit else _read(disk, layout, ref, location, limit)
            )
        except NotFound:
            found.append(ReplicaNotFound("the replica is not there"))
        except DiskError as error:
            found.append(DiskFailed(f"the replica cannot be read: {error}"))
        except DFSError as error:
            found.append(error)
        else:
            limit -= len(content)
            found.append(content)
            if location is not None:
                read_ahead.note(disk, layout.segment(name_of(location.segment)), location.offset)
    return found


def _read_sound(
    disk: IDisk, layout: Layout, wanted: Sequence[tuple[ChunkRef, RecordLocation | None]]
) -> dict[int, memoryview]:
    """The fast path of a batch: read the packed replicas of one piece, opening each segment once.  Returns those whose
    header and hash are right, by their position in ``wanted``.

    :func:`_read` reads the others: for a longer replica the CRCs of its footer cost less than a hash.
    """
    sound: dict[int, memoryview] = {}
    files: dict[int, IDiskFile] = {}
    with suppress(DiskError, NewerRecord), ExitStack() as stack:
        for at, (ref, location) in enumerate(wanted):
            if location is None:
                continue
            if (file := files.get(location.segment)) is None:
                file = files[location.segment] = disk.open(layout.segment(name_of(location.segment)), writable=False)
                stack.callback(file.close)
            head = decode_head(file.pread(BODY, location.offset), location, None)
            if head is not None and head.kind == REPLICA and head.ref == ref and 0 < head.held.length <= SMALL:
                content = file.pread(head.held.length, location.offset + BODY)
                if matches(content, head.held.sha256):
                    sound[at] = memoryview(content)
    return sound


def _read(disk: IDisk, layout: Layout, ref: ChunkRef, location: RecordLocation | None, limit: int) -> memoryview:
    reader = ChunkReader(disk, layout, ref, location)
    try:
        length = reader.footer.length
        if not 0 < length <= limit:
            raise BadRequest(f"{length} bytes do not fit in a batch here")
        (block,) = reader.read(0, length)
        return block.pieces[0]
    finally:
        reader.close()
