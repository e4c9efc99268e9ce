"""Keeps an upload from being acknowledged after one of its chunks was lost.  Its writer may delete the original then.

A chunk is committed long before the end of a large upload, and all its disks may die meanwhile.  The chunks' records
are read only while the cluster may have lost any chunk, so a healthy cluster pays nothing.  A refused upload stays as
it is, because the disks may return.
"""

from collections.abc import Collection

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.quoting import quoted
from dfs.protocol.errors import UPLOAD_ANEW, Unavailable
from dfs.protocol.messages import CompleteMultipart

PAGE = 100  # chunks that one query reads
MAX_CHECKED = 4096
"""Of more chunks in one request, about so many are read, evenly spread.  The writer would not wait for all, and dead
disks rarely take only a few."""


async def check_upload(leader: Leader, file_id: int) -> None:
    """Raise Unavailable if this upload has lost a chunk.  One that is committed already passes.  Raises DFSError."""
    if not _may_have_lost_any(leader):
        return
    upload = await leader.services.database.read(queries.upload, file_id)
    if upload is not None and await _has_lost(leader, file_id, range(0, upload.extent, _stride(upload.extent))):
        raise Unavailable(f"a part of {quoted(upload.name)} was lost with its disks during the upload", UPLOAD_ANEW)


async def check_parts(leader: Leader, request: CompleteMultipart) -> None:
    """Raise Unavailable if a part that this request has chosen has lost a chunk.  Raises DFSError."""
    if not _may_have_lost_any(leader):
        return
    parts = await leader.services.database.read(_uploaded_parts, request)
    stride = _stride(sum(count for _, _, count in parts))
    for number, file_id, count in parts:
        if await _has_lost(leader, file_id, range(0, count, stride)):
            advice = "bring those disks back, or upload the file again"  # in the message, since S3 shows no hint
            raise Unavailable(f"part {number} of {quoted(request.name)} was lost with its disks: {advice}")


def _may_have_lost_any(leader: Leader) -> bool:
    """Whether any chunk may be lost.  After a rebuild all seem to be, until the inventories have come."""
    return leader.repair_planner.may_have_lost_chunks() and leader.has_inventories()


def _stride(chunks: int) -> int:
    return max(1, -(-chunks // MAX_CHECKED))


async def _has_lost(leader: Leader, file_id: int, indexes: range) -> bool:
    """Whether one of these chunks is committed, and cannot be read from the disks that are not dead."""
    for at in range(0, len(indexes), PAGE):
        leader.check()
        living = frozenset(filter(leader.is_alive, leader.services.roster.numbers()))
        if await leader.services.database.read_stale(_is_any_lost, file_id, indexes[at : at + PAGE], living):
            return True
    return False


def _is_any_lost(store: IKeyValueStore, file_id: int, indexes: range, living: Collection[int]) -> bool:
    for index in indexes:
        chunk = queries.chunk(store, file_id, index)
        if chunk is None or not chunk.committed:
            continue
        pieces = (chunk,) if chunk.scheme is None else queries.shards(store, file_id, index, chunk.scheme)
        needed = 1 if chunk.scheme is None else chunk.scheme.data
        if sum(any(node in living for node in piece.nodes) for piece in pieces) < needed:
            return True
    return False


def _uploaded_parts(store: IKeyValueStore, request: CompleteMultipart) -> list[tuple[int, int, int]]:
    """Return the number, the file id and the count of chunks of each chosen part that is a whole stored file.

    There are none once the upload is completed, so that a repeated request gets its answer.
    """
    upload = schema.MULTIPARTS.get(store, request.upload_id)
    if upload is None or not upload.is_open or upload.name != request.name:
        return []

    found = []
    for chosen in request.parts:
        part = schema.PARTS.get(store, request.upload_id, chosen.number)
        if part is None or part.extents:
            continue
        file = schema.FILES.get(store, part.content)
        if file is not None and file.size == part.length:
            found.append((chosen.number, part.content, file.count))
    return found
