"""The requests that clients send to the metadata about files and uploads, and their answers.

The leader answers all of it.  What ends in ``At`` is answered by any metadata member: ``at_least`` is the highest
applied index that the client has seen, and ``applied`` that of the member that answers, at which the answer holds: it
is never below ``at_least`` (R49).
"""

import enum
from typing import Annotated

from dfs.codec.fields import U8, U16, U32, U64, AtMost, Blob, Bytes16, Bytes32, Since, Text
from dfs.codec.record import record
from dfs.protocol.levels import (
    FAST_HASH_LEVEL,
    LEVEL_3,
    LEVEL_4,
    LEVEL_5,
    LEVEL_6,
    LEVEL_7,
    LEVEL_10,
    LEVEL_11,
    SHARED_LEVEL,
    SHORT_CIRCUIT_LEVEL,
    SLOW_DISK_LEVEL,
)
from dfs.protocol.limits import MAX_CHUNK_SERVERS, MAX_DELIMITER, MAX_NODES, MAX_PAGE, MAX_PATH, MAX_PLACEMENTS, Token
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import (
    MAX_REPLICATION,
    NOTHING,
    Address,
    FastHashes,
    FileId,
    Generation,
    Grant,
    Lock,
    Name,
    NodeName,
    NodeState,
    PartKey,
    Properties,
    Readable,
    ReadGrant,
    Replaces,
    Sha256,
    Spec,
    Targets,
    When,
)

Delimiter = Annotated[str, Text(MAX_DELIMITER)]
At = Annotated[When | None, Since(LEVEL_5)]
Coded = Annotated[Scheme | None, Since(LEVEL_5)]


@record
class Operation:
    """The idempotency key that makes a request run exactly once: the client's session (8 bytes cluster time in ms + 8
    random bytes) and its sequence number.  Answers of sequences below ``floor`` may be forgotten.

    With a ``fence`` the operation is refused with Fenced unless the file of that id still has a name.
    """

    session: Bytes16
    sequence: U64
    floor: U64
    fence: Annotated[U64, Since(LEVEL_5)] = 0


@record
class CreateUpload:
    """Begin an upload; ``count`` placements are wanted at once (at most 64).  A ``part`` does not take the name.

    With a ``scheme`` the writer offers to code the chunks itself.  Each placement says whether it is to do so."""

    operation: Operation
    name: Name
    size: U64 | None
    chunk_size: U32
    replication: U8
    count: U16
    replaces: Replaces = NOTHING
    properties: Annotated[Properties | None, Since(LEVEL_3)] = None
    part: Annotated[PartKey | None, Since(LEVEL_4)] = None
    spec: Spec = None
    scheme: Coded = None


@record
class ResumeUpload:
    """Take over an unfinished upload.  This raises its epoch, a fencing token, so the former writer can change nothing
    more.
    """

    operation: Operation
    file_id: FileId
    count: U16


@record
class CommittedChunk:
    """A chunk that is durable and recorded."""

    index: U32
    generation: Generation
    length: U32
    sha256: Sha256


@record
class Placement:
    """Where a chunk is to be written: ``targets[0]`` is the primary.  Where the chunk is committed already,
    ``committed`` says so and there are no targets and no grant.  The grant is for a label with ``note`` before the
    file's name (dfs.protocol.values.label_note).

    With a ``scheme`` the targets are those of the shards, by position, and the writer sends each its own.  It
    commits their fast hashes only if ``takes_fast_hashes``."""

    index: U32
    generation: Generation
    targets: Targets
    quorum: U8  # replicas that must be durable before a commit
    grant: Grant | None
    committed: CommittedChunk | None
    note: Annotated[Name, Since(LEVEL_5)] = ""
    scheme: Coded = None
    takes_fast_hashes: Annotated[bool, Since(FAST_HASH_LEVEL)] = False


@record
class UploadGranted:
    """The answer that begins or resumes an upload, which is the caller's while it renews the lease in time.
    ``is_beside``: the writer is on the leader's machine, and the targets are in the leader's process.  So it
    may try dfs.protocol.messages.shared.
    """

    file_id: FileId
    epoch: U64
    lease_ms: U32
    chunk_size: U32
    replication: U8
    size: U64 | None
    degraded: bool
    placements: Annotated[tuple[Placement, ...], AtMost(MAX_PLACEMENTS)]
    is_beside: Annotated[bool, Since(SHARED_LEVEL)] = False


