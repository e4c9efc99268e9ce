"""Messages between chunk servers and the metadata (registration, heartbeats, jobs, inventories), and those that write
and read chunks.
"""

import enum
from typing import Annotated

from dfs.codec.fields import U8, U16, U32, U64, AtMost, Bytes16, Bytes32, Since
from dfs.codec.record import record
from dfs.protocol.levels import (
    ERASING_LEVEL,
    FAST_HASH_LEVEL,
    FAST_SHARDS_LEVEL,
    LEVEL_4,
    LEVEL_5,
    LEVEL_6,
    LEVEL_7,
    LEVEL_10,
    LEVEL_11,
    RUN_LEVEL,
    SLOW_DISK_LEVEL,
)
from dfs.protocol.limits import MAX_COMMITS, MAX_INVENTORY, MAX_JOBS, MAX_MORE_GRANTS, MessageText
from dfs.protocol.lineage import Lineage
from dfs.protocol.messages.keys import Protection
from dfs.protocol.messages.removal import Removal
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import (
    MAX_REPLICATION,
    Address,
    Description,
    FastHashes,
    FileId,
    Generation,
    Grant,
    NodeName,
    NodeNumber,
    Position,
    Readable,
    ReadGrant,
    Sha256,
    Target,
    Targets,
)


@record
class Register:
    """A chunk server registers with the metadata, as its first request on every control connection.  ``incarnation``
    (16 bytes) was made with its folder and ``boot`` (16 bytes) with its process, so a folder that runs twice is
    noticed.
    """

    name: NodeName
    address: Address
    incarnation: Bytes16
    boot: Bytes16
    rack: NodeName
    total: U64
    free: U64
    number: U64
    encrypted: Annotated[bool, Since(LEVEL_5)] = False  # its folder, as in DiskInfo
    available: Annotated[U64 | None, Since(LEVEL_6)] = None  # as in Heartbeat
    position: Annotated[Lineage | None, Since(LEVEL_7)] = None  # the latest that a leader has told this folder


@record
class Registered:
    """The answer to Register.  ``inventory`` asks for a full inventory now.  If the folder is behind, ``highest`` is
    the highest number that is recorded of it, and it has to count on above that."""

    node: NodeNumber
    heartbeat_ms: U32
    cluster_time_ms: U64
    inventory: bool
    highest: Annotated[U64, Since(LEVEL_7)] = 0


class JobKind(enum.IntEnum):
    COPY = 1
    DELETE = 2
    VERIFY = 3
    TRIM = 4
    RESTORE = 5
    RECODE = 6
    SALVAGE = 7


PROBE_FILE = FileId(0)
"""No file has this id.  An order to copy it only asks for a connection to the target."""

MAX_PIECES = 2 * MAX_REPLICATION  # sources or outputs of one job


@record
class PieceOrder:
    """A copy or a shard that a job reads from ``target``, or writes there under ``grant``.  ``sha256`` is what it must
    have.  For a shard that is written for the first time it is zeros, with the tag of a fast hash if that is wanted."""

    index: U32
    target: Target
    sha256: Sha256
    grant: Grant | None = None


@record
class Recode:
    """The sources and outputs of a job that rebuilds, converts or verifies the pieces of a chunk.  The sources are
    copies, or shards of one scheme, and so are the outputs.  ``parity`` goes into their labels.  With
    ``wants_fast_hashes`` the sources of a proof are all shards, and its result has their fast hashes.
    """

    sources: Annotated[tuple[PieceOrder, ...], AtMost(MAX_PIECES)]
    outputs: Annotated[tuple[PieceOrder, ...], AtMost(MAX_PIECES)] = ()
    parity: U8 = 0
    wants_fast_hashes: Annotated[bool, Since(FAST_HASH_LEVEL)] = False


