"""The literal table of messages: code, class, who may ask, on what connection, what may be answered.

Codes are never reused.  Requests have codes below 0x80 (0x40 to 0x4f to a chunk
server, the others to a metadata server), answers from 0x80.  A message's bytes are its fields in the
order of its class; `python tools/reference.py messages` prints them.

The fields of a code never change.  A message grows by fields annotated ``Since`` (dfs.codec.fields): an older node
reads it as long as they have their defaults, and refuses it else.  What means something else gets a new code, to which
an older node says UnknownRequest (S39).
"""

from __future__ import annotations

from typing import Any

from attrs import frozen

from dfs.codec.compile import Codec, Malformed
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, UnknownRequest
from dfs.protocol.limits import MAX_BODY
from dfs.protocol.messages.users import PIECE_LENGTH
from dfs.protocol.values import Purpose, Role

ANYONE = frozenset((Role.CLIENT, Role.META, Role.CHUNK))
NODES = frozenset((Role.META, Role.CHUNK))
CHUNK_SERVERS = frozenset((Role.CHUNK,))
META_SERVERS = frozenset((Role.META,))

CONTROL, BULK = Purpose.CONTROL, Purpose.BULK

MAX_MESSAGE = MAX_BODY - 64


@frozen
class Entry:
    """One row.  ``senders``, ``answers`` and ``purpose`` are empty for what is itself an answer."""

    cls: type[Any]
    senders: frozenset[Role] = frozenset()
    purpose: Purpose | None = None
    answers: tuple[type[Any], ...] = ()


