"""The fields of the replicated commands.  Each has a row in dfs.metaserver.apply.table.

A command carries what chance or time decided: the proposer's choice of nodes, its reckoning of cluster time, wall
time for display.  Ids, generations and node numbers are drawn from replicated counters inside ``apply``, so two
proposers never draw the same.  Where a request says all of it, the request itself is the command.

AllocateChunks and ReplaceChunk carry no operation: asking again answers the same by their very nature (a generation
that was replaced already is answered with the one that replaced it), so nothing of them is remembered.
"""

from __future__ import annotations

from typing import Annotated, Any, TypeVar, cast

from attrs import fields_dict, frozen

from dfs.codec.fields import U8, U16, U32, U64, AtMost, Blob, Bytes16, Since
from dfs.codec.record import record
from dfs.metaserver.tables.records import Check, KeyRecord, Short, Walker, WalkRecord
from dfs.protocol import messages
from dfs.protocol.levels import LEVEL_3, LEVEL_4, LEVEL_5, LEVEL_6, LEVEL_7
from dfs.protocol.limits import MAX_COMMITS, MAX_PLACEMENTS, MAX_TOGETHER, MessageText
from dfs.protocol.messages import ChunkCommit, FinishedUpload, NewUpload, Operation
from dfs.protocol.messages.audit import MAX_AUDIT_FIELDS
from dfs.protocol.messages.chunks import DurableReplicas
from dfs.protocol.messages.permits import NamedPolicy
from dfs.protocol.messages.safety import MAX_LABELS, DiskLabel
from dfs.protocol.messages.sign_on import Provider
from dfs.protocol.messages.users import KeyInfo, User, UserName, UserTerms
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import MAX_REPLICATION, NOTHING, FastHashes, Name, PartKey, Properties, Replaces, Spec

Command = object
"""An instance of a class in the table."""

Made = TypeVar("Made")

MAX_MOVES = 256  # of BeginCopies, RetireReplicas, TrimmedReplicas, ForgetReplicas

Nodes = Annotated[tuple[U32, ...], AtMost(MAX_REPLICATION)]
ProposedNodes = Annotated[tuple[Nodes, ...], AtMost(MAX_PLACEMENTS)]  # for so many chunks


def filled(cls: type[Made], *sources: object, **given: object) -> Made:
    """A command or record whose other fields are those of the same name in the first source that has them."""
    for source in sources:
        given = {name: getattr(source, name) for name in fields_dict(cast(Any, cls)) if hasattr(source, name)} | given
    return cls(**given)


@record
class Writer:
    """The user who began some of the uploads that a chunk server finishes.  ``fields`` as in Attribution."""

    fields: Annotated[bytes, Blob(MAX_AUDIT_FIELDS)]
    file_ids: Annotated[tuple[U64, ...], AtMost(MAX_TOGETHER)]


@record
class Attribution:
    """Who asked for a command.  It precedes the command in its entry, and has its outcome recorded in the audit log.

    :ivar fields: see AuditedChange.  The members do not look into it.
    :ivar is_by_name: the command gets only the lines that its rule adds.  Any other gets one if its rule adds none.
    :ivar max_length: how many bytes of changes the tables keep.
    """

    wall_ms: U64
    max_length: U32
    is_by_name: bool
    fields: Annotated[bytes, Blob(MAX_AUDIT_FIELDS)]
    writers: Annotated[tuple[Writer, ...], AtMost(MAX_TOGETHER)] = ()


@frozen
class Striped:
    """The first ``count`` placements of a command are for the shards of this scheme, and the others for copies."""

    scheme: Scheme
    count: U8


@frozen
class CreateUpload:
    """
    Begin an upload.  ``placements[i]`` are the node numbers proposed for index i, primary first; () where none could be
    found.
    """

    operation: Operation
    name: Name
    size: U64 | None
    chunk_size: U32
    replication: U8
    quorum: U8
    wall_ms: U64
    placements: ProposedNodes
    replaces: Replaces = NOTHING
    properties: Annotated[Properties | None, Since(LEVEL_3)] = None
    part: Annotated[PartKey | None, Since(LEVEL_4)] = None
    spec: Spec = None
    striped: Annotated[Striped | None, Since(LEVEL_5)] = None