@record
class Job:
    """An order for a chunk server, which the leader sends in the answer to a heartbeat.  COPY: send your replica to
    ``targets``.  DELETE: remove the garbage named by the grant, generations of its history up to and including its own.
    VERIFY: re-read your replica and report; with a ``sha256`` other than zeros, other bytes are corrupt.  TRIM: set the
    replica that ``removal`` names aside, and delete it when its time in quarantine is over.  RESTORE: serve the replica
    that was trimmed again, from the quarantine or from where it still is, under a new number, if its bytes are those of
    ``sha256``.  RECODE: get the chunk from the sources, compare it with ``sha256``, and write the outputs; without
    outputs, prove that all sources are sound (dfs.chunkserver.jobs.recode).  SALVAGE: report this replica, or make it
    from one of another generation, if that has ``sha256``.

    :ivar is_in_doubt: the garbage of a DELETE is of an upload that an earlier leader left unfinished.  A history that
        was lost since may have committed it, so it goes to the quarantine.
    :ivar run: the number of the first job of its run, or 0 if it has none.  The jobs of a run make small pieces for one
        target, which knows PutRun.  They follow one another in one answer.
    """

    job: U64
    kind: JobKind
    file_id: FileId
    index: U32
    generation: Generation
    length: U32
    sha256: Sha256
    targets: Targets
    grant: Grant | None
    removal: Removal | None = None
    recode: Annotated[Recode | None, Since(LEVEL_5)] = None
    is_in_doubt: Annotated[bool, Since(ERASING_LEVEL)] = False
    run: Annotated[U64, Since(RUN_LEVEL)] = 0


@record
class DurableReplica:
    node: NodeNumber
    number: U64


DurableReplicas = Annotated[tuple[DurableReplica, ...], AtMost(4 * MAX_REPLICATION)]


@record
class ChunkCommit:
    """The primary chunk server's report that these replicas of a chunk are durable, with this length and SHA-256."""

    file_id: FileId
    index: U32
    generation: Generation
    length: U32
    sha256: Sha256
    replicas: DurableReplicas


@record
class FailedPiece:
    """A piece that could not be read from a node, or written there; ``code`` is one of dfs.protocol.errors."""

    index: U32
    node: NodeNumber
    code: U16


@record
class Recoded:
    """The pieces that a RECODE job wrote or failed on.  It is reported even if the job failed in the end."""

    written: Annotated[tuple[ChunkCommit, ...], AtMost(MAX_PIECES)] = ()
    failed: Annotated[tuple[FailedPiece, ...], AtMost(2 * MAX_PIECES)] = ()
    fast_hashes: FastHashes = ()


@record
class JobResult:
    """A chunk server's report of how a job ended.  ``code`` 0 is success, else a code of dfs.protocol.errors.

    For COPY, ``node`` and ``number`` are the target's, whose copy was read back from its disk.  For DELETE and TRIM,
    ``number`` is the remover's own, and having nothing to remove is success.  For RESTORE it is the replica's new one.
    For VERIFY it is the number as of which the node checked, or 0 if it did not.
    """

    job: U64
    kind: JobKind
    file_id: FileId
    index: U32
    generation: Generation
    node: NodeNumber
    number: U64
    code: U16
    message: MessageText
    recoded: Annotated[Recoded | None, Since(LEVEL_5)] = None


