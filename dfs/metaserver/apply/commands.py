"""The fields of the replicated commands.  Each has a row in dfs.metaserver.apply.table.

A command carries what chance or time decided: the proposer's choice of nodes, its reckoning of cluster time, wall
time for display.  Ids, generations and node numbers are drawn from replicated counters inside ``apply``, so two
proposers never draw the same.  Where a request says all of it, the request itself is the command.

AllocateChunks and ReplaceChunk carry no operation: asking again answers the same by their very nature (a generation
that was replaced already is answered with the one that replaced it), so nothing of them is remembered.
"""

from typing import Annotated, Any, cast

from attrs import fields_dict, frozen

from dfs.codec.fields import U8, U16, U32, U64, AtMost, Blob, Bytes16, Since
from dfs.codec.record import record
from dfs.metaserver.tables.records import READ_GRACE_MS, Check, KeyRecord, SealedSecrets, Short, Walker, WalkRecord
from dfs.protocol import messages
from dfs.protocol.levels import LEVEL_3, LEVEL_4, LEVEL_5, LEVEL_6, LEVEL_7, LEVEL_9, LEVEL_11
from dfs.protocol.limits import MAX_COMMITS, MAX_PLACEMENTS, MAX_TOGETHER, MessageText
from dfs.protocol.messages import ChunkCommit, NewUpload, Operation
from dfs.protocol.messages.audit import MAX_AUDIT_FIELDS
from dfs.protocol.messages.chunks import DurableReplicas
from dfs.protocol.messages.mirror_targets import LeftOut, MirrorName, MirrorTarget, NewMirror, TargetWord
from dfs.protocol.messages.notify import MAX_TARGETS, NotifyTarget
from dfs.protocol.messages.permits import NamedPolicy
from dfs.protocol.messages.safety import MAX_LABELS, DiskLabel
from dfs.protocol.messages.sign_on import Provider
from dfs.protocol.messages.users import KeyInfo, User, UserName, UserTerms
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import (
    MAX_REPLICATION,
    NOTHING,
    FastHashes,
    FileId,
    Name,
    PartKey,
    Properties,
    Replaces,
    Sha256,
    Spec,
)

Command = object
"""An instance of a class in the table."""


MAX_MOVES = 256  # of BeginCopies, RetireReplicas, TrimmedReplicas, ForgetReplicas

Nodes = Annotated[tuple[U32, ...], AtMost(MAX_REPLICATION)]
ProposedNodes = Annotated[tuple[Nodes, ...], AtMost(MAX_PLACEMENTS)]  # for so many chunks


def filled[Made](cls: type[Made], *sources: object, **given: object) -> Made:
    """Build an instance of ``cls`` from the ``given`` fields.  Each other field is copied from the first source with an
    attribute of its name.
    """
    for source in sources:
        given = {name: getattr(source, name) for name in fields_dict(cast(Any, cls)) if hasattr(source, name)} | given
    return cls(**given)


@record
class Writer:
    """The user who began some of the uploads that a chunk server finishes, for the audit log.  ``fields`` is as in
    Attribution.
    """

    fields: Annotated[bytes, Blob(MAX_AUDIT_FIELDS)]
    file_ids: Annotated[tuple[U64, ...], AtMost(MAX_TOGETHER)]


@record
class Attribution:
    """Says who asked for a command.  It precedes the command in its log entry, and has the outcome recorded in the
    audit log.

    :ivar fields: see AuditedChange.  The members do not look into it.
    :ivar is_by_name: the command gets only the lines that its rule adds.  Any other gets one if its rule adds none.
    :ivar max_length: how many bytes of changes the tables keep.
    """

    wall_ms: U64
    max_length: U32
    is_by_name: bool
    fields: Annotated[bytes, Blob(MAX_AUDIT_FIELDS)]
    writers: Annotated[tuple[Writer, ...], AtMost(MAX_TOGETHER)] = ()


@record
class Striped:
    """Says that the first ``count`` placements of a command are for the shards of this scheme, and the others for
    copies.
    """

    scheme: Scheme
    count: U8


@record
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


