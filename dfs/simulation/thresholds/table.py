"""The counts, sizes and ages at which the servers begin to behave otherwise, or at which something runs out.

A name is a constant of a module, or a field of a server's configuration, below ``dfs``.  A constant can be drawn only
if functions read it each time that they run.  A default argument keeps the value that it had at the import.

Three kinds of constant have no rows:

- Timeouts and pauses.  Faults outlast them as they are.
- Limits on one request or one user, such as the length of a name.  They do not come nearer with age or size, and each
  has a test of its refusal.
- Bounds on the memory of transfers in progress.  Load reaches them, and the tests of hostile bytes make that load.
"""

import enum
from collections.abc import Mapping

from attrs import frozen

KIB = 1 << 10


class Needs(enum.Flag):
    """What a run must offer in order to draw a group."""

    NOTHING = 0
    SERVE = enum.auto()
    """It starts the servers as `dfs serve` does.  The other runs draw configurations of their own."""
    ONE_HISTORY = enum.auto()
    """It has no rollback, clone or recovery.  Those are told apart by the very runs that a short list forgets."""
    MOUNTS = enum.auto()
    """It has mounts that keep folders in memory."""


@frozen
class Group:
    """Thresholds that a seed draws together, because one is of no use without the others or must stay below them.

    :ivar small: for each name, the values of which a seed picks one.
    :ivar chance: that a seed draws the group.
    """

    name: str
    small: Mapping[str, tuple[float, ...]]
    chance: float = 0.25
    needs: Needs = Needs.NOTHING


@frozen
class LeftAlone:
    """Thresholds that no seed draws, and why."""

    reason: str
    names: tuple[str, ...]


SEGMENT_SIZE = "chunkserver.config.ChunkServerConfig.segment_size"
MAX_CONFIGURATION = "raft.codec.MAX_CONFIGURATION"
MAX_RUNS = "protocol.lineage.MAX_RUNS"

