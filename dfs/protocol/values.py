"""Values that client, metadata server and chunk server share."""

import enum
import hashlib
import hmac
import re
from collections.abc import Mapping
from typing import Annotated, NewType

from attrs import evolve, frozen

from dfs.codec.fields import U8, U16, U32, U64, AtMost, Bytes16, Bytes32, Raw, Since, Text
from dfs.codec.record import record
from dfs.protocol.errors import BadRequest
from dfs.protocol.levels import FAST_HASH_LEVEL, LEVEL_3, LEVEL_4, LEVEL_5, LEVEL_6, LEVEL_10, LEVEL_11

FileId = NewType("FileId", U64)  # from a replicated counter, never reused
NodeNumber = NewType("NodeNumber", U32)  # given at first registration of an incarnation; 0 is none
Generation = NewType("Generation", U64)
"""Names one attempt to write a chunk, like the chunk version of GFS or the generation stamp of HDFS.  0 is none."""
ChunkId = NewType("ChunkId", Bytes32)

CHUNK_SIZE = 4 << 20
MIN_CHUNK_SIZE = 64 << 10
MAX_CHUNK_SIZE = 64 << 20
PIECE = 64 << 10  # bytes that one CRC-32C covers
BLOCK = 1 << 20  # most data bytes in one BLOCK frame: 16 pieces
MAX_PROPERTIES = 8192  # bytes of UTF-8, keys and values together
LOST = "lost+found"  # the folder of what a rebuild cannot give its own name
MAX_OWN = 64  # own properties of a file
MAX_NAME = 4096  # bytes of UTF-8
LABEL_SPARE = 128  # bytes of a label's name that its note leaves free
LAST_DATE_MS = 253_402_300_799_000  # the end of the year 9999
MAX_NODE_NAME = 255  # bytes of UTF-8, also of a rack
MAX_ADDRESS = 300
MAX_REPLICATION = 16
KEY_LENGTH = 32

Name = Annotated[str, Text(MAX_NAME)]
NodeName = Annotated[str, Text(MAX_NODE_NAME)]
Address = Annotated[str, Text(MAX_ADDRESS)]  # host:port
Sha256 = Annotated[bytes, Raw(32)]
FastHashes = Annotated[tuple[Bytes16, ...], AtMost(MAX_REPLICATION), Since(FAST_HASH_LEVEL)]
"""The XXH3-128 of each data shard of a chunk, or none.  Their number is k, and that alone fixes the shards' bytes."""
NOTHING = 0
ANYTHING = (1 << 64) - 1
APPEND = ANYTHING - 1
Replaces = Annotated[U64, Since(LEVEL_3)]
"""What may have the name when a new file takes it: NOTHING, ANYTHING, or the file of just this id.  Where it is
something else the new file does not appear.  With APPEND the new bytes come behind those that have the name."""

Position = Annotated[bytes, Raw(12)]  # of a chunk: file id u64, index u32


@record
class OwnProperty:
    """A key and a value of the user's own."""

    key: Annotated[str, Text(255)]
    value: Annotated[str, Text(MAX_PROPERTIES)]


@frozen
class Properties:
    """
    The attributes that a client attaches to a file.  They are independent of its bytes.

    ``modified_ns``: when they were changed, since 1970, 0 where nobody knows.  ``mode``: permission bits, 0 where
    nobody knows.  ``own``: at most MAX_PROPERTIES bytes.
    """

    modified_ns: U64 = 0
    mode: U16 = 0
    content_type: Annotated[str, Text(255)] = ""
    own: Annotated[tuple[OwnProperty, ...], AtMost(MAX_OWN)] = ()

    def get(self, key: str) -> str:
        """The value of an own key, "" where there is none."""
        for each in self.own:  # three times as quick as a generator, and a listing asks for each file
            if each.key == key:
                return each.value
        return ""

    def changed(self, values: Mapping[str, str | None]) -> Properties:
        """A copy with these own keys set, or removed where the value is None."""
        if not self.own and all(value is None for value in values.values()):
            return self
        merged = {**{each.key: each.value for each in self.own}, **values}
        return evolve(self, own=tuple(OwnProperty(key, value) for key, value in merged.items() if value is not None))


class LockMode(enum.IntEnum):
    """The mode of an object lock, which decides who can shorten its retention."""

    NONE = 0
    GOVERNANCE = 1  # a user with the right `manage`
    COMPLIANCE = 2  # nobody