@frozen
class ResumeUpload:
    """Resume an upload under a new epoch.  ``placements`` are proposed for its first uncommitted chunks."""

    operation: Operation
    file_id: U64
    placements: ProposedNodes


@frozen
class AllocateChunks:
    """Placements proposed for the indexes from ``first_index``."""

    file_id: U64
    epoch: U32
    first_index: U32
    placements: ProposedNodes
    striped: Annotated[Striped | None, Since(LEVEL_5)] = None


@frozen
class ReplaceChunk:
    """The write of ``generation`` failed; ``nodes`` are proposed for the next."""

    file_id: U64
    epoch: U32
    index: U32
    generation: U64
    nodes: Nodes


@frozen
class CommitFile(messages.CommitFile):
    """The CommitFile request, with the wall time of its arrival.  That of a backup of the metadata is no change."""

    wall_ms: U64
    properties: Annotated[Properties | None, Since(LEVEL_4)] = None  # declared again, so that it follows wall_ms
    is_backup: Annotated[bool, Since(LEVEL_7)] = False


@frozen
class ExpireUpload:
    """The lease lapsed long ago; nothing happens if the upload was resumed meanwhile (another epoch)."""

    file_id: U64
    epoch: U32


@frozen
class LowerQuorum:
    """Lower an upload's write quorum, because too many disks have died since it began."""

    file_id: U64
    quorum: U8


@frozen
class CreateUploads:
    """
    Begin a batch of small uploads.  ``nodes`` are the node numbers proposed for the one chunk of each, primary first;
    () where none could be found.
    """

    operation: Operation
    chunk_size: U32
    replication: U8
    quorum: U8
    wall_ms: U64
    nodes: Nodes
    uploads: Annotated[tuple[NewUpload, ...], AtMost(MAX_TOGETHER)]


@frozen
class CommitFiles:
    """Commit several files.  Each succeeds or fails independently, like a CommitFile."""

    operation: Operation
    wall_ms: U64
    files: Annotated[tuple[FinishedUpload, ...], AtMost(MAX_TOGETHER)]


@frozen
class FinishUploads:
    """Commit chunks independently, as CommitChunks does.  Committing an upload's only chunk also commits its file."""

    wall_ms: U64
    commits: Annotated[tuple[ChunkCommit, ...], AtMost(MAX_TOGETHER)]


@frozen
class ReserveRange:
    """Ids that the leader gives to small files without further entries; they can be committed for ``life`` seconds."""

    life: U32


@frozen
class CloseRange:
    """
    Close a range of reserved ids.  ``granted``: how many of its ids were given out; only the leader that reserved it
    knows that.
    """

    first: U64
    granted: U16 | None


@record
class ReservedUpload:
    """A small file that was granted a reserved id, for a put to ``nodes``."""

    file_id: U64
    chunk_size: U32
    replication: U8
    quorum: U8
    nodes: Nodes
    upload: NewUpload


@frozen
class CreateFiles(FinishUploads):
    """Like FinishUploads, when some uploads have reserved ids and are not in the tables yet."""

    reserved: Annotated[tuple[ReservedUpload, ...], AtMost(MAX_TOGETHER)]


@record
class CodedFile:
    """A medium file whose shards are durable under its reserved id.  ``reserved`` is None if the leader does not
    know the id."""

    reserved: ReservedUpload | None
    chunk: messages.CodedCommit


@frozen
class CreateCodedFiles:
    """As CreateFiles, for files that their writer has coded."""

    operation: Operation
    wall_ms: U64
    files: Annotated[tuple[CodedFile, ...], AtMost(MAX_TOGETHER)]


@frozen
class CreateStoredFiles:
    """The files of a StoreFiles: each gets its name, or nothing of it is left.

    :ivar ids: in the order of the request; 0 for a file that got none.
    :ivar copies, shards: what is durable.  An empty file needs neither.
    """

    operation: Operation
    wall_ms: U64
    ids: Annotated[tuple[U64, ...], AtMost(MAX_TOGETHER)]
    reserved: Annotated[tuple[ReservedUpload, ...], AtMost(MAX_TOGETHER)]
    copies: Annotated[tuple[messages.ChunkCommit, ...], AtMost(MAX_TOGETHER)]
    shards: Annotated[tuple[messages.CodedCommit, ...], AtMost(MAX_TOGETHER)]


