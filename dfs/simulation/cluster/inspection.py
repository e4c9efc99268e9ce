"""Reads the private state of running servers for the checks.  Nothing here changes a server.

A simulation is one process with one thread, so it may look at any moment between two events; what it sees of
a server that starts or stops is None.
"""

from collections.abc import Iterator
from copy import copy

from attrs import frozen

from dfs.chunkserver.server import ChunkServer
from dfs.kv.guard import Guard
from dfs.kv.interfaces import IKeyValueStore, prefix_end
from dfs.kv.memory import MemoryStore
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.server import MetaServer
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.records import ChunkRecord, Head
from dfs.protocol.redundancy import piece_name
from dfs.protocol.values import ChunkRef, FileId, Generation, NodeState
from dfs.raft.core import RaftCore
from dfs.raft.core.types import Role


def core_of(server: MetaServer) -> RaftCore | None:
    """The Raft core of a metadata server."""
    return server._raft._core if server._raft is not None and server._raft._serving else None


def glance(server: MetaServer) -> tuple[object, ...] | None:
    """Return the checked state of a server as one comparable value.  While that is equal, nothing has changed and no
    check is needed.
    """
    running = None if server._raft is None else server._raft._running
    if running is None or not running.serving:
        return None
    service = server._service
    machine = server._machine
    core = running.core
    leader = None if service is None else service.leader
    s = core._state
    log = s.log
    head = None if machine is None or server.stopped else machine._head
    serves = leader is not None and leader.loaded
    applied = None if head is None else head.index
    return (
        core,
        s.term,
        s.commit,
        applied,
        log.last_index,
        log.last_checksum,
        s.role,
        s.durable_hard,
        serves,
        s.log,
        None if head is None else head.hash,
    )


def machine_of(server: MetaServer) -> MetadataMachine | None:
    """The state machine of a metadata server."""
    return server._machine if not server.stopped else None


def head_of(server: MetaServer) -> Head | None:
    """Return the record with the counters of a metadata server's tables.  It is not a copy, for speed."""
    machine = machine_of(server)
    return machine._head if machine is not None else None


def store_of(server: MetaServer) -> IKeyValueStore:
    """The tables of a metadata server, which must be running.  They can be read even if they have failed."""
    machine = machine_of(server)
    assert machine is not None, "the server does not serve"
    store = machine._store
    if isinstance(store, MemoryStore) and store._guard.is_damaged:
        store = copy(store)
        store._guard = Guard("", None, "")
    return store


def leader_of(server: MetaServer) -> Leader | None:
    """Return the Leader object of a metadata server, or None unless it leads and serves."""
    leader = None if server._service is None else server._service.leader
    return leader if leader is not None and leader.loaded else None


def spoken_versions(server: MetaServer | ChunkServer) -> set[int]:
    """Return the protocol versions of the connections that others have opened to this server."""
    found = set()
    for connection in server._factory.connections if server._factory is not None else ():
        established = connection._handshake.established
        if established is not None:
            found.add(established.version)
    return found


def leads(server: MetaServer) -> bool:
    """Whether this metadata server leads and serves requests."""
    core = core_of(server)
    return core is not None and core.role is Role.LEADER and leader_of(server) is not None


def log_reserve(server: MetaServer) -> int:
    """Return how many bytes this server's Raft log can still take on a disk without free space."""
    return 0 if server._raft is None else server._raft.reserved


def raft_term(server: MetaServer) -> int:
    """Return the Raft term of a metadata server, or 0 if it does not serve."""
    core = core_of(server)
    return core.term if core is not None else 0


def chunk_server_states(server: MetaServer) -> dict[str, NodeState]:
    """Return the state of each chunk server as this leader sees it, by name.  Empty if the server does not lead."""
    leader = leader_of(server)
    if leader is None:
        return {}
    roster = leader.services.roster
    return {roster.name(number): leader.state(number) for number in sorted(roster.numbers())}


def orders_of(server: MetaServer) -> int:
    """Return how many of this leader's jobs no chunk server has taken yet."""
    leader = leader_of(server)
    return 0 if leader is None else len(leader.jobs)


PAGE = 1000


@frozen
class Chunk:
    """A committed chunk of a file or upload, as the tables have it; or a shard of the chunk ``coded``."""

    file_id: int
    index: int
    record: ChunkRecord
    wanted: int
    quorum: int
    coded: queries.CodedChunk | None = None

    @property
    def ref(self) -> ChunkRef:
        return ChunkRef(FileId(self.file_id), self.index, Generation(self.record.generation))

    def __str__(self) -> str:
        return f"{piece_name(self.index)} of file {self.file_id:x} (generation {self.record.generation})"


def committed_chunks(store: IKeyValueStore) -> Iterator[Chunk]:
    """All committed chunks, in key order."""
    start = b"C"
    end = prefix_end(b"C")
    while pairs := store.scan(start, end, PAGE):
        for key, value in pairs:
            file_id, index = schema.place_of(key)
            record = schema.CHUNKS.codec.decode(value)
            found = queries.copies(store, file_id, index)
            if found is not None:
                quorum = 0 if found.coded else found.wanted // 2 + 1
                yield Chunk(file_id, index, record, found.wanted, quorum, found.coded)
        start = pairs[-1][0] + b"\x00"
