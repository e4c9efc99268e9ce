"""Messages from which a client judges how safe the files are: alarms, the census of chunks, and the labels of disks."""

import enum
from typing import Annotated

from dfs.codec.fields import U8, U64, AtMost, Since, Text
from dfs.codec.record import record
from dfs.protocol.levels import (
    FAILED_START_LEVEL,
    LEVEL_6,
    LEVEL_7,
    LEVEL_10,
    SITE_LEVEL,
    SUPERSEDED_LEVEL,
    UNSAFE_LEVEL,
)
from dfs.protocol.limits import MessageText
from dfs.protocol.messages.health import DiskInfo
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import Address, NodeName

MAX_GROUPS = 1024
MAX_LABELS = 256  # disks of one machine in one report
MAX_SUPERSEDED = 32  # folders of former members in one message
MAX_LABEL = 512  # bytes of each text of a label


class ProblemKind(enum.StrEnum):
    """The kinds of problem that a cluster can have.  Webhooks and metrics show these words, so they never change.  Each
    comment names the subject.
    """

    # Found by clients (dfs.health), which also merge alarms of these kinds into their own findings.
    NO_LEADER = "no-leader"  # none, or an OutageCause; of an alarm, the member that knows no leader
    MACHINE = "machine"  # its host
    DISK = "disk"  # its chunk server
    MEMBER = "member"  # the metadata server
    UNREADABLE = "unreadable"  # none
    HEALING = "healing"  # none
    CONVERSION = "conversion"  # none
    FULL = "full"  # none; or a host, if new files fit but no longer survive the loss of a machine
    TOO_FEW_DISKS = "too-few-disks"  # none
    TRASH = "trash"  # none
    METADATA_BACKUP = "metadata-backup"  # none
    # Raised by metadata servers.
    METADATA_DISK = "metadata-disk"  # the member
    METADATA_SPACE = "metadata-space"  # the member
    METADATA_READ_ONLY = "metadata-read-only"  # none
    METADATA_FOLDER = "metadata-folder"  # the member
    METADATA_BEHIND = "metadata-behind"  # the member
    METADATA_STORE = "metadata-store"  # the member
    METADATA_DAMAGED = "metadata-damaged"  # the member
    METADATA_DIFFERS = "metadata-differs"  # none
    METADATA_OUTDATED = "metadata-outdated"  # none; never raised
    FORKED = "forked"  # the evidence of the other branch: HOST:PATH, a server, or none; of a problem, none
    SPLIT_BRAIN = "split-brain"  # the host that serves by itself
    METADATA_SET_ASIDE = "metadata-set-aside"  # HOST:PATH
    READ_ONLY = "read-only"  # none; the whole cluster is that of `dfs serve --read-only`
    CLOCK = "clock"  # none
    CLONE = "clone"  # the chunk server
    OUTDATED_FOLDER = "outdated-folder"  # the chunk server; never raised
    REPLACED_FOLDER = "replaced-folder"  # the former chunk server, as NAME/NUMBER
    UNUSED_FOLDER = "unused-folder"  # HOST:PATH
    EXPOSED_FOLDER = "exposed-folder"  # HOST:PATH
    UNSAFE_FOLDER = "unsafe-folder"  # HOST:PATH
    FAILED_START = "failed-start"  # the chunk server, the member or the gateway
    READ_ONLY_MOUNT = "read-only-mount"  # the chunk server or the member
    LOST_ADDRESS = "lost-address"  # the host
    MEMORY = "memory"  # the host
    HALF_MOVED = "half-moved"  # the top folder
    UNKNOWN_REPLICAS = "unknown-replicas"  # the chunk server
    DRAIN = "drain"  # the chunk server
    SLOW_DISK = "slow-disk"  # the chunk server, or the member on a disk without one
    SLOW_LINK = "slow-link"  # the chunk server
    BROKEN_LINK = "broken-link"  # both chunk servers
    MTU = "mtu"  # both chunk servers
    RETIRED_KEY = "retired-key"  # the server
    TOO_OLD = "too-old"  # the server; of a problem, none
    GATEWAY = "gateway"  # its name
    UNKNOWN_PROXY = "unknown-proxy"  # none
    UPLOADS_WAIT = "uploads-wait"  # the gateway
    CERTIFICATE = "certificate"  # the gateway
    NOT_STORED = "not-stored"  # MACHINE:PATH of the local copies of a mount
    MIRROR = "mirror"  # its name
    EVENTS_LATE = "events-late"  # the name of the target
    EVENTS_LOST = "events-lost"  # the top folder
    NOTIFY_FAILS = "notify-fails"  # the host of the webhook; none for a command
    HEARTBEAT_FAILS = "heartbeat-fails"  # the host of its URL
    UNNAMED_KEY = "unnamed-key"  # the access key of admin that the variables of `dfs serve` do not name
    WIDE_RULE = "wide-rule"  # "user NAME", "policy NAME" or "key ID"
    OPEN_HISTORY = "open-history"  # "user NAME" or "provider NAME"
    WEAK_DENY = "weak-deny"  # the top folder
    LOOSE_PUBLIC = "loose-public"  # the top folder
    PROVIDER = "provider"  # the name of the OpenID Connect provider
    OTHER = "other"  # an alarm of a newer release