@frozen
class Lock:
    """An object lock.  It protects a version or a snapshot until the wall time ``until_ms``, and for as long as it has
    a legal hold.
    """

    mode: LockMode = LockMode.NONE
    until_ms: U64 = 0
    legal_hold: bool = False


@frozen
class When:
    """Selects a file of the past for a read: the one that had the name at ``stamp``, or the version ``version_id``.

    ``exact_in``: refuse with HistoryGone unless that moment of this top folder is exact.
    ``is_deleted``: instead, a name that has no file now stands for the last one that it had, and no other is found.
    """

    stamp: U64 = 0
    exact_in: Name | None = None
    version_id: U64 | None = None
    is_deleted: bool = False


class CopiesChosenBy(enum.IntEnum):
    """Who chose a file's number of copies.  The policy of a folder does not change what a writer chose."""

    UNKNOWN = 0
    WRITER = 1
    FOLDER = 2


@record
class Provenance:
    """The time and identity that an imported version or delete marker had at its source.  Only an admin may give one.

    :ivar time_ms: the wall time at which it was written there.  It becomes the time of the file.
    :ivar age_ms: how old it is by the clock of that service.  Rules of expiry count on from there.
    :ivar import_id: names the import that brought it.  With 0 it is an ordinary write, and the rest does not count.
    :ivar fingerprint: the number by which that import recognises the version.
    :ivar is_null: it is the null version of its name, whether versioning is enabled or suspended.
    :ivar is_amended: somebody else than the import has changed its tags or its lock.
    """

    time_ms: U64
    age_ms: U64 = 0
    import_id: U64 = 0
    fingerprint: U64 = 0
    is_null: bool = False
    is_amended: bool = False


FromElsewhere = Annotated[Provenance | None, Since(LEVEL_6)]


@record
class Merge:
    """Asks an append to merge pieces of its file: the only part of the multipart upload ``upload_id`` has the bytes of
    the list ``extents`` from ``start`` on (dfs.protocol.messages.merges).
    """

    upload_id: U64
    extents: U64
    start: U64


class StoreReason(enum.IntEnum):
    """Why a mount stores an open file."""

    CLOSED = 0  # the program has closed it, so the store is an ordinary version
    SYNCED = 1  # the program has called ``fsync``
    UNASKED = 2  # its changes have waited long enough


@record
class Draft:
    """Marks a store of a file that a program keeps open, or has kept open (doc/adr/drafts.md).

    :ivar continues: the same open file has stored a draft before.  If a draft has the name, this store supersedes it.
    """

    reason: StoreReason
    continues: bool


MAX_PATCH = 65  # ranges of a patch: 32 changes, and what lies around them
PATCH_PART = 0xFFFF
"""The number in the PartKey of a patch.  Its label is that of a part, so a rebuild never takes it for the file."""


class Origin(enum.IntEnum):
    """Where the bytes in a range of an edited file come from."""

    KEPT = 0  # the version that was edited
    SENT = 1  # the upload that carries the patch
    HOLE = 2  # nowhere: they are zeros


@record
class PatchRange:
    """The next ``length`` bytes of an edited file.  Their origin has them from ``offset`` on."""

    origin: Origin
    offset: U64
    length: U64


@record
class Patch:
    """Turns an upload into an edit of the version that it replaces: the new file consists of these ranges."""

    ranges: Annotated[tuple[PatchRange, ...], AtMost(MAX_PATCH)]


@record
class FileSpec:
    """The guarantees that a writer asks for a new file, such as a lock.  It travels whole from the request to the
    record.

    Unlike Properties, SetProperties cannot replace it.

    ``fence`` is as in Operation, for small files, which get their names without one.  No file keeps it, ``merge``
    or ``patch``.  Only a draft keeps ``draft``.
    """

    lock: Lock | None = None
    copies: CopiesChosenBy = CopiesChosenBy.UNKNOWN
    fence: U64 | None = None
    provenance: FromElsewhere = None
    merge: Annotated[Merge | None, Since(LEVEL_10)] = None
    draft: Annotated[Draft | None, Since(LEVEL_11)] = None
    patch: Annotated[Patch | None, Since(LEVEL_11)] = None

    @property
    def is_imported(self) -> bool:
        return self.provenance is not None and bool(self.provenance.import_id)