TABLE: dict[int, Entry] = {
    0x01: Entry(m.CreateUpload, ANYONE, CONTROL, (m.UploadGranted,)),
    0x02: Entry(m.ResumeUpload, ANYONE, CONTROL, (m.UploadGranted,)),
    0x03: Entry(m.AllocateChunks, ANYONE, CONTROL, (m.Placements,)),
    0x04: Entry(m.ReplaceChunk, ANYONE, CONTROL, (m.Placements,)),
    0x05: Entry(m.RenewLease, ANYONE, CONTROL, (m.Lease,)),
    0x06: Entry(m.CommitFile, ANYONE, CONTROL, (m.FileInfo, m.Done)),
    0x07: Entry(m.AbortUpload, ANYONE, CONTROL, (m.Done,)),
    0x08: Entry(m.GetFile, ANYONE, CONTROL, (m.FileInfo,)),
    0x09: Entry(m.ListChunks, ANYONE, CONTROL, (m.ChunkPage,)),
    0x0A: Entry(m.ListFiles, ANYONE, CONTROL, (m.FilePage,)),
    0x0B: Entry(m.DeleteFile, ANYONE, CONTROL, (m.FileInfo, m.Done)),
    0x0C: Entry(m.ReportCorrupt, ANYONE, CONTROL, (m.Done,)),
    0x0D: Entry(m.GetStatus, ANYONE, CONTROL, (m.Status,)),
    0x0E: Entry(m.CreateUploads, ANYONE, CONTROL, (m.UploadsGranted,)),
    0x0F: Entry(m.CommitFiles, ANYONE, CONTROL, (m.FilesCommitted,)),
    0x14: Entry(m.OpenFiles, ANYONE, CONTROL, (m.FilesOpened,)),
    0x15: Entry(m.DeleteFiles, ANYONE, CONTROL, (m.FilesDeleted,)),
    0x16: Entry(m.RenameFile, ANYONE, CONTROL, (m.FileInfo,)),
    0x17: Entry(m.ListTrash, ANYONE, CONTROL, (m.TrashPage,)),
    0x1C: Entry(m.SetProperties, ANYONE, CONTROL, (m.FileInfo,)),
    0x1D: Entry(m.ComposeFile, ANYONE, CONTROL, (m.FileInfo,)),
    0x1E: Entry(m.ListExtents, ANYONE, CONTROL, (m.ExtentPage,)),
    0x1F: Entry(m.GetRecipe, ANYONE, CONTROL, (m.Recipe, m.Done)),
    0x1B: Entry(m.RestoreFile, ANYONE, CONTROL, (m.FileInfo,)),
    0x10: Entry(m.ListNodes, ANYONE, CONTROL, (m.NodePage,)),
    0x11: Entry(m.ChangeNode, ANYONE, CONTROL, (m.NodeAnswer,)),
    0x12: Entry(m.Rebalance, ANYONE, CONTROL, (m.Rebalanced,)),
    0x13: Entry(m.ListEvents, ANYONE, CONTROL, (m.EventPage,)),
    0x1A: Entry(m.GetRedundancy, ANYONE, CONTROL, (m.Redundancy,)),
    0x18: Entry(m.Survey, ANYONE, CONTROL, (m.SurveyPage,)),
    0x19: Entry(m.Explain, ANYONE, CONTROL, (m.Explanation,)),
    0x20: Entry(m.Register, CHUNK_SERVERS, CONTROL, (m.Registered,)),
    0x22: Entry(m.Inventory, CHUNK_SERVERS, CONTROL, (m.InventoryTaken,)),
    0x23: Entry(m.CommitChunks, CHUNK_SERVERS, CONTROL, (m.CommitOutcomes,)),
    0x24: Entry(m.AddReplicas, CHUNK_SERVERS, CONTROL, (m.CommitOutcomes, m.Done)),
    0x25: Entry(m.Heartbeat, CHUNK_SERVERS, CONTROL, (m.HeartbeatAnswer,)),  # 0x21 and 0xa1 before it
    0x30: Entry(m.GetCheckpoints, META_SERVERS, CONTROL, (m.Checkpoints,)),
    0x31: Entry(m.GetMembers, ANYONE, CONTROL, (m.Members,)),
    0x32: Entry(m.ChangeMember, ANYONE, CONTROL, (m.Members,)),
    0x33: Entry(m.TransferLeadership, ANYONE, CONTROL, (m.Done,)),
    0x34: Entry(m.GetUnderstood, META_SERVERS, CONTROL, (m.Understood,)),
    0x35: Entry(m.GetRoom, META_SERVERS, CONTROL, (m.RoomFound,)),
    0x38: Entry(m.GetFileAt, ANYONE, CONTROL, (m.FileAt,)),
    0x39: Entry(m.ListChunksAt, ANYONE, CONTROL, (m.ChunkPageAt,)),
    0x3A: Entry(m.ListFilesAt, ANYONE, CONTROL, (m.FilePageAt,)),
    0x3C: Entry(m.BeginRebuild, META_SERVERS, CONTROL, (m.Done,)),
    0x3D: Entry(m.RecoverFile, META_SERVERS, CONTROL, (m.Recovered,)),
    0x3E: Entry(m.RecoverRecipe, META_SERVERS, CONTROL, (m.Recovered,)),
    0x26: Entry(m.ReportDamage, CHUNK_SERVERS, CONTROL, (m.Done,)),
    0x27: Entry(m.ReportHealth, CHUNK_SERVERS, CONTROL, (m.Done,)),
    0x28: Entry(m.JudgeQuarantined, CHUNK_SERVERS, CONTROL, (m.QuarantineJudged,)),
    0x29: Entry(m.CompareInventory, CHUNK_SERVERS, CONTROL, (m.InventoryDiffers,)),
    0x2A: Entry(m.FinishUploads, CHUNK_SERVERS, CONTROL, (m.UploadsFinished,)),
    0x40: Entry(m.PutChunk, ANYONE, BULK, (m.ChunkWritten,)),
    0x41: Entry(m.GetChunk, ANYONE, BULK, (m.ChunkHead,)),
    0x43: Entry(m.PutLabelled, ANYONE, BULK, (m.ChunkWritten,)),
    0x42: Entry(m.VerifyChunk, NODES, CONTROL, (m.Verified,)),
    0x48: Entry(m.PutChunks, ANYONE, BULK, (m.ChunksWritten,)),
    0x49: Entry(m.GetChunks, ANYONE, BULK, (m.ChunksHead,)),
    0x4A: Entry(m.ListReplicas, META_SERVERS, CONTROL, (m.ReplicaPage,)),
    0x4B: Entry(m.AdoptCluster, META_SERVERS, CONTROL, (m.Done,)),
    0x4C: Entry(m.GetChunkMetrics, ANYONE, BULK, (m.Metrics,)),
    0x50: Entry(m.RemoveFolder, ANYONE, CONTROL, (m.Done,)),
    0x51: Entry(m.RenameFolder, ANYONE, CONTROL, (m.FolderRename,)),
    0x52: Entry(m.GetFolderRename, ANYONE, CONTROL, (m.FolderRename,)),
    0x53: Entry(m.ListUsage, ANYONE, CONTROL, (m.UsagePage,)),
    0x54: Entry(m.SetQuota, ANYONE, CONTROL, (m.Done,)),
    0x55: Entry(m.GetExpiry, ANYONE, CONTROL, (m.Expiry,)),
    0x56: Entry(m.SetExpiry, ANYONE, CONTROL, (m.Done,)),
    0x58: Entry(m.BeginMultipart, ANYONE, CONTROL, (m.MultipartUpload,)),
    0x59: Entry(m.CopyPart, ANYONE, CONTROL, (m.Part,)),
    0x5A: Entry(m.CompleteMultipart, ANYONE, CONTROL, (m.Completion,)),
    0x5B: Entry(m.ListParts, ANYONE, CONTROL, (m.PartPage,)),
    0x5C: Entry(m.ListMultiparts, ANYONE, CONTROL, (m.MultipartPage,)),
    0x5D: Entry(m.LocatePart, ANYONE, CONTROL, (m.PartRange,)),
    0x5E: Entry(m.AbortMultipart, ANYONE, CONTROL, (m.Done,)),
    0x5F: Entry(m.OpenRange, ANYONE, CONTROL, (m.RangeOpened,)),
    0x76: Entry(m.Echo, ANYONE, None, (m.Echoed,)),  # on any connection
    0x78: Entry(m.GetMetrics, ANYONE, CONTROL, (m.MetaMetrics,)),
    0x79: Entry(m.ReportGateway, ANYONE, CONTROL, (m.Done,)),
    0x7A: Entry(m.GetOverview, ANYONE, CONTROL, (m.Overview,)),
    0x60: Entry(m.GetTicket, ANYONE, CONTROL, (m.Ticket,)),
    0x61: Entry(m.GetRing, NODES, CONTROL, (m.NewerRing,)),
    0x62: Entry(m.SpreadRing, META_SERVERS, CONTROL, (m.RingHolders,)),
    0x63: Entry(m.GetProtection, CHUNK_SERVERS, CONTROL, (m.Protection,)),
    0x66: Entry(m.GetAccess, ANYONE, CONTROL, (m.Access,)),
    0x67: Entry(m.ListUsers, ANYONE, CONTROL, (m.AccountPage,)),
    0x68: Entry(m.AddKey, ANYONE, CONTROL, (m.NewKey,)),
    0x69: Entry(m.ChangeUser, ANYONE, CONTROL, (m.Done,)),
    0x6A: Entry(m.RevokeKeys, ANYONE, CONTROL, (m.Done,)),
    0x6B: Entry(m.Protect, ANYONE, CONTROL, (m.Done,)),
    0x6C: Entry(m.ListGuests, ANYONE, CONTROL, (m.Guests,)),
    0x6D: Entry(m.GetSigningKey, ANYONE, CONTROL, (m.SigningKey,)),
    0x6E: Entry(m.AsUser, ANYONE, CONTROL, (m.Done,)),  # and whatever answers the request within
    0x7B: Entry(m.ReserveUploads, ANYONE, CONTROL, (m.UploadsGranted,)),
    0x7C: Entry(m.AbortReserved, ANYONE, CONTROL, (m.ReservedAborted,)),
    0x80: Entry(m.Done),
    0x81: Entry(m.UploadGranted),
    0x82: Entry(m.Placements),
    0x83: Entry(m.Lease),
    0x84: Entry(m.FileInfo),
    0x85: Entry(m.ChunkPage),
    0x86: Entry(m.FilePage),
    0x88: Entry(m.Status),  # 0x87 before it
    0x89: Entry(m.UploadsGranted),
    0x8A: Entry(m.FilesCommitted),
    0x8B: Entry(m.FilesOpened),
    0x8C: Entry(m.UploadsFinished),
    0x8D: Entry(m.FilesDeleted),
    0x8E: Entry(m.TrashPage),
    0x8F: Entry(m.ExtentPage),
    0x90: Entry(m.NodePage),
    0x91: Entry(m.NodeAnswer),
    0x92: Entry(m.Rebalanced),
    0x93: Entry(m.EventPage),
    0x9A: Entry(m.Redundancy),
    0x98: Entry(m.SurveyPage),
    0x99: Entry(m.Explanation),
    0xA0: Entry(m.Registered),
    0xA2: Entry(m.InventoryTaken),
    0xA3: Entry(m.CommitOutcomes),
    0xA4: Entry(m.HeartbeatAnswer),
    0xB0: Entry(m.Checkpoints),
    0xB1: Entry(m.Members),
    0xB4: Entry(m.Understood),
    0xB5: Entry(m.RoomFound),
    0xA5: Entry(m.QuarantineJudged),
    0xA6: Entry(m.InventoryDiffers),
    0xB8: Entry(m.FileAt),
    0xB9: Entry(m.ChunkPageAt),
    0xBA: Entry(m.FilePageAt),
    0xBD: Entry(m.Recovered),
    0xC0: Entry(m.ChunkWritten),
    0xC1: Entry(m.ChunkHead),
    0xC2: Entry(m.Verified),
    0xC8: Entry(m.ChunksWritten),
    0xC9: Entry(m.ChunksHead),
    0xCA: Entry(m.ReplicaPage),
    0xD0: Entry(m.FolderRename),
    0xD1: Entry(m.UsagePage),
    0xD2: Entry(m.Expiry),
    0xD8: Entry(m.MultipartUpload),
    0xD9: Entry(m.Part),
    0xDA: Entry(m.Completion),
    0xDB: Entry(m.PartPage),
    0xDC: Entry(m.MultipartPage),
    0xDD: Entry(m.PartRange),
    0xDE: Entry(m.Recipe),
    0xDF: Entry(m.RangeOpened),
    0xF6: Entry(m.Echoed),
    0xF8: Entry(m.Metrics),
    0xF9: Entry(m.MetaMetrics),
    0xFA: Entry(m.Overview),
    0xE0: Entry(m.Ticket),
    0xE1: Entry(m.NewerRing),
    0xE2: Entry(m.RingHolders),
    0xE3: Entry(m.Protection),
    0xE6: Entry(m.Access),
    0xE7: Entry(m.AccountPage),
    0xE8: Entry(m.NewKey),
    0xE9: Entry(m.Guests),
    0xEA: Entry(m.SigningKey),
    0xFC: Entry(m.ReservedAborted),
}

