"""Every replicated command and its bytes.

A command carries what chance or time decided: the proposer's choice of nodes, its reckoning of cluster time, wall
time for display.  Ids, generations and node numbers are drawn from replicated counters inside ``apply``, so two
proposers never draw the same.  Where a request says all of it, the request itself is the command.  An entry of the log:

======  =====  ======================================================================
offset  bytes  meaning
======  =====  ======================================================================
0       1      code of the command, from the literal table below
1       8      cluster time in ms as the proposer reckons it
9       1      version of the command's layout, 1
10             its fields, in the order of the class (but for those of :data:`FORMS`)
======  =====  ======================================================================

A command grows by fields annotated ``Since`` (dfs.codec.fields).  A member that does not know a field, or a command,
stops at the entry, so nothing new is proposed before all members understand it (dfs.metaserver.cluster.feature_level).

AllocateChunks and ReplaceChunk carry no operation: asking again answers the same by their very nature (a generation
that was replaced already is answered with the one that replaced it), so nothing of them is remembered.
"""

from __future__ import annotations

from typing import Annotated, Any

from attrs import frozen

from dfs.codec.compile import Codec, Malformed, UnknownVersion
from dfs.codec.fields import U8, U16, U32, U64, Absent, AtMost, Bytes16, Forms, Since
from dfs.codec.record import record
from dfs.metaserver.tables.accounts import KeyRecord
from dfs.metaserver.tables.records import Short
from dfs.protocol import messages
from dfs.protocol.limits import MAX_COMMITS, MAX_PLACEMENTS, MAX_TOGETHER, Sentence
from dfs.protocol.messages import (
    AbortUpload,
    AddReplicas,
    BeginRebuild,
    ChunkCommit,
    CommitChunks,
    DeleteFile,
    DeleteFiles,
    DurableReplica,
    FinishedUpload,
    NewUpload,
    Operation,
    RecoverFile,
    RenameFile,
    RestoreFile,
    SetProperties,
)
from dfs.protocol.messages.chunks import DurableReplicas
from dfs.protocol.messages.users import User, UserName
from dfs.protocol.values import MAX_REPLICATION, NOTHING, Name, PartKey, Properties, Replaces

MAX_MOVES = 256  # of RetireReplicas, TrimmedReplicas, ForgetReplicas

Nodes = Annotated[tuple[U32, ...], AtMost(MAX_REPLICATION)]
ProposedNodes = Annotated[tuple[Nodes, ...], AtMost(MAX_PLACEMENTS)]  # for so many chunks


@frozen
class CreateUpload:
    """``placements[i]`` are the node numbers proposed for index i, primary first; () where none could be found."""

    operation: Operation
    name: Name
    size: U64 | None
    chunk_size: U32
    replication: U8
    quorum: U8
    wall_ms: U64
    placements: ProposedNodes
    replaces: Replaces = NOTHING
    properties: Annotated[Properties | None, Since(3)] = None
    part: Annotated[PartKey | None, Since(4)] = None


@frozen
class ResumeUpload:
    """Raises the epoch; placements are proposed for the first indexes that are not committed."""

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
    """The request, and when it came."""

    wall_ms: U64
    properties: Annotated[Properties | None, Since(4)] = None  # declared again, so that it stays the last argument


@frozen
class ExpireUpload:
    """The lease lapsed long ago; nothing happens if the upload was resumed meanwhile (another epoch)."""

    file_id: U64
    epoch: U32


@frozen
class CreateUploads:
    """``nodes`` are the node numbers proposed for the one chunk of each, primary first; () where none could be
    found."""

    operation: Operation
    chunk_size: U32
    replication: U8
    quorum: U8
    wall_ms: U64
    nodes: Nodes
    uploads: Annotated[tuple[NewUpload, ...], AtMost(MAX_TOGETHER)]


@frozen
class CommitFiles:
    """Each is judged alone, like a CommitFile."""

    operation: Operation
    wall_ms: U64
    files: Annotated[tuple[FinishedUpload, ...], AtMost(MAX_TOGETHER)]


@frozen
class FinishUploads:
    """Each is judged alone, as by CommitChunks; the commit of an upload's only chunk is the commit of its file."""

    wall_ms: U64
    commits: Annotated[tuple[ChunkCommit, ...], AtMost(MAX_TOGETHER)]


@frozen
class ReserveRange:
    """Ids that the leader gives to small files without further entries; they can be committed for ``life`` seconds."""

    life: U32