@record
class ResumeUpload:
    """Resume an upload under a new epoch.  ``placements`` are proposed for its first uncommitted chunks."""

    operation: Operation
    file_id: U64
    placements: ProposedNodes


@record
class AllocateChunks:
    """Allocate further chunks of an upload.  ``placements`` are the nodes proposed for the indexes from ``first_index``
    on.
    """

    file_id: U64
    epoch: U32
    first_index: U32
    placements: ProposedNodes
    striped: Annotated[Striped | None, Since(LEVEL_5)] = None


@record
class ReplaceChunk:
    """Give a chunk a new generation at ``nodes``, because the write of ``generation`` has failed."""

    file_id: U64
    epoch: U32
    index: U32
    generation: U64
    nodes: Nodes


@frozen
class CommitFile(messages.CommitFile):
    """The CommitFile request, with the wall time of its arrival.  With ``is_backup`` it commits a metadata backup,
    which does not count as a client's change.
    """

    wall_ms: U64
    properties: Annotated[Properties | None, Since(LEVEL_4)] = None  # declared again, so that it follows wall_ms
    is_backup: Annotated[bool, Since(LEVEL_7)] = False


@record
class ExpireUpload:
    """End an upload whose lease lapsed long ago.  Nothing happens if it was resumed meanwhile, under another epoch."""

    file_id: U64
    epoch: U32


@record
class LowerQuorum:
    """Lower an upload's write quorum, because too many disks have died since it began."""

    file_id: U64
    quorum: U8


@record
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


@record
class FinishedUpload:
    """One file of a CommitFiles.  The fields are those of CommitFile."""

    file_id: FileId
    epoch: U64
    size: U64
    count: U32
    digest: Sha256


@record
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


@record
class ReserveRange:
    """Reserve file ids that the leader can grant to small files without further log entries.  They can be committed for
    ``life`` seconds.
    """

    life: U32


@record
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


@record
class CreateCodedFiles:
    """Like CreateFiles, for files that their writer has erasure-coded."""

    operation: Operation
    wall_ms: U64
    files: Annotated[tuple[CodedFile, ...], AtMost(MAX_TOGETHER)]


@record
class CreateStoredFiles:
    """Create the files of a StoreFiles request.  Each gets its name, or is discarded entirely.

    :ivar ids: in the order of the request; 0 for a file that got none.
    :ivar copies, shards: what is durable.  An empty file needs neither.
    """

    operation: Operation
    wall_ms: U64
    ids: Annotated[tuple[U64, ...], AtMost(MAX_TOGETHER)]
    reserved: Annotated[tuple[ReservedUpload, ...], AtMost(MAX_TOGETHER)]
    copies: Annotated[tuple[messages.ChunkCommit, ...], AtMost(MAX_TOGETHER)]
    shards: Annotated[tuple[messages.CodedCommit, ...], AtMost(MAX_TOGETHER)]


@record
class AbandonReserved:
    """Abort a reserved id like AbortReserved, when the leader knows the ``nodes`` that its bytes were to go to.  They
    become garbage at once.
    """

    file_id: U64
    nodes: Nodes


@record
class Lost:
    """A replica recorded under ``number`` that its node does not hold (or holds corrupt)."""

    file_id: U64
    index: U32
    number: U64


@record
class RemoveReplicas:
    """Remove the records of replicas that a node has lost.  Each goes only if it still has the given number, and that
    is at most ``as_of``.
    """

    node: U32
    as_of: U64
    items: Annotated[tuple[Lost, ...], AtMost(MAX_COMMITS)]


@record
class Freed:
    """A node that holds nothing of a garbage file's chunk any more."""

    index: U32
    node: U32


@record
class CollectGarbage:
    """Record that nodes have deleted chunks of an ended file.  A chunk's record goes with its last node, and the file's
    with its last chunk.
    """

    file_id: U64
    freed: Annotated[tuple[Freed, ...], AtMost(MAX_COMMITS)]


@record
class LabelDisks:
    labels: Annotated[tuple[DiskLabel, ...], AtMost(MAX_LABELS)]


@record
class RegisterNode:
    name: Short
    incarnation: Bytes16
    address: Short
    rack: Short