@record
class AllocateChunks:
    """Ask where to write ``count`` chunks from ``first_index`` on.  Asking again gives the same answer.  ``scheme`` is
    as in CreateUpload.
    """

    operation: Operation
    file_id: FileId
    epoch: U64
    first_index: U32
    count: U16
    scheme: Coded = None


@record
class Preference:
    """A writer's experience with chunk servers, which placement takes into account.  Servers that ``failed`` it are
    passed over where others lie as far apart.  Neither they nor those that are ``distant`` from it become the primary,
    where another can.
    """

    failed: Annotated[tuple[NodeName, ...], AtMost(MAX_NODES)]
    distant: Annotated[tuple[NodeName, ...], AtMost(MAX_NODES)]


@record
class ReplaceChunk:
    """The write of ``generation`` failed: place the chunk anew under a new generation, without ``avoid``
    where that is possible.  If it was committed after all, the answer says so."""

    operation: Operation
    file_id: FileId
    epoch: U64
    index: U32
    generation: Generation
    avoid: Annotated[tuple[NodeName, ...], AtMost(MAX_NODES)]
    preference: Annotated[Preference | None, Since(LEVEL_4)] = None


@record
class Placements:
    placements: Annotated[tuple[Placement, ...], AtMost(MAX_PLACEMENTS)]


@record
class RenewLease:
    """Renew the lease of an upload, so that it does not expire.  The leader answers from memory."""

    file_id: FileId
    epoch: U64


@record
class Lease:
    lease_ms: U32


@record
class CommitFile:
    """Commit an upload, so that the whole file appears under its name.  ``digest`` is
    :func:`dfs.protocol.values.file_digest`.  ``properties`` replace those that the upload was begun with.
    """

    operation: Operation
    file_id: FileId
    epoch: U64
    size: U64
    count: U32
    digest: Sha256
    properties: Annotated[Properties | None, Since(LEVEL_4)] = None


@record
class AbortUpload:
    """Give an upload up; what it wrote becomes garbage."""

    operation: Operation
    file_id: FileId
    epoch: U64


@record
class FileInfo:
    """A committed file.  Its times are wall times.

    ``created_ms`` is when its bytes were stored.  ``changed_ms`` is when it last got its name or other properties, or
    0 if that was the same moment; use :attr:`last_change_ms`.  ``version_id`` is its S3 version, 0 for "null".  A file
    that stands in for another one in the past has that one's id as its ``origin``, and its digest as
    ``origin_digest``.  ``restored_ms`` is when it last came back from the past, or was moved to where it expires
    sooner; or 0.  For a file with a
    Provenance, ``created_ms`` is its former time, and ``restored_ms`` is set if its age counts from a later one."""

    name: Name
    file_id: FileId
    size: U64
    digest: Sha256
    replication: U8
    chunk_size: U32
    count: U32
    created_ms: U64
    properties: Annotated[Properties | None, Since(LEVEL_3)] = None
    changed_ms: Annotated[U64, Since(LEVEL_5)] = 0
    spec: Spec = None
    version_id: Annotated[U64, Since(LEVEL_5)] = 0
    origin: Annotated[U64, Since(LEVEL_5)] = 0
    origin_digest: Annotated[Sha256 | None, Since(LEVEL_5)] = None
    restored_ms: Annotated[U64, Since(LEVEL_6)] = 0
    holes: Annotated[U64, Since(LEVEL_11)] = 0  # bytes of ``size`` that are stored nowhere, and read as zeros

    @property
    def lock(self) -> Lock | None:
        """The lock of this version."""
        return self.spec.lock if self.spec else None

    @property
    def last_change_ms(self) -> int:
        """When the name last changed.  It does not go back when another file takes the name."""
        return self.changed_ms or self.created_ms

    @property
    def aged_from_ms(self) -> int:
        """Rules of expiry count its age from here: when it was stored, restored, or moved under a stricter rule."""
        return max(self.created_ms, self.restored_ms)


@record
class GetFile:
    """Look up a file by exactly one of ``name`` and ``file_id``.  ``properties`` asks for its properties too.

    With ``when`` an id also finds a file that has lost its name.
    """

    name: Name | None
    file_id: FileId | None
    properties: Annotated[bool, Since(LEVEL_3)] = False
    when: At = None


