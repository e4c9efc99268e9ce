"""The schema: declares every table, with the letter that its keys begin with.  The comment after each names the parts
of its key.  Letters are never reused.
"""

import struct

from dfs.metaserver.tables import records as r
from dfs.metaserver.tables.name_row import NameCodec, NameRow
from dfs.metaserver.tables.table import Table
from dfs.protocol.messages.events import Subscriptions
from dfs.protocol.messages.history import Change
from dfs.protocol.messages.imports import ImportNote
from dfs.protocol.messages.mirrors import Mirror
from dfs.protocol.messages.permits import NamedPolicy
from dfs.protocol.messages.safety import DiskLabel
from dfs.protocol.messages.space import TrashCut
from dfs.protocol.messages.users import Group
from dfs.protocol.redundancy import FIRST_SHARD

HEAD = Table(b"M", "", r.Head)

# ---- files
NAMES = Table(b"N", "n", NameRow, NameCodec)  # name: the file that has it
COPIED = Table(b"n", "", bytes)  # the last name whose row was given a copy of its file, or ALL_COUNTED
FILES = Table(b"F", "Q", r.FileRecord)  # file id
WAITING = Table(b"W", "QQ", bytes)  # ends_ms, file id: files that lost their name and can still be read
TRASH_CUT = Table(b"-", "", TrashCut)
GARBAGE = Table(b"G", "Q", r.GarbageRecord)  # file id: it has ended, and its chunks are still there
UPLOADS = Table(b"U", "Q", r.UploadRecord)  # file id
OPEN_RANGES = Table(b"go", "Q", r.RangeRecord)  # the first of the reserved ids
CLOSED_RANGES = Table(b"gc", "Q", r.RangeRecord)  # the same

# ---- shared content
EXTENT_LISTS = Table(b"Y", "Q", r.ExtentList)  # list
EXTENTS = Table(b"X", "QI", r.ExtentRecord)  # list, row
ENDED_LISTS = Table(b"J", "Q", bytes)  # list: no file shows it, and it waits to be taken apart
REFERENCES = Table(b"V", "Q", r.NumberRecord)  # file id: how many rows and parts refer to this content
FOLLOWED = Table(b"k", "Q", r.FollowedRecord)  # file id: its bytes were moved or copied to another top folder
MULTIPARTS = Table(b"p", "Q", r.MultipartRecord)  # upload
OPEN_MULTIPARTS = Table(b"x", "nQ", bytes)  # name, upload
MULTIPART_USE = Table(b"y", "QQ", bytes)  # active_ms, upload: by last use, for expiry
PARTS = Table(b"z", "QI", r.PartRecord)
"""Owner, number: content that something other than a row holds.  A multipart upload holds its parts, a composed file
its latest recipe (number 0), and a list the recipe that ends with each row.  One counter issues all their ids."""

# ---- stored bytes by their keeper
CLAIMS = Table(b",", "Q", r.ClaimsRecord)  # file id of a content, or list
UNSETTLED = Table(b".", "Q", bytes)  # list: some rows lack its best claim
STORED = Table(b":", "n", r.StoredBytes)  # top folder
TRASH_BY_NAME = Table(b";", "n", r.NumberRecord)  # name: the bytes stored under it that only the trash holds
TRASH_BY_SIZE = Table(b"|", "Qn", bytes)  # NEVER minus those bytes, name: so the largest comes first

# ---- top folders
FOLDERS = Table(b"d", "n", r.FolderRecord)  # top folder
USAGE = Table(b"q", "n", r.UsageRecord)  # top folder
COUNTED = Table(b"c", "", bytes)  # the last name that the usage covers, or ALL_COUNTED
EXPIRY = Table(b"l", "n", r.ExpiryRecord)  # top folder
REMOVALS = Table(b"b", "nQ", r.RemovalRecord)  # top folder, the stamp at which its settings ended
RENAMES = Table(b"m", "Q", r.RenameRecord)  # number
FOLDER_TIMES = Table(b"'f", "n", bytes)  # folder of any depth: when its names last changed (folders.FOLDER_TIME)
MOVING = Table(b"'m", "", bytes)  # it is there while readers wait for one of the RENAMES

# ---- the past
FORMER = Table(b"h", "nQ", r.NumberRecord)  # name, until: the id of the file that had the name
VERSIONS = Table(b"v", "nQ", r.VersionRecord)  # name, NEVER minus its order: so the newest comes first
NULL_VERSIONS = Table(b"o", "n", r.NumberRecord)  # name: the order of its null version, if that is in VERSIONS
SNAPSHOTS = Table(b"s", "nQ", r.SnapshotRecord)  # top folder, stamp
IN_WINDOW = Table(b"w", "nQQ", bytes)  # top folder, until, file id
IN_SNAPSHOT = Table(b"j", "nQQ", bytes)  # top folder, stamp of the snapshot, file id
OPEN_DRAFTS = Table(b"'o", "Qn", bytes)  # since, name: the drafts that have their names
TRASHED_DRAFTS = Table(b"'t", "QQ", bytes)  # ends_ms, file id: the drafts in WAITING
FEED = Table(b"f", "nQn", Change)  # top folder, stamp, name
SUBSCRIPTIONS = Table(b"e", "n", Subscriptions)  # top folder
MIRRORS = Table(b"r", "n", Mirror)  # its name
WHOLE_MIRRORS = Table(b"(", "n", r.WholeRecord)  # its name
MIRROR_BUCKETS = Table(b")", "nn", Mirror)  # name of a whole mirror, top folder
MIRROR_WORK = Table(b"[", "nn", r.MirrorWork)  # the same
MIRROR_TROUBLES = Table(b"]", "nn", bytes)  # the same: its report has a problem, refused names or held deletes
MIRROR_FAILURES = Table(b"{", "n", r.NumberRecord)  # its name: the stamp of its first error since a round ran through
MIRROR_TARGETS = Table(b"}", "n", r.TargetRecord)  # its name
CLOCKS = Table(b"t", "Q", r.NumberRecord)  # stamp: wall time minus cluster time from then on, in ms