@frozen
class AbandonReserved:
    """As AbortReserved, from a leader that knows where the bytes were to go.  They become garbage at once."""

    file_id: U64
    nodes: Nodes


@frozen
class Lost:
    """A replica recorded under ``number`` that its node does not hold (or holds corrupt)."""

    file_id: U64
    index: U32
    number: U64


@frozen
class RemoveReplicas:
    """Strike off what is still recorded under that very number, which is at most ``as_of``."""

    node: U32
    as_of: U64
    items: Annotated[tuple[Lost, ...], AtMost(MAX_COMMITS)]


@frozen
class Freed:
    """A node that holds nothing of a garbage file's chunk any more."""

    index: U32
    node: U32


@frozen
class CollectGarbage:
    """Takes nodes off the chunks of a garbage file; a chunk without nodes goes, and with the last chunk the file."""

    file_id: U64
    freed: Annotated[tuple[Freed, ...], AtMost(MAX_COMMITS)]


@frozen
class LabelDisks:
    labels: Annotated[tuple[DiskLabel, ...], AtMost(MAX_LABELS)]


@frozen
class RegisterNode:
    name: Short
    incarnation: Bytes16
    address: Short
    rack: Short


@frozen
class NodeDied:
    node: U32


@frozen
class NodeReturned:
    node: U32


@frozen
class PinMember:
    """A metadata member's first contact: its incarnation is pinned, another one is refused from then on."""

    name: Short
    incarnation: Bytes16


@frozen
class AdvanceTime:
    """Carries nothing but the envelope's cluster time."""


@frozen
class SetClock:
    """The leader's wall time at this entry."""

    wall_ms: U64


@frozen
class RaiseIncarnation:
    """After a restore or rebuild: ids issued from now on were never issued before."""

    incarnation: U16


@frozen
class SkipIds:
    """Entries may have been lost: skip the file ids and generations that they could have issued.

    :ivar further: so many more file ids are skipped.  Chance decides it, so that two survivors issue different ones.
    :ivar seconds: of the wall clock, since 2020.  Unless it is 0, readers of feeds and mirrors learn that changes may
        be lost.
    """

    further: Annotated[U64, Since(LEVEL_6)] = 0
    seconds: Annotated[U64, Since(LEVEL_6)] = 0


@frozen
class BeginRun:
    """See dfs.protocol.lineage.Run.  Chance decides its ``id``, and how many file ids are ``skipped``."""

    id: U64
    time_ms: U64
    wall_ms: U64
    first_id: U64
    skipped: U32


@frozen
class BeginHistory:
    """A cluster's first command: chance decides what its file ids and generations begin with, so that they are not
    those of an older history of the same key whose metadata was lost."""

    incarnation: U16
    history: U32
    protected: Annotated[bool, Since(LEVEL_4)] = False


@frozen
class DrainNode:
    """Begin to drain a chunk server.  It gets no new replicas, and its own serve only as sources."""

    node: U32


@frozen
class UndrainNode:
    """Cancel the drain of a chunk server, so that it stays in the cluster."""

    node: U32


@frozen
class NodeDrained:
    """
    Mark a node as drained: a scan begun at log index ``since`` found all its chunks fully replicated elsewhere.  This
    is refused if replicas were recorded or lost meanwhile, and the scan is then repeated.
    """

    node: U32
    since: U64


@frozen
class BeginMaintenance:
    """Let a chunk server be silent until ``until_ms`` of cluster time without being declared dead."""

    node: U32
    until_ms: U64


@frozen
class EndMaintenance:
    """End a chunk server's maintenance.  ``lapsed``: only if its time is over."""

    node: U32
    lapsed: bool


@frozen
class RemoveNode:
    """A drained or dead node is to be forgotten, once nothing that is needed is recorded at it."""

    node: U32