@record
class Alarm:
    """Something that a metadata server knows to be wrong.  ``kind`` and ``subject`` identify it for as long as it
    lasts.  ``kind`` is a ProblemKind, sent as text so that a client can show the alarms of a newer server."""

    kind: NodeName
    subject: MessageText
    sentence: MessageText


@record
class DiskLabel:
    """The facts by which an owner finds the physical disk of the chunk server ``name``.  ``path`` is the folder that
    `dfs serve` was given.  Folders of one machine with the same ``drive`` fail together.  A text is empty where the
    system does not tell it.  ``machine`` is the name of the machine that serves the disk now.
    """

    name: NodeName
    path: Annotated[str, Text(MAX_LABEL)]
    drive: Annotated[str, Text(MAX_LABEL)] = ""
    model: Annotated[str, Text(MAX_LABEL)] = ""
    serial: Annotated[str, Text(MAX_LABEL)] = ""
    machine: Annotated[str, Text(MAX_LABEL)] = ""
    is_rotational: Annotated[bool, Since(LEVEL_6)] = False


def drive_of(label: DiskLabel | None, disk: DiskInfo | None) -> str:
    """An id of a server's physical drive, which the servers of one machine share if they fail together.  It is "" if
    nothing is known.
    """
    if label and label.drive:
        return label.drive
    return str(disk.device) if disk else ""


@record
class UnusedFolder:
    """A folder that `dfs serve` was given and cannot use, or metadata that it has set aside.  ``sentence`` names it and
    says why.  A folder that ``is_exposed`` is used, but MinIO could erase it."""

    path: Annotated[str, Text(MAX_LABEL)]
    sentence: MessageText
    is_set_aside: bool = False
    is_exposed: Annotated[bool, Since(LEVEL_7)] = False


@record
class SupersededFolder:
    """The folder of a former metadata member.  No fork comes from it, and only the owner may delete it.

    :ivar length: the bytes that it takes.
    """

    host: Address
    path: Annotated[str, Text(MAX_LABEL)]
    length: U64


SupersededFolders = Annotated[tuple[SupersededFolder, ...], AtMost(MAX_SUPERSEDED), Since(SUPERSEDED_LEVEL)]


def nothing_mounted(path: str) -> str:
    """The message for an UnusedFolder that is absent or an empty mount point.  Other messages may name a cure."""
    return f"nothing is mounted at {path}"


@record
class FailedStart:
    """A server that `dfs serve` starts again and again.  ``sentence`` says which it is, and has the server's reason.

    :ivar server: its name; that of a gateway is its address.
    :ivar is_read_only: its disk is mounted read-only.
    """

    server: Annotated[str, Text(MAX_LABEL)]
    sentence: MessageText
    is_read_only: bool = False


