"""The records of the tables; `python tools/reference.py records` prints them.

Each begins with a version byte, 1.  A record grows by fields annotated ``Since`` (dfs.codec.fields), so a later version
reads what this one wrote.  Nothing here is larger than a name plus a few hundred bytes, whatever the file's size.
"""

import enum
from operator import attrgetter
from typing import Annotated

from attrs import define, fields

from dfs.codec.fields import U8, U16, U32, U64, AtMost, Blob, Bytes16, Bytes32, Raw, Since, Text
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_3, LEVEL_4, LEVEL_5, LEVEL_6, LEVEL_7, LEVEL_8, LEVEL_9, LEVEL_10, LEVEL_11
from dfs.protocol.limits import MAX_CHUNK_SERVERS, MessageText
from dfs.protocol.lineage import RUNS_LIMIT, Run
from dfs.protocol.messages import Expiry, FolderRename, FolderSettings, KeepBackup
from dfs.protocol.messages.audit import MAX_AUDIT_FIELDS, GapCause
from dfs.protocol.messages.folders import PastUsage
from dfs.protocol.messages.forks import Epochs, Forks
from dfs.protocol.messages.history import MAX_SNAPSHOTS, Snapshot
from dfs.protocol.messages.mirror_targets import MirrorDetails, MirrorName
from dfs.protocol.messages.mirrors import MAX_WHOLE_MIRRORS
from dfs.protocol.messages.notify import ALL_TARGETS, MAX_TARGETS, NotifyTarget
from dfs.protocol.messages.safety import MAX_GROUPS, ChunkGroup, LostFiles
from dfs.protocol.messages.sign_on import Provider
from dfs.protocol.messages.trends import SPACE_HOURS, SpaceSample
from dfs.protocol.messages.users import MAX_CHOSEN, MAX_ENDED_TOKENS, MAX_KEYS, EndedToken, KeyInfo, User, UserTerms
from dfs.protocol.redundancy import Scheme
from dfs.protocol.rights.beginnings import MAX_BEGINNINGS, Beginning
from dfs.protocol.values import (
    MAX_NAME,
    NOTHING,
    Draft,
    FastHashes,
    FromElsewhere,
    Name,
    PartKey,
    Properties,
    Provenance,
    Replaces,
    Spec,
)

MAX_NODES_OF_A_CHUNK = 64  # replicas and tried targets together
KEPT = (1 << 64) - 1  # the ends_ms of content that other files show
HELD = KEPT - 1  # that of a file which a version, a window or a snapshot holds
MAX_REFUSAL = 9000  # bytes of an encoded error, whose message and hint have 4,096 each
NEVER = (1 << 64) - 1  # above every stamp
UNENDING_MS = 100 * 365 * 86_400_000  # the cluster time of an end that waits for a person, after a restore
MAX_CLOCKS = 1 << 14  # rows of CLOCKS.  Each outage adds one, so they last for 44 years of daily starts.
READ_GRACE_MS = 600_000  # the default of DFS_READ_GRACE
FORMER_MAX_CLOCKS = 1024  # below AGE_LEVEL
RANGE_IDS = 1024  # ids that a leader reserves at once
MAX_FOLLOWED = 8  # top folders that are recorded for shared bytes
MAX_CLAIMING_FOLDERS = 8  # claims on one content or list that are counted apart
OTHER_FOLDERS = "*"  # stands for the folders of all further claims.  It is no top folder's name.
MAX_REVOKED = 64  # keys that chunk servers are sent, so that they refuse them
MAX_ANSWERS = 64  # remembered answers of one session

Short = Annotated[str, Text(255)]  # a node's name, address or rack


class FileState(enum.Enum):
    """The state of a file record: live, in the trash, held for the history, or only content of other files."""

    LIVE = "it has its name"
    TRASHED = "it was deleted or replaced; it can still be read and restored"
    HELD = "it is past the trash, and kept as a version, by a window or by a snapshot"
    CONTENT = "it has ended, and other files show its bytes"


_STATES = {0: FileState.LIVE, HELD: FileState.HELD, KEPT: FileState.CONTENT}


class Holder(enum.IntEnum):
    """The reason why a file that has lost its name is still kept; see dfs.metaserver.apply.files.past."""

    TRASH = 0
    VERSION = 1
    WINDOW = 2
    SNAPSHOT = 3