@frozen
class ChunkKey:
    file_id: U64
    index: U32


@frozen
class SetCopies:
    """The files of these chunks get this number of copies.  A file without chunks is named with index 0."""

    copies: U8
    places: Annotated[tuple[ChunkKey, ...], AtMost(MAX_MOVES)]


@frozen
class PlacedPiece:
    """A copy or a shard at a node, and the number of that replica once it is written."""

    index: U32
    node: U32
    number: U64


PlacedPieces = Annotated[tuple[PlacedPiece, ...], AtMost(MAX_REPLICATION)]


@frozen
class BeginPieces:
    """These pieces of a chunk are about to be written."""

    file_id: U64
    index: U32
    pieces: PlacedPieces


@frozen
class SwitchScheme:
    """These pieces, by position, were read and give the committed bytes.  The chunk is to have them and no others."""

    file_id: U64
    index: U32
    scheme: Scheme
    per_machine: U8
    pieces: PlacedPieces
    fast_hashes: FastHashes = ()


@frozen
class FollowFolder:
    """The content that this file shows from a row on is to follow the policy of the file's folder too."""

    file_id: U64
    first_row: U32


@frozen
class KeepPlace:
    """Record how far a walk has come."""

    walker: Walker
    walk: WalkRecord


@frozen
class MarkFiles:
    """A walk has found that these files differ from their policy."""

    files: Annotated[tuple[U64, ...], AtMost(MAX_MOVES)]


@frozen
class Mark:
    """The mark that the log entry ``index`` made."""

    check: Check
    file_id: U64
    index: U64


@frozen
class UnmarkFiles:
    """The leader has found nothing left to do for these marks."""

    marks: Annotated[tuple[Mark, ...], AtMost(MAX_MOVES)]


@frozen
class AdoptScheme:
    """The scheme in force cannot be read.  These pieces of another one were read and give the committed bytes."""

    file_id: U64
    index: U32
    scheme: Scheme
    pieces: PlacedPieces


@frozen
class ForgetReplicas:
    """Strike off, of a node that is to be forgotten, what is whole without it."""

    node: U32
    places: Annotated[tuple[ChunkKey, ...], AtMost(MAX_MOVES)]


@frozen
class ForgetNode:
    """Delete the record of a chunk server that holds nothing any more."""

    node: U32


@frozen
class Retirement:
    """The replica of ``number`` at ``node`` is surplus; ``survivors`` were read whole and are the committed bytes."""

    file_id: U64
    index: U32
    generation: U64
    node: U32
    number: U64
    survivors: DurableReplicas


@frozen
class RetireReplicas:
    """Retire replicas, each independently.  The answer is Retired."""

    retirements: Annotated[tuple[Retirement, ...], AtMost(MAX_MOVES)]


@frozen
class CopyTarget:
    node: U32
    file_id: U64
    index: U32


@frozen
class BeginCopies:
    """These replicas are about to be written by repair, a drain or rebalancing."""

    targets: Annotated[tuple[CopyTarget, ...], AtMost(MAX_MOVES)]


@frozen
class Trimmed:
    """The node does not serve its retired replica of ``number`` any more."""

    node: U32
    file_id: U64
    index: U32
    number: U64


@frozen
class TrimmedReplicas:
    trimmed: Annotated[tuple[Trimmed, ...], AtMost(MAX_MOVES)]


@frozen
class NoteEvent:
    """Add a summary of the leader's work to the event log.  ``node`` 0: none."""

    kind: U8
    node: U32
    count: U64
    bytes: U64
    detail: MessageText


@frozen
class SetBalancing:
    """Whether replicas are moved to even out the nodes' filling, and above which difference in per mille."""

    balancing: U8
    threshold: U16


@frozen
class SetTrashTime:
    """Deleted and replaced files wait for so long, from now on."""

    keep_ms: U64


@frozen
class PurgeTrash:
    """Purge files from the trash.  ``early``: those whose time is not over end too.

    :ivar cause: why they do, if no person has asked for it.  It is recorded for the owner.
    """

    files: Annotated[tuple[U64, ...], AtMost(MAX_COMMITS)]
    early: bool
    cause: Annotated[messages.TrashCause | None, Since(LEVEL_7)] = None