Spec = Annotated[FileSpec | None, Since(LEVEL_5)]


# Own keys with a meaning.  They are stored among a file's properties, and are no fields.
LINK = "dfs.link"  # the file is a symbolic link to this target
SPECIAL = "dfs.special"  # "type:device" of a pipe, socket or device, the type as in st_mode
XATTRS = "dfs.xattrs"  # the extended attributes, as dfs.mount.xattrs packs them
EXACT_TIME = "dfs.mtime"  # the time in ns since 1970, if ``modified_ns`` cannot hold it
ETAG = "dfs.etag"  # the MD5 in hex; of a multipart upload the MD5 of the parts' MD5s, "-" and their count
CHECKSUM = "dfs.checksum"  # another checksum that the writer computed
TAG = "dfs.s3.tag."  # the keys of S3 tags begin so
S3_DIGESTS = ("md5chksum", "s3cmd-attrs")  # where rclone and s3cmd note the MD5
S3_TIME = "mtime"  # where rclone notes the time by which it finds changes


def with_checksums(properties: Properties | None, of: Properties | None) -> Properties | None:
    """A copy of ``properties`` with the ETAG and CHECKSUM of the properties ``of``.  These two describe bytes, so they
    follow the bytes.
    """
    given = properties or Properties()
    source = of or Properties()
    changes = {key: source.get(key) or None for key in (ETAG, CHECKSUM) if source.get(key) != given.get(key)}
    return given.changed(changes) if changes else properties


def for_other_bytes(properties: Properties) -> Properties:
    """
    The properties to keep when a file's content changes.  Keys that would hide the new bytes, or make them look corrupt
    or unchanged, are dropped.  On a file that S3 did not store, S3_TIME may be the user's own key.
    """
    outdated = (LINK, SPECIAL, ETAG, CHECKSUM, *S3_DIGESTS, *([S3_TIME] if properties.get(ETAG) else []))
    return properties.changed(dict.fromkeys(outdated))


def _nearest_time(time_ns: int) -> int:
    """The nearest value of ``Properties.modified_ns``.  There 1 stands for the time 0, which would mean "unknown"."""
    return min(max(1, time_ns), (1 << 63) - 1)


def with_time(properties: Properties, time_ns: int) -> Properties:
    """A copy of ``properties`` with this modification time.  One before 1970 or after 2262 takes an own key."""
    nearest = _nearest_time(time_ns)
    exact = None if time_ns in (0, nearest) else str(time_ns)
    if exact is not None or properties.get(EXACT_TIME):
        properties = properties.changed({EXACT_TIME: exact})
    return evolve(properties, modified_ns=nearest)


def time_of(properties: Properties) -> int:
    """Like ``modified_ns``, but also before 1970 and after 2262.  EXACT_TIME counts only while it fits ``modified_ns``,
    because a writer that does not know the key passes it on.
    """
    exact = properties.get(EXACT_TIME)
    if exact and re.fullmatch("-?[1-9][0-9]{0,26}", exact) and _nearest_time(int(exact)) == properties.modified_ns:
        return int(exact)
    return properties.modified_ns


def without_tags(properties: Properties | None) -> Properties:
    """A copy of ``properties`` without S3 tags."""
    given = properties or Properties()
    return evolve(given, own=tuple(each for each in given.own if not each.key.startswith(TAG)))


def length_of(properties: Properties | None) -> int:
    """The bytes of UTF-8 in a file's content type and own properties, which MAX_PROPERTIES limits."""
    if properties is None:
        return 0
    texts = [properties.content_type, *(f"{each.key}{each.value}" for each in properties.own)]
    return sum(len(text.encode()) for text in texts)


def check_properties(properties: Properties | None) -> None:
    """Raises BadRequest if a file's own properties are too long or too many."""
    if properties is None:
        return
    if (length := length_of(properties)) > MAX_PROPERTIES:
        raise BadRequest(f"a file's own properties have {length} bytes; at most {MAX_PROPERTIES} are kept")
    if len(properties.own) > MAX_OWN:
        raise BadRequest(f"a file has at most {MAX_OWN} own properties, not {len(properties.own)}")


