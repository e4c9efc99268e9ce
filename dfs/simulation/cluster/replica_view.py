"""Finds replicas on simulated disks, in files of their own or in segments: no operation is counted, takes time or
fails.
"""

from collections.abc import Container, Iterator
from weakref import WeakKeyDictionary

from attrs import frozen

from dfs.chunkserver.files import footer, segment_format
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.segment_format import BODY, PAGE, REPLICA, RecordHead, RecordLocation
from dfs.chunkserver.files.segment_writer import name_of, number_of
from dfs.chunkserver.store.index import ListedReplica
from dfs.protocol.digests import hash_of, matches
from dfs.protocol.values import ChunkRef, chunk_id
from dfs.simulation.cluster.cluster import DATA, SimulatedCluster
from dfs.simulation.cluster.disk_view import length_of, overwrite, paths, peek_part
from dfs.simulation.world.disk import SimulatedDisk


def heads(disk: SimulatedDisk, folder: str) -> Iterator[tuple[str, RecordHead]]:
    """Yield the head of each packed replica below a folder, with the path of its segment file."""
    for path in paths(disk, folder):
        number = number_of(path.rpartition("/")[2])
        at = PAGE
        while number is not None and at < length_of(disk, path):
            head = segment_format.decode_head(peek_part(disk, path, at, BODY), RecordLocation(number, at), None)
            if head is not None and head.kind == REPLICA:
                yield path, head
            at = at + PAGE if head is None else head.end


class PackedReplicas:
    """Finds packed replicas on disks; caches their places until the disk is used again."""

    def __init__(self, folder: str) -> None:
        self._folder = folder
        self._places: WeakKeyDictionary[SimulatedDisk, tuple[int, dict[ChunkRef, list[tuple[str, int]]]]] = (
            WeakKeyDictionary()
        )

    def contents(self, disk: SimulatedDisk, ref: ChunkRef) -> Iterator[bytes]:
        """Yield the bytes of every packed copy of this chunk generation on a disk, without the footer."""
        for path, at in self._all(disk).get(ref, []):
            number = number_of(path.rpartition("/")[2])
            assert number is not None, path
            head = segment_format.decode_head(peek_part(disk, path, at, BODY), RecordLocation(number, at), None)
            if head is not None and head.kind == REPLICA and head.ref == ref:
                yield peek_part(disk, path, at + BODY, head.held.length)

    def _all(self, disk: SimulatedDisk) -> dict[ChunkRef, list[tuple[str, int]]]:
        known = self._places.get(disk)
        if known is None or known[0] != disk.operations:
            found: dict[ChunkRef, list[tuple[str, int]]] = {}
            for path, head in heads(disk, self._folder):
                found.setdefault(head.ref, []).append((path, head.location.offset))
            known = self._places[disk] = disk.operations, found
        return known[1]


CHUNKS = f"{DATA}/chunks"
SEGMENTS = f"{DATA}/segments"
NO_LIMIT = 1 << 30


@frozen
class StoredReplica:
    """One replica on a disk.

    :ivar name: chunk id in hex, a dot, and the generation; the same in both layouts.
    :ivar path: the file that it is in.
    :ivar start: offset of its bytes in that file; ``length`` counts them, with the footer.
    :ivar sha256: of the chunk, from the record of a packed replica; else None.
    :ivar size: of the chunk, from the record of a packed replica.
    """

    name: str
    path: str
    start: int
    length: int
    sha256: bytes | None = None
    size: int = 0

    @property
    def area(self) -> tuple[int, int]:
        """The offsets at which the replica's bytes begin and end in its file."""
        return self.start, self.start + self.length

    def rot(self, disk: SimulatedDisk, at: int) -> None:
        """Damage the chunk's byte at ``at``."""
        (byte,) = peek_part(disk, self.path, self.start + at, 1)
        overwrite(disk, self.path, self.start + at, bytes([byte ^ 1]))