@frozen
class ComposeFile(messages.ComposeFile):
    """The ComposeFile request, with the wall time of its arrival."""

    wall_ms: U64
    spec: Spec = None  # declared again, so that it stays the last argument


@frozen
class EndExtents:
    """Take a part of a list away that no file shows any more."""

    extents: U64


@frozen
class ContinueRename:
    """The next step of a folder's rename."""

    number: U64


@frozen
class CountNames:
    """The next step of counting the usage."""


@frozen
class CopyFiles:
    """The next step of copying the records of files into the rows of their names."""


@frozen
class SetExpiry(messages.SetExpiry):
    """The SetExpiry request, with the wall time of its arrival."""

    wall_ms: U64


@frozen
class ExpireFiles:
    """Delete those of the files that are too old.  With ``rules`` it ends a look at the folder: unless it has other
    rules by now, the next look is due in ``rest_ms``."""

    folder: Name
    wall_ms: U64
    files: Annotated[tuple[U64, ...], AtMost(MAX_COMMITS)]
    rules: messages.Expiry | None = None
    rest_ms: U64 = 0


@frozen
class OldVersion:
    """
    A noncurrent version that is due to expire.  ``changed_ms`` tells one null version from the next.  If it is too old
    by a rule with a filter, ``rule`` is the index of that rule.
    """

    name: Name
    version_id: U64
    changed_ms: U64
    rule: Annotated[U8 | None, Since(LEVEL_6)] = None


@frozen
class ExpireVersions:
    """Erase these versions, unless the folder has other rules by now."""

    folder: Name
    rules: messages.Expiry
    versions: Annotated[tuple[OldVersion, ...], AtMost(MAX_TOGETHER)]


@frozen
class ScheduleNames:
    """The next step of giving the names of a top folder their due times, after its rules of expiry have changed."""

    folder: Name


@frozen
class DueName:
    """The leader has looked at the versions of a name as of the log entry ``index``.  The next of them expires at
    ``due_ms``, or with None never."""

    name: Name
    index: U64
    due_ms: U64 | None


@frozen
class PostponeNames:
    """Give these names their next due times."""

    names: Annotated[tuple[DueName, ...], AtMost(MAX_TOGETHER)]


@frozen
class TendHistory:
    """The next step of what time asks of a folder's window, snapshots and feed."""

    folder: Name


@frozen
class BeginMultipart(messages.BeginMultipart):
    """The BeginMultipart request, with the wall time of its arrival."""

    wall_ms: U64
    spec: Spec = None  # declared again, so that it stays the last argument


@frozen
class CopyPart(messages.CopyPart):
    """The CopyPart request, with the wall time of its arrival."""

    wall_ms: U64


@frozen
class CompleteMultipart(messages.CompleteMultipart):
    """The CompleteMultipart request, with the wall time of its arrival."""

    wall_ms: U64


@frozen
class EndMultipart:
    """Take parts of a multipart upload away, unless it is open and was used after ``idle_since_ms``."""

    upload_id: U64
    idle_since_ms: U64


@frozen
class AddKey:
    """The request, with the key that the leader drew."""

    operation: Operation
    user: User
    is_new: bool
    key: KeyRecord
    terms: Annotated[UserTerms, Since(LEVEL_6)] = UserTerms()
    own_policy: Annotated[NamedPolicy | None, Since(LEVEL_6)] = None
    replaces: Annotated[KeyInfo | None, Since(LEVEL_6)] = None


@frozen
class RestoreAccount:
    """The request, with its key sealed by the leader."""

    operation: Operation
    user: User
    terms: UserTerms
    key: KeyRecord | None
    own_policy: NamedPolicy | None


@frozen
class SetProvider:
    """The provider gets the new ``key``, unless its present one has the number ``kept``."""

    operation: Operation
    provider: Provider
    key: KeyRecord
    kept: U64


@frozen
class ReplaceKey:
    """A user's key is sealed again, or with None has expired."""

    name: UserName
    former: KeyRecord
    key: KeyRecord | None