def check_name(name: str) -> None:
    """Raises BadRequest for an invalid file name.  Nothing but NUL, emptiness and length is special in a name (S44)."""
    try:
        length = len(name.encode())
    except UnicodeEncodeError:
        raise BadRequest("a name is UTF-8 without NUL") from None
    if not 1 <= length <= MAX_NAME:
        raise BadRequest(f"a name has 1 to {MAX_NAME} bytes; this one has {length}")
    if "\0" in name:
        raise BadRequest("a name is UTF-8 without NUL")


def cluster_id_of(cluster_key: bytes) -> bytes:
    """Derive the 16-byte cluster id from a cluster key.  The id reveals nothing of the key."""
    if len(cluster_key) > KEY_LENGTH:  # a ring, which names it (dfs.protocol.security.ring)
        return cluster_key[1:17]
    return hmac.new(cluster_key, b"dfs cluster id 1", hashlib.sha256).digest()[:16]


def chunk_id(cluster: bytes, file_id: FileId, index: int) -> ChunkId:
    """The id of a chunk: SHA-256(cluster id, file id u64, index u32).  It is for folders, display and the wire, and
    never a key of the tables.
    """
    return ChunkId(hashlib.sha256(cluster + file_id.to_bytes(8, "big") + index.to_bytes(4, "big")).digest())


def file_digest(chunk_hashes: bytes) -> bytes:
    """The digest of a file: SHA-256 over the 32-byte hashes of its chunks in order.  It is shown as ``dfs1:`` and
    hex."""
    return hashlib.sha256(chunk_hashes).digest()


NO_DIGEST = bytes(32)
HOLE = FileId(0)  # the content of an extent whose bytes are zeros, and are stored nowhere.  Its digest is NO_DIGEST.


def first_digest(height: int) -> bytes:
    """The digest of an extent list without rows.  It is NO_DIGEST for a flat list, and differs at each height of a
    tree.
    """
    return bytes([height]) * len(NO_DIGEST)


def extended_digest(digest: bytes, content: bytes, offset: int, length: int) -> bytes:
    """
    The digest of a composed file after one more extent: ``length`` bytes at ``offset`` of the content whose digest is
    ``content``.  Pass NO_DIGEST for the first extent.
    """
    return hashlib.sha256(digest + content + offset.to_bytes(8, "big") + length.to_bytes(8, "big")).digest()


HISTORY_SHIFT = 40
"""The upper 24 bits of a generation name the history that issued it: drawn by chance when a cluster is founded."""


def may_delete(bound: Generation, generation: Generation) -> bool:
    """Whether an order to delete the generations up to and including ``bound`` applies to a replica of ``generation``.
    It never applies to one of another history, whose metadata was lost, nor to one issued after the order (S16).
    """
    return generation <= bound and generation >> HISTORY_SHIFT == bound >> HISTORY_SHIFT


@frozen(order=True)
class ChunkRef:
    """Identifies one generation of one chunk.  Every write, read, copy, delete and file on disk names one."""

    file_id: FileId
    index: int
    generation: Generation


class Role(enum.IntEnum):
    """The kind of peer, as it states in Hello."""

    CLIENT = 1
    META = 2
    CHUNK = 3


class Purpose(enum.IntEnum):
    """The kind of traffic that a connection carries.  Kinds never mix, so bulk bytes never delay a heartbeat or a
    vote."""

    CONTROL = 1
    BULK = 2
    RAFT = 3
    SNAPSHOT = 4


class NodeState(enum.IntEnum):
    """The state of a chunk server, as the metadata sees it."""

    ALIVE = 1
    SUSPECT = 2
    DEAD = 3
    MAINTENANCE = 4
    DRAINING = 5
    DRAINED = 6


class GrantKind(enum.IntEnum):
    """The operation on a chunk that a grant allows."""

    PUT = 1
    COPY = 2
    DELETE = 3
    SHARDS = 4  # to put each shard of a chunk; the grant names the index of the first


PROOF_FOLLOWS = 1
"""In a grant to COPY: a proof will read the piece from the disk before anything is removed, so the put need not."""

REPLACES_LOST = 2
"""In a grant to COPY: the piece replaces one that is lost, so nothing is removed on its word.  A server that does not
know this reads it back like any other."""


