"""Keeps an upload from being acknowledged after one of its chunks was lost.  Its writer may delete the original then.

A chunk is committed long before the end of a large upload, and all its disks may die meanwhile.  The chunks' records
are read only while the cluster may have lost any chunk, so a healthy cluster pays nothing.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.quoting import quoted
from dfs.protocol.errors import Unavailable
from dfs.protocol.messages import CompleteMultipart

PAGE = 100  # chunks that one query reads
CHECK_TIMEOUT = 2.0
"""Seconds after which the remaining chunks are taken as sound.  The writer would not wait much longer for its answer,
and a huge upload could then never end."""


def are_possible(leader: Leader) -> bool:
    """Whether any chunk may be lost.  After a rebuild all seem to be, until the inventories have come."""
    return leader.repair_planner.may_have_lost_chunks() and leader.has_inventories()


def refusal(name: str) -> Unavailable:
    message = f"a part of {quoted(name)} was lost with its disks during the upload"
    return Unavailable(message, hint="bring those disks back, or upload the file again")


async def is_any_in(leader: Leader, uploads: Iterable[tuple[int, int]]) -> bool:
    """Whether a committed chunk of these uploads cannot be read from the disks that are not dead.  Raises DFSError.

    :param uploads: each one's file id, and its number of chunks.
    """
    services = leader.services
    end = services.seconds() + CHECK_TIMEOUT
    living = frozenset(filter(leader.is_alive, services.roster.numbers()))
    pages = ((file_id, range(count)[at : at + PAGE]) for file_id, count in uploads for at in range(0, count, PAGE))
    for file_id, indexes in pages:
        is_lost = await services.database.read_stale(_is_any_lost, file_id, indexes, living)
        leader.check()
        if is_lost or services.seconds() > end:
            return is_lost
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


def uploaded_parts(store: IKeyValueStore, request: CompleteMultipart) -> list[tuple[int, int]]:
    """Return the file id and the number of chunks of each chosen part that is a whole stored file.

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
            found.append((part.content, file.count))
    return found
