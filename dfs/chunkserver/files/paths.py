"""Names and folders of a chunk server's data folder.

::

    DATA/identity, identity.copy                     who this folder belongs to
    DATA/lock                                        held by the one process that uses it
    DATA/numbers                                     the reservation of add and remove numbers
    DATA/index                                       a recent list of the replicas (dfs.chunkserver.files.saved_index)
    DATA/changed/                                    what has changed since then (dfs.chunkserver.files.markers)
    DATA/founding, founding.copy                     which cluster of the key it belongs to
    DATA/position                                    how far the metadata had come (dfs.chunkserver.store.fork_evidence)
    DATA/scrub                                       how far the scrub has come
    DATA/stats                                       the disk's errors and last scrub (dfs.chunkserver.store.stats)
    DATA/probe                                       written and read back to test the disk (see dfs.disk.probe)
    DATA/sync-failed.<boot>                          left by a failed sync; a start refuses until the next reboot
    DATA/chunks/a/b/<chunk id hex>.<generation>.chunk    a replica; a, b: first two hex digits of the chunk id
    DATA/chunks/a/b/<...>.<generation>.<16 hex>.tmp      a write in progress
    DATA/segments/<8 digits>.seg                     many small replicas (see dfs.chunkserver.files.segment_format)
    DATA/segments/<8 digits>.sum                     what one holds (see dfs.chunkserver.files.segment_summary)
    DATA/quarantine/<name>.<reason>.<...>.<16 hex>   what was set aside (see dfs.chunkserver.files.quarantine)

The 16 x 16 folders are made and synced when the store is formatted, so that a
write never has to sync a chain of parents.  A temporary name has 64 random bits
and is opened exclusively: two writers of one chunk never share a file.
"""

import re

from dfs.codec.record import record
from dfs.protocol.values import ChunkRef, chunk_id

HEX = "0123456789abcdef"
_CHUNK = re.compile(r"([0-9a-f]{64})\.([0-9]{1,20})\.chunk")
_TEMPORARY = re.compile(r"[0-9a-f]{64}\.[0-9]{1,20}\.[0-9a-f]{16}\.tmp")
_LIKE_DATA = re.compile(r"[0-9a-f]{32}|\.chunk\b|\.seg\b|^[0-9]{8}.{0,4}$", re.DOTALL)


@record
class Layout:
    """Builds the paths of the files in the data folder ``root``.  ``cluster`` is the 16-byte id of its cluster."""

    root: str
    cluster: bytes

    @property
    def chunks(self) -> str:
        return f"{self.root}/chunks"

    @property
    def segments(self) -> str:
        """The folder of the segments, in which small replicas are packed.  It is created when first needed."""
        return f"{self.root}/segments"

    def segment(self, name: str) -> str:
        """The path of a segment."""
        return f"{self.segments}/{name}"

    def summary(self, number: int) -> str:
        """The path of a segment's summary."""
        return f"{self.segments}/{number:08d}.sum"

    @property
    def quarantine(self) -> str:
        return f"{self.root}/quarantine"

    @property
    def numbers(self) -> str:
        return f"{self.root}/numbers"

    @property
    def index(self) -> str:
        return f"{self.root}/index"

    @property
    def changed(self) -> str:
        """The folder of the markers that name changes since the index was saved.  It is created with the first saved
        index.
        """
        return f"{self.root}/changed"

    @property
    def scrub(self) -> str:
        """The path of the file with the scrub's position."""
        return f"{self.root}/scrub"

    @property
    def stats(self) -> str:
        return f"{self.root}/stats"

    @property
    def position(self) -> str:
        return f"{self.root}/position"

    def folder(self, ref: ChunkRef) -> str:
        """The subfolder that holds a replica's file."""
        name = chunk_id(self.cluster, ref.file_id, ref.index).hex()
        return f"{self.chunks}/{name[0]}/{name[1]}"

    def name(self, ref: ChunkRef) -> str:
        """The file name of a replica."""
        return f"{chunk_id(self.cluster, ref.file_id, ref.index).hex()}.{ref.generation}.chunk"

    def path(self, ref: ChunkRef) -> str:
        """The path of a replica."""
        return f"{self.folder(ref)}/{self.name(ref)}"

    def temporary(self, ref: ChunkRef, nonce: bytes) -> str:
        """The path of the temporary file for one write.  ``nonce`` is 8 random bytes that make it unique."""
        stem = self.name(ref).removesuffix(".chunk")
        return f"{self.folder(ref)}/{stem}.{nonce.hex()}.tmp"

    def set_aside(self, name: str, reason: str, nonce: bytes) -> str:
        """A new path in the quarantine for the file ``name``.  A long name is shortened to fit."""
        short = name.encode(errors="surrogateescape")[:150].decode(errors="ignore")
        return f"{self.quarantine}/{short}.{reason}.{nonce.hex()}"


def chunk_folders(root: str) -> list[str]:
    """The 256 folders that hold replicas, in order."""
    return [f"{root}/chunks/{first}/{second}" for first in HEX for second in HEX]


def is_chunk(name: str) -> bool:
    """Whether a file name is a replica's."""
    return _CHUNK.fullmatch(name) is not None


def generation_of(name: str) -> int | None:
    """The generation in a replica's file name; None for any other name."""
    found = _CHUNK.fullmatch(name)
    return None if found is None else int(found[2])


def is_temporary(name: str) -> bool:
    """Whether a file name is that of a write in progress."""
    return _TEMPORARY.fullmatch(name) is not None


def may_hold_data(name: str) -> bool:
    """Whether a file name is that of a replica or a segment, or looks like what damage or a copy has made of one.  A
    file with any other name is somebody else's, and is left alone.
    """
    return _LIKE_DATA.search(name) is not None