@record
class NodeDied:
    """With ``awaited_until_ms`` the node's whole machine is silent, and repair waits until that cluster time."""

    node: U32
    awaited_until_ms: Annotated[U64, Since(LEVEL_9)] = 0


@record
class NodeReturned:
    node: U32


@record
class PinMember:
    """Record a metadata member's incarnation at its first contact.  Any other incarnation is refused from then on."""

    name: Short
    incarnation: Bytes16


@record
class AdvanceTime:
    """An empty command that only advances cluster time to that of its log entry."""


@record
class SetClock:
    """Record the leader's wall time as of this log entry."""

    wall_ms: U64


@record
class RaiseIncarnation:
    """Raise the upper bits of new file ids after a restore or rebuild, so that none was ever issued before."""

    incarnation: U16


@record
class SkipIds:
    """Skip the file ids and generations that lost log entries could have issued.

    :ivar further: so many more file ids are skipped.  Chance decides it, so that two survivors issue different ones.
    :ivar seconds: of the wall clock, since 2020.  Unless it is 0, readers of feeds and mirrors learn that changes may
        be lost.
    """

    further: Annotated[U64, Since(LEVEL_6)] = 0
    seconds: Annotated[U64, Since(LEVEL_6)] = 0


@record
class BeginRun:
    """Begin a new run in the lineage (dfs.protocol.lineage.Run).  Its ``id``, and how many file ids are ``skipped``,
    are random.
    """

    id: U64
    time_ms: U64
    wall_ms: U64
    first_id: U64
    skipped: U32


@record
class BeginHistory:
    """A cluster's first command.  It sets the random numbers that file ids and generations begin with, so that they
    differ from those of any earlier, lost metadata under the same key.
    """

    incarnation: U16
    history: U32
    protected: Annotated[bool, Since(LEVEL_4)] = False


@record
class DrainNode:
    """Begin to drain a chunk server.  It gets no new replicas, and its own serve only as sources."""

    node: U32


@record
class UndrainNode:
    """Cancel the drain of a chunk server, so that it stays in the cluster."""

    node: U32


@record
class NodeDrained:
    """
    Mark a node as drained: a scan begun at log index ``since`` found all its chunks fully replicated elsewhere.  This
    is refused if replicas were recorded or lost meanwhile, and the scan is then repeated.
    """

    node: U32
    since: U64


@record
class BeginMaintenance:
    """Let a chunk server be silent until ``until_ms`` of cluster time without being declared dead.

    ``is_awaited``: its machine has stopped in order, so the maintenance ends when it returns.  Of a node that is
    awaited already, only the time changes.
    """

    node: U32
    until_ms: U64
    is_awaited: Annotated[bool, Since(LEVEL_9)] = False


@record
class EndMaintenance:
    """End a chunk server's maintenance.  ``lapsed``: only if its time is over."""

    node: U32
    lapsed: bool


@record
class RemoveNode:
    """Mark a drained or dead node for removal.  It is forgotten once no needed replica is recorded at it."""

    node: U32


@record
class ChunkKey:
    """Identifies a chunk or a shard by its file and index."""

    file_id: U64
    index: U32


@record
class SetCopies:
    """Give the files of these chunks this number of copies.  A file without chunks is named with index 0."""

    copies: U8
    places: Annotated[tuple[ChunkKey, ...], AtMost(MAX_MOVES)]


@record
class PlacedPiece:
    """A copy or a shard at a node, and the number of that replica once it is written."""

    index: U32
    node: U32
    number: U64


PlacedPieces = Annotated[tuple[PlacedPiece, ...], AtMost(MAX_REPLICATION)]


@record
class BeginPieces:
    """Record where new copies or shards of a chunk are about to be written, so that garbage collection can reach
    them."""

    file_id: U64
    index: U32
    pieces: PlacedPieces


@record
class SwitchScheme:
    """Switch a chunk to a new scheme, and retire its other pieces.  ``pieces``, by position, were read and give the
    committed bytes.
    """

    file_id: U64
    index: U32
    scheme: Scheme
    per_machine: U8
    pieces: PlacedPieces
    fast_hashes: FastHashes = ()


@record
class FollowFolder:
    """Make the content that a file shows, from ``first_row`` on, follow the redundancy policy of that file's folder
    too.
    """

    file_id: U64
    first_row: U32