GROUPS = (
    # The client
    Group("edits that join pieces", {"metaserver.tables.merges.REGION": (4096, 16_384)}, chance=0.5),
    Group(
        "narrow trees of extents",
        {"metaserver.apply.files.trees.MAX_WIDTH": (3, 4), "metaserver.apply.files.trees.MIN_WIDTH": (2,)},
        chance=0.5,
    ),
    # The mount's folder cache
    Group("a short ring of changed names", {"metaserver.tables.changed_names.MAX_NAMES": (3, 20)}, needs=Needs.MOUNTS),
    Group(
        "a small folder cache",
        {
            "mount.folder_cache.MAX_BYTES": (12 * KIB, 30 * KIB),
            "mount.folder_cache.MAX_FOLDER_BYTES": (4 * KIB, 8 * KIB),
        },
        needs=Needs.MOUNTS,
    ),
    Group("trees in many pages", {"metaserver.tables.trees.PAGE_ENTRIES": (2, 10)}, needs=Needs.MOUNTS),
    Group(
        "mounts that fall behind",
        {"client.watched_names.MAX_PAGES": (2, 5), "mount.folder_cache.MAX_REPLAYED": (2, 20)},
        needs=Needs.MOUNTS,
    ),
    Group("few loans", {"mount.loans.MAX_LOANS": (5,), "mount.loans.LOAN_SECONDS": (3.0,)}, needs=Needs.MOUNTS),
    Group("renames in many steps", {"metaserver.tables.folders.NAMES_PER_ENTRY": (1, 2)}, 0.7, Needs.MOUNTS),
    # The chunk server
    Group(
        "a saved index",
        {"chunkserver.store.saved.MIN_REPLICAS": (1, 1, 4), "chunkserver.store.saved.SAVE_INTERVAL": (0.5, 1.0)},
        chance=0.7,
    ),
    Group("a start that lists no folders", {"chunkserver.store.saved.MIN_FILES_TO_SKIP_LISTING": (0,)}, chance=0.5),
    Group("new snapshots of the index", {"chunkserver.store.saved.MIN_LOG_BYTES": (0, 300)}),
    Group(
        "too many changes for a batch of the index",
        {"chunkserver.store.saved.MAX_BATCH_BYTES": (40, 200), "chunkserver.store.saved.MAX_CHANGED_SEGMENTS": (1, 2)},
    ),
    Group("an index that is given up", {"chunkserver.store.saved.MAX_MARKERS": (0, 2)}),
    Group(
        "an index of many blocks",
        {"chunkserver.store.index.BLOCK_RECORDS": (4, 8), "chunkserver.files.saved_index.BLOCKS_PER_FRAME": (1, 2)},
    ),
    Group(
        "full segments",
        {SEGMENT_SIZE: (16 * KIB, 32 * KIB), "chunkserver.config.ChunkServerConfig.compaction": (2.0,)},
        chance=0.5,
        needs=Needs.SERVE,
    ),
    Group(
        "compaction in several batches",
        {
            "chunkserver.upkeep.compaction.BATCH_RECORDS": (1, 2),
            "chunkserver.upkeep.compaction.MIN_WASTED_BYTES": (4 * KIB,),
        },
    ),
    Group("disks that either write or sync", {"chunkserver.store.write_queue.SLOW_SYNC": (0,)}, chance=0.5),
    Group(
        "full groups, and writes in several pieces",
        {
            "chunkserver.store.write_queue.MAX_GROUP_SIZE": (2, 3),
            "chunkserver.files.writer.MAX_WRITE_BYTES": (64 * KIB,),
        },
    ),
    Group("change numbers that are used up", {"chunkserver.files.numbers.RANGE": (2, 8)}),
    Group(
        "a start in several steps",
        {"chunkserver.files.startup.FILES_PER_CALL": (1,), "chunkserver.files.startup.FOLDERS_PER_CALL": (4,)},
    ),
    Group(
        "inventories of several pages",
        {
            "chunkserver.reports.inventory.REPLICAS_PER_PAGE": (2, 4),
            "chunkserver.reports.inventory.REPLICAS_PER_RANGE": (4, 8),
            "chunkserver.reports.inventory.REPLICAS_PER_PART": (1, 2),
            "chunkserver.reports.inventory.RANGES_PER_COMPARISON": (2, 4),
            "metaserver.healing.inventory_diff.MAX_COMPARED": (2, 5),
            "metaserver.requests.inventories.MIN_SUMMED": (4, 8),
            "metaserver.tables.replica_sums.BLOCK_REPLICAS": (2,),
            "metaserver.tables.replica_sums.MAX_BLOCK": (8,),
        },
    ),
    Group("inventories that wait their turn", {"metaserver.leader.inventories.MAX_CONCURRENT": (1, 2)}),
    Group(
        "reports in several messages",
        {
            "chunkserver.reports.commit.MAX_COMMITS": (1, 2),
            "chunkserver.reports.heartbeat.MAX_RESULTS_PER_HEARTBEAT": (4, 8),
        },
    ),
    Group("copies that are not all read back", {"chunkserver.store.damage.FIRST_READ_BACKS": (0, 1)}),
    Group(
        "upkeep in several batches",
        {"chunkserver.upkeep.quarantine.BATCH_ENTRIES": (2, 4), "chunkserver.upkeep.scrub.BATCH_REPLICAS": (1, 3)},
    ),
    # Raft and the tables
    Group(
        "a log of many segments",
        {
            "metaserver.config.MetaConfig.segment_length": (4 * KIB, 16 * KIB),
            "metaserver.config.MetaConfig.sync_interval": (1.0, 3.0),
        },
        needs=Needs.SERVE,
    ),
    Group(
        "a follower that catches up in many messages",
        {"metaserver.config.MetaConfig.append_length": (512,), "metaserver.config.MetaConfig.append_window": (1, 2)},
        needs=Needs.SERVE,
    ),
    Group("a log index of many spans", {"raft.storage.log_index.SPAN_LENGTH": (256, 2 * KIB)}),
    Group(
        "a list of runs that is full",
        {MAX_RUNS: (6, 8), "protocol.lineage.POSITION_RUNS": (2, 3)},
        chance=0.35,
        needs=Needs.ONE_HISTORY,
    ),
    Group(
        "little room for the names of removed members",
        {MAX_CONFIGURATION: (205,)},  # four members take up to 202 bytes, and a removed name about 10
        chance=0.15,
        needs=Needs.SERVE | Needs.ONE_HISTORY,
    ),
    Group("tables of many blocks", {"kv.stream.BLOCK_BYTES": (KIB, 4 * KIB)}),
    Group("tables whose file is compacted", {"kv.batch_file.COMPACT_AT": (0, 4 * KIB)}),
    Group(
        "snapshots of tables that change much",
        {"kv.before_images.RUN_BYTES": (0, KIB), "kv.before_images.BLOCK_IMAGES": (1, 4)},
    ),
    Group("a cache of records that overflows", {"metaserver.tables.recent.GENERATION_BYTES": (512, 4 * KIB)}),
    Group("entries that are applied in several batches", {"metaserver.apply.machine.MAX_CHANGES": (1, 8)}),
    Group("a list of events that is full", {"metaserver.apply.cluster.events.MAX_KEPT": (8, 16)}),
    Group("changed folders that are not all remembered", {"metaserver.tables.touched.MAX_TOUCHED": (0, 1)}),
    # The leader's work
    Group(
        "scans of several pages",
        {
            "metaserver.tables.overlay.SCAN_KEYS": (1, 3),
            "metaserver.tables.queries.SCAN_NAMES": (2, 4),
            "metaserver.tables.survey.SCAN_ROWS": (1, 3),
            "metaserver.tables.census.PAGE_ROWS": (4, 8),
            "metaserver.tables.conversions.PAGE_ROWS": (4, 8),
        },
    ),
    Group(
        "healing in several pages",
        {
            "metaserver.healing.scans.PAGE": (4, 8),
            "metaserver.healing.stale.PAGE": (2, 4),
            "metaserver.healing.trimmer.PAGE": (2, 4),
        },
    ),
    Group(
        "more garbage than the collector holds",
        {
            "metaserver.healing.collector.PAGE": (1, 2),
            "metaserver.healing.collector.MAX_FILES": (4, 8),
            "metaserver.healing.collector.MAX_WAITING": (12, 20),
        },
    ),
    Group(
        "housekeeping in several rounds",
        {
            "metaserver.background.housekeeping.MAX_EXPIRED": (1, 2),
            "metaserver.background.housekeeping.MAX_ENDED": (2, 4),
            "metaserver.apply.cluster.nodes.RETIRED_PER_ENTRY": (1, 2),
        },
    ),
    Group(
        "the weekly test of a mirror",
        {
            "metaserver.tables.mirrors.TEST_PERIOD_MS": (15_000, 45_000),
            "metaserver.tables.mirrors.FIRST_TEST_MS": (5_000,),
        },
        chance=0.5,
    ),
    Group(
        "appends that merge", {"metaserver.tables.merges.MIN_PIECES": (1, 2), "metaserver.tables.merges.GROWTH": (1,)}
    ),
    # Connections
    Group("connections that change their key", {"protocol.security.noise.REKEY_AFTER": (4, 32)}),
)