_CODES: dict[type[Any], int] = {entry.cls: code for code, entry in TABLE.items()}
_CODECS: dict[int, Codec[Any]] = {code: Codec(entry.cls) for code, entry in TABLE.items()}


def code_of(cls: type[Any]) -> int:
    """The code of a message class; KeyError for what is no message."""
    return _CODES[cls]


def encode(message: object) -> bytes:
    """The message's bytes (without its code).  Raises BadRequest where a field is outside its limits."""
    name = type(message).__name__
    try:
        data = _CODECS[_CODES[type(message)]].encode(message)
    except Malformed as error:
        raise BadRequest(f"{name} cannot be sent: {error}") from None
    if len(data) > MAX_MESSAGE:
        raise BadRequest(f"{name} cannot be sent: {len(data)} bytes are above the limit of {MAX_MESSAGE}")
    return data


def decode(code: int, body: bytes) -> Any:
    """The message of ``code``.  Raises UnknownRequest for a code that is not in the table, BadRequest for bytes
    that are not exactly one such message."""
    codec = _CODECS.get(code)
    if codec is None:
        sentence = f"this node knows no message of code {code:#04x}"
        raise UnknownRequest(sentence, hint="upgrade the older of the two nodes")
    try:
        return codec.decode(body)
    except Malformed as error:
        raise BadRequest(f"malformed {TABLE[code].cls.__name__}: {error}") from None


def may_ask(role: Role, purpose: Purpose, code: int) -> bool:
    """Whether a peer of this role (proven, or CLIENT for a stranger) may send the request on such a connection."""
    return role in TABLE[code].senders and TABLE[code].purpose in (purpose, None)


def answers_of(request: object) -> tuple[type[Any], ...]:
    """The classes that may answer a request."""
    return TABLE[request.code if isinstance(request, m.AsUser) else _CODES[type(request)]].answers


def wrap(key: int | None, request: object) -> m.AsUser:
    """The request in the name of a key's user.  Raises BadRequest."""
    data = encode(request)
    pieces = tuple(data[start : start + PIECE_LENGTH] for start in range(0, len(data), PIECE_LENGTH))
    return m.AsUser(key, code_of(type(request)), pieces)


def unwrap(wrapped: m.AsUser) -> object:
    """The request within, which is one that a client may send.  Raises BadRequest, UnknownRequest."""
    request = decode(wrapped.code, b"".join(wrapped.pieces))
    if isinstance(request, m.AsUser) or not may_ask(Role.CLIENT, CONTROL, wrapped.code):
        raise BadRequest(f"{type(request).__name__} cannot be asked in a user's name")
    return request
