"""Reads many small replicas from the disk with few seeks, for a run of copies and for its read-back.

Records that lie close together in a segment are read with one call, gaps included.  Nothing comes from the kernel's
cache.  Each replica passes the checks of dfs.chunkserver.files.reader.verify: record header, footer, CRC and hash.

Only what is sound is returned.  The caller reads any other replica alone, and that read tells why and handles damage.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, suppress

from dfs.chunkserver.files import footer as footers
from dfs.chunkserver.files.footer import BadFooter, Footer
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.reader import READ, ChunkReader
from dfs.chunkserver.files.segment_format import BODY, REPLICA, NewerRecord, RecordLocation, decode_head, record_size
from dfs.chunkserver.files.segment_writer import SmallPut, name_of
from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.store.turns import Turn
from dfs.codec.record import record
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.protocol.errors import DFSError, ReplicaCorrupt
from dfs.protocol.limits import MAX_SMALL
from dfs.protocol.values import ChunkRef

MAX_SPAN = READ
"""Bytes of one read.  A spinning disk passes over them in less time than a seek takes, and a client waits no longer."""


@record
class _Record:
    """A packed replica.  Its record ends at or before ``end``: the index does not know the length of its footer."""

    ref: ChunkRef
    location: RecordLocation
    end: int


async def sound_replicas(store: ChunkStore, refs: Iterable[ChunkRef]) -> dict[ChunkRef, SmallPut]:
    """Read these small replicas from the disk, and return those that are listed and sound.  The reads take turns with
    those of other jobs.  Raises DiskFailed.
    """
    packed: list[_Record] = []
    in_own_files: list[ChunkRef] = []
    for ref in refs:
        listed = store.index.get(ref)
        if listed is None or not 0 < listed.length <= MAX_SMALL:
            continue
        if (location := store.index.location(ref)) is None:
            in_own_files.append(ref)
        else:
            longest = listed.length + footers.footer_length(listed.length) + footers.MAX_DESCRIPTION
            packed.append(_Record(ref, location, location.offset + record_size(longest)))

    sound: list[SmallPut] = []
    turn = Turn(store.turns)
    try:
        for span in _spans(packed):
            sound += await turn.run(store.disk.with_files, _read_span, span)
        for ref in in_own_files:
            sound += await turn.run(store.disk.with_files, _read_file, ref)
    finally:
        turn.leave()
    return {each.ref: each for each in sound}


def _spans(records: Iterable[_Record]) -> Iterator[list[_Record]]:
    """Sort records by their place on the disk, and group those that one read covers."""
    span: list[_Record] = []
    for each in sorted(records, key=lambda each: (each.location.segment, each.location.offset)):
        start = (span[0] if span else each).location
        if each.location.segment != start.segment or each.end > start.offset + MAX_SPAN:
            yield span
            span = []
        span.append(each)
    if span:
        yield span


# ---- on a thread


def _read_span(disk: IDisk, layout: Layout, span: Sequence[_Record]) -> list[SmallPut]:
    """Read the records of a span with one call, and return the sound ones.  After an error of the disk none is."""
    first = span[0].location
    try:
        with closing(disk.open(layout.segment(name_of(first.segment)), writable=False)) as file:
            file.distrust_cache()
            content = file.pread(span[-1].end - first.offset, first.offset)
    except DiskError:
        return []

    sound = []
    for each in span:
        stored = content[each.location.offset - first.offset : each.end - first.offset]
        with suppress(BadFooter, NewerRecord, ReplicaCorrupt):
            sound.append(_unpacked(layout, each, stored))
    return sound


def _unpacked(layout: Layout, wanted: _Record, content: bytes) -> SmallPut:
    """Decode and verify the record at the start of ``content``.  Raises BadFooter, NewerRecord, ReplicaCorrupt."""
    head = decode_head(content, wanted.location, None)
    if head is None or head.kind != REPLICA or head.ref != wanted.ref:
        raise ReplicaCorrupt("the replica's record is not there")
    body = content[BODY : BODY + head.body]
    footer = footers.decode(body, head.body)
    if footer.ref != wanted.ref or footer.cluster != layout.cluster:
        raise ReplicaCorrupt("the footer belongs to another chunk")
    return _verified(footer, body[: footer.length])


def _read_file(disk: IDisk, layout: Layout, ref: ChunkRef) -> list[SmallPut]:
    """Read a small replica that has a file of its own, and return it if it is sound."""
    try:
        with closing(ChunkReader(disk, layout, ref, from_disk=True)) as reader:
            blocks = reader.read(0, MAX_SMALL)
            return [_verified(reader.footer, b"".join(piece for block in blocks for piece in block.pieces))]
    except DiskError, DFSError:
        return []


def _verified(footer: Footer, content: bytes) -> SmallPut:
    replica = SmallPut(footer.ref, content, footer.crcs, footer.sha256, footer.description)
    replica.check()
    return replica