@frozen
class CloseRange:
    """``granted``: how many of its ids were given out; only the leader that reserved it knows that."""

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
    """The same where some of the uploads are not in the tables yet."""

    reserved: Annotated[tuple[ReservedUpload, ...], AtMost(MAX_TOGETHER)]


@frozen
class Lost:
    """A replica recorded under ``number`` that its node does not hold (or holds corrupt)."""

    file_id: U64
    index: U32
    number: U64


@frozen
class RemoveReplicas:
    """Strike off what is still recorded under that very number, which is at most ``as_of`` (S06)."""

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
    """A metadata member's first contact: its incarnation is pinned, another one is refused from then on (R35)."""

    name: Short
    incarnation: Bytes16


@frozen
class AdvanceTime:
    """Carries nothing but the envelope's cluster time."""


@frozen
class RaiseIncarnation:
    """After a restore or rebuild: ids issued from now on were never issued before."""

    incarnation: U16


@frozen
class BeginHistory:
    """A cluster's first command: chance decides what its file ids and generations begin with, so that they are not
    those of an older history of the same key whose metadata was lost (S16)."""

    incarnation: U16
    history: U32
    protected: Annotated[bool, Since(4)] = False


@frozen
class DrainNode:
    """Its replicas count for nothing but as sources from now on; nothing new goes there."""

    node: U32


@frozen
class UndrainNode:
    """It stays, whatever was wished before."""

    node: U32


@frozen
class NodeDrained:
    """Whoever looked at the tables from log index ``since`` on found every chunk of the node whole elsewhere.  Refused
    where something was recorded or lost meanwhile: then it is looked at again."""

    node: U32
    since: U64


@frozen
class BeginMaintenance:
    """It may be silent until ``until_ms`` (cluster time) and is not taken for dead."""

    node: U32
    until_ms: U64


@frozen
class EndMaintenance:
    """``lapsed``: only if its time is over."""

    node: U32
    lapsed: bool


@frozen
class RemoveNode:
    """A drained or dead node is to be forgotten, once nothing that is needed is recorded at it."""

    node: U32


@frozen
class Place:
    file_id: U64
    index: U32


@frozen
class ForgetReplicas:
    """Strike off, of a node that is to be forgotten, what is whole without it."""

    node: U32
    places: Annotated[tuple[Place, ...], AtMost(MAX_MOVES)]


@frozen
class ForgetNode:
    """Of a node that holds nothing any more there is no record."""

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
    """Each is judged alone; answered with Retired."""

    retirements: Annotated[tuple[Retirement, ...], AtMost(MAX_MOVES)]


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
    """For the log of events: what a leader did, summed up.  ``node`` 0: none."""

    kind: U8
    node: U32
    count: U64
    bytes: U64
    detail: Sentence


@frozen
class SetBalancing:
    """Whether replicas are moved to even out the nodes' filling, and above which difference in per mille."""

    balancing: U8
    threshold: U16


@frozen
class KeepDeleted:
    """Deleted and replaced files wait for so long, from now on."""

    keep_ms: U64


@frozen
class EndWaiting:
    """``early``: a disk runs short, so those whose time is not over end too."""

    files: Annotated[tuple[U64, ...], AtMost(MAX_COMMITS)]
    early: bool


@frozen
class ComposeFile(messages.ComposeFile):
    """The request, and when it came."""

    wall_ms: U64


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
class SetExpiry(messages.SetExpiry):
    """The request, and when it came."""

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
class BeginMultipart(messages.BeginMultipart):
    """The request, and when it came."""

    wall_ms: U64


@frozen
class CopyPart(messages.CopyPart):
    """The request, and when it came."""

    wall_ms: U64


@frozen
class CompleteMultipart(messages.CompleteMultipart):
    """The request, and when it came."""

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


@frozen
class ReplaceKey:
    """A user's key is sealed again, or with None has expired."""

    name: UserName
    former: KeyRecord
    key: KeyRecord | None