LEFT_ALONE = (
    LeftAlone(
        "It is a part of a stored format, so another value would make other bytes than any release has.",
        (
            "chunkserver.files.segment_table.MAX_LENGTH",
            "metaserver.tables.records.RANGE_IDS",
            "metaserver.tables.records.MAX_ANSWERS",
            "metaserver.tables.records.MAX_NODES_OF_A_CHUNK",
            "metaserver.tables.records.MAX_REVOKED",
            "protocol.redundancy.MAX_CODED_CHUNKS",
            "raft.storage.mirrored_record.MAX_PAYLOAD",
        ),
    ),
    LeftAlone(
        "It is the width of a field in an id or a counter.  Shifts and masks fix it, so it cannot be narrowed alone.",
        (
            "chunkserver.files.numbers.LEAP",
            "metaserver.apply.cluster.founding.HISTORIES",
            "metaserver.apply.cluster.founding.INCARNATIONS",
            "metaserver.apply.cluster.lineage.MAX_SKIPPED_IDS",
            "metaserver.apply.files.feed.MAX_POSITION",
            "metaserver.apply.files.ranges.COUNTER_MASK",
            "metaserver.apply.files.uploads.MAX_INDEX",
            "metaserver.leader.jobs.KIND_SHIFT",
            "protocol.connection.requests._LAST_ID",
            "protocol.tally.MAX_COUNT",
            "raft.survivor.EPOCH",
        ),
    ),
    LeftAlone(
        "It is how long a late message or a retry stays harmless.  Faults of seconds would break that promise.",
        (
            "chunkserver.store.ended.MAX_ORDERS",
            "chunkserver.store.ended.REMEMBER_SECONDS",
            "metaserver.apply.chunks.trims.KEEP_MS",
            "metaserver.apply.files.ranges.KEEP_MS",
            "metaserver.apply.sessions.AGE_MS",
            "metaserver.apply.sessions.MAX_SESSIONS",
            "metaserver.leader.reserved_ids.MAX_PENDING",
        ),
    ),
    LeftAlone(
        "Beyond it dfs gives up something that the checks demand: the trash, a line of the audit log, an event.",
        (
            "metaserver.access.audit_changes.MAX_IN_TABLES",
            "metaserver.leader.trash.MIN_TRASH_FILES",
            "protocol.messages.history.FEED_MS",
            "protocol.messages.history.FEED_ROWS",
        ),
    ),
    LeftAlone(
        "Only many rollbacks, clones, recoveries or wrong clocks reach it.",
        (
            "chunkserver.store.fork_evidence.MAX_BRANCHES",
            "metaserver.tables.records.MAX_CLOCKS",
            "protocol.messages.forks.MAX_FORKS",
            "protocol.tally.MAX_TALLIES",
            "serve.last_served.MAX_ENTRIES",
        ),
    ),
    LeftAlone(
        "It belongs to a real key-value store, and the simulator has the engine `memory`.",
        ("kv.berkeley.CHECKPOINT_EVERY", "kv.blocks.BLOCK_BYTES", "kv.sqlite_store.COMMIT_EVERY"),
    ),
    LeftAlone(
        "The runs without `dfs serve` draw it among their settings (dfs.simulation.workload.draw).",
        (
            "metaserver.config.MetaConfig.convert_above",
            "metaserver.config.MetaConfig.large_chunk",
            "metaserver.config.MetaConfig.trailing_entries",
        ),
    ),
    LeftAlone(
        "It is the default of an argument, for which the tests of its module pass small values.",
        ("metaserver.apply.checkpoints.CHECKPOINT_INTERVAL", "metaserver.healing.planner.MAX_BACKLOG"),
    ),
)
