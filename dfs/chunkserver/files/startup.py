"""Checks the 256 replica folders at a start: removes temporary files, validates footers, quarantines bad files.

Everything here blocks; it works in slices, so that a thread is never held for long.
Only the tail of each file is read: names, lengths and footers are compared here, the
bytes when they are read, copied or verified.  What does not hold is moved to the
quarantine with its reason and never outranks a good replica elsewhere; a
left-over temporary file was never acknowledged and is removed.  Files that
a saved index lists are not opened, and with many of them only those that have a marker are looked for.

Only bytes that were read can be bad.  A file with a media error (dfs.disk.errors) stays where it is
and is not listed, so that it is repaired from elsewhere and counts again when it can be
read; any other error of the disk (no descriptors, no memory) ends the start, as does a
footer of another cluster or of a newer program: they tell of the machine or the
operator, and would be the same for every file.
"""

import struct
from collections.abc import Callable, Iterable, Iterator, Sequence

from attrs import evolve

from dfs.chunkserver.errors import CHECK_FOLDER, RefusedStart
from dfs.chunkserver.files import paths
from dfs.chunkserver.files.footer import BadFooter, Footer
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.quarantine import set_aside
from dfs.chunkserver.files.reader import read_footer
from dfs.codec.record import record
from dfs.disk.errors import MEDIA_ERRORS, DiskError, NotFound
from dfs.disk.interfaces import IDisk
from dfs.protocol.messages import HeldReplica
from dfs.protocol.values import ChunkRef, chunk_id

FILES_PER_CALL = 256
"""Files examined by one call."""

FOLDERS_PER_CALL = 16
"""Folders gone through, or synced, by one call at most."""

MAX_UNREADABLE = 8
"""Files with media errors that a start puts up with; more tell of the disk, and the start is refused."""


@record
class FolderScan:
    """The result of examining some files at a start.

    :ivar cleaned: the count of temporary files that were removed.
    :ivar quarantined: (name, reason) of the files that were moved to the quarantine.
    :ivar unreadable: (path, message) of the files that the disk could not read.  They are left alone.
    :ivar missing: replicas of the saved index that have no file.
    """

    replicas: tuple[HeldReplica, ...]
    cleaned: int
    quarantined: tuple[tuple[str, str], ...]
    unreadable: tuple[tuple[str, str], ...]
    missing: tuple[ChunkRef, ...] = ()


NOTHING = FolderScan((), 0, (), ())
_KNOWN = struct.Struct(">32sQIQ")


def slices(
    disk: IDisk, layout: Layout, entropy: Callable[[int], bytes], known: Iterable[tuple[int, int, int]] = ()
) -> Iterator[FolderScan]:
    """Examine all replica files except the ``known`` ones (file id, index, generation).  Each step of the iterator is
    short enough for one call on a thread.
    """
    by_folder = [bytearray() for _ in range(256)]  # packed, because there may be millions
    for key in known:
        identity = chunk_id(layout.cluster, key[0], key[1])  # type: ignore[arg-type]  # FileId() would cost a tenth
        by_folder[identity[0]] += _KNOWN.pack(identity, *key)
    for number, folder in enumerate(paths.chunk_folders(layout.root), 1):
        names = {f"{each[0].hex()}.{each[3]}.chunk": each for each in _KNOWN.iter_unpack(by_folder[number - 1])}
        unknown = [name for name in disk.list_folder(folder) if names.pop(name, None) is None]
        listed = list(filter(paths.may_hold_data, unknown))
        if names:
            yield evolve(NOTHING, missing=tuple(ChunkRef(*each[1:]) for each in names.values()))
        for at in range(0, len(listed), FILES_PER_CALL):
            yield scan(disk, layout, folder, listed[at : at + FILES_PER_CALL], entropy)
        if number % FOLDERS_PER_CALL == 0:
            yield NOTHING


def marked(
    disk: IDisk, layout: Layout, entropy: Callable[[int], bytes], refs: Iterable[ChunkRef]
) -> Iterator[FolderScan]:
    """Examine the files of these replicas, if they exist.  Each step of the iterator is one call on a thread."""
    for path in sorted(map(layout.path, refs)):
        folder, _, name = path.rpartition("/")
        try:
            found = scan(disk, layout, folder, [name], entropy)
        except NotFound:
            if not disk.exists(folder):
                raise
        else:
            yield found


def sync_folders(disk: IDisk, folders: Sequence[str]) -> None:
    """Sync each folder, so that the names in it are durable."""
    for folder in folders:
        disk.sync_folder(folder)


def scan(disk: IDisk, layout: Layout, folder: str, files: Sequence[str], entropy: Callable[[int], bytes]) -> FolderScan:
    """Examine these files of one folder: remove temporary ones, and quarantine invalid ones.  The caller syncs the
    folder before relying on a name in it.

    Raises DiskError but for a media error, RefusedStart for a file that another cluster or a newer program wrote.
    """
    replicas: list[HeldReplica] = []
    quarantined: list[tuple[str, str]] = []
    unreadable: list[tuple[str, str]] = []
    cleaned = 0
    for name in files:
        path = f"{folder}/{name}"
        try:
            if paths.is_temporary(name):
                disk.unlink(path)
                cleaned += 1
                continue
            footer = examine(disk, layout, folder, name)
        except BadFooter as bad:
            set_aside(disk, layout, path, bad.reason, 0, None, entropy(8))
            quarantined.append((name, bad.reason))
            continue
        except DiskError as error:
            if error.errno not in MEDIA_ERRORS:
                raise
            unreadable.append((path, error.reason))
            continue
        replicas.append(held_of(footer))
    return FolderScan(tuple(replicas), cleaned, tuple(quarantined), tuple(unreadable))


def held_of(footer: Footer) -> HeldReplica:
    """Build a replica's index entry from its footer."""
    return HeldReplica(footer.file_id, footer.index, footer.generation, footer.length, footer.sha256, footer.number)


def examine(disk: IDisk, layout: Layout, folder: str, name: str) -> Footer:
    """Read a replica file's footer, and check that it matches the file's name and folder.  Raises BadFooter with the
    reason, RefusedStart, DiskError.
    """
    if not paths.is_chunk(name):
        raise BadFooter("name", "the file is not named like a replica")
    path = f"{folder}/{name}"
    file = disk.open(path, writable=False)
    try:
        footer = read_footer(file)
    except BadFooter as bad:
        if bad.reason == "version":
            raise RefusedStart(f"{path}: {bad}; upgrade dfs to the version that wrote it") from bad
        raise
    finally:
        file.close()
    if footer.cluster != layout.cluster:
        raise RefusedStart(
            f"{path} is a replica of cluster {footer.cluster.hex()}, but the key is for {layout.cluster.hex()}: "
            f"{CHECK_FOLDER}"
        )
    if path != layout.path(footer.ref):
        raise BadFooter("misnamed", "the footer names another chunk")
    return footer