@record
class Replica:
    """One copy of a chunk as metadata knows it.  ``is_slow``: its disk is far slower than the others."""

    node: NodeName
    address: Address
    state: NodeState
    is_slow: Annotated[bool, Since(SLOW_DISK_LEVEL)] = False


@record
class Shard:
    """One shard of a coded chunk.  It has several replicas only while it is being moved."""

    sha256: Sha256
    replicas: Annotated[tuple[Replica, ...], AtMost(4 * MAX_REPLICATION)]


@record
class Stripe:
    """The shards of a coded chunk, by position."""

    scheme: Scheme
    shards: Annotated[tuple[Shard, ...], AtMost(MAX_REPLICATION)]


@record
class SealedKey:
    """The key of an encrypted data folder.  Only the disk key opens it (dfs.disk.keys)."""

    purpose: Annotated[bytes, Blob(64)]
    sealed: Annotated[bytes, Blob(128)]


@record
class ReplicaPlace:
    """Where the bytes of a copy or a shard begin in a file of its chunk server.  They may move at any time."""

    node: NodeName
    path: Annotated[str, Text(MAX_PATH)]
    offset: U32
    key: SealedKey | None


@record
class ChunkInfo:
    """A chunk and where it is stored: as ``replicas``, which are whole copies, or as a ``stripe`` of shards.
    ``fast_hashes`` are those of its data shards, if they are known.  A shard that is taken as a chunk has its own.
    Only a client on the leader's machine is told ``places``: that of one copy, or those of all data shards."""

    index: U32
    chunk_id: Bytes32
    generation: Generation
    length: U32
    sha256: Sha256
    replicas: Annotated[tuple[Replica, ...], AtMost(4 * MAX_REPLICATION)]
    grant: Readable = None
    stripe: Annotated[Stripe | None, Since(LEVEL_5)] = None
    fast_hashes: FastHashes = ()
    places: Annotated[tuple[ReplicaPlace, ...], AtMost(MAX_REPLICATION), Since(SHORT_CIRCUIT_LEVEL)] = ()

    @property
    def fast_hash(self) -> bytes | None:
        """The fast hash of the whole chunk if it has one, for :class:`dfs.protocol.digests.Comparison`."""
        return self.fast_hashes[0] if len(self.fast_hashes) == 1 else None

    @property
    def holders(self) -> tuple[Replica, ...]:
        """The servers that hold its copies or its shards."""
        return tuple(each for shard in self.stripe.shards for each in shard.replicas) if self.stripe else self.replicas


@record
class ShownBy:
    """Names a composed file, and an offset at which it includes some content.  Whoever may read the file may read the
    range of that content which the file shows there.
    """

    file_id: FileId
    offset: U64


@record
class ListChunks:
    """List the committed chunks of a file or of an upload in progress: at most ``limit`` (1 to 1,000) from
    ``first_index`` on.
    """

    file_id: FileId
    first_index: U32
    limit: U16
    shown_by: Annotated[ShownBy | None, Since(LEVEL_4)] = None


@record
class ChunkPage:
    """A page of a file's chunks.  ``next_index`` is where the next page begins, None at the end."""

    chunks: Annotated[tuple[ChunkInfo, ...], AtMost(MAX_PAGE)]
    next_index: U32 | None


@record
class ListFiles:
    """List the files whose names start with ``prefix``, in byte order: at most ``limit``, after ``token`` (b"" at
    first).

    With a ``delimiter`` one level of them: names that have it behind the prefix are answered as a folder, once,
    whatever lies below.  Any page may be short, and one of the past may be empty and yet have a token.
    """

    prefix: Name
    token: Token
    limit: U16
    delimiter: Annotated[Delimiter, Since(LEVEL_3)] = ""
    properties: Annotated[bool, Since(LEVEL_3)] = False
    when: At = None


@record
class FilePage:
    """
    A page of a listing.  ``token`` is b"" at the end.  ``folders`` end with the delimiter; they and the files count as
    one list.

    ``changed_ms`` is the wall time at which the folder that the prefix names last gained or lost a name.  Only the
    first page of a listing with properties has it.  It is 0 if the time of the folder's marker was set since.
    """

    files: Annotated[tuple[FileInfo, ...], AtMost(MAX_PAGE)]
    token: Token
    folders: Annotated[tuple[Name, ...], AtMost(MAX_PAGE), Since(LEVEL_3)] = ()
    changed_ms: Annotated[U64, Since(LEVEL_11)] = 0