@record
class History:
    """The optional part of a file's record: its version id, the deadline of its lock, and its place in the history.

    :ivar deadline_ms: the cluster time before which its retention does not end.
    :ivar has_default_lock: its retention is its folder's default, so it stands for a duration and not for a date.
    :ivar aged_from: see FileRecord; it is set by a rename and by a change of properties, which move ``since``.
    :ivar former_age_ms: how old it was at that stamp, because it comes from another service.
    :ivar origin: for a stand-in, also after it was restored, the id that its bytes were stored under.  That file
        had the digest ``origin_digest``, of which its ETag may be made.
    :ivar stand_in: the latest stand-in that it has left behind.
    :ivar until: the stamp at which it lost its name.  ``snapshot`` is that of the snapshot that holds it.
    :ivar order: for a null version that has got its name back, the place among the versions that it had before.
    :ivar is_fleeting: it is a draft, and not the first of its hour.
    """

    version_id: U64 = 0
    deadline_ms: U64 = 0
    origin: U64 = 0
    stand_in: U64 = 0
    until: U64 = 0
    is_stand_in: bool = False
    holder: Holder = Holder.TRASH
    snapshot: U64 = 0
    origin_digest: Bytes32 | None = None
    order: Annotated[U64 | None, Since(LEVEL_6)] = None
    has_default_lock: Annotated[bool, Since(LEVEL_6)] = False
    aged_from: Annotated[U64 | None, Since(LEVEL_6)] = None
    former_age_ms: Annotated[U64 | None, Since(LEVEL_6)] = None
    is_fleeting: Annotated[bool, Since(LEVEL_11)] = False
    patched: Annotated[U64, Since(LEVEL_11)] = 0  # of content that came with a patch: the version that it has made


_NO_HISTORY = History()


@record
class FileRecord:
    """A committed file.

    :ivar ends_ms: holds its :attr:`state`.  In the trash it is the cluster time at which the file is purged.
    :ivar extents: the list whose first ``size`` bytes it shows, 0 where it has chunks of its own.
    :ivar changed_ms: see FileInfo, also for ``restored_ms``.
    :ivar since: the stamp at which it got its name, 0 if that was before there were stamps.
    """

    name: Name
    size: U64
    digest: Bytes32
    replication: U8
    chunk_size: U32
    count: U32
    created_ms: U64  # wall time, for display
    epoch: U32  # of the writer that committed it
    ends_ms: Annotated[U64, Since(LEVEL_3)] = 0
    properties: Annotated[Properties | None, Since(LEVEL_3)] = None
    extents: Annotated[U64, Since(LEVEL_3)] = 0
    changed_ms: Annotated[U64, Since(LEVEL_5)] = 0
    spec: Spec = None
    since: Annotated[U64, Since(LEVEL_5)] = 0
    history: Annotated[History | None, Since(LEVEL_5)] = None
    restored_ms: Annotated[U64, Since(LEVEL_6)] = 0
    holes: Annotated[U64, Since(LEVEL_11)] = 0  # bytes

    @property
    def state(self) -> FileState:
        return _STATES.get(self.ends_ms, FileState.TRASHED)

    @property
    def past(self) -> History:
        return self.history or _NO_HISTORY

    @property
    def provenance(self) -> Provenance | None:
        return self.spec.provenance if self.spec else None

    @property
    def draft(self) -> Draft | None:
        return self.spec.draft if self.spec else None

    @property
    def is_draft(self) -> bool:
        return self.spec is not None and self.spec.draft is not None

    @property
    def is_listed(self) -> bool:
        """Whether the trash shows and counts this file while it holds it."""
        return not (self.past.is_stand_in or self.past.is_fleeting)

    @property
    def order(self) -> int:
        """The stamp by which the file is ordered among the versions of its name.  Listings rely on it not to change."""
        return self.past.version_id or (self.since if self.past.order is None else self.past.order)

    @property
    def last_change_ms(self) -> int:
        return self.changed_ms or self.created_ms

    @property
    def aged_from(self) -> int:
        """The stamp from which the file's age counts: when it was stored, restored, or moved to where it expires
        sooner.  0 if that was before there were stamps.
        """
        return self.since if self.past.aged_from is None else self.past.aged_from


@record
class FolderRecord:
    """The settings of a top folder.  Its quota lies beside its usage, and its rules of expiry beside their progress;
    dfs.metaserver.apply.files.settings moves and ends all three together.

    :ivar is_closing: its marker was removed, so the folder ends with its last name.
    :ivar is_removed: it was removed, and has only the settings that govern the versions that are left.
    :ivar snapshots: their stamps, ascending.  ``dropped`` are those of former ones whose files wait for their next
        holder.
    :ivar dropped_before: the window holds no file that lost its name up to this stamp.
    :ivar schedule_ms: the cluster time at which a schedule is due next.
    :ivar feed_from: the feed has all changes after this stamp, in ``feed_rows`` rows.
    :ivar listened_ms: the cluster time until which the feed is on for listeners, whatever the settings say.
    :ivar mirrored: how many whole mirrors read the feed, whatever the settings say.
    :ivar default_stamp: in the folder "", when the default history was last set, or 0 if it never was.  In a bucket
        that inherits schedules, the stamp of the default from which ``schedule_ms`` follows.
    """

    settings: FolderSettings = FolderSettings()
    is_closing: bool = False
    snapshots: Annotated[tuple[U64, ...], AtMost(MAX_SNAPSHOTS)] = ()
    dropped: Annotated[tuple[U64, ...], AtMost(MAX_SNAPSHOTS)] = ()
    dropped_before: U64 = 0
    schedule_ms: U64 = 0
    feed_from: U64 = 0
    feed_rows: U64 = 0
    is_removed: Annotated[bool, Since(LEVEL_6)] = False
    listened_ms: Annotated[U64, Since(LEVEL_7)] = 0
    mirrored: Annotated[U8, Since(LEVEL_8)] = 0
    default_stamp: Annotated[U64, Since(LEVEL_9)] = 0

    def has_feed(self, time_ms: int) -> bool:
        """Whether the folder's change feed is on at this cluster time."""
        return self.settings.history.feed or self.mirrored > 0 or time_ms < self.listened_ms


