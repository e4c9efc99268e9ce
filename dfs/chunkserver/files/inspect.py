"""Lists the replicas in a chunk server's folder without changing it, for ``dfs store replicas``.

Everything here blocks.  No lock is taken, so a server may use the folder at the same time: what it writes or
removes meanwhile may be listed as unfinished, or be missing.
"""

import os
from collections.abc import Iterator
from itertools import chain

from attrs import evolve, frozen

from dfs.chunkserver.errors import Unreadable
from dfs.chunkserver.files import reader, segment_scan, startup
from dfs.chunkserver.files.encryption import files_of
from dfs.chunkserver.files.footer import BadFooter
from dfs.chunkserver.files.identity import read
from dfs.chunkserver.files.paths import Layout, chunk_folders, is_temporary, may_hold_data
from dfs.chunkserver.files.segment_format import BODY, RecordHead, RecordLocation
from dfs.chunkserver.files.segment_writer import name_of, number_of
from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk
from dfs.disk.keys import DiskKeys
from dfs.protocol.errors import ReplicaCorrupt
from dfs.protocol.values import ChunkRef, chunk_id


@frozen
class FoundReplica:
    """One line of a folder's listing: a replica, or a file or record that should have been one.

    :ivar ref: None where nothing tells whose it is.
    :ivar chunk: its chunk's id in hex, "" where that is not known.
    :ivar path: of the file that it lies in, its own or a segment; ``offset`` where its first byte is there.
    :ivar length: of the chunk in bytes.
    :ivar packed: whether that file is a segment.
    :ivar problem: why it does not count, or is not whole; "" where nothing is wrong.
    """

    ref: ChunkRef | None
    chunk: str
    path: str
    offset: int
    length: int
    packed: bool
    problem: str = ""


def layout_of(disk: IDisk, root: str) -> Layout:
    """The layout of a chunk server's data folder, from its identity file.  Raises RefusedStart, DiskError."""
    return Layout(root, read(disk, root).cluster)


def open_files(disk: IDisk, root: str, keys: DiskKeys | None) -> IDisk:
    """Return a disk that reads the folder's files, and decrypts them if they are encrypted.  Raises RefusedStart,
    DiskError.
    """
    return files_of(disk, root, read(disk, root), keys, os.urandom)


def inspect_folder(disk: IDisk, layout: Layout, prefix: str = "", verify: bool = False) -> Iterator[FoundReplica]:
    """List the folder's replicas: files first, then records in segments.  Removed records and the quarantine are left
    out.  Raises RefusedStart for what another cluster or a newer program wrote, DiskError.

    :param prefix: of a chunk's id; others, and what nobody can name, are left out where it is given.
    :param verify: read every byte of each and compare it with its checksums; else only footers and heads are read.
    """
    for found in chain(_files(disk, layout, prefix), _records(disk, layout)):
        if found.chunk.startswith(prefix):
            yield _verified(disk, layout, found) if verify and not found.problem else found


def _files(disk: IDisk, layout: Layout, prefix: str) -> Iterator[FoundReplica]:
    for folder in chunk_folders(layout.root):
        if "".join(folder.split("/")[-2:]).startswith(prefix[:2]):
            for name in filter(may_hold_data, disk.list_folder(folder)):
                yield _file(disk, layout, folder, name)


def _file(disk: IDisk, layout: Layout, folder: str, name: str) -> FoundReplica:
    path = f"{folder}/{name}"
    chunk = name.partition(".")[0]
    if is_temporary(name):
        return FoundReplica(None, chunk, path, 0, 0, False, "unfinished")
    try:
        footer = startup.examine(disk, layout, folder, name)
    except BadFooter as bad:
        return FoundReplica(None, chunk, path, 0, 0, False, f"{bad.reason}: {bad}")
    except DiskError as error:
        return FoundReplica(None, chunk, path, 0, 0, False, str(error))
    return FoundReplica(footer.ref, chunk, path, 0, footer.length, False)


def _records(disk: IDisk, layout: Layout) -> Iterator[FoundReplica]:
    for number in segment_scan.numbers_of(disk, layout):
        path = layout.segment(name_of(number))
        try:
            found = segment_scan.scan(disk, layout, number, durable=False)
        except NotFound:
            continue  # compacted since the folder was listed
        yield from (_record(layout, path, head, "") for head in found.replicas)
        yield from (_record(layout, path, head, "marked as quarantined, but not moved") for head in found.aside)
        yield from (FoundReplica(None, "", path, at, 0, True, "damaged") for at in found.damaged)
        yield from (FoundReplica(None, "", path, at, 0, True, "unfinished") for at in found.torn)
        yield from (FoundReplica(None, "", path, at, 0, True, reason) for at, reason in found.unreadable)


def _record(layout: Layout, path: str, head: RecordHead, problem: str) -> FoundReplica:
    held = head.held
    chunk = chunk_id(layout.cluster, held.file_id, held.index).hex()
    return FoundReplica(head.ref, chunk, path, head.location.offset + BODY, held.length, True, problem)


def _verified(disk: IDisk, layout: Layout, found: FoundReplica) -> FoundReplica:
    assert found.ref is not None, found.path
    where = None
    if found.packed:
        number = number_of(found.path.rpartition("/")[2])
        assert number is not None, found.path
        where = RecordLocation(number, found.offset - BODY)
    try:
        reader.verify(disk, layout, found.ref, where)
    except (ReplicaCorrupt, Unreadable) as error:
        return evolve(found, problem=str(error))
    except NotFound:
        return evolve(found, problem="deleted during this check")
    return found