def stored(disk: SimulatedDisk, cluster_id: bytes) -> list[StoredReplica]:
    """All replicas on a chunk server's disk, sorted by name, without removed and temporary ones."""
    found = [
        StoredReplica(path.rpartition("/")[2].removesuffix(".chunk"), path, 0, length_of(disk, path))
        for path in paths(disk, CHUNKS)
        if path.endswith(".chunk")
    ]
    for path, head in heads(disk, SEGMENTS):
        held = head.held
        name = f"{chunk_id(cluster_id, held.file_id, held.index).hex()}.{held.generation}"
        found.append(StoredReplica(name, path, head.location.offset + BODY, head.body, held.sha256, held.length))
    return sorted(found, key=lambda each: (each.name, each.path, each.start))


def _is_whole(disk: SimulatedDisk, path: str, start: int, length: int) -> bool:
    """Whether a replica's bytes have the hash that its footer records."""
    behind = peek_part(disk, path, start + length, footer.footer_length(length) + footer.MAX_DESCRIPTION)
    return any(hash_of([peek_part(disk, path, start, length)], fast) in behind for fast in (False, True))


class ReplicaView:
    """Shows which replicas lie on the disks of a cluster's chunk servers."""

    def __init__(self, cluster: SimulatedCluster) -> None:
        self._cluster = cluster
        self._layout = Layout(DATA, cluster.cluster_id)

    def is_open(self, node: str) -> bool:
        """Whether the server has read its folder."""
        return getattr(dict(self._cluster.chunk_servers()).get(node), "store", None) is not None

    def stored(self, node: str) -> list[StoredReplica]:
        """The replicas on a chunk server's disk."""
        return stored(self._cluster.chunks[node].host.disk, self._cluster.cluster_id)

    def names(self, node: str) -> list[str]:
        """The names of the generations on a chunk server's disk."""
        return sorted({each.name for each in self.stored(node)})

    def all_names(self) -> dict[str, list[str]]:
        """Return the names of the replicas on each chunk server's disk, by server."""
        return {node: self.names(node) for node in self._cluster.chunks}

    def unfinished(self, node: str) -> list[str]:
        """Leftovers of uploads that were never acknowledged: temporary files, and whole records that the server does
        not list."""
        disk = self._cluster.chunks[node].host.disk
        left = [path for path in paths(disk, CHUNKS) if not path.endswith(".chunk")]
        left += [path for path in paths(disk, self._layout.changed) if path.endswith(".tmp")]
        listed = {(path, start) for _, path, start in self._listed(node)}
        for each in self.stored(node):
            if each.sha256 is not None and (each.path, each.start) not in listed:
                content = peek_part(disk, each.path, each.start, each.size)
                left += [f"{each.path} {each.start}"] if matches(content, each.sha256) else []
        return left

    def orphans(self, node: str, living: Container[str]) -> list[str]:
        """Replica files that the server does not list and whose chunk is not one of ``living`` (ids in hex)."""
        listed = {path for _, path, _ in self._listed(node)}
        return [
            each.name
            for each in self.stored(node)
            if each.sha256 is None and each.path not in listed and each.name.partition(".")[0] not in living
        ]

    def half(self, node: str) -> list[str]:
        """Describe the replicas that the server lists, but that are missing, cut short or damaged on its disk."""
        disk = self._cluster.chunks[node].host.disk
        return [
            f"file {held.file_id:x} chunk {held.index} at {path} {start}"
            for held, path, start in self._listed(node)
            if not _is_whole(disk, path, start, held.length)
        ]

    def _listed(self, node: str) -> Iterator[tuple[ListedReplica, str, int]]:
        """Yield each replica in the server's index, with its file and offset."""
        store = dict(self._cluster.chunk_servers())[node].store
        assert store is not None, f"{node} is not ready"
        for held in store.index.page(b"", NO_LIMIT)[0]:
            ref = ChunkRef(held.file_id, held.index, held.generation)
            place = store.index.location(ref)
            if place is None:
                yield held, self._layout.path(ref), 0
            else:
                yield held, self._layout.segment(name_of(place.segment)), place.offset + BODY