@record
class WholeRecord:
    """The additional state of a mirror of all buckets, beside its Mirror record.

    :ivar listed_to: the last bucket that its search for buckets has passed, or None.  ``is_listed`` once that is over.
    :ivar saved: its round at the last FINISH.
    """

    public_key: Bytes32
    listed_to: Name | None = None
    is_listed: bool = False
    saved: U64 = 0


@record
class SealedSecrets:
    """The TargetSecrets of a mirror, sealed under the random ``number`` with the cluster key ``sealed_by``."""

    number: U64
    sealed_by: U32
    sealed: Annotated[bytes, Blob(1024)]


@record
class TargetRecord:
    """What is kept beside a Mirror record, with the secrets of its stored target if it has one."""

    details: MirrorDetails = MirrorDetails()
    secrets: SealedSecrets | None = None


@record
class MirrorWork:
    """Says that a mirror of all buckets has changes to copy in a bucket.  With the folder ALL_BUCKETS, it must save the
    users.

    :ivar stamp: of the oldest change that is not copied, at ``wall_ms``.  0 if only refused names are left.
    :ivar is_covered: the round under way includes that change.  ``next_stamp`` is then the first later one, or 0.
    """

    stamp: U64
    wall_ms: U64
    is_covered: bool = False
    next_stamp: U64 = 0
    next_ms: U64 = 0

    @property
    def has_changed(self) -> bool:
        """Whether the bucket has changed after the mirror's last snapshot."""
        return bool(self.next_stamp if self.is_covered else self.stamp)


@record
class SnapshotRecord:
    """A stored snapshot.  ``deadline_ms`` is as in History."""

    snapshot: Snapshot
    deadline_ms: U64


@record
class VersionRecord:
    """An older version of a name, or with ``file_id`` 0 a delete marker."""

    version_id: U64
    file_id: U64
    changed_ms: U64
    marker_provenance: FromElsewhere = None


@record
class UsageRecord:
    """The usage of a top folder: its number of files, their bytes, and its quota.

    Its history is complete from the stamp ``floor`` on.
    """

    files: U64 = 0
    bytes: U64 = 0
    quota: U64 | None = None
    floor: Annotated[U64, Since(LEVEL_5)] = 0
    past: Annotated[PastUsage | None, Since(LEVEL_5)] = None


@record
class RenameCheck:
    """The check before a rename moves anything.  It keeps the rest of the command for then.

    :ivar needed: the bytes that the names checked so far would add to what the target's quota counts.
    """

    exclusive: bool
    leaves_settings: bool
    needed: U64 = 0


@record
class RenameRecord:
    """The rename of a folder that takes several steps; the next one begins ``after`` this name.

    :ivar is_whole: the target was empty, so all names move or none, and readers wait meanwhile.
    :ivar check: None once the names move.
    :ivar refusal: the encoded error with which the check has ended.
    """

    folder: Name
    target: Name
    replace: bool
    after: Name
    progress: FolderRename
    has_own_quota: Annotated[bool, Since(LEVEL_5)] = False  # the quota came along, so it refuses none of the files
    # Who asked, for the audit lines of later steps.
    audit_fields: Annotated[bytes, Blob(MAX_AUDIT_FIELDS), Since(LEVEL_8)] = b""
    is_whole: Annotated[bool, Since(LEVEL_11)] = False
    check: Annotated[RenameCheck | None, Since(LEVEL_11)] = None
    refusal: Annotated[bytes, Blob(MAX_REFUSAL), Since(LEVEL_11)] = b""

    @property
    def is_moving_whole(self) -> bool:
        return self.is_whole and self.check is None and self.progress.number > 0


@record
class ExpiryRecord:
    """The lifecycle rules of a top folder.  The next check of its multipart uploads is due at cluster time ``due_ms``.
    Ages that count by the wall clock were last reckoned with ``wall_ms``, at cluster time ``cluster_ms``.

    :ivar scheduled: the last name that has got its due time by these rules, or schema.ALL_COUNTED.
    """

    expiry: Expiry
    wall_ms: U64
    cluster_ms: U64
    due_ms: U64
    scheduled: Annotated[bytes, Blob(MAX_NAME), Since(LEVEL_6)] = b""


@record
class DueRecord:
    """The cluster time at which a name's file or one of its versions may next expire.  ``index`` is the last log entry
    that changed this record.
    """

    due_ms: U64
    index: U64


@record
class RemovalRecord:
    """The settings that a top folder had when it was removed."""

    folder: Name
    settings: FolderSettings
    quota: U64 | None
    expiry: ExpiryRecord | None