@record
class ReportDisks:
    """`dfs serve` tells the leader of its machine's disks, every few seconds.  The labels are stored, so a disk keeps
    its label while it is missing.  That of an ``absent`` disk is taken only if the disk has none yet.
    ``shortage`` says that the kernel has lately killed a server there for lack of memory, or that the indexes are
    about to fill it.  ``stray`` is the host of a machine that seems dead, but serves a state of its own.
    ``unsafe`` has the disks in use whose file system does not keep what was synced.  ``failed`` has the servers that
    cannot start.  ``lacks_address`` says that the machine does not have ``host`` now, and that no other one answers."""

    host: Address
    present: Annotated[tuple[DiskLabel, ...], AtMost(MAX_LABELS)]
    absent: Annotated[tuple[DiskLabel, ...], AtMost(MAX_LABELS)]
    unused: Annotated[tuple[UnusedFolder, ...], AtMost(MAX_LABELS)]
    shortage: Annotated[MessageText, Since(LEVEL_7)] = ""
    stray: Annotated[Address, Since(LEVEL_7)] = ""
    superseded: SupersededFolders = ()
    unsafe: Annotated[tuple[UnusedFolder, ...], AtMost(MAX_LABELS), Since(UNSAFE_LEVEL)] = ()
    failed: Annotated[tuple[FailedStart, ...], AtMost(MAX_LABELS), Since(FAILED_START_LEVEL)] = ()
    lacks_address: Annotated[bool, Since(LEVEL_10)] = False


@record
class ChunkGroup:
    """Chunks that are equally safe, and the ``bytes`` of files in them.

    ``left`` of the copies or shards of each are on disks that are not lost, and ``sure`` ones on disks that answer now.
    By the sure ones, each chunk can be read after the loss of any ``disks`` drives, or of any ``machines`` machines.
    The same holds for ``sites``, the first level of the racks.  It is None if all disks are at one site.
    """

    scheme: Scheme
    left: U8
    sure: U8
    disks: U8
    machines: U8
    chunks: U64
    bytes: U64
    sites: Annotated[U8 | None, Since(SITE_LEVEL)] = None


@record
class LostFiles:
    """How many files have a chunk that cannot be read.

    :ivar past: deleted or replaced ones, which only the trash or the history keeps.
    :ivar shared: those whose bytes other present files show too, as copies do.  Those files are not counted.
    """

    present: U64 = 0
    past: U64 = 0
    shared: U64 = 0


@record
class Census:
    """A count of all chunks by how safe they are, the weakest first.  It includes those that only the trash, a version
    or a snapshot holds.  ``age_ms`` is 0 if no file or replica has changed since they were counted.
    """

    groups: Annotated[tuple[ChunkGroup, ...], AtMost(MAX_GROUPS)]
    age_ms: U64
    lost: Annotated[LostFiles | None, Since(LEVEL_6)] = None


@record
class GetSafety:
    """Ask the leader how safe the chunks are; it answers with Safety.  It counts the chunks anew when a disk has
    changed its state.  After a change of files it does so only if that is quick, or with ``recount``, which may delay
    the answer by 1.5 s.

    ``replication`` is the number of copies that the client's uploads ask for, or 0 if they follow the default.
    """

    recount: bool
    replication: U8 = 0


@record
class Safety:
    """The answer to GetSafety: the default redundancy, the write quorum, and the census of the chunks.

    :ivar scheme: the cluster's default, None if none is set.
    :ivar write_quorum: how many disks must take a chunk of a new file of this client.
    :ivar census: None until the chunks are counted with the disks as they are now.
    :ivar lowers_quorum: the write quorum falls to the number of disks that are not dead.
    """

    scheme: Scheme | None
    write_quorum: U8
    census: Census | None
    lowers_quorum: bool = False
