"""Messages in which chunk servers report damage and the health of disks and network, and compare their inventories."""

import enum
from typing import Annotated

from dfs.codec.fields import U16, U32, U64, AtMost, Blob, Bytes16, Since, Text
from dfs.codec.record import record
from dfs.disk.probe import Condition, DiskState, Probe
from dfs.protocol.levels import DISK_STATS_LEVEL, LEVEL_4, LEVEL_5, LEVEL_6
from dfs.protocol.limits import ECHO_LENGTH, MAX_COMMITS, MAX_NODES, MAX_RANGES, MessageText
from dfs.protocol.values import FileId, Generation, NodeName, NodeNumber, Position, Sha256

MAX_FOLDER = 1024

ProgramVersion = Annotated[str, Text(64)]
"""As `dfs --version` prints it, or "" if it is not known."""


class DamageKind(enum.IntEnum):
    """The damage to a replica: its bytes do not match its checksums, the disk cannot read them, or its file is
    missing."""

    CORRUPT = 1
    UNREADABLE = 2
    MISSING = 3


@record
class ReportDamage:
    """A chunk server reports that its replica with this ``number`` (of its durable add) is lost: it was read twice, and
    is set aside.  ``offset``: the first bad piece of 64 KiB, where it is known.
    """

    node: NodeNumber
    incarnation: Bytes16
    file_id: FileId
    index: U32
    generation: Generation
    number: U64
    kind: DamageKind
    offset: U32 | None


@record
class Echo:
    """A probe for whether large packets pass.  Any server returns the same bytes, on any connection."""

    padding: Annotated[bytes, Blob(ECHO_LENGTH)]


@record
class Echoed:
    padding: Annotated[bytes, Blob(ECHO_LENGTH)]


@record
class BadPath:
    """A bad network path to the chunk server ``node``.  It carries only ``rate`` bytes/s, or with 0 it loses large
    packets.
    """

    node: NodeName
    rate: U64


@record
class DiskInfo:
    """The disk of a server.  ``folder`` is the path of its data folder.  Folders of one machine with the same
    ``device`` share their free space.  ``reason`` says why the disk is not sound.  It is ``encrypted`` with the
    disk key whose id is ``key``, or without a key below the file system, as its operator says."""

    folder: Annotated[str, Text(MAX_FOLDER)]
    device: U64
    state: DiskState
    reason: MessageText
    encrypted: bool = False
    key: Annotated[bytes, Blob(8)] = b""


def disk_info(probe: Probe, condition: Condition, encrypted: bool = False, key: bytes = b"") -> DiskInfo:
    """Describe a probed disk.  The path is cut to fit, and bytes of it that are not UTF-8 are escaped."""
    folder = probe.folder.encode(errors="backslashreplace")[:MAX_FOLDER].decode(errors="ignore")
    return DiskInfo(folder, probe.device, condition.state, condition.reason, encrypted, key)


@record
class DiskStats:
    """What has happened to a chunk server's disk.  Times are milliseconds since 1970, by the clock of its machine.

    :ivar since_ms: when the counts began.
    :ivar errors: reads, writes and syncs that failed with an I/O error.  One bad sector may fail several reads.
    :ivar damaged: copies and shards that were found corrupt, unreadable or missing.
    :ivar scrub_ended_ms: when the last scrub ended, or None if none has since ``since_ms``.
    """

    since_ms: U64
    errors: U64 = 0
    damaged: U64 = 0
    scrub_ended_ms: U64 | None = None


@record
class RequireEncryption:
    """Admit only chunk servers with encrypted disks from now on, or any again.  Refused while one is not encrypted."""

    on: bool
    dry_run: bool


@record
class ReportHealth:
    """A chunk server reports the health of its disk to every metadata node, whenever it changes.  ``trouble``: why the
    node had better get nothing new, "" for nothing.  ``unreadable`` replicas since its start; the scrub has verified
    ``scrubbed`` bytes of about ``to_scrub`` in this pass, found ``rotten`` replicas since the start; ``quarantined``
    bytes are set aside.  While its disk has failed a server sends this message in place of heartbeats.
    """

    node: NodeNumber
    incarnation: Bytes16
    trouble: MessageText
    unreadable: U32
    rotten: U32
    scrubbed: U64
    to_scrub: U64
    quarantined: U64
    bad_paths: Annotated[tuple[BadPath, ...], AtMost(MAX_NODES), Since(LEVEL_4)] = ()
    disk: Annotated[DiskInfo | None, Since(LEVEL_5)] = None
    version: Annotated[ProgramVersion, Since(LEVEL_6)] = ""
    stats: Annotated[DiskStats | None, Since(DISK_STATS_LEVEL)] = None


@record
class ReportStopping:
    """A chunk server tells the leader that its process ``boot`` stops in order, and takes no more requests."""

    node: NodeNumber
    incarnation: Bytes16
    boot: Bytes16


@record
class SetAside:
    """A replica in quarantine.  ``whole``: it is what its footer says.  It was just read whole, or was whole when it
    was set aside and is read before it is served again.  ``expired``: its time is over, or its disk needs the space.
    ``was_trimmed``: metadata itself ordered it away."""

    file_id: FileId
    index: U32
    generation: Generation
    length: U32
    sha256: Sha256
    whole: bool
    expired: bool
    was_trimmed: Annotated[bool, Since(LEVEL_6)] = False


@record
class JudgeQuarantined:
    """A chunk server asks what to do with at most 256 replicas in its quarantine."""

    node: NodeNumber
    incarnation: Bytes16
    replicas: Annotated[tuple[SetAside, ...], AtMost(MAX_COMMITS)]


class QuarantineVerdict(enum.IntEnum):
    """
    What to do with a quarantined replica.  KEEP leaves it.  ADMIT: it is intact and its chunk is under-replicated.
    DELETE: its time is over, and its chunk is fully replicated elsewhere or its file is gone.
    """

    KEEP = 1
    ADMIT = 2
    DELETE = 3


@record
class QuarantineJudged:
    """The verdict for each quarantined replica, in order."""

    verdicts: Annotated[tuple[QuarantineVerdict, ...], AtMost(MAX_COMMITS)]


@record
class RangeDigest:
    """The digest of one range of an inventory, from the end of the range before up to and including (file id, index)
    ``upto``: the number of replicas, and the sum of their hashes (see dfs.protocol.digests).
    """

    upto: Position
    count: U32
    digest: Bytes16


@record
class CompareInventory:
    """A chunk server sends digests of consecutive ranges of its inventory above ``after``, so that only the ranges that
    differ from the metadata need be listed.  ``after`` is 12 zeros at the beginning of an inventory; the last ``upto``
    of all is 12 x ff.
    """

    node: NodeNumber
    incarnation: Bytes16
    after: Position
    ranges: Annotated[tuple[RangeDigest, ...], AtMost(MAX_RANGES)]


@record
class InventoryDiffers:
    """The answer to CompareInventory: the indexes of the ranges whose digests differ from the metadata's, lowest
    first."""

    ranges: Annotated[tuple[U16, ...], AtMost(MAX_RANGES)]