Command = (
    CreateUpload | ResumeUpload | AllocateChunks | ReplaceChunk | CommitChunks | AddReplicas | RemoveReplicas
    | CommitFile | AbortUpload | DeleteFile | ExpireUpload | RegisterNode | NodeDied | NodeReturned | PinMember
    | AdvanceTime | CollectGarbage | RaiseIncarnation | BeginHistory | RenameFile | DrainNode | UndrainNode
    | NodeDrained | BeginMaintenance | EndMaintenance | RemoveNode | ForgetReplicas | ForgetNode | RetireReplicas
    | TrimmedReplicas | NoteEvent | SetBalancing | CreateUploads | CommitFiles | FinishUploads | DeleteFiles
    | BeginRebuild | RecoverFile | KeepDeleted | EndWaiting | RestoreFile
    | SetProperties | ComposeFile | EndExtents
    | messages.RemoveFolder | messages.RenameFolder | ContinueRename | CountNames | messages.SetQuota | SetExpiry
    | ExpireFiles
    | BeginMultipart | CopyPart | CompleteMultipart | messages.AbortMultipart | EndMultipart | messages.RecoverRecipe
    | AddKey | ReplaceKey | messages.ChangeUser | messages.RevokeKeys | messages.Protect
    | ReserveRange | CloseRange | CreateFiles | messages.AbortReserved
)  # fmt: skip

#: The literal table.  Codes are never reused.
BY_CODE: dict[int, type[Any]] = {
    1: CreateUpload,
    2: ResumeUpload,
    3: AllocateChunks,
    4: ReplaceChunk,
    5: CommitChunks,
    6: AddReplicas,
    7: RemoveReplicas,
    8: CommitFile,
    9: AbortUpload,
    10: DeleteFile,
    11: ExpireUpload,
    12: RegisterNode,
    13: NodeDied,
    14: NodeReturned,
    15: PinMember,
    16: AdvanceTime,
    17: CollectGarbage,
    18: RaiseIncarnation,
    19: BeginHistory,
    20: RenameFile,
    30: DrainNode,
    31: UndrainNode,
    32: NodeDrained,
    33: BeginMaintenance,
    34: EndMaintenance,
    35: RemoveNode,
    36: ForgetReplicas,
    37: ForgetNode,
    38: RetireReplicas,
    39: TrimmedReplicas,
    40: NoteEvent,
    41: SetBalancing,
    50: CreateUploads,
    51: CommitFiles,
    52: FinishUploads,
    53: DeleteFiles,
    60: BeginRebuild,
    61: RecoverFile,
    70: KeepDeleted,
    71: EndWaiting,
    72: RestoreFile,
    73: SetProperties,
    74: ComposeFile,
    75: EndExtents,
    80: messages.RemoveFolder,
    81: messages.RenameFolder,
    82: ContinueRename,
    83: CountNames,
    84: messages.SetQuota,
    85: SetExpiry,
    86: ExpireFiles,
    90: BeginMultipart,
    91: CopyPart,
    92: CompleteMultipart,
    93: messages.AbortMultipart,
    94: EndMultipart,
    95: messages.RecoverRecipe,
    105: AddKey,
    106: ReplaceKey,
    107: messages.ChangeUser,
    108: messages.RevokeKeys,
    109: messages.Protect,
    120: ReserveRange,
    121: CloseRange,
    122: CreateFiles,
    123: messages.AbortReserved,
}

FORMS: Forms = {
    AbortUpload: {"epoch": U32},
    CommitFile: {"epoch": U32},
    FinishedUpload: {"epoch": U32},
    messages.GetFile: {"properties": Absent(False)},
    ChunkCommit: {"replicas": Annotated[tuple[DurableReplica, ...], AtMost(MAX_REPLICATION)]},
}
"""What is shorter in the log than in a request."""

CODECS: dict[int, Codec[Any]] = {code: Codec(cls, 1, FORMS) for code, cls in BY_CODE.items()}
_CODE_OF = {cls: code for code, cls in BY_CODE.items()}


class NotUnderstood(Exception):
    """A newer leader wrote this entry.  To skip it would be to diverge: the node stops and is upgraded (S39)."""


def encode_command(time_ms: int, command: Command) -> bytes:
    """The payload to propose.  Raises Malformed where a limit is broken."""
    code = _CODE_OF[type(command)]
    return code.to_bytes(1, "big") + time_ms.to_bytes(8, "big") + CODECS[code].encode(command)


def decode_command(payload: bytes) -> tuple[int, Command]:
    """(cluster time in ms, the command).  Raises NotUnderstood for an unknown code or version, Malformed else."""
    codec = CODECS.get(payload[0])
    if codec is None:
        raise NotUnderstood(f"command {payload[0]} is not known to this version: upgrade this node")
    if len(payload) < 10:
        raise Malformed("cut")
    try:
        command: Command = codec.decode(payload, 9)
    except UnknownVersion as error:
        raise NotUnderstood(f"command {payload[0]}, {error}: upgrade this node") from error
    return int.from_bytes(payload[1:9], "big"), command
