"""Copies a record of a segment into the quarantine, and checks the copy, so that the record may be erased.

The record may be damaged.  So a copy is faithful if it is intact, or else if it equals a second read of the record.
Everything here blocks.
"""

from contextlib import closing
from hashlib import sha256

from attrs import evolve, frozen

from dfs.chunkserver.files import footer, quarantine, segment_reader, segment_writer
from dfs.chunkserver.files.footer import BadFooter
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.quarantine import Entry
from dfs.chunkserver.files.segment_format import BODY, RecordLocation
from dfs.chunkserver.store import copies
from dfs.disk.errors import MEDIA_ERRORS, DiskError, NotFound
from dfs.disk.interfaces import IDisk
from dfs.erasing.proofs import Copy
from dfs.protocol.values import ChunkRef

RESCUED = "rescued"
"""The reason in the quarantine of a replica that was listed, and whose record was marked as removed."""


@frozen
class Copied:
    """A record's faithful copy in the quarantine.

    :ivar original: the hash of the record.  Both hashes of a damaged record cover its footer too.
    """

    entry: Entry
    copy: Copy
    original: bytes


def copy_aside(
    disk: IDisk,
    layout: Layout,
    ref: ChunkRef,
    location: RecordLocation,
    length: int,
    reason: str,
    at_ms: int,
    nonce: bytes,
) -> Copied | None:
    """Durably copy a record's body to a file in the quarantine.  Returns None, and leaves no file, if the disk cannot
    read the record or the copy is not faithful.  Raises DiskError.
    """
    body = _body_if_readable(disk, layout, ref, location, length)
    if body is None:
        return None
    entry = quarantine.set_bytes_aside(disk, layout, ref, body, reason, at_ms, nonce)

    path = f"{layout.quarantine}/{entry.name}"
    copy = copies.examined(disk, layout, ref, path)
    if copy.sha256 is not None:
        return Copied(entry, copy, copy.sha256)

    written = _content_if_readable(disk, path)
    again = _body_if_readable(disk, layout, ref, location, length)
    if written is not None and written == again:
        return Copied(entry, evolve(copy, sha256=sha256(written).digest()), sha256(again).digest())
    _take_back(disk, layout, entry)
    return None


def rescue(
    disk: IDisk, layout: Layout, ref: ChunkRef, location: RecordLocation, length: int, at_ms: int, nonce: bytes
) -> Entry | None:
    """Durably copy a record that is marked as removed into the quarantine.  Returns None, and leaves no file, unless
    its bytes are still intact.  A hole spares a record's first page, so those of a short one are.  Raises DiskError.
    """
    try:
        body = _without_head(disk, layout, location, length)
    except NotFound:
        return None
    entry = quarantine.set_bytes_aside(disk, layout, ref, body, RESCUED, at_ms, nonce)
    if copies.examined(disk, layout, ref, f"{layout.quarantine}/{entry.name}").sha256 is not None:
        return entry
    _take_back(disk, layout, entry)
    return None


def _take_back(disk: IDisk, layout: Layout, entry: Entry) -> None:
    """Delete a copy that has just been made and is of no use.  Its source stays."""
    disk.unlink(f"{layout.quarantine}/{entry.name}")
    disk.sync_folder(layout.quarantine)


def _content_if_readable(disk: IDisk, path: str) -> bytes | None:
    try:
        with closing(disk.open(path, writable=False)) as file:
            return file.pread(file.size(), 0)
    except DiskError as error:
        if error.errno not in MEDIA_ERRORS:
            raise
        return None


def _body_if_readable(
    disk: IDisk, layout: Layout, ref: ChunkRef, location: RecordLocation, length: int
) -> bytes | None:
    try:
        return _raw_body(disk, layout, ref, location, length)
    except DiskError as error:
        if error.errno not in MEDIA_ERRORS:
            raise
        return None


def _raw_body(disk: IDisk, layout: Layout, ref: ChunkRef, location: RecordLocation, length: int) -> bytes:
    """Read a record's chunk and footer without verifying them."""
    try:
        record = segment_reader.open_record(disk, layout, ref, location, aside=True, from_disk=True)
    except BadFooter:
        return _without_head(disk, layout, location, length)
    try:
        return record.pread(record.size(), 0)
    finally:
        record.close()


def _without_head(disk: IDisk, layout: Layout, location: RecordLocation, length: int) -> bytes:
    """Read a packed replica and its footer, when no record header gives the footer's length."""
    limit = length + footer.footer_length(length) + footer.MAX_DESCRIPTION
    file = disk.open(layout.segment(segment_writer.name_of(location.segment)), writable=False)
    try:
        found = file.pread(limit, location.offset + BODY)
    finally:
        file.close()
    return found[: length + footer.declared_length(found, length)]