@record
class KeepPlace:
    """Save the position of one of the leader's long scans, so that any leader can go on from there."""

    walker: Walker
    walk: WalkRecord


@record
class MarkFiles:
    """Mark files that a scan has found to differ from their redundancy policy, so that they get converted."""

    files: Annotated[tuple[U64, ...], AtMost(MAX_MOVES)]


@record
class Mark:
    """Identifies a file's mark by what is to be checked, and by the log entry ``index`` that made it."""

    check: Check
    file_id: U64
    index: U64


@record
class UnmarkFiles:
    """Remove the marks of files for which the leader has found nothing left to do."""

    marks: Annotated[tuple[Mark, ...], AtMost(MAX_MOVES)]


@record
class AdoptScheme:
    """Switch a chunk that is unreadable in its present scheme to another one, whose ``pieces`` were read and give the
    committed bytes.
    """

    file_id: U64
    index: U32
    scheme: Scheme
    pieces: PlacedPieces


@record
class ForgetReplicas:
    """Remove the records of these replicas from a node that is being removed, each only if its chunk has enough
    replicas elsewhere.
    """

    node: U32
    places: Annotated[tuple[ChunkKey, ...], AtMost(MAX_MOVES)]


@record
class ForgetNode:
    """Delete the record of a chunk server that holds nothing any more."""

    node: U32


@record
class Retirement:
    """One surplus replica to retire: that of ``number`` at ``node``.  The ``survivors`` were read whole, and hold the
    committed bytes.
    """

    file_id: U64
    index: U32
    generation: U64
    node: U32
    number: U64
    survivors: DurableReplicas


@record
class RetireReplicas:
    """Retire replicas, each independently.  The answer is Retired."""

    retirements: Annotated[tuple[Retirement, ...], AtMost(MAX_MOVES)]


@record
class CopyTarget:
    node: U32
    file_id: U64
    index: U32


@record
class BeginCopies:
    """Record where repair, a drain or rebalancing is about to write replicas, so that garbage collection can reach
    them.
    """

    targets: Annotated[tuple[CopyTarget, ...], AtMost(MAX_MOVES)]


@record
class Trimmed:
    """Says that a node no longer serves its retired replica of ``number``."""

    node: U32
    file_id: U64
    index: U32
    number: U64


@record
class TrimmedReplicas:
    trimmed: Annotated[tuple[Trimmed, ...], AtMost(MAX_MOVES)]


@record
class NoteEvent:
    """Add a summary of the leader's work to the event log.  ``node`` 0: none."""

    kind: U8
    node: U32
    count: U64
    bytes: U64
    detail: MessageText


@record
class SetBalancing:
    """Turn rebalancing on or off, or pause it.  ``threshold`` is the difference in the nodes' filling, in per mille,
    above which replicas move.
    """

    balancing: U8
    threshold: U16


@record
class SetTrashTime:
    """Set how long files that are deleted or replaced from now on stay in the trash.  See Head."""

    keep_ms: U64
    grace_ms: Annotated[U64, Since(LEVEL_11)] = READ_GRACE_MS


@record
class PurgeTrash:
    """Purge files from the trash.  With ``early``, also those whose trash time is not over.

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


@record
class EndExtents:
    """Remove the next rows of an extent list that no file uses any more."""

    extents: U64


@record
class ContinueRename:
    """Run the next step of a folder's rename."""

    number: U64


@record
class CountNames:
    """Run the next step of the migration that counts existing files in their folders' usage."""


@record
class CountStored:
    """Run the next step of counting stored bytes: of long extent lists, or of the files of an older release."""


@record
class CopyFiles:
    """Run the next step of the migration that copies the records of files into the rows of their names."""


@frozen
class SetExpiry(messages.SetExpiry):
    """The SetExpiry request, with the wall time of its arrival."""

    wall_ms: U64


@record
class ExpireFiles:
    """Delete those of the files that are too old by the folder's lifecycle rules.  With ``rules`` it also ends a check
    of the folder: unless it has other rules by now, the next check is due in ``rest_ms``.
    """

    folder: Name
    wall_ms: U64
    files: Annotated[tuple[U64, ...], AtMost(MAX_COMMITS)]
    rules: messages.Expiry | None = None
    rest_ms: U64 = 0