@record
class Heartbeat:
    """A chunk server's periodic report of its space, load and jobs, which it sends to every metadata node.  ``number``
    is the last durable add or remove; ``streams`` the transfers in progress, ``clients`` those of clients among them,
    ``client_rate`` their bytes/s since the last beat; ``running`` the jobs accepted and not yet reported.

    ``available`` are the free bytes of its file system, with those that compaction could free.  ``free`` are those of
    them that uploads may take.
    ``is_freeing``: it is short of space, and is giving some back from its quarantine or its segments.
    ``sync_us`` is the sync time of its disk in microseconds, or 0 if it is not known.  ``is_busy``: the disk's own work
    explains a long one (dfs.disk.speed).
    """

    node: NodeNumber
    incarnation: Bytes16
    boot: Bytes16
    total: U64
    free: U64
    used: U64
    chunks: U64
    quarantined: U64
    streams: U32
    number: U64
    running: Annotated[tuple[U64, ...], AtMost(MAX_JOBS)]
    results: Annotated[tuple[JobResult, ...], AtMost(MAX_JOBS)]
    clients: U32 = 0
    client_rate: U64 = 0
    ring: Annotated[U64, Since(LEVEL_4)] = 0  # the version of its key ring
    available: Annotated[U64 | None, Since(LEVEL_6)] = None
    is_freeing: Annotated[bool, Since(LEVEL_6)] = False
    sync_us: Annotated[U64, Since(SLOW_DISK_LEVEL)] = 0
    is_busy: Annotated[bool, Since(SLOW_DISK_LEVEL)] = False


@record
class HeartbeatAnswer:
    """A metadata server's answer to a heartbeat, with new jobs if it leads.  ``leads`` tells whether the answerer led
    in ``term`` when it answered: only then are results taken and jobs given.  ``register`` asks for a registration
    anew, ``inventory`` for a full inventory.  ``next_ms`` is when the next beat is due, 0: as the leader said last.  A
    follower's holds only for the next beat to itself.  ``tables`` is the length of the metadata, for
    dfs.disk.watermarks.
    """

    leads: bool
    term: U64
    cluster_time_ms: U64
    register: bool
    inventory: bool
    jobs: Annotated[tuple[Job, ...], AtMost(MAX_JOBS)]
    next_ms: U32 = 0
    protection: Annotated[Protection | None, Since(LEVEL_4)] = None
    tables: Annotated[U64, Since(LEVEL_6)] = 0
    position: Annotated[Lineage | None, Since(LEVEL_7)] = None  # of the leader's lineage
    is_forked: Annotated[bool, Since(ERASING_LEVEL)] = False  # the leader has an open fork


@record
class HeldReplica:
    """One replica in a chunk server's inventory; ``number`` is the one of its durable add."""

    file_id: FileId
    index: U32
    generation: Generation
    length: U32
    sha256: Sha256
    number: U64


@record
class Inventory:
    """A page of a chunk server's inventory: all its replicas with (file_id, index) above ``after`` up to and including
    ``upto``, as of ``number``.  ``after`` and ``upto`` are 12 bytes (file id u64, index u32); upto is 12 x ff in the
    last page.
    """

    node: NodeNumber
    incarnation: Bytes16
    number: U64
    after: Position
    upto: Position
    replicas: Annotated[tuple[HeldReplica, ...], AtMost(MAX_INVENTORY)]


@record
class InventoryTaken:
    """
    The answer to a page of an inventory.  ``unknown`` counts replicas of the page that metadata has no record of (kept,
    never deleted).
    """

    unknown: U32
    missing: U32
    added: U32


@record
class CommitChunks:
    """Commit up to 256 chunks.  Each commit succeeds or fails independently."""

    commits: Annotated[tuple[ChunkCommit, ...], AtMost(MAX_COMMITS)]


@record
class WrittenShard:
    """A shard that is durable at a node, under the number of its add."""

    sha256: Sha256
    node: NodeNumber
    number: U64


@record
class CodedCommit:
    """The report that an erasure-coded chunk of this length and SHA-256 is durable as these shards, by position."""

    file_id: FileId
    index: U32
    generation: Generation
    length: U32
    sha256: Sha256
    scheme: Scheme
    shards: Annotated[tuple[WrittenShard, ...], AtMost(MAX_REPLICATION)]
    fast_hashes: FastHashes = ()


@record
class CommitShards:
    """A writer commits a chunk that it has coded.  It shows the receipt that each shard's server gave it."""

    chunk: CodedCommit
    receipts: Annotated[tuple[Bytes32, ...], AtMost(MAX_REPLICATION)]