@record
class SetProperties:
    """
    Change a file's properties.  Its bytes and its id stay.  Refused where the name has another file than ``version``, 0
    for any, or that file has other properties than ``former``, None for any.
    """

    operation: Operation
    name: Name
    version: U64
    properties: Properties
    former: Properties | None
    version_id: Annotated[U64 | None, Since(LEVEL_5)] = None  # change the tags of this S3 version
    by_import: Annotated[bool, Since(LEVEL_6)] = False  # see Provenance.is_amended


@record
class CloseDraft:
    """Make the draft ``file_id`` an ordinary version, if it still has this name.  It can be repeated."""

    name: Name
    file_id: U64


@record
class Source:
    """A range of a file from which another is composed.  ``version`` 0 stands for whatever has the name, and ``length``
    None for all from ``offset`` on.
    """

    name: Name
    version: U64 = 0
    offset: U64 = 0
    length: U64 | None = None
    version_id: Annotated[U64 | None, Since(LEVEL_5)] = None  # an S3 version in place of the present file


@record
class ComposeFile:
    """Make the file ``target`` by concatenating the sources' ranges, without moving a stored byte.  ``replaces`` as in
    uploads.
    """

    operation: Operation
    target: Name
    sources: Annotated[tuple[Source, ...], AtMost(256)]
    replaces: U64
    properties: Properties | None
    spec: Spec = None


@record
class ListExtents:
    """List the extents of a composed file from ``offset`` on, which say where its bytes lie."""

    file_id: FileId
    offset: U64
    limit: U16


@record
class Extent:
    """A piece of a composed file: its ``length`` bytes from ``start`` on are those of ``content`` from ``offset``
    on.  Content of one small chunk comes with that ``chunk``, so that many such pieces need no lookups of their own.

    :ivar grant: the partial grant for this piece, if its reader needs one and it comes without a ``chunk``.
    """

    start: U64
    length: U64
    offset: U64
    content: FileInfo
    chunk: Annotated[ChunkInfo | None, Since(LEVEL_10)] = None
    grant: Annotated[ReadGrant | None, Since(LEVEL_11)] = None

    @property
    def is_hole(self) -> bool:
        return not self.content.file_id


@record
class ExtentPage:
    """A page of a file's extents, in order and without gaps.  The next page, if any, begins where it ends.

    :ivar is_tree: the file's digest is that of a tree of lists, so its extents alone do not give it.
    """

    extents: Annotated[tuple[Extent, ...], AtMost(MAX_PAGE)]
    is_tree: Annotated[bool, Since(LEVEL_11)] = False


@record
class OpenRange:
    """Look up a file with its properties, and all that a reader needs to fetch ``length`` bytes from ``offset`` on."""

    name: Name
    offset: U64
    length: U64
    when: At = None


@record
class LocatedExtent:
    """An extent, with the chunks of its content that the range touches.  A plain file is its own only extent."""

    extent: Extent
    chunks: Annotated[tuple[ChunkInfo, ...], AtMost(MAX_PAGE)]


@record
class RangeOpened:
    """A file and the locations of a range of it.  For a long range, only the beginning is located."""

    info: FileInfo
    extents: Annotated[tuple[LocatedExtent, ...], AtMost(MAX_PAGE)]


class TrashOrder(enum.IntEnum):
    """The order of a listing of the trash.  BY_NAME has the files of one name oldest first.  It lacks those that were
    deleted under 0.2.0 or earlier.
    """

    OLDEST = 0  # those that end next come first
    NEWEST = 1
    BY_NAME = 2


@record
class ListTrash:
    """List the files that were deleted or replaced and can be restored, after ``token`` (b"" at first).  A page may be
    empty.

    :ivar prefix: of their names.  Only BY_NAME reads no others.
    """

    token: Token
    limit: U16
    order: Annotated[TrashOrder, Since(LEVEL_7)] = TrashOrder.OLDEST
    prefix: Annotated[Name, Since(LEVEL_7)] = ""


@record
class TrashedFile:
    """
    A file in the trash.  ``ends_ms``: cluster time at which it is purged.  It lost its name at the stamp ``until``, at
    the wall time ``until_ms``.
    """

    info: FileInfo
    ends_ms: U64
    until: Annotated[U64, Since(LEVEL_5)] = 0
    until_ms: Annotated[U64, Since(LEVEL_5)] = 0


