"""The settings that all daemons and the command share.

A daemon takes a setting by a field of its configuration that is declared with ``from_setting``; that gives it its flag.
"""

from collections.abc import Callable
from typing import Any

from attrs import frozen

from dfs.runtime.address import Address, parse_addresses
from dfs.runtime.errors import SettingError
from dfs.runtime.settings import Setting
from dfs.runtime.units import format_size, parse_duration, parse_size


@frozen
class WriteQuorum:
    """How many replicas must be durable before a chunk is acknowledged.

    :ivar kind: ``majority``, ``all`` or ``count``; ``count`` is set with the last only.
    """

    kind: str
    count: int = 0

    def of(self, replication: int) -> int:
        """The quorum for a replication, at least 1 and at most ``replication``."""
        if self.kind == "majority":
            return replication // 2 + 1
        return replication if self.kind == "all" else min(self.count, replication)

    def __str__(self) -> str:
        return str(self.count) if self.kind == "count" else self.kind


def probe_interval(text: str) -> float:
    """Parse the interval of the disk probe.  It is a second at least: with less, a busy disk would count as failed."""
    seconds = parse_duration(text)
    if seconds < 1:
        raise SettingError(f"{text!r} is too short: write 1s or more")
    return seconds


def parse_write_quorum(text: str) -> WriteQuorum:
    """Parse a write quorum: ``majority``, ``all`` or a number from 1 on."""
    if text in ("majority", "all"):
        return WriteQuorum(text)
    if text.isascii() and text.isdigit() and 1 <= int(text) <= 255:
        return WriteQuorum("count", int(text))
    raise SettingError(f"{text!r} is not a write quorum: write majority, all or a number from 1 to 255")


def positive_duration(text: str) -> float:
    """Parse a duration that must be above 0."""
    seconds = parse_duration(text)
    if seconds <= 0:
        raise SettingError(f"{text!r} must be more than 0")
    return seconds


def _machine_wait(text: str) -> float:
    seconds = parse_duration(text)
    if seconds > 7 * 86_400:
        raise SettingError(f"{text!r} must be at most 7 days")
    return seconds


def count(minimum: int, maximum: int) -> Callable[[str], int]:
    """A parser of whole numbers within bounds, both included."""

    def parse(text: str) -> int:
        if text.isascii() and text.isdigit() and minimum <= int(text) <= maximum:
            return int(text)
        raise SettingError(f"{text!r} must be a whole number from {minimum} to {maximum}")

    return parse


def size(minimum: int, maximum: int, step: int = 1) -> Callable[[str], int]:
    """A parser of sizes within bounds, both included, that are multiples of ``step``."""

    def parse(text: str) -> int:
        found = parse_size(text)
        if not minimum <= found <= maximum:
            raise SettingError(f"{text!r} must be from {format_size(minimum)} to {format_size(maximum)}")
        if found % step:
            raise SettingError(f"{text!r} is not a multiple of {format_size(step)}; did you mean MiB instead of MB?")
        return found

    return parse


def or_none(parse: Callable[[str], int]) -> Callable[[str], int | None]:
    """Wrap a parser so that it gives None for an empty text."""
    return lambda text: parse(text) if text else None


def one_of(*choices: str) -> Callable[[str], str]:
    """A parser that takes one of a few words."""

    def parse(text: str) -> str:
        if text in choices:
            return text
        raise SettingError(f"{text!r} must be one of {', '.join(choices)}")

    return parse


