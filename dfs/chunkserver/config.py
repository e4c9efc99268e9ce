"""The settings that a chunk server is started with."""

from attrs import frozen

from dfs.disk.keys import DiskKeys
from dfs.disk.watermarks import WatermarksOf, watermarks_of
from dfs.protocol.interfaces import PROTOCOL_VERSIONS
from dfs.runtime import options
from dfs.runtime.settings import from_setting, settings_of


@frozen
class ChunkServerConfig:
    """The configuration of one chunk server.  Times are seconds.

    :ivar data: the absolute path of its folder.
    :ivar listen: an endpoint description; ``advertise`` is the host:port that others use.
    :ivar meta: host:port of the metadata servers.
    :ivar key: the cluster key, 32 bytes.
    :ivar disk_keys: with these the folder is encrypted.
    :ivar watermarks: how much of the disk writes leave free.
    :ivar segment_size: a small disk gets shorter segments.
    :ivar compaction: the pause between two segments whose space is given back.
    :ivar is_read_only: it changes nothing in its folder, which another server may be using.
    :ivar versions: the lowest and the highest version of the protocol that it speaks.
    """

    node: str
    data: str
    listen: str
    advertise: str
    meta: tuple[str, ...]
    key: bytes
    rack: str = ""
    durable: bool = from_setting(options.DURABILITY, true_for="sync")
    copies: int = from_setting(options.REPAIR_STREAMS)
    watermarks: WatermarksOf = watermarks_of
    scrub_period: float = from_setting(options.SCRUB_PERIOD)
    quarantine: float = from_setting(options.QUARANTINE)
    segments: bool = from_setting(options.SEGMENTS, true_for="on")
    segment_size: int = 64 << 20
    compaction: float = 30.0
    short_circuit: bool = from_setting(options.SHORT_CIRCUIT, true_for="on")
    versions: tuple[int, int] = PROTOCOL_VERSIONS
    probe_interval: float = from_setting(options.PROBE_INTERVAL)
    disk_keys: DiskKeys | None = None
    is_read_only: bool = False
    disk_is_encrypted: bool = from_setting(options.DISK_IS_ENCRYPTED, true_for="yes")
    direct_writes: bool = from_setting(options.DIRECT_WRITES, true_for="on")
    all_hash: bool = from_setting(options.WRITE_HASH, true_for="all")


TABLE = (options.META, *settings_of(ChunkServerConfig), options.DISK_KEY_FILE, options.LOG_FORMAT)
"""The settings that a chunk server looks at."""