@record
class OldVersion:
    """
    A noncurrent version that is due to expire.  ``changed_ms`` tells one null version from the next.  If it is too old
    by a rule with a filter, ``rule`` is the index of that rule.
    """

    name: Name
    version_id: U64
    changed_ms: U64
    rule: Annotated[U8 | None, Since(LEVEL_6)] = None


@record
class ExpireVersions:
    """Erase these versions, unless the folder has other rules by now."""

    folder: Name
    rules: messages.Expiry
    versions: Annotated[tuple[OldVersion, ...], AtMost(MAX_TOGETHER)]


@record
class ScheduleNames:
    """Run the next step of giving the names of a top folder their due times, after its lifecycle rules have changed."""

    folder: Name


@record
class DueName:
    """When the next version of a name expires: at ``due_ms``, or with None never.  The leader has read the versions as
    of the log entry ``index``.
    """

    name: Name
    index: U64
    due_ms: U64 | None


@record
class PostponeNames:
    """Set when the leader must next check these names for expiry."""

    names: Annotated[tuple[DueName, ...], AtMost(MAX_TOGETHER)]


@record
class TendHistory:
    """Run one step of the upkeep of a folder's history: scheduled snapshots, trimming its change feed, releasing old
    files.
    """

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
    is_edit: Annotated[bool, Since(LEVEL_11)] = False  # declared again, so that it stays the last argument


@record
class EndMultipart:
    """Remove some parts of a multipart upload, unless it is open and was used after ``idle_since_ms``."""

    upload_id: U64
    idle_since_ms: U64


@record
class AddKey:
    """The AddKey request, with the random key that the leader has generated."""

    operation: Operation
    user: User
    is_new: bool
    key: KeyRecord
    terms: Annotated[UserTerms, Since(LEVEL_6)] = UserTerms()
    own_policy: Annotated[NamedPolicy | None, Since(LEVEL_6)] = None
    replaces: Annotated[KeyInfo | None, Since(LEVEL_6)] = None


@record
class RestoreAccount:
    """The RestoreAccount request, with its key sealed by the leader."""

    operation: Operation
    user: User
    terms: UserTerms
    key: KeyRecord | None
    own_policy: NamedPolicy | None


@record
class SetProvider:
    """Add or change an OpenID Connect provider.  It gets the new ``key``, unless its present one has the number
    ``kept``.
    """

    operation: Operation
    provider: Provider
    key: KeyRecord
    kept: U64


@record
class ReplaceKey:
    """Replace a user's key by the same one sealed under a newer cluster key, or with ``key`` None end it because it has
    expired.
    """

    name: UserName
    former: KeyRecord
    key: KeyRecord | None


@record
class ResealNotifyTarget:
    """Replace a stored target of notifications by the same one sealed under the current cluster key."""

    former: NotifyTarget
    target: NotifyTarget


@record
class NoteFailingTargets:
    """Record the stored targets of problems and heartbeats whose last attempt has failed.  All others work."""

    targets: Annotated[tuple[NotifyTarget, ...], AtMost(MAX_TARGETS)]


# ---- the stored targets of mirrors


@record
class ConfigureMirror:
    """The ConfigureMirror request, with the secrets of its ``target`` sealed by the leader."""

    operation: Operation
    name: MirrorName
    new: NewMirror | None
    target: MirrorTarget | None
    secrets: SealedSecrets | None
    machine: TargetWord
    leave_out: LeftOut
    include: LeftOut


@record
class AssignMirror:
    """Give a mirror to another machine, if the ``former`` one still has it and its target has this ``edition``."""

    name: MirrorName
    edition: U64
    former: TargetWord
    machine: TargetWord


@record
class ResealTarget:
    """Replace the secrets of a mirror's target by the same ones sealed under a newer cluster key."""

    name: MirrorName
    former: SealedSecrets
    secrets: SealedSecrets


@record
class AddHolder:
    """The AddHolder request, with the name of the user who has asked."""

    operation: Operation
    holder: U64
    user: UserName
