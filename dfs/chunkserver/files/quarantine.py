"""The quarantine: files that cannot be trusted, or are not wanted any more, are moved there and kept for a while.

A file in quarantine is named ``NAME.REASON.TIME.CHUNK.NONCE``: its old name, why and when it came here (cluster time in
ms, 0 while the server did not know the time), the chunk as ``FILE-INDEX`` in decimal (``x`` where nobody knows it), 16
random hex digits.  Any other name is a file of unknown reason, time and chunk.

The functions block.  What becomes of an entry is decided in dfs.chunkserver.upkeep.quarantine.
"""

import re
from collections.abc import Callable

from dfs.chunkserver.files.paths import Layout, generation_of
from dfs.chunkserver.files.writer import sync_file
from dfs.codec.record import record
from dfs.disk.errors import MEDIA_ERRORS, DiskError, NotFound, SyncFailed
from dfs.disk.interfaces import IDisk
from dfs.protocol.values import ChunkRef, FileId, Generation, chunk_id

UNKNOWN = "x"
_NAME = re.compile(r"(.+)\.([a-z]+)\.([0-9]{1,20})\.(x|[0-9]{1,20}-[0-9]{1,10})\.[0-9a-f]{16}")


@record
class Entry:
    """
    A file in the quarantine.  ``was`` is its old name, ``at_ms`` when it came (0: unknown), ``ref`` its chunk where
    that is known, ``length`` the file's.
    """

    name: str
    was: str
    reason: str
    at_ms: int
    ref: ChunkRef | None
    length: int


def parse(name: str, length: int) -> Entry:
    """Parse the name of a file in the quarantine.  A name of another form gives an entry of unknown reason, time and
    chunk.
    """
    new = _NAME.fullmatch(name)
    if new is None:
        return Entry(name, name, "", 0, None, length)
    ref = None
    generation = generation_of(new[1])
    if new[4] != UNKNOWN and generation is not None:
        file_id, index = new[4].split("-")
        ref = ChunkRef(FileId(int(file_id)), int(index), Generation(generation))
    return Entry(name, new[1], new[2], int(new[3]), ref, length)


def set_aside(
    disk: IDisk, layout: Layout, path: str, reason: str, at_ms: int, ref: ChunkRef | None, nonce: bytes
) -> Entry | None:
    """Move a file into the quarantine and make both folders durable; None if it is gone already.

    The new name is synced before the old one's removal, so that a crash leaves the file under at least one.
    """
    folder, was = path.rsplit("/", 1)
    chunk = UNKNOWN if ref is None else f"{ref.file_id}-{ref.index}"
    target = layout.set_aside(was, f"{reason}.{at_ms}.{chunk}", nonce)
    try:
        length = disk.stat(path).length
        disk.rename(path, target)
    except NotFound:
        return None
    disk.sync_folder(layout.quarantine)
    disk.sync_folder(folder)
    return parse(target.rsplit("/", 1)[1], length)


def set_bytes_aside(
    disk: IDisk, layout: Layout, ref: ChunkRef, body: bytes, reason: str, at_ms: int, nonce: bytes
) -> Entry:
    """Durably write a packed replica's bytes to a new file in the quarantine, before its record is removed.  Raises
    DiskError.
    """
    target = layout.set_aside(layout.name(ref), f"{reason}.{at_ms}.{ref.file_id}-{ref.index}", nonce)
    file = disk.open(target, create=True, exclusive=True)
    try:
        file.pwrite([body], 0)
        sync_file(file)
    except SyncFailed:
        raise
    except DiskError:
        disk.unlink(target)  # a full disk: it must not stay full because of a part
        raise
    finally:
        file.close()
    disk.sync_folder(layout.quarantine)
    return parse(target.rsplit("/", 1)[1], len(body))


def entries(disk: IDisk, layout: Layout) -> list[Entry]:
    """List the quarantine.  A file whose ``stat`` gives a media error gets the length 0.  Raises DiskError."""
    found = []
    for name in disk.list_folder(layout.quarantine):
        try:
            stat = disk.stat(f"{layout.quarantine}/{name}")
        except DiskError as error:
            if error.errno not in MEDIA_ERRORS:
                raise
            found.append(parse(name, 0))
            continue
        if not stat.is_folder:
            found.append(parse(name, stat.length))
    return found


def stamp(disk: IDisk, layout: Layout, entry: Entry, at_ms: int, nonce: bytes) -> Entry:
    """Durably rename an entry so that its arrival time is ``at_ms``, from which its quarantine period counts.  Raises
    DiskError.
    """
    chunk = UNKNOWN if entry.ref is None else f"{entry.ref.file_id}-{entry.ref.index}"
    target = layout.set_aside(entry.was, f"{entry.reason or 'unknown'}.{at_ms}.{chunk}", nonce)
    disk.rename(f"{layout.quarantine}/{entry.name}", target)
    disk.sync_folder(layout.quarantine)
    return parse(target.rsplit("/", 1)[1], entry.length)


class Quarantine:
    """The in-memory list of the files in the quarantine.  Pure; used on the reactor thread only.

    :ivar bytes: length of all files together.
    :ivar time_ms: cluster time, 0 while it is not known: from when on an entry ages.
    """

    def __init__(self) -> None:
        self.bytes = 0
        self.time_ms: Callable[[], int] = lambda: 0
        self._new: list[Entry] = []
        self._entries: dict[str, Entry] = {}

    def __len__(self) -> int:
        return len(self._entries)

    def add(self, entry: Entry) -> None:
        """Record a file that was moved into the quarantine."""
        self.discard(entry)
        self._entries[entry.name] = entry
        self._new.append(entry)
        self.bytes += entry.length

    def take_new(self) -> list[Entry]:
        """The entries added since the last call."""
        new = self._new
        self._new = []
        return new

    def discard(self, entry: Entry) -> None:
        """Forget an entry whose file was removed.  Idempotent."""
        if self._entries.pop(entry.name, None) is not None:
            self.bytes -= entry.length

    def __contains__(self, entry: Entry) -> bool:
        return entry.name in self._entries

    def all(self) -> list[Entry]:
        """All entries, in the order in which they were added."""
        return list(self._entries.values())

    def of(self, ref: ChunkRef) -> list[Entry]:
        """The entries for exactly this generation of a chunk."""
        return [entry for entry in self._entries.values() if entry.ref == ref]

    def of_chunk(self, cluster: bytes, file_id: FileId, index: int) -> list[tuple[Generation, Entry]]:
        """
        The entries for any generation of a chunk.  They are matched by their former file name, so ``ref`` may be
        unknown.
        """
        stem = chunk_id(cluster, file_id, index).hex() + "."
        found = [(generation_of(one.was), one) for one in self._entries.values() if one.was.startswith(stem)]
        return [(Generation(generation), entry) for generation, entry in found if generation is not None]
