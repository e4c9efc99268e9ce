"""Makes a replica from bytes that lie on the same disk: a file in the quarantine, or a stale replica."""

from dfs.chunkserver.errors import Unreadable
from dfs.chunkserver.files.reader import READ, ChunkReader
from dfs.chunkserver.files.segment_format import RecordLocation
from dfs.chunkserver.store.store import ChunkStore
from dfs.protocol.digests import is_fast
from dfs.protocol.errors import ReplicaCorrupt, ReplicaNotFound
from dfs.protocol.messages import HeldReplica
from dfs.protocol.values import ChunkRef

type Source = tuple[ChunkRef, RecordLocation | str | None]
"""A replica and where it lies: in a segment, at a path, or (None) in its own file."""


async def copy_within_disk(store: ChunkStore, source: Source, ref: ChunkRef, sha256: bytes) -> HeldReplica:
    """Durably store the bytes of ``source`` as the replica ``ref``, if they have this hash.  The source stays.

    Raises ReplicaCorrupt, ReplicaNotFound, Unreadable, NoSpace, DiskFailed.
    """
    reader: ChunkReader = await store.disk.with_files(ChunkReader, *source)
    try:
        held = await _copy(store, reader, ref, sha256)
    except Exception:
        await store.disk.run(reader.close)
        raise
    await store.disk.run(reader.close)
    return held


async def _copy(store: ChunkStore, reader: ChunkReader, ref: ChunkRef, sha256: bytes) -> HeldReplica:
    node = store.disk.node
    if reader.footer.sha256 != sha256:
        raise ReplicaCorrupt(f"{node} has bytes that differ from the committed ones", nodes=(node,))

    length = reader.footer.length
    writing = store.begin(
        ref, max(1, length), length, reader.footer.description, is_upload=False, has_fast_hash=is_fast(sha256)
    )
    try:
        for offset in range(0, length, READ):
            await writing.append(await store.disk.run(reader.read, offset, READ))
    except Exception:
        await writing.abort()
        raise
    return await writing.finish((), length, sha256)


async def salvage(store: ChunkStore, ref: ChunkRef, sha256: bytes) -> int | None:
    """Find the replica ``ref`` with this hash, or make it from one of another generation, and read it back.

    Returns its change number, or None if no sound one is here.  Raises DFSError.
    """
    if (listed := store.index.get(ref)) is not None:  # its put ended late, and nobody has reported it
        footer = await store.read_back(ref)
        return listed.number if footer.sha256 == sha256 else None

    for source in _other_generations(store, ref):
        try:
            held = await copy_within_disk(store, source, ref, sha256)
        except ReplicaCorrupt, ReplicaNotFound, Unreadable:
            continue  # another one may be sound
        await store.read_back(ref)
        return held.number
    return None


def _other_generations(store: ChunkStore, ref: ChunkRef) -> list[Source]:
    layout = store.disk.layout
    listed = (each.ref for each in store.index.generations(ref.file_id, ref.index))
    sources: list[Source] = [(each, store.index.location(each)) for each in listed]
    for _, entry in store.quarantine.of_chunk(layout.cluster, ref.file_id, ref.index):
        if entry.ref is not None:
            sources.append((entry.ref, f"{layout.quarantine}/{entry.name}"))
    return [(other, place) for other, place in sources if other != ref]
