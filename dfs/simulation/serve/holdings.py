"""Reads from a drive which pieces of files and which log entries it holds.  It asks no server, and no operation is
counted or fails.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from weakref import WeakKeyDictionary

from attrs import define, field

from dfs.chunkserver.files import footer, segment_format
from dfs.chunkserver.files.segment_format import ASIDE, BODY, PAGE, REPLICA, RecordLocation
from dfs.chunkserver.files.segment_writer import number_of
from dfs.kv.errors import StoreCorrupt
from dfs.kv.folder import MARKER, decode_marker
from dfs.metaserver.damaged_tables import DAMAGED
from dfs.protocol.lineage import LINEAGE_CODEC
from dfs.protocol.redundancy import chunk_of, data_of
from dfs.runtime.disk_names import CHUNKS, DISK_FILE, METADATA
from dfs.serve.record import KEY_FILES, DiskRecord, decode
from dfs.simulation.cluster.disk_view import peek
from dfs.simulation.serve.changes import Change, StoredFile
from dfs.simulation.serve.drives import ROOT, Drive
from dfs.simulation.world.folders import Folder
from dfs.simulation.world.inode import Inode

type Piece = tuple[int, int]
"""A file's id, and the index of a chunk or of a shard."""

RECOVERY_DRAFT = f"{METADATA}.restoring"
"""No member's folder, but a scratch copy of a recovery's base.  The next attempt removes it, so it keeps no entry
safe."""


@define
class Holdings:
    """The pieces of files and the log entries that one drive holds, or several together.

    :ivar pieces: all, also those in the quarantine.  ``replicas`` are without those.
    :ivar lengths: the bytes of each of the ``replicas``.
    :ivar entries: the changes in any member's folder, also in one that is set aside.
    :ivar applied: those of them that are in tables, and not only in a log.
    """

    pieces: set[Piece] = field(factory=set)
    replicas: set[Piece] = field(factory=set)
    lengths: dict[Piece, int] = field(factory=dict)
    entries: set[Change] = field(factory=set)
    applied: set[Change] = field(factory=set)


def together(several: Iterable[Holdings]) -> Holdings:
    total = Holdings()
    for each in several:
        total.pieces |= each.pieces
        total.replicas |= each.replicas
        total.lengths |= each.lengths
        total.entries |= each.entries
        total.applied |= each.applied
    return total


def gives_chunk(pieces: Iterable[Piece], file_id: int, chunk: int) -> bool:
    """Whether there is a copy of the chunk among the pieces, or enough shards of one code."""
    needs = [data_of(index) for owner, index in pieces if owner == file_id and chunk_of(index) == chunk]
    return any(needs.count(needed) >= needed for needed in needs)


def gives_file(pieces: set[Piece], file: StoredFile) -> bool:
    return all(gives_chunk(pieces, file.file_id, chunk) for chunk in range(file.chunks))


@lru_cache(maxsize=64)
def _decode_record(content: bytes) -> DiskRecord:
    """Parse a disk's record.  The result is cached, since the ledger reads the same few at every audit."""
    return decode(content)


def record_of(drive: Drive) -> DiskRecord | None:
    for name in (DISK_FILE, f"{DISK_FILE}.copy"):
        with suppress(ValueError):
            return _decode_record(peek(drive.files, f"{ROOT}/{name}") or b"")
    return None


def noted_changes(memory: Mapping[str, str]) -> int:
    """How many changes the state had that a machine's memory has noted last; 0 if it has noted none."""
    latest = (json.loads(note)[0] for note in memory.values())
    return max((LINEAGE_CODEC.decode(bytes.fromhex(position)).changes for _, position, *_ in latest), default=0)


def is_shut_out(drive: Drive) -> bool:
    """Whether the drive has no key or is retired, so that nothing on it can be served."""
    if not any(peek(drive.files, f"{ROOT}/{name}") for name in KEY_FILES):
        return True
    record = record_of(drive)
    return record is not None and record.is_retired