@record
class TrashPage:
    """A page of the trash.  ``token`` is b"" at the end."""

    files: Annotated[tuple[TrashedFile, ...], AtMost(MAX_PAGE)]
    token: Token


@record
class RestoreFile:
    """Give a deleted file its name again, or ``name`` where that is not "".  ``replaces`` is as in uploads."""

    operation: Operation
    file_id: FileId
    name: Name
    replaces: Annotated[U64, Since(LEVEL_5)] = NOTHING


@record
class Survey:
    """List all committed files with the recorded locations of their chunks, in the order of file ids and indexes: at
    most ``limit`` (1 to 1,000) rows above ``after`` (b"" at first, else a page's ``next``).

    With a ``prefix`` it goes by names instead.  It gives the present and former files and the multipart uploads that
    have the prefix, and for a composed file the content that it shows, whatever that is named.  Content that several
    of them show may come several times.
    """

    after: Token
    limit: U16
    prefix: Annotated[Name, Since(LEVEL_6)] = ""


@record
class SurveyedShard:
    sha256: Sha256
    nodes: Annotated[tuple[U32, ...], AtMost(MAX_NODES)]


@record
class SurveyedStripe:
    """The shards of a coded chunk, by position."""

    scheme: Scheme
    shards: Annotated[tuple[SurveyedShard, ...], AtMost(MAX_REPLICATION)]


@record
class SurveyedChunk:
    """A chunk of a committed file; ``nodes`` are the numbers of its recorded replicas, dead nodes among them."""

    index: U32
    generation: Generation
    length: U32
    sha256: Sha256
    nodes: Annotated[tuple[U32, ...], AtMost(MAX_NODES)]
    grant: Readable = None
    stripe: Annotated[SurveyedStripe | None, Since(LEVEL_5)] = None


@record
class SurveyedFile:
    """A file in a page of a survey, with a contiguous run of its chunks.  A long file goes on in the next page.

    :ivar is_past: it was deleted or replaced, and no other file shares its bytes.  The trash, a version, a window or a
        snapshot keeps it.
    :ivar is_shared: it was deleted or replaced, and a copy, or the past under another name, shares its bytes.
    """

    info: FileInfo
    chunks: Annotated[tuple[SurveyedChunk, ...], AtMost(MAX_PAGE)]
    is_past: Annotated[bool, Since(LEVEL_6)] = False
    is_shared: Annotated[bool, Since(LEVEL_6)] = False


@record
class SurveyedNode:
    """The chunk server that a node number in a page of a survey stands for, as the leader sees it."""

    number: U32
    name: NodeName
    address: Address
    state: NodeState
    rack: NodeName


@record
class SurveyPage:
    """A page of a survey.  ``next`` is b"" at the end."""

    files: Annotated[tuple[SurveyedFile, ...], AtMost(MAX_PAGE)]
    nodes: Annotated[tuple[SurveyedNode, ...], AtMost(MAX_CHUNK_SERVERS)]
    next: Token


@record
class DeleteFile:
    """
    Delete a file.  Exactly one of name and file_id is given; by file_id it ends an upload in progress too.  Refused
    where the name has another file than ``version``, 0 for any.

    :ivar keeps_trash: the id of a file in the trash is refused.  The leader sets it unless an admin asks.
    """

    operation: Operation
    name: Name | None
    file_id: FileId | None
    version: Annotated[U64, Since(LEVEL_4)] = 0
    keeps_trash: Annotated[bool, Since(LEVEL_10)] = False


@record
class RenameFile:
    """Rename the file ``name`` to ``target`` atomically.  The answer is its FileInfo.  With ``replace``, a file that
    has that name ends.  The file's content, its id and its readers are not affected.
    """

    operation: Operation
    name: Name
    target: Name
    replace: bool


@record
class ReportCorrupt:
    """A client reports that a replica gave it bad bytes.  It is only a hint: the server reads the replica again
    first."""

    file_id: FileId
    index: U32
    generation: Generation
    node: NodeName


@record
class GetFileAt:
    at_least: U64
    request: GetFile


@record
class FileAt:
    applied: U64
    answer: FileInfo


@record
class ListChunksAt:
    at_least: U64
    request: ListChunks


@record
class ChunkPageAt:
    applied: U64
    answer: ChunkPage


@record
class ListFilesAt:
    at_least: U64
    request: ListFiles


@record
class FilePageAt:
    applied: U64
    answer: FilePage
