"""Checks that an acknowledged upload is durable at that very moment: its chunks would survive a power cut (S05).

Waiting until a crash shows what was not synced takes luck, and repair makes up for copies that were missing; so each
acknowledgement is compared with the disks when its client hears it.
"""

from collections.abc import Iterator

from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.segment_format import BODY
from dfs.chunkserver.files.segment_writer import name_of
from dfs.metaserver.tables import queries
from dfs.protocol.digests import matches
from dfs.protocol.values import chunk_id
from dfs.simulation.checks.durability import DurabilityCheck
from dfs.simulation.cluster.cluster import DATA
from dfs.simulation.cluster.disk_view import durable_part
from dfs.simulation.cluster.inspection import Chunk, store_of
from dfs.simulation.cluster.replica_view import heads
from dfs.simulation.faults import Faults


class AcknowledgedCheck:
    """Checks each upload against the disks at the moment of its acknowledgement.

    :param faults: tells which disks may have lost a copy since it was counted.
    """

    def __init__(self, durability: DurabilityCheck, faults: Faults) -> None:
        self._durability = durability
        self._cluster = durability.cluster
        self._faults = faults
        self._layout = Layout(DATA, durability.cluster.cluster_id)

    def check(self, file_id: int) -> None:
        """Check that enough disks hold each chunk of this file durably.  Call it when a client has just got the
        acknowledgement.
        """
        leader = self._cluster.leader()
        if leader is None:
            return
        store = store_of(leader.program)
        names = {number: record.name for number, record in queries.nodes_page(store)}
        for index, record in queries.chunks_page(store, file_id, 0):
            found = queries.copies(store, file_id, index)
            if found is None:
                continue  # it is coded, and its shards follow; or it was deleted before its client heard of it
            chunk = Chunk(file_id, index, record, found.wanted, found.wanted // 2 + 1)
            asked = [names.get(number, "") for number in sorted({*record.nodes, *record.tried})]
            excused = [name for name in asked if self._may_have_lost(name, chunk)]
            holders = [name for name in asked if name not in excused and self.holds(name, chunk)]
            if len(holders) + len(excused) < chunk.quorum:
                self._durability.violated(f"S05: {chunk} is acknowledged, of {asked} only {holders} have it durably")

    def _may_have_lost(self, name: str, chunk: Chunk) -> bool:
        """Whether a fault may have taken this server's copy of the chunk before the client got its acknowledgement: the
        server is gone or forgotten, or its copy rotted, or was quarantined after a read error.
        """
        if name not in self._cluster.chunks or name in self._faults.context.retired:
            return True
        identity = chunk_id(self._cluster.cluster_id, chunk.ref.file_id, chunk.index).hex()
        rot_map = self._faults.rot_map
        return name in rot_map.unread or (name in rot_map.spoilt and name == rot_map.victim(identity))

    def holds(self, node: str, chunk: Chunk) -> bool:
        """Whether a chunk server's disk would still have the chunk after a power cut."""
        disk = self._cluster.chunks[node].host.disk
        record = chunk.record
        return any(
            matches(durable_part(disk, path, start, record.length), record.sha256)
            for path, start in self._places(node, chunk)
        )

    def _places(self, node: str, chunk: Chunk) -> Iterator[tuple[str, int]]:
        """Yield each path and offset at which the chunk may lie on this server.  A running server's index saves the
        walk through its segments.
        """
        yield self._layout.path(chunk.ref), 0
        server = dict(self._cluster.chunk_servers()).get(node)
        place = None if server is None or server.store is None else server.store.index.location(chunk.ref)
        if place is not None:
            yield self._layout.segment(name_of(place.segment)), place.offset + BODY
            return
        for path, head in heads(self._cluster.chunks[node].host.disk, f"{DATA}/segments"):
            if head.ref == chunk.ref:
                yield path, head.location.offset + BODY