def _files_below(place: Folder | Inode | None) -> Iterator[tuple[str, Inode]]:
    folders = [place] if isinstance(place, Folder) else []
    while folders:
        for name, inner in folders.pop().entries.items():
            if isinstance(inner, Inode):
                yield name, inner
            elif inner.entries:
                folders.append(inner)


class DriveReader:
    """Reads the holdings of drives.  It caches which piece each replica's file holds."""

    def __init__(self) -> None:
        self._pieces: WeakKeyDictionary[Inode, dict[Piece, int]] = WeakKeyDictionary()

    def read(self, drive: Drive, changes: Sequence[Change]) -> Holdings:
        found = Holdings()
        root = drive.files.tree.folder(ROOT)
        for name, place in root.entries.items():
            if name == CHUNKS and isinstance(place, Folder):
                self._read_chunk_folder(place, found)
            elif name.startswith(METADATA) and name != RECOVERY_DRAFT and isinstance(place, Folder):
                _read_member(place, changes, found)
        return found

    def _read_chunk_folder(self, folder: Folder, found: Holdings) -> None:
        for name, inode in _files_below(folder.entries.get("chunks")):
            if name.endswith(".chunk"):
                found.lengths |= self._piece_in(inode)
        for _, inode in _files_below(folder.entries.get("quarantine")):
            found.pieces.update(self._piece_in(inode))
        for name, inode in _files_below(folder.entries.get("segments")):
            if (number := number_of(name)) is not None:
                _read_segment(number, inode.content, found)
        found.replicas.update(found.lengths)
        found.pieces |= found.replicas

    def _piece_in(self, inode: Inode) -> dict[Piece, int]:
        """Return the piece that a replica's footer names, with its length.  Nothing if the file has no footer."""
        if inode not in self._pieces:
            try:
                described = footer.decode(bytes(inode.content[-footer.MAX_FOOTER :]), len(inode.content))
            except footer.BadFooter:
                return {}
            self._pieces[inode] = {(described.file_id, described.index): described.length}
        return self._pieces[inode]


def _read_segment(number: int, content: bytearray, found: Holdings) -> None:
    offset = PAGE
    while offset < len(content):
        head = None
        if content[offset]:  # most of a segment is zeros
            head = segment_format.decode_head(
                bytes(content[offset : offset + BODY]), RecordLocation(number, offset), None
            )
        if head is not None and head.kind == REPLICA:
            found.lengths[head.held.file_id, head.held.index] = head.held.length
        elif head is not None and head.kind == ASIDE:
            found.pieces.add((head.held.file_id, head.held.index))
        offset = offset + PAGE if head is None else head.end


def _files_in_force(store: Folder | Inode | None) -> Iterator[tuple[str, Inode]]:
    """Yield the files of a store without its other generations, such as a snapshot that is only partly received.
    Nothing can open those, so they keep no entry safe.
    """
    if not isinstance(store, Folder):
        return
    in_force = ""
    if isinstance(marker := store.entries.get(MARKER), Inode):
        with suppress(StoreCorrupt):
            in_force = decode_marker(bytes(marker.content), MARKER).folder_name

    for name, place in store.entries.items():
        if isinstance(place, Inode):
            yield name, place
        elif not (in_force and name.startswith("tables-") and name != in_force):
            yield from _files_below(place)


def _read_member(folder: Folder, changes: Sequence[Change], found: Holdings) -> None:
    """Add to ``found`` the changes that a member's folder holds in its tables or its log.  Tables that are marked as
    damaged hold nothing.
    """
    tables = list(_files_in_force(folder.entries.get("tables")))
    if all(name != DAMAGED for name, _ in tables):
        for _, inode in tables:
            found.applied.update(each for each in changes if inode.contains(each.operation))
    found.entries |= found.applied

    for _, inode in _files_below(folder.entries.get("raft")):
        unseen = [each for each in changes if each not in found.entries]
        found.entries.update(each for each in unseen if inode.contains(each.operation))