class CommitOutcome(enum.IntEnum):
    COMMITTED = 1  # also when it was committed before with the same generation and hash
    STALE = 2  # another generation is allocated or committed
    GONE = 3  # the upload was deleted, aborted or has expired


@record
class CommitOutcomes:
    """The outcome for each commit of a CommitChunks, in order."""

    outcomes: Annotated[tuple[CommitOutcome, ...], AtMost(MAX_COMMITS)]


@record
class AddReplicas:
    """Report replicas that became durable after their chunk's commit, or by a copy.  They are recorded if generation
    and SHA-256 match.
    """

    replicas: Annotated[tuple[ChunkCommit, ...], AtMost(MAX_COMMITS)]


@record
class PutChunk:
    """Store a chunk on a chunk server.  Its bytes follow as a stream of blocks.  ``targets`` is the whole tree and
    ``quorum`` how many of it must be durable, both as metadata signed them in the grant; ``position`` is the receiver's
    place in it.  ``commit``: the receiver is the primary and commits the chunk with metadata before it answers (a copy
    says False).  ``length`` None: known only at the end; never above ``limit``.
    """

    file_id: FileId
    index: U32
    generation: Generation
    length: U32 | None
    limit: U32
    targets: Targets
    position: U8
    quorum: U8
    commit: bool
    grant: Grant


@record
class PutLabelled(PutChunk):
    """A PutChunk that also gives the file's name and shape, which the replicas store for a rebuild.  A client sends it
    where the grant stands for a label (dfs.protocol.security.labels); ``written_ms`` counts in copies only.  With
    ``has_fast_hash`` it is a shard, and its stream ends with its fast hash (dfs.protocol.digests).
    """

    description: Description
    has_fast_hash: Annotated[bool, Since(FAST_SHARDS_LEVEL)] = False


@record
class PutShard(PutLabelled):
    """Store one shard, which the writer has coded itself.  ``targets`` are the servers of all shards of the chunk, and
    ``position`` is that of this shard.  The receiver neither forwards nor commits it, but answers with a receipt.
    """


@record
class ChunkWritten:
    """The answer to a put: the chunk is durable at these ``replicas``.  ``dropped`` names targets that did not make it.
    ``receipt`` is the server's signature under this answer to a PutShard (dfs.protocol.security.keys.Receipt).
    """

    length: U32
    sha256: Sha256
    replicas: DurableReplicas
    dropped: Annotated[tuple[NodeName, ...], AtMost(MAX_REPLICATION)]
    receipt: Annotated[Bytes32 | None, Since(LEVEL_5)] = None


@record
class GetChunk:
    """Read ``length`` bytes of a chunk from ``offset``.  The stream covers whole 64 KiB pieces around them.

    :ivar from_disk: the read is a proof, so it must not come from the server's cache.
    :ivar is_blinded: the reader expects that what its partial grants hide is blinded.
    :ivar more_grants: partial grants that open further ranges of the chunk.
    """

    file_id: FileId
    index: U32
    generation: Generation
    offset: U32
    length: U32
    grant: Readable = None
    from_disk: Annotated[bool, Since(LEVEL_7)] = False
    is_blinded: Annotated[bool, Since(LEVEL_10)] = False
    more_grants: Annotated[tuple[ReadGrant, ...], AtMost(MAX_MORE_GRANTS), Since(LEVEL_11)] = ()


@record
class LocateChunk:
    """A client on the chunk server's machine asks where a replica lies.  Done means that it has to send a GetChunk."""

    file_id: FileId
    index: U32
    generation: Generation
    grant: Readable = None


@record
class ChunkHead:
    """The answer to GetChunk, before its blocks: the whole chunk's length and SHA-256 as this replica's footer has
    them.
    """

    length: U32
    sha256: Sha256


@record
class Done:
    """The answer to a request that succeeded and has no result."""
