"""Finds the replicas that the index lists although their records are marked as removed (doc/adr/chunk-index.md).

A start of 0.4.0 to 0.6.0 could erase both places of a replica that was being moved, and leave it in the index.  No
inventory shows that, and the scrub may take weeks to get there.  So each segment that the saved index of such a release
knows is compared with the index once, the newest first.  What is found goes the way of any missing replica
(dfs.chunkserver.store.damage).
"""

from collections.abc import Sequence

from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.saved_index import Snapshot
from dfs.chunkserver.files.segment_format import RecordHead
from dfs.chunkserver.files.segment_scan import SegmentContent
from dfs.chunkserver.store.index import ReplicaIndex
from dfs.chunkserver.store.store import ChunkStore
from dfs.disk.interfaces import IDisk


async def check_next(store: ChunkStore) -> int:
    """Compare the newest unchecked segment with the index.  Returns its number, or 0 if none is left.  Raises
    DFSError."""
    number = store.packed.usage.last_upto(store.saved.unchecked_upto)
    if not number:
        return 0
    await check(store, number)
    store.saved.checked(number)
    return number


async def check(store: ChunkStore, number: int) -> None:
    """Compare a segment with the index, unless :func:`check_next` is past it.  This must come before a hole is punched
    in it, which would destroy what can still be rescued.  Raises DFSError.
    """
    if number <= store.saved.unchecked_upto and await store.disk.with_files(_may_have_new_marks, number):
        await drop_removed(store, await store.packed.scan(number))


async def drop_removed(store: ChunkStore, found: SegmentContent) -> int:
    """Take the removed records of a scanned segment off the index, and report them.  Returns how many of them the index
    still lists.  Raises DFSError.
    """
    listed: list[RecordHead] = await store.disk.run(_listed, store.index.snapshot(), found.removed)
    for head in listed:
        await store.damage.recheck(head.ref, "its record is marked as removed")
    return sum(store.index.location(head.ref) == head.location for head in listed)


def _may_have_new_marks(disk: IDisk, layout: Layout, number: int) -> bool:
    """A mark deletes the segment's summary, and whoever writes another has compared the segment with the index."""
    return not disk.exists(layout.summary(number))


def _listed(snapshot: Snapshot, heads: Sequence[RecordHead]) -> list[RecordHead]:
    """The records that the index lists.  On a thread, because a segment may have 16,000."""
    index = ReplicaIndex()
    index.restore(snapshot)
    return [head for head in heads if index.location(head.ref) == head.location]
