"""Describes the copies of a replica for the gate, which lets one go only if another one stays (dfs.erasing).

A folder has two copies while a replica moves: to another segment, into the quarantine, or out of it.
"""

from dfs.chunkserver.errors import Unreadable
from dfs.chunkserver.files import reader
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.segment_format import RecordLocation
from dfs.chunkserver.files.segment_writer import name_of
from dfs.chunkserver.store.index import ReplicaIndex
from dfs.disk.errors import NotFound
from dfs.disk.interfaces import IDisk
from dfs.erasing.proofs import Copy, DuplicatePiece, Place
from dfs.protocol.errors import ReplicaCorrupt
from dfs.protocol.values import ChunkRef

type Where = RecordLocation | str | None
"""A record in a segment, the path of a file in the quarantine, or None for the replica's own file."""


def place_of(layout: Layout, ref: ChunkRef, where: Where) -> Place:
    if isinstance(where, RecordLocation):
        return Place(layout.segment(name_of(where.segment)), where.offset)
    return Place(where or layout.path(ref))


def verified(disk: IDisk, layout: Layout, ref: ChunkRef, where: Where) -> Copy:
    """Read a copy from the disk, and compare it with its checksums.  Blocks.  Raises as reader.verify."""
    footer = reader.verify(disk, layout, ref, where)
    return Copy(footer.ref, place_of(layout, ref, where), footer.sha256)


def examined(disk: IDisk, layout: Layout, ref: ChunkRef, where: Where) -> Copy:
    """As :func:`verified`, but a copy that is damaged or gone is returned without a hash.  Blocks.  Raises
    DiskError."""
    try:
        return verified(disk, layout, ref, where)
    except ReplicaCorrupt, Unreadable, NotFound:
        return Copy(ref, place_of(layout, ref, where), None)


def duplicate_proof(layout: Layout, index: ReplicaIndex, erased: Copy, kept: Copy) -> DuplicatePiece:
    """Collect the facts by which dfs.erasing decides whether one of two copies may go now."""
    ref = erased.ref
    listed = None if index.get(ref) is None else place_of(layout, ref, index.location(ref))
    return DuplicatePiece(erased, kept, listed)