@record
class ExtentRecord:
    """A row of an extent list: ``length`` bytes of the stored file ``content`` from ``offset`` on.  It ends at the byte
    ``end`` of the list.

    ``content`` is HOLE for a hole.  In a list with ``has_branches`` it is another list, all of which the row shows.
    """

    end: U64
    content: U64
    offset: U64
    length: U64
    part: Annotated[U16, Since(LEVEL_4)] = 0  # place of its part in a multipart upload, from 1


@record
class ExtentList:
    """The header of an extent list.  ``holders`` counts the files, parts and rows that use it; at 0 it is removed.

    :ivar height: 0 for a flat list, which may grow.  The lists of a tree never change: its leaves have the height 1,
        and each row of a higher list refers to a list that is one lower.
    :ivar pieces: in a tree, the rows of all leaves below it.
    :ivar digest: in a tree, the digest of a file that shows it.
    """

    holders: U32
    rows: U32
    length: U64
    parts: Annotated[U16, Since(LEVEL_4)] = 0  # of the multipart upload that made it
    recorded: Annotated[U32, Since(LEVEL_4)] = 0  # rows that recipes on chunk servers have
    height: Annotated[U8, Since(LEVEL_11)] = 0
    pieces: Annotated[U32, Since(LEVEL_11)] = 0
    holes: Annotated[U64, Since(LEVEL_11)] = 0  # bytes
    digest: Annotated[Bytes32, Since(LEVEL_11)] = bytes(32)

    @property
    def has_branches(self) -> bool:
        """Whether its rows refer to lists."""
        return self.height > 1


class Keeper(enum.IntEnum):
    """What holds stored bytes.  They count for the first of these that does."""

    NAME = 0
    VERSION = 1
    HISTORY = 2  # a window or a snapshot
    TRASH = 3


@record
class Claim:
    """Says that a keeper in a top folder holds a content or an extent list."""

    keeper: Keeper
    folder: Name


@record
class ClaimCount:
    claim: Claim
    count: U64


@record
class ClaimsRecord:
    """The claims of other files and lists on a content or a list, the best first.

    A list passes its best claim to its rows in steps.  The first ``done`` rows have ``claim``, the others below
    ``passed`` still have ``former``, and the rest have none.
    """

    counts: Annotated[tuple[ClaimCount, ...], AtMost(MAX_CLAIMING_FOLDERS + len(Keeper))] = ()
    claim: Claim | None = None
    done: U32 = 0
    former: Claim | None = None
    passed: U32 = 0

    @property
    def best(self) -> Claim | None:
        return self.counts[0].claim if self.counts else None

    def passed_by(self, row: int) -> Claim | None:
        """The claim that a row of the list has passed to its targets."""
        if row >= self.passed:
            return None
        return self.claim if row < self.done else self.former


@record
class StoredBytes:
    """Stored bytes by their keeper, each once and without redundancy.  ``trash_contents`` counts the contents that make
    up ``trash``.
    """

    names: U64 = 0
    versions: U64 = 0
    history: U64 = 0
    trash: U64 = 0
    trash_contents: U64 = 0

    @classmethod
    def of(cls, keeper: Keeper, size: int, contents: int) -> StoredBytes:
        """The sums of so many contents with ``size`` bytes in all."""
        sizes = [0] * len(Keeper)
        sizes[keeper] = size
        names, versions, history, trash = sizes
        return cls(names, versions, history, trash, contents if keeper is Keeper.TRASH else 0)

    def __add__(self, other: StoredBytes) -> StoredBytes:
        return StoredBytes(
            self.names + other.names,
            self.versions + other.versions,
            self.history + other.history,
            self.trash + other.trash,
            self.trash_contents + other.trash_contents,
        )

    @property
    def total(self) -> int:
        return self.names + self.versions + self.history + self.trash


@record
class FollowedRecord:
    """The top folders whose files share some content, and whose redundancy policies it follows; see
    dfs.metaserver.tables.policies.
    """

    folders: Annotated[tuple[Name, ...], AtMost(MAX_FOLLOWED)]


class Check(enum.IntEnum):
    """The kind of redundancy check for which a file is marked."""

    SHARING = 0  # whether the bytes that it shows follow its folder
    SCHEME = 1  # whether it is stored as its policy says


@record
class MarkRecord:
    """Marks a file for a redundancy check by the leader.  ``index`` is the last log entry that marked it, and ``size``
    its share of Head.marked_bytes.

    :ivar is_recounting: its number of copies has changed, and the healer may not know of all its chunks.
    """

    index: U64
    size: U64
    is_recounting: bool = False


class Walker(enum.IntEnum):
    """The jobs that walk over all files or chunks."""

    CONVERSIONS = 0
    SWEEP = 1
    CENSUS = 2
    LAST_CENSUS = 3  # the last long count that was finished


class Stage(enum.IntEnum):
    RESTING = 0
    TRACING = 1  # the first pass of the walk for conversions
    WALKING = 2


