"""Finds and reads the backups of the metadata on the chunk servers, while there is no metadata.

Only a footer tells that a file is a backup.  So the search goes down from the highest file id, reads one footer of each
file, and stops at the first backup.  It costs what was stored since that backup, and needs no note that could be lost.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress

from attrs import frozen

from dfs.client.errors import DFSError
from dfs.client.rebuild.recovery import Candidate
from dfs.client.rebuild.replica_lists import Outline, ProgressLog, ReplicaLists, Server, position
from dfs.codec import erasure
from dfs.protocol.messages import BACKUP_PART, CommittedChunk, DescribedReplica, HeldReplica
from dfs.protocol.metadata_backup_file import BadBackup
from dfs.protocol.redundancy import ShardLabel, chunk_of, data_of, is_shard, position_of
from dfs.protocol.values import parse_label_name
from dfs.runtime.concurrency import gather
from dfs.runtime.interfaces import Runtime

PROBES_PER_SERVER = 8  # in one round; the last round reads so many in vain


@frozen
class FoundBackup:
    """A backup, whole or not.  ``replicas`` are its copies and shards, by chunk."""

    file: Candidate
    replicas: Mapping[int, Sequence[tuple[Server, HeldReplica]]]


@frozen
class _Probe:
    """The one replica of a file whose footer is read."""

    file_id: int
    server: Server
    position: int


class BackupSearch:
    """Searches the chunk servers for backups of the metadata, the newest first.  Every call may raise DFSError."""

    def __init__(self, runtime: Runtime, lists: ReplicaLists, outline: Outline, progress: ProgressLog) -> None:
        self._runtime = runtime
        self._lists = lists
        self._progress = progress
        self._ranges = list(outline.ranges)  # that have not been begun
        self._probes: list[_Probe] = []  # that are left of the present range, in order
        self._suspects: list[int] = []  # the ids of probed files that may be backups, in order
        self._probed = 0

    async def next_older(self, first_id: int) -> FoundBackup | None:
        """The backup with the highest id that was not returned yet, or None if there is none from ``first_id`` on."""
        while True:
            if self._suspects:
                if self._suspects[-1] < first_id:
                    return None
                if backup := await self._backup(self._suspects.pop()):
                    return backup
            elif self._probes:
                if self._probes[-1].file_id < first_id:
                    return None
                await self._probe_some(first_id)
            elif self._ranges and self._ranges[-1].stop > first_id:
                self._probes = await self._plan(self._ranges.pop())
            else:
                return None

    async def _plan(self, ids: range) -> list[_Probe]:
        """Choose one replica of each of these files whose footer is to be read, spread evenly over the servers."""
        holders: dict[int, dict[Server, int]] = {}  # by file: the index of a replica at each server
        async for span in self._lists.index(ids):
            for server, rows in span.rows.items():
                for row in rows:
                    holders.setdefault(row.file_id, {})[server] = row.index

        load: Counter[Server] = Counter()
        probes = []
        for file_id, indexes in sorted(holders.items()):
            server = min(indexes, key=load.__getitem__)
            load[server] += 1
            probes.append(_Probe(file_id, server, position(file_id, indexes[server])))
        return probes

    async def _probe_some(self, first_id: int) -> None:
        newest = self._probes[-PROBES_PER_SERVER * len(self._lists.servers) :]
        probes = [probe for probe in newest if probe.file_id >= first_id]
        del self._probes[-len(probes) :]

        async def probe_at(server: Server) -> list[int]:
            return [probe.file_id for probe in probes if probe.server is server and await _may_be_backup(probe)]

        found = await gather(self._runtime.reactor, map(probe_at, self._lists.servers))
        self._suspects = sorted(file_id for some in found for file_id in some)
        self._probed += len(probes)
        self._progress.report("files passed in the search for a backup of the metadata", self._probed, 0)

    async def _backup(self, file_id: int) -> FoundBackup | None:
        """Read all footers of a file.  Returns None if it is no backup."""
        replicas: dict[int, list[tuple[Server, HeldReplica]]] = {}
        files: list[Candidate] = []
        async for footers in self._lists.footers(range(file_id, file_id + 1)):
            files += footers.files
            for server, replica in footers.replicas:
                if _is_of_backup(replica):
                    replicas.setdefault(chunk_of(replica.held.index), []).append((server, replica.held))
        return FoundBackup(files[0], replicas) if files and files[0].part == BACKUP_PART else None

    async def read_chunk(self, backup: FoundBackup, chunk: CommittedChunk) -> bytes:
        """Read a chunk of a backup from a copy or from its shards.  Raises BadBackup."""
        shards: dict[int, dict[int, bytes]] = {}  # by the number of data shards, and by position
        for server, held in backup.replicas.get(chunk.index, ()):
            if held.generation != chunk.generation or not (is_shard(held.index) or held.sha256 == chunk.sha256):
                continue
            with suppress(DFSError):  # another replica may do
                data = await self._lists.read(server, held)
                if not is_shard(held.index):
                    return data
                found = shards.setdefault(data_of(held.index), {})
                found[position_of(held.index)] = data
                if len(found) == data_of(held.index):
                    decoded: bytes = await self._runtime.threads.run(_decoded, found, chunk.length)
                    return decoded
        raise BadBackup("has a chunk that cannot be read")


async def _may_be_backup(probe: _Probe) -> bool:
    """Whether the probed footer is that of a backup.  Also true if it cannot be read: the other replicas then
    decide."""
    replicas, _ = await probe.server.footers(probe.position - 1, probe.position, 1)
    return not replicas or any(map(_is_of_backup, replicas))


def _is_of_backup(replica: DescribedReplica) -> bool:
    label = ShardLabel.decode(replica.description) if is_shard(replica.held.index) else None
    said = label.description if label else replica.description
    return said is not None and parse_label_name(said.label.name)[1] == BACKUP_PART


def _decoded(shards: dict[int, bytes], length: int) -> bytes:
    return bytes(erasure.joined(erasure.decode(shards), length))
