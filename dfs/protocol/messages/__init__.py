"""What is said: one frozen class a message, and its annotations say how it is written (:mod:`dfs.codec.fields`).

::

    files     uploads, files, names; reads that any member answers
    folders   removing and renaming folders; usage, quota, expiry
    multipart uploads whose parts come in any order
    batches   many small files in one request
    chunks    chunk servers: registration, heartbeats and jobs, inventories; streams of chunks
    health    damage, disks, quarantine, comparison of inventories
    nodes     operators: drain, maintenance, rebalancing, events, redundancy
    members   metadata servers: membership, status, checkpoints
    metrics   counters of requests; the overview of the console
    users     users, rights and keys; what gateways ask
    keys      tickets for chunk servers; the rotation of the cluster's key
    explain   why a chunk lies where it lies
    rebuild   a namespace from chunk servers alone
    recipes   what chunk servers keep of composed files, for a rebuild
    removal   the order to take one healthy replica away, and when it is obeyed
    failures  errors as bytes
    table     the code of each message, who may ask for it, and what may be answered
    rights    what a user needs for each request

Requests are imperative, answers are nouns.  Times are cluster time in milliseconds; sizes and offsets are bytes;
``None`` in an optional field means "not known" or "not given".  `make docs` prints them all; doc/protocol.md is the
specification.
"""

from __future__ import annotations

from dfs.protocol.messages.batches import (
    AbortReserved,
    ChunkOutcome,
    ChunksHead,
    ChunksWritten,
    CommitFiles,
    CommitRefusal,
    CreateUploads,
    DeletedFile,
    DeleteFiles,
    FilesCommitted,
    FilesDeleted,
    FilesOpened,
    FinishedUpload,
    FinishOutcome,
    FinishUploads,
    FoundChunk,
    GetChunks,
    GrantedUpload,
    NewUpload,
    OpenedFile,
    OpenFiles,
    PutChunks,
    Refusal,
    ReservedAborted,
    ReserveUploads,
    SmallChunk,
    UploadOutcome,
    UploadsFinished,
    UploadsGranted,
    WantedChunk,
)
from dfs.protocol.messages.chunks import (
    AddReplicas,
    ChunkCommit,
    ChunkHead,
    ChunkWritten,
    CommitChunks,
    CommitOutcome,
    CommitOutcomes,
    Done,
    DurableReplica,
    GetChunk,
    Heartbeat,
    HeartbeatAnswer,
    HeldReplica,
    Inventory,
    InventoryTaken,
    Job,
    JobKind,
    JobResult,
    PutChunk,
    PutLabelled,
    Register,
    Registered,
    Verified,
    VerifyChunk,
)
from dfs.protocol.messages.explain import (
    Explain,
    Explanation,
    Healing,
    Verdict,
)
from dfs.protocol.messages.files import (
    AbortUpload,
    AllocateChunks,
    ChunkInfo,
    ChunkPage,
    ChunkPageAt,
    CommitFile,
    CommittedChunk,
    ComposeFile,
    CreateUpload,
    DeleteFile,
    Extent,
    ExtentPage,
    FileAt,
    FileInfo,
    FilePage,
    FilePageAt,
    GetFile,
    GetFileAt,
    Lease,
    ListChunks,
    ListChunksAt,
    ListExtents,
    ListFiles,
    ListFilesAt,
    ListTrash,
    LocatedExtent,
    OpenRange,
    Operation,
    Placement,
    Placements,
    Preference,
    RangeOpened,
    RenameFile,
    RenewLease,
    ReplaceChunk,
    Replica,
    ReportCorrupt,
    RestoreFile,
    ResumeUpload,
    SetProperties,
    ShownBy,
    Source,
    Survey,
    SurveyedChunk,
    SurveyedFile,
    SurveyedNode,
    SurveyPage,
    TrashedFile,
    TrashPage,
    UploadGranted,
)
from dfs.protocol.messages.folders import (
    Expiry,
    ExpiryRule,
    FolderRename,
    GetExpiry,
    GetFolderRename,
    ListUsage,
    RemoveFolder,
    RenameFolder,
    SetExpiry,
    SetQuota,
    Usage,
    UsagePage,
)
from dfs.protocol.messages.health import (
    BadPath,
    CompareInventory,
    DamageKind,
    Echo,
    Echoed,
    InventoryDiffers,
    JudgeQuarantined,
    QuarantineJudged,
    QuarantineVerdict,
    RangeDigest,
    ReportDamage,
    ReportHealth,
    SetAside,
)
from dfs.protocol.messages.keys import GetRing, GetTicket, NewerRing, RingHolders, SpreadRing, Ticket
from dfs.protocol.messages.members import (
    ChangeMember,
    Checkpoint,
    Checkpoints,
    ChunkServerInfo,
    GetCheckpoints,
    GetMembers,
    GetRoom,
    GetStatus,
    GetUnderstood,
    MemberChange,
    MemberInfo,
    Members,
    MetaMember,
    RoomFound,
    Status,
    TransferLeadership,
    Understood,
)
from dfs.protocol.messages.metrics import (
    CopyRoute,
    GetChunkMetrics,
    GetMetrics,
    GetOverview,
    MetaMetrics,
    Metrics,
    Overview,
    ReportGateway,
)
from dfs.protocol.messages.multipart import (
    AbortMultipart,
    BeginMultipart,
    ChosenPart,
    CompleteMultipart,
    Completion,
    CopyPart,
    ListMultiparts,
    ListParts,
    LocatePart,
    MultipartPage,
    MultipartUpload,
    Part,
    PartPage,
    PartRange,
)
from dfs.protocol.messages.nodes import (
    ChangeNode,
    Event,
    EventKind,
    EventPage,
    GetRedundancy,
    ListEvents,
    ListNodes,
    NodeAnswer,
    NodeChange,
    NodeFill,
    NodeInfo,
    NodePage,
    Rebalance,
    RebalanceAction,
    Rebalanced,
    Redundancy,
)
from dfs.protocol.messages.rebuild import (
    AdoptCluster,
    BeginRebuild,
    DescribedReplica,
    ListReplicas,
    Recovered,
    RecoverFile,
    ReplicaPage,
)
from dfs.protocol.messages.recipes import GetRecipe, Recipe, RecipeRow, RecoverRecipe
from dfs.protocol.messages.removal import (
    Removal,
    RemovalKind,
    Survivor,
)
from dfs.protocol.messages.users import (
    Access,
    Account,
    AccountPage,
    AddKey,
    AsUser,
    ChangeUser,
    GetAccess,
    GetSigningKey,
    Guest,
    Guests,
    KeyInfo,
    ListGuests,
    ListUsers,
    NewKey,
    Protect,
    RevokeKeys,
    Right,
    Rule,
    SigningKey,
    User,
)