# ---- chunks
CHUNKS = Table(b"C", "QI", r.ChunkRecord)  # file id, index
REPLICAS = Table(b"R", "IQI", r.ReplicaRecord)  # node, file id, index
UNDER_REPLICATED = Table(b"H", "QI", r.UnderReplicated)  # file id, index
OVER_REPLICATED = Table(b"+", "QI", bytes)  # file id, index: more replicas are recorded than wanted
RETIRED = Table(b"Q", "IQI", r.RetiredRecord)  # node, file id, index

# ---- what the leader's long jobs have left to do
WALKS = Table(b">", "I", r.WalkRecord)  # Walker
MARKS = Table(b"?", "IQ", r.MarkRecord)  # Check, file id
DUE_TIMES = Table(b"!", "n", r.DueRecord)  # name: a rule of expiry applies to it
DUE_NAMES = Table(b"<", "Qn", bytes)  # due_ms, name: the same, by time

# ---- servers
NODES = Table(b"D", "I", r.NodeRecord)  # node
NODE_NAMES = Table(b"K", "n", r.NumberRecord)  # name: the node that has it now
INCARNATIONS = Table(b"I", "s", r.NumberRecord)  # incarnation: its node
NODE_ADMIN = Table(b"L", "I", r.NodeAdminRecord)  # node
LABELS = Table(b"=", "n", DiskLabel)  # name of a chunk server
MEMBERS = Table(b"P", "n", r.MemberRecord)  # name of a metadata member, or of a pin
EVENTS = Table(b"E", "Q", r.EventRecord)  # sequence
EVENTS_AND_BALANCE = Table(b"O", "", r.EventsAndBalance)
SPACE = Table(b"%", "", r.SpaceRecord)
BACKUPS = Table(b"^", "Q", r.BackupRecord)  # file id
LINEAGE = Table(b"~", "", r.LineageRecord)
ISSUED = Table(b"_", "Q", r.NumberRecord)  # the last file id of a run that the lineage no longer lists: its first one
REBUILD = Table(b"B", "", r.RebuildRecord)
DELETED = Table(b"Z", "Q", r.NumberRecord)  # file id: it was recovered and then deleted, so it is never recovered again

# ---- clients
SESSIONS = Table(b"S", "s", r.SessionRecord)  # session
ANSWERS = Table(b"A", "sQ", bytes)  # session, sequence: the remembered answer
SESSION_USE = Table(b"T", "Qs", bytes)  # active_ms, session: by last use, for eviction
LOCK_HOLDERS = Table(b"'h", "Q", bytes)  # id of a mount that takes locks: the name of its user
USERS = Table(b"u", "n", r.AccountRecord)  # user name
ENDED_TOKENS = Table(b"/", "Q", r.EndedTokensRecord)  # the number of the key that signed them
NAMED_POLICIES = Table(b"&", "n", NamedPolicy)  # its name
GROUPS = Table(b"*", "n", Group)  # its name
IMPORT_NOTES = Table(b"#", "n", ImportNote)  # its subject
ACCESS = Table(b"a", "", r.AccessRecord)
NOTIFY_TARGETS = Table(b"@", "", r.NotifyRecord)
AUDIT = Table(b"$", "Q", bytes)  # position: an encoded AuditedChange, whose length leads to the next position

TABLES = {name: table for name, table in vars().items() if isinstance(table, Table)}

ALL_COUNTED = b"\xff"  # above every name
LAST_PLACE = b"\xff" * 12  # above every (file id, index)
_PLACE = struct.Struct(">QI")


def pin_of(level: int) -> str:
    """The key in MEMBERS whose presence says that all members understand this feature level."""
    return f"/commands-{level}"


def place(file_id: int, index: int) -> bytes:
    """Encode (file id, index) in 12 bytes that sort in the order of inventories.  Scans over chunks use them as a
    cursor.
    """
    return _PLACE.pack(file_id, index)


def shards_of(file_id: int, chunk: int) -> bytes:
    """The prefix of the keys of a chunk's shards in CHUNKS; b"" if the chunk can have none."""
    return CHUNKS.key(file_id, FIRST_SHARD | chunk << 8)[:-1] if chunk << 8 < FIRST_SHARD else b""


def place_of(key: bytes) -> tuple[int, int]:
    """(file id, index) from the last 12 bytes of a key."""
    return _PLACE.unpack_from(key, len(key) - 12)


def file_id_of(key: bytes) -> int:
    """The id in the last 8 bytes of a key."""
    return int.from_bytes(key[-8:])