ChunkCursor = Annotated[bytes, Blob(12)]  # see schema.place; b"" lies before all
Checksums = Annotated[tuple[U32, ...], AtMost(MAX_CHUNK_SERVERS)]


@record
class SweepRecord:
    """The state by which the placement sweep knows whether chunks may have better places now; see
    dfs.metaserver.healing.sweeps.

    :ivar nodes: a checksum of each node that is neither dead nor leaving, with its rack.
    :ivar racks: a checksum of each rack that can take chunks.
    :ivar new_from: the chunks behind this place may be newer than the last sweep.
    :ivar owed_from: the chunks behind this place were stored or swept while some rack could take none.
    """

    nodes: Checksums = ()
    racks: Checksums = ()
    new_from: ChunkCursor = b""
    owed_from: ChunkCursor | None = None


@record
class CensusRecord:
    """The saved totals of a long census of all chunks; see dfs.metaserver.leader.census.  Times are cluster times.

    :ivar places, changes: digests of the disks that it counts with, and of the files when it began.
    :ivar last_lost: the last file that is counted in ``lost``.
    """

    places: Bytes16
    changes: Bytes16
    began_ms: U64
    rests_until_ms: U64
    groups: Annotated[tuple[ChunkGroup, ...], AtMost(MAX_GROUPS)]
    lost: LostFiles | None
    last_lost: U64


@record
class WalkRecord:
    """The saved position of a walk (a long scan over all files or chunks), from which any leader continues.

    :ivar asked: the last log entry that made it begin anew.
    :ivar due_ms: the cluster time at which the next one begins by itself.
    :ivar is_routine: nobody waits for it.
    :ivar folder: only the policy of this top folder has changed; "" for any.
    """

    asked: U64 = 0
    due_ms: U64 = 0
    stage: Stage = Stage.RESTING
    at: ChunkCursor = b""
    is_routine: bool = False
    folder: Name = ""
    sweep: SweepRecord | None = None
    census: CensusRecord | None = None


@record
class PartRecord:
    """A part of a multipart upload: a byte range of the extent list ``extents``, or of the stored file ``content`` if
    that is 0.  It counts as one reference to that list or file.
    """

    version: U64
    content: U64
    extents: U64
    offset: U64
    length: U64
    created_ms: U64  # wall time
    properties: Properties | None


@record
class Assembly:
    """The progress of completing a multipart upload.  The extent list has the parts before position ``place``, and
    ``taken`` bytes of that one.
    """

    extents: U64
    place: U16
    taken: U64
    digest: Bytes32


@record
class MultipartRecord:
    """A multipart upload.  ``active_ms`` is the cluster time of its last use, and 0 while it has ended and still holds
    parts.  ``choice`` stands for the parts that it is completed with; ``file`` is what it became."""

    name: Name
    replication: U8
    properties: Properties | None
    created_ms: U64  # wall time
    active_ms: U64
    is_open: bool = True
    choice: Bytes32 = bytes(32)
    assembly: Assembly | None = None
    file_id: U64 = 0
    file: FileRecord | None = None
    spec: Spec = None
    began_ms: Annotated[U64, Since(LEVEL_6)] = 0  # cluster time


@record
class UploadRecord:
    """A file that is being written.  ``count``, ``bytes`` and ``extent`` (highest committed index + 1) run along with
    the commits of chunks, so that CommitFile looks at no chunk but the last."""

    name: Name
    size: U64 | None
    chunk_size: U32
    replication: U8
    quorum: U8
    epoch: U32
    count: U32 = 0
    bytes: U64 = 0
    extent: U32 = 0
    began_ms: U64 = 0  # cluster time
    created_ms: U64 = 0  # wall time
    replaces: Replaces = NOTHING
    properties: Annotated[Properties | None, Since(LEVEL_3)] = None
    part: Annotated[PartKey | None, Since(LEVEL_4)] = None
    spec: Spec = None