@record
class Grant:
    """A signed permission from the metadata for one operation on one generation of a chunk.

    ``expires_ms`` is cluster time.  ``evidence`` is, for DELETE, the log index of the entry that ended
    the file; for PUT what stands for the file's label (dfs.protocol.security.labels); for COPY it may be
    PROOF_FOLLOWS or REPLACES_LOST; else it is 0.  ``mac`` is HMAC-SHA256 over the encoded rest, under the cluster's
    grant key.
    """

    kind: GrantKind
    file_id: FileId
    index: U32
    generation: Generation  # for DELETE 0 means: every generation of the chunk
    expires_ms: U64
    evidence: U64
    mac: Bytes32


@record
class ReadGrant:
    """Permission for one session to read the chunks of one content, until ``expires_ms`` of cluster time.  A partial
    grant also has a range in these fields (dfs.protocol.security.partial_grants).
    """

    expires_ms: U64
    mac: Bytes32


Readable = Annotated[ReadGrant | None, Since(LEVEL_4)]
"""None for a guest, who can read only while the cluster is open."""


@record
class Label:
    """The name and shape of a file as its replicas store them, so that names can be rebuilt from chunk servers alone.
    ``size`` is None where it was not known when the upload began.
    """

    name: Name
    size: U64 | None
    chunk_size: U32
    replication: U8


@record
class PartKey:
    """Identifies one part of a multipart upload.  Number 0 is a recipe of the file ``owner``, from ``first_row`` on;
    metadata vouches for its ``sha256`` in the label, so no client can store a recipe of its own making.
    """

    owner: U64
    number: U16
    first_row: U32 = 0
    sha256: Sha256 | None = None


def patch_key(version: int) -> PartKey:
    """The PartKey of an upload that carries a patch of this version."""
    return PartKey(version, PATCH_PART)


def is_patch(spec: FileSpec | None) -> bool:
    """Whether an upload with this spec carries a patch."""
    return spec is not None and spec.patch is not None


def label_name(name: str, part: PartKey | None) -> str:
    """The name in the label of an upload.  That of a part has a NUL, so a rebuild never takes it for the file."""
    if part is None:
        return name
    sha256 = "" if part.sha256 is None else f".{part.sha256.hex()}"
    return f"{part.owner:016x}.{part.number:05}{sha256}\0{name}".encode()[:MAX_NAME].decode(errors="ignore")


def label_note(name: str, properties: Properties | None) -> str:
    """Encode a file's time, mode, content type and link target as a prefix for the name in its label, so that a rebuild
    finds them.

    It is "" where there is nothing to keep, or where it does not fit beside the name.
    """
    if properties is None:
        return ""
    kind = properties.content_type
    link = properties.get(LINK)
    note = f"a1.{properties.modified_ns}.{properties.mode}.{len(kind)}.{kind}{link}"
    fits = "\0" not in note and len(f"{note}{name}".encode()) < MAX_NAME - LABEL_SPARE
    return f"{note}\0" if fits and (properties.modified_ns or properties.mode or kind or link) else ""


def split_label(text: str) -> tuple[Properties | None, str]:
    """Split the name in a label into the properties that :func:`label_note` put before it, and the rest."""
    found = re.match(r"a1\.([0-9]{1,20})\.([0-9]{1,5})\.([0-9]{1,3})\.([^\0]*)\0", text)
    if found is None:
        return None, text
    kind = found[4][: int(found[3])]
    link = found[4][int(found[3]) :]
    return Properties(int(found[1]), int(found[2]), kind).changed({LINK: link or None}), text[found.end() :]


def parse_label_name(text: str) -> tuple[str, PartKey | None]:
    """The reverse of :func:`label_name`, for owner and number; a very long name has lost its end."""
    found = re.match(r"([0-9a-f]{16})\.([0-9]{5})(?:\.[0-9a-f]{64})?\0", text)
    return (text[found.end() :], PartKey(int(found[1], 16), int(found[2]))) if found else (text, None)


@record
class Description:
    """The facts about its file that a replica stores in its footer.  ``last``: no chunk follows this one.
    ``written_ms`` is the wall time at which the chunk was stored first, for display and for the order of events after a
    disaster; 0: to be set by the writer.
    """

    label: Label
    last: bool
    written_ms: U64


@record
class Target:
    """One chunk server in the tree along which a chunk is forwarded.  ``parent`` is the position, in the list of
    targets, of the server that forwards to it.  The receiver of the put has position 0 and parent 0.
    """

    node: NodeNumber
    name: NodeName
    address: Address
    parent: U8 = 0


Targets = Annotated[tuple[Target, ...], AtMost(MAX_REPLICATION)]