META: Setting[tuple[Address, ...]] = Setting(
    "DFS_META", parse_addresses, "", "Metadata servers, host:port separated by commas."
)
HEARTBEAT_INTERVAL: Setting[float] = Setting(
    "DFS_HEARTBEAT_INTERVAL",
    positive_duration,
    "3",
    "How often a chunk server reports to the metadata servers.",
    "seconds",
)
SUSPECT_AFTER: Setting[float] = Setting(
    "DFS_SUSPECT_AFTER", positive_duration, "10", "A chunk server silent for this long gets no new chunks.", "seconds"
)
DEAD_AFTER: Setting[float] = Setting(
    "DFS_DEAD_AFTER", positive_duration, "30", "A chunk server silent for this long has its chunks copied.", "seconds"
)
MACHINE_WAIT: Setting[float] = Setting(
    "DFS_MACHINE_WAIT",
    _machine_wait,
    "10m",
    "How long repair waits for a whole machine that was stopped or went silent; at most 7 days, and 0 for no wait.",
)
CHUNK_SIZE: Setting[int | None] = Setting(
    "DFS_CHUNK_SIZE",
    or_none(size(64 * 1024, 64 * 1024 * 1024, 64 * 1024)),
    "",
    "Chunk size of new files, a multiple of 64 KiB. By default it is 32 MiB for long files in coded folders. Else it "
    "is 16 MiB for files of 256 MiB or more, and 4 MiB for other files and for streams.",
    "bytes",
)
REPLICATION: Setting[int] = Setting("DFS_REPLICATION", count(1, 15), "3", "Copies of each chunk of new files.")
WRITE_QUORUM: Setting[WriteQuorum] = Setting(
    "DFS_WRITE_QUORUM",
    parse_write_quorum,
    "majority",
    "Copies that must be durable before a chunk is acknowledged: majority, all or a number.",
)
QUARANTINE: Setting[float] = Setting(
    "DFS_QUARANTINE",
    parse_duration,
    "86400",
    "How long a damaged or surplus replica stays in quarantine before it is deleted.",
    "seconds",
)
DURABILITY: Setting[str] = Setting(
    "DFS_DURABILITY",
    one_of("sync", "none"),
    "sync",
    "sync: acknowledged means on disk. none: a power cut may lose acknowledged files; for experiments.",
)
PATIENCE: Setting[float] = Setting(
    "DFS_PATIENCE",
    positive_duration,
    "30",
    "How long a command goes on without progress before it gives up.",
    "seconds",
)
UPLOAD_TTL: Setting[float] = Setting(
    "DFS_UPLOAD_TTL", positive_duration, "86400", "How long an abandoned upload is kept for resuming.", "seconds"
)
READ_GRACE: Setting[float] = Setting(
    "DFS_READ_GRACE",
    parse_duration,
    "600",
    "How long a deleted or replaced file stays readable for programs that have it open; less if space is short.",
    "seconds",
)
TRASH: Setting[float] = Setting(
    "DFS_TRASH",
    parse_duration,
    "0",
    "How long deleted and replaced files can be restored with dfs trash; at least DFS_READ_GRACE.",
    "seconds",
)
TRASH_FILES: Setting[int | None] = Setting(
    "DFS_TRASH_FILES",
    or_none(count(1, 10**9)),
    "",
    "Most files in the trash; beyond it the oldest end after ten minutes. By default only the room limits it.",
)
LEASE: Setting[float] = Setting(
    "DFS_LEASE",
    positive_duration,
    "60",
    "How long an upload counts as alive after the last sign of its writer.",
    "seconds",
)
STORE: Setting[str] = Setting(
    "DFS_STORE",
    one_of("auto", "berkeleydb", "sqlite", "semidbm"),
    "auto",
    "Storage engine of the metadata; auto uses Berkeley DB if it is installed, else semidbm and later SQLite.",
)
PARALLEL: Setting[int | None] = Setting(
    "DFS_PARALLEL",
    or_none(count(1, 64)),
    "",
    "Chunks in flight at once; by default 8 in an upload, 16 if it is coded, and 4 in a download.",
)
REPAIR_STREAMS: Setting[int] = Setting(
    "DFS_REPAIR_STREAMS", count(1, 64), "2", "Repair copies in flight at once on each chunk server."
)
READ_FROM: Setting[str] = Setting(
    "DFS_READ_FROM",
    one_of("leader", "any"),
    "leader",
    "Which metadata servers answer reads: leader or any. Either way a read sees every acknowledged change.",
)
MIN_GATEWAY_MEMORY = 48 << 20
GATEWAY_MEMORY: Setting[int] = Setting(
    "DFS_GATEWAY_MEMORY",
    size(MIN_GATEWAY_MEMORY, 1 << 40),
    "512MiB",
    "Most memory that all transfers of a gateway hold together, besides a reserve of 8 MiB for short uploads.",
)
MOVE_RATE: Setting[int] = Setting(
    "DFS_MOVE_RATE", size(0, 1 << 50), "0", "Bytes per second for all repairs and moves together; 0 is no limit."
)
NODE_MOVE_RATE: Setting[int] = Setting(
    "DFS_NODE_MOVE_RATE", size(0, 1 << 50), "100MiB", "Bytes per second that one server may copy; 0 is no limit."
)
SETTLE_AFTER: Setting[float] = Setting(
    "DFS_SETTLE_AFTER",
    parse_duration,
    "10m",
    "How long to wait after a dead chunk server returns before removing surplus replicas.",
)
SCRUB_PERIOD: Setting[float] = Setting(
    "DFS_SCRUB_PERIOD",
    parse_duration,
    "30d",
    "How often a chunk server verifies each of its replicas, and a metadata server its tables; 0 is never.",
)
SEGMENTS: Setting[str] = Setting(
    "DFS_SEGMENTS",
    one_of("on", "off"),
    "on",
    "on: small chunks are packed into segment files and share syncs; off: each gets its own file.",
)
DIRECT_WRITES: Setting[str] = Setting(
    "DFS_DIRECT_WRITES",
    one_of("on", "off"),
    "on",
    "on: chunk servers write long data past the page cache (O_DIRECT); off can be faster on spinning disks.",
)
WRITE_HASH: Setting[str] = Setting(
    "DFS_WRITE_HASH",
    one_of("primary", "all"),
    "primary",
    "primary: forwarded chunks and those of a local writer are checked by CRC-32C; all: by SHA-256 as well.",
)
SHORT_CIRCUIT: Setting[str] = Setting(
    "DFS_SHORT_CIRCUIT",
    one_of("on", "off"),
    "on",
    "on: clients use the files of chunk servers on their own machine, and shared memory; off: all goes over sockets.",
)
DISK_KEY_FILE: Setting[str] = Setting(
    "DFS_DISK_KEY_FILE",
    str,
    "",
    "A file from `dfs disk-key create`. A chunk server encrypts a new folder with it, and needs it at each start.",
)
DISK_IS_ENCRYPTED: Setting[str] = Setting(
    "DFS_DISK_IS_ENCRYPTED",
    one_of("yes", "no"),
    "no",
    "yes: you vouch that the chunk server's disk is encrypted below the file system, as with dm-crypt.",
)
PROBE_INTERVAL: Setting[float] = Setting(
    "DFS_PROBE_INTERVAL",
    probe_interval,
    "5",
    "How often a server tests its disk with a write. A disk that takes three times as long to answer has failed,"
    " or about a minute if that is less. Set hours to let idle disks spin down.",
    "seconds",
)
PROTECT: Setting[str] = Setting(
    "DFS_PROTECT",
    one_of("on", "off"),
    "on",
    "on: a new cluster requires a login. To change an existing cluster, use `dfs protect`.",
)
AUDIT: Setting[str] = Setting(
    "DFS_AUDIT",
    one_of("changes", "all"),
    "changes",
    "What the audit log records. changes: logins, refusals and changes; all: reads too.",
)
AUDIT_SIZE: Setting[int] = Setting(
    "DFS_AUDIT_SIZE", size(0, 1 << 40), "64MiB", "Size of each metadata server's audit files; 0 turns the log off."
)
LOG_FORMAT: Setting[str] = Setting("DFS_LOG_FORMAT", one_of("text", "json"), "text", "Format of the daemons' logs.")

SHARED: tuple[Setting[Any], ...] = tuple(each for each in list(globals().values()) if isinstance(each, Setting))
"""All of the above."""