__all__ = [
    "GetRing", "GetTicket", "NewerRing", "RingHolders", "SpreadRing", "Ticket",
    "AbortMultipart", "AbortReserved", "AbortUpload", "Access", "Account", "AccountPage", "AddKey", "AddReplicas",
    "AdoptCluster", "AllocateChunks", "AsUser", "BadPath", "BeginMultipart", "BeginRebuild", "ChangeMember",
    "ChangeNode", "ChangeUser", "Checkpoint", "Checkpoints", "ChosenPart", "ChunkCommit", "ChunkHead", "ChunkInfo",
    "ChunkOutcome", "ChunkPage", "ChunkPageAt", "ChunkServerInfo", "ChunkWritten", "ChunksHead", "ChunksWritten",
    "CommitChunks", "CommitFile", "CommitFiles", "CommitOutcome", "CommitOutcomes", "CommitRefusal", "CommittedChunk",
    "CompareInventory", "CompleteMultipart", "Completion", "ComposeFile", "CopyPart", "CopyRoute", "CreateUpload",
    "CreateUploads", "DamageKind", "DeleteFile", "DeleteFiles", "DeletedFile", "DescribedReplica", "Done",
    "DurableReplica", "Echo", "Echoed", "Event", "EventKind", "EventPage", "Expiry", "ExpiryRule", "Explain",
    "Explanation", "Extent", "ExtentPage", "FileAt", "FileInfo", "FilePage", "FilePageAt", "FilesCommitted",
    "FilesDeleted", "FilesOpened", "FinishOutcome", "FinishUploads", "FinishedUpload", "FolderRename", "FoundChunk",
    "GetAccess", "GetCheckpoints", "GetChunk", "GetChunkMetrics", "GetChunks", "GetExpiry", "GetFile", "GetFileAt",
    "GetFolderRename", "GetMembers", "GetMetrics", "GetOverview", "GetRecipe", "GetRedundancy", "GetRoom",
    "GetSigningKey", "GetStatus", "GetUnderstood", "GrantedUpload", "Guest", "Guests", "Healing", "Heartbeat",
    "HeartbeatAnswer", "HeldReplica", "Inventory", "InventoryDiffers", "InventoryTaken", "Job", "JobKind", "JobResult",
    "JudgeQuarantined", "KeyInfo", "Lease", "ListChunks", "ListChunksAt", "ListEvents", "ListExtents", "ListFiles",
    "ListFilesAt", "ListGuests", "ListMultiparts", "ListNodes", "ListParts", "ListReplicas", "ListTrash", "ListUsage",
    "ListUsers", "LocatePart", "LocatedExtent", "MemberChange", "MemberInfo", "Members", "MetaMember", "MetaMetrics",
    "Metrics", "MultipartPage", "MultipartUpload", "NewKey", "NewUpload", "NodeAnswer", "NodeChange", "NodeFill",
    "NodeInfo", "NodePage", "OpenFiles", "OpenRange", "OpenedFile", "Operation", "Overview", "Part", "PartPage",
    "PartRange", "Placement", "Placements", "Preference", "Protect", "PutChunk", "PutChunks", "PutLabelled",
    "QuarantineJudged", "QuarantineVerdict", "RangeDigest", "RangeOpened", "Rebalance", "RebalanceAction", "Rebalanced",
    "Recipe", "RecipeRow", "RecoverFile", "RecoverRecipe", "Recovered", "Redundancy", "Refusal", "Register",
    "Registered", "Removal", "RemovalKind", "RemoveFolder", "RenameFile", "RenameFolder", "RenewLease", "ReplaceChunk",
    "Replica", "ReplicaPage", "ReportCorrupt", "ReportDamage", "ReportGateway", "ReportHealth", "ReserveUploads",
    "ReservedAborted", "RestoreFile", "ResumeUpload", "RevokeKeys", "Right", "RoomFound", "Rule", "SetAside",
    "SetExpiry", "SetProperties", "SetQuota", "ShownBy", "SigningKey", "SmallChunk", "Source", "Status", "Survey",
    "SurveyPage", "SurveyedChunk", "SurveyedFile", "SurveyedNode", "Survivor", "TransferLeadership", "TrashPage",
    "TrashedFile", "Understood", "UploadGranted", "UploadOutcome", "UploadsFinished", "UploadsGranted", "Usage",
    "UsagePage", "User", "Verdict", "Verified", "VerifyChunk", "WantedChunk",
]