@record
class RangeRecord:
    """A range of reserved file ids, with generations from ``generation`` on.  ``used`` and ``aborted`` have a bit for
    each id.  The range is closed after the cluster time ``ends_ms``.
    """

    generation: U64
    ends_ms: U64
    used: Annotated[bytes, Raw(RANGE_IDS // 8)]
    aborted: Annotated[bytes, Raw(RANGE_IDS // 8)]


@record
class ChunkRecord:
    """A chunk that was allocated.  ``nodes`` are its targets until it is committed, its recorded replicas from then on;
    ``tried`` are other nodes that may hold bytes of it, of any generation: they get the order to delete it too.

    A coded chunk has a ``scheme`` and needs no replicas.  Each of its shards has a record like this one.  If its writer
    codes it, the chunk has the scheme from its allocation on, and the shards get their records with the commit.
    ``fast_hashes`` may be those of a former scheme, and count only if the scheme has as many data shards."""

    generation: U64
    epoch: U32  # of the writer to whom the generation was issued
    committed: bool
    length: U32
    sha256: Bytes32
    nodes: Annotated[tuple[U32, ...], AtMost(MAX_NODES_OF_A_CHUNK)]
    tried: Annotated[tuple[U32, ...], AtMost(MAX_NODES_OF_A_CHUNK)]
    scheme: Annotated[Scheme | None, Since(LEVEL_5)] = None
    fast_hashes: FastHashes = ()

    def wants(self, chunk: int, index: int, replication: int) -> int:
        """How many replicas the piece ``index`` needs, if this is the record of ``chunk``.  It is 0 for a piece that
        does not belong to the scheme in force."""
        if self.scheme is None:
            return replication if index == chunk else 0
        return self.scheme.indexes(chunk).count(index)


@record
class ReplicaRecord:
    """A replica on a node.  ``number`` is the sequence number under which the node made it durable (S06)."""

    number: U64
    length: U32


class Standing(enum.IntEnum):
    """The recorded state of a chunk server.  That one is suspect is only the leader's opinion, and is never
    recorded."""

    ALIVE = 1
    DEAD = 3
    MAINTENANCE = 4
    DRAINING = 5
    DRAINED = 6


@record
class NodeRecord:
    """A chunk server, identified by its data folder.  ``chunks`` and ``bytes`` count its recorded replicas.
    ``highest`` is the highest number under which one was ever recorded: a folder that counts lower was put back to an
    older copy (S85).
    """

    name: Short
    address: Short
    rack: Short
    incarnation: Bytes16
    standing: U8
    chunks: U64
    bytes: U64
    since: U64  # log index of the last change of standing
    highest: U64

    @property
    def machine(self) -> str:
        """The host part of the node's address."""
        return self.address.rpartition(":")[0]

    def counted(self, chunks: int, length: int, number: int) -> NodeRecord:
        """
        A copy with ``chunks`` more replicas and ``length`` more bytes; ``number`` may raise ``highest``.  This runs for
        every replica, so it avoids ``evolve``, which takes three times as long.
        """
        return NodeRecord(
            self.name,
            self.address,
            self.rack,
            self.incarnation,
            self.standing,
            self.chunks + chunks,
            self.bytes + length,
            self.since,
            max(self.highest, number),
        )


@record
class GarbageRecord:
    """The tombstone of a file whose chunks are still to be deleted.  ``ended`` is the index of the log entry that ended
    it, which each order to delete cites as evidence.

    :ivar was_committed: False for an upload that never became a file, and for the parts of such a multipart upload.
    """

    ended: U64
    ended_ms: U64  # cluster time
    was_committed: bool


@record
class SessionRecord:
    """A client's session.  The answers to the operations ``sequences`` (ascending) are remembered, and those below
    ``floor`` are forgotten.
    """

    floor: U64
    active_ms: U64
    sequences: Annotated[tuple[U64, ...], AtMost(MAX_ANSWERS)]


@record
class UnderReplicated:
    """A committed chunk with fewer recorded replicas than wanted."""

    recorded: U8
    wanted: U8


@record
class MemberRecord:
    """The incarnation of a metadata member, recorded at its first contact (R35)."""

    incarnation: Bytes16


@record
class NumberRecord:
    """A record that holds one number, such as a file id, a node number or a count."""

    number: U64


@record
class RebuildRecord:
    """Says that the namespace was rebuilt from chunk servers.  All that they held is at or below ``file_id`` and
    ``generation``, and all that was issued since is above.

    :ivar known_below: if it began with a backup, that knew all about the files with lower ids.  Otherwise 0.
    :ivar stamp: the last one of that backup, or 0 for a merge.
    :ivar keeps_redundancy: nobody has set a redundancy since, so the policies may be older than those that the
        recovered files followed.  These files are converted to no weaker scheme.
    :ivar unknown_from: if that backup was of rebuilt tables, it may lack files with ids from this one on and below
        ``unknown_below``: they may lie on a disk that was away, or the rebuild had not ended.
    """

    file_id: U64
    generation: U64
    known_below: Annotated[U64, Since(LEVEL_6)] = 0
    stamp: Annotated[U64, Since(LEVEL_6)] = 0
    keeps_redundancy: Annotated[bool, Since(LEVEL_6)] = False
    unknown_from: Annotated[U64, Since(LEVEL_6)] = 0
    unknown_below: Annotated[U64, Since(LEVEL_6)] = 0

    @property
    def is_merge(self) -> bool:
        """Whether the rebuild merges in the files of a fork's branch that the owner has chosen against."""
        return bool(self.known_below) and not self.stamp

    def knew(self, file_id: int) -> bool:
        """Whether the backup from which the rebuild began had the full truth about this file id."""
        return file_id < self.known_below and not self.unknown_from <= file_id < self.unknown_below


@record
class Skip:
    """The file ids that a run has skipped, because another branch of the metadata may have issued them: above
    ``after``, up to ``upto``.
    """

    after: U64
    upto: U64


@record
class LineageRecord:
    """The stored lineage of the metadata: its runs, the ids that they skipped, and its known forks.  See
    dfs.protocol.lineage and LineageReport.

    :ivar spared_until: a branch that was given up may have restored any file that lost its name up to this stamp.  0 if
        none was given up.
    """

    runs: Annotated[tuple[Run, ...], AtMost(RUNS_LIMIT)] = ()
    skips: Annotated[tuple[Skip, ...], AtMost(RUNS_LIMIT)] = ()
    forks: Forks = ()
    overruled: Epochs = ()
    spared_until: Annotated[U64, Since(LEVEL_9)] = 0

    @property
    def skipped_to(self) -> int:
        """The last file id that the latest run has skipped.  That run issues the ids above it."""
        return self.skips[-1].upto if self.skips else 0


@record
class BackupRecord:
    """A backup of the metadata.  ``checked`` is set once it was read back.  One that a rebuild has found is kept
    without that check.
    """

    checked: KeepBackup | None
    is_recovered: bool = False

    @property
    def counts(self) -> bool:
        return self.checked is not None or self.is_recovered


class DesiredState(enum.IntEnum):
    """Whether an operator wants a node to stay, drain or be removed.  This outlives the node's death and return."""

    STAY = 0
    DRAIN = 1
    REMOVE = 2


class Balancing(enum.IntEnum):
    OFF = 0
    ON = 1
    PAUSED = 2


@record
class NodeAdminRecord:
    """The administrative state of a node.  ``wish`` is its DesiredState, and ``until_ms`` the end of its maintenance.
    It last came back from the dead at ``returned_ms``, for the ``returns``-th time in a row (both are cluster times).
    ``disturbed`` is the last log index that, during a drain, recorded a replica here or removed another replica of one
    of its chunks.  ``is_awaited``: its whole machine is away, and repair waits for it until ``until_ms`` or its return
    (dfs.metaserver.leader.reboots).
    """

    wish: U8 = 0
    until_ms: U64 = 0
    returned_ms: U64 = 0
    returns: U8 = 0
    disturbed: U64 = 0
    is_awaited: Annotated[bool, Since(LEVEL_9)] = False


@record
class RetiredRecord:
    """A surplus replica that no longer counts, and that its node is ordered to delete.  ``evidence`` is the log index
    that retired it.  While this record exists, no replica with this ``number`` or a lower one is recorded again.  It is
    kept beyond ``gone_ms`` (cluster time, 0 before), when the node reported the deletion, because a page of an older
    inventory may still be on its way.
    """

    generation: U64
    number: U64
    evidence: U64
    gone_ms: U64 = 0


@record
class EventRecord:
    """An entry of the event log; see dfs.protocol.messages.Event.  Its sequence number is in the key."""

    index: U64
    at_ms: U64
    kind: U8
    node: Short
    count: U64
    bytes: U64
    detail: MessageText


@record
class EventsAndBalance:
    """The single record of the event log's bounds and the state of rebalancing.  ``first`` and ``next`` are sequence
    numbers of events.  ``loss`` is the last log index at which a node died or began to leave.  ``balancing`` is a
    Balancing, and ``threshold`` the difference in per mille above which replicas move.
    """

    first: U64 = 1
    next: U64 = 1
    loss: U64 = 0
    balancing: U8 = 0
    threshold: U16 = 0


@record
class KeyRecord:
    """A user's key; its secret is sealed with the cluster key of number ``sealed_by``, and so is the secret of
    the S3 keys that were chosen for it.

    :ivar made_by: the number of the user's main key if the user made this key, and else 0.  It is revoked with that.
    """

    info: KeyInfo
    sealed_by: U32
    sealed: Bytes32
    sealed_chosen: Annotated[bytes, Blob(MAX_CHOSEN), Since(LEVEL_5)] = b""
    made_by: Annotated[U64, Since(LEVEL_10)] = 0


@record
class AccountRecord:
    """A user with their keys, or an identity provider.

    :ivar beginnings: when its rights began, sorted by prefix.
    :ivar is_history_separate: its rights have today's meaning.  Up to 0.8.0 a rule to read or list opened the history.
    """

    user: User
    keys: Annotated[tuple[KeyRecord, ...], AtMost(MAX_KEYS)] = ()
    terms: Annotated[UserTerms, Since(LEVEL_6)] = UserTerms()
    provider: Annotated[Provider | None, Since(LEVEL_6)] = None  # see apply.cluster.providers
    beginnings: Annotated[tuple[Beginning, ...], AtMost(MAX_BEGINNINGS), Since(LEVEL_11)] = ()
    is_history_separate: Annotated[bool, Since(LEVEL_11)] = False

    @property
    def policies(self) -> tuple[str, ...]:
        """The names of all policies that the account uses: its own, its keys' and its provider rules'."""
        of_rules = [rule.policy for rule in self.provider.rules] if self.provider else []
        return (*self.terms.policies, *filter(None, (key.info.terms.policy for key in self.keys)), *of_rules)


@record
class EndedTokensRecord:
    """The sessions and shared links of one key that were ended early."""

    tokens: Annotated[tuple[EndedToken, ...], AtMost(MAX_ENDED_TOKENS)] = ()


@record
class AccessRecord:
    """
    The single record of access control.  A cluster without it is open.  ``revoked``: the keys that ended last, for
    chunk servers.
    """

    protected: bool = False
    users: U32 = 0
    revoked: Annotated[tuple[U64, ...], AtMost(MAX_REVOKED)] = ()
    at_rest: Annotated[bool, Since(LEVEL_5)] = False  # only chunk servers with encrypted disks are admitted


@define
class Head:
    """The one record that every apply rewrites: the last applied entry, cluster time, the counters, and the hash of all
    other records.

    It is mutable, because the commands of one apply change it in turn.  ``file_counter``, ``generation`` and ``node``
    are the last ones issued.  ``chunks`` counts committed chunks, and ``files`` and ``file_bytes`` count files that
    have a name.  A deleted file stays in the trash for ``keep_ms``; ``waiting`` and ``waiting_bytes`` count those
    there.  A fleeting draft stays for at most ``grace_ms``.

    Those sums are of the sizes that files show, and say nothing about the disks.  ``stored`` does, for the files with
    ids up to ``counted_to``; see dfs.metaserver.tables.stored_bytes.
    """

    cluster_id: Bytes16
    index: U64 = 0
    term: U64 = 0
    time_ms: U64 = 0
    incarnation: U16 = 1  # BeginHistory draws it; it is never 0, so that no file id is
    file_counter: U64 = 0
    generation: U64 = 0
    node: U32 = 0
    session_floor: U64 = 0
    sessions: U32 = 0
    files: U64 = 0
    file_bytes: U64 = 0
    uploads: U32 = 0
    garbage: U64 = 0
    chunks: U64 = 0
    hash: Bytes32 = bytes(32)
    keep_ms: Annotated[U64, Since(LEVEL_3)] = 0
    waiting: Annotated[U64, Since(LEVEL_3)] = 0
    waiting_bytes: Annotated[U64, Since(LEVEL_3)] = 0
    reserved: Annotated[U64, Since(LEVEL_4)] = 0  # odd values of file_counter up to here belong to ranges
    wall_offset_ms: Annotated[U64, Since(LEVEL_5)] = 0  # wall time minus cluster time, as a leader last recorded it
    stamp: Annotated[U64, Since(LEVEL_5)] = 0  # the last one that was issued
    first_stamp: Annotated[U64, Since(LEVEL_5)] = 0
    floor: Annotated[U64, Since(LEVEL_5)] = 0  # of all folders that have no row of usage
    highest_floor: Annotated[U64, Since(LEVEL_5)] = 0  # of any folder
    stand_ins: Annotated[U64, Since(LEVEL_5)] = 0  # in the trash, where ``waiting`` does not count them
    held_bytes: Annotated[U64, Since(LEVEL_5)] = 0  # of the files without a name that ``waiting_bytes`` does not count
    position_offset: Annotated[U64, Since(LEVEL_6)] = 0  # see ChangePage
    first_position: Annotated[U64, Since(LEVEL_6)] = 0
    marked_bytes: Annotated[U64, Since(LEVEL_6)] = 0  # of the files that may wait for their conversion
    changes: Annotated[U64, Since(LEVEL_7)] = 0  # see Lineage; 0 until the first run
    changed_ms: Annotated[U64, Since(LEVEL_7)] = 0
    whole_mirrors: Annotated[tuple[MirrorName, ...], AtMost(MAX_WHOLE_MIRRORS), Since(LEVEL_8)] = ()  # each change asks
    audit_start: Annotated[U64, Since(LEVEL_8)] = 0  # the position of the first row of schema.AUDIT
    audit_end: Annotated[U64, Since(LEVEL_8)] = 0  # that of the next one
    audit_gap: Annotated[GapCause, Since(LEVEL_8)] = GapCause.NONE  # since the last row
    grace_ms: Annotated[U64, Since(LEVEL_11)] = READ_GRACE_MS
    stored: Annotated[StoredBytes, Since(LEVEL_11)] = StoredBytes()
    counted_to: Annotated[U64, Since(LEVEL_11)] = 0  # NEVER once the files of older releases are counted
    unsettled: Annotated[U64, Since(LEVEL_11)] = 0  # rows of schema.UNSETTLED

    def copied(self) -> Head:
        """A copy of the head.  This runs for every command, so it avoids ``copy``, which takes ten times as long."""
        return Head(*_head_values(self))


_head_values = attrgetter(*[attribute.name for attribute in fields(Head)])


@record
class SpaceRecord:
    """The hourly samples of used space, in the order of their arrival."""

    samples: Annotated[tuple[SpaceSample, ...], AtMost(SPACE_HOURS)] = ()


@record
class FailingTarget:
    """A stored target of problems or heartbeats, and the cluster time since which every attempt has failed."""

    target: NotifyTarget
    since_ms: U64


@record
class NotifyRecord:
    """The targets that are notified of problems, and of the events of buckets."""

    targets: Annotated[tuple[NotifyTarget, ...], AtMost(ALL_TARGETS)] = ()
    failing: Annotated[tuple[FailingTarget, ...], AtMost(MAX_TARGETS), Since(LEVEL_11)] = ()
