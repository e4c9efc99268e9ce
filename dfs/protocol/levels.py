"""The feature levels: what each one brought, and which release has it.

Problem: programs of different releases work together, and the log and the tables outlive the release that wrote them.
A program must not be sent what it cannot read, and an old log entry must have the same effect whenever it is replayed.

Design: everything new on the wire, in the log or in the tables belongs to a level, and levels only rise.  A peer tells
its level in Hello.  The metadata members pin theirs in the tables once all have it
(metaserver/cluster/feature_level.py).

Code names a level by a constant of this module, never by a bare number.  A feature that several modules ask for has a
name of its own, below its level.  doc/internals/formats.md has the bytes.
"""

LEVEL_0 = 0
"""0.1.0, which tells no level in Hello."""

LEVEL_2 = 2
"""The first commands of the log: uploads, chunks, nodes, batches of small files, and the rebuild of lost metadata."""

LEVEL_3 = 3
"""The trash, properties of files, composed files, and listings by folder."""

LEVEL_4 = 4
"""0.2.0: users, keys and grants; multipart uploads; renames, quotas and expiry of folders; reserved ranges of ids."""

LEVEL_5 = 5
"""0.3.0: erasure coding; history, snapshots, S3 versions and locks; mirrors; public folders; notify targets."""
MEDIUM_LEVEL = LEVEL_5  # medium files are stored in batches

LEVEL_6 = 6
"""0.4.0: named policies, temporary keys and single sign-on; labels of disks; backups and walks kept in the tables."""
FAST_HASH_LEVEL = LEVEL_6  # a coded chunk carries the fast hashes of its data shards
IDLE_LEVEL = LEVEL_6  # one log entry can add all the time for which the cluster was idle
SHARD_BATCH_LEVEL = LEVEL_6  # the shards of medium files are stored in batches
SHORT_CIRCUIT_LEVEL = LEVEL_6  # a client reads the files of chunk servers on its own machine

LEVEL_7 = 7
"""0.5.0: lineage and forks; bucket notifications; policy statements and groups; writes through shared memory."""
EVENTS_LEVEL = LEVEL_7  # bucket notifications
FAST_SHARDS_LEVEL = LEVEL_7  # a shard may be known by its fast hash alone
LINEAGE_LEVEL = LEVEL_7  # peers exchange their positions in the lineage of the metadata
SHARED_LEVEL = LEVEL_7  # one request stores from shared memory, and a chunk server says where its replicas lie

LEVEL_8 = 8
"""0.6.0: the audit log in the tables; mirrors of all buckets; tallies; folders exempt from backups; skipped events."""
OUTAGE_LEVEL = LEVEL_8  # `dfs serve` reports its outages
READMISSION_LEVEL = LEVEL_8  # a forgotten folder that registers is taken in again
REOPEN_LEVEL = LEVEL_8  # a member's state opens a fork again that was given up as a mere position
SUPERSEDED_LEVEL = LEVEL_8  # ReportDisks names superseded folders
TALLY_LEVEL = LEVEL_8  # the lineage has tallies of its changes
UNSAFE_LEVEL = LEVEL_8  # ReportDisks names unsafe folders
ERASING_LEVEL = LEVEL_8
"""From this level on, a chunk server is told of open forks and of garbage that is in doubt, and the end of a fork adds
files that are unfinished uploads in the served branch."""

LEVEL_9 = 9
"""0.7.0: stored targets of mirrors; a default history; witnesses and sites; reboots; slow disks; old clusters."""
AGE_LEVEL = LEVEL_9  # a state that is too old to compare is no fork; the tables keep the clocks of more starts
SPARING_LEVEL = LEVEL_9  # after a fork, the trash keeps what the other branch may have restored
MIRROR_ALARM_LEVEL = LEVEL_9  # a mirror's errors are timed, its default alarm is an hour, and advice on space names it
FAILED_START_LEVEL = LEVEL_9  # ReportDisks names the servers that cannot start
DISK_STATS_LEVEL = LEVEL_9  # a chunk server reports its disk's errors, damaged replicas and last scrub
SLOW_DISK_LEVEL = LEVEL_9  # a heartbeat has the disk's sync time, and readers and the status are told of slow disks
DEFAULT_HISTORY_LEVEL = LEVEL_9  # buckets inherit a window of history and schedules of snapshots
MESSAGE_LEVEL = LEVEL_9  # a gateway sends an admin's own message to the targets of notifications
SITE_LEVEL = LEVEL_9  # the census counts the lost sites that are survived, and a witness tells its site
CROWDING_LEVEL = LEVEL_9  # the leader may put more shards on a machine than the policy says, if the others are full
REBOOT_LEVEL = LEVEL_9  # a chunk server says that it stops, and repair waits for a whole machine
RESERVED_PARTS_LEVEL = LEVEL_9  # a part of a multipart upload, and a recipe, may have a reserved id

LEVEL_10 = 10
"""0.8.0: merged appends; partial grants; rules with a star; a Deny for all keys; ended sessions; sealed targets."""
RUN_LEVEL = LEVEL_10  # small copies and shards are healed in runs

LEVEL_11 = 11
"""0.9.0: rights have a beginning; public access ends with its folder; a move restarts the age; history of `/`."""

LEVEL = LEVEL_11
"""This program's feature level: no ``Since`` in its messages is higher."""

OLDEST_LEVEL = LEVEL_10
"""The floor: Hello refuses every peer of a lower level, server or client.  See doc/adr/floor.md."""

RELEASE_OF_LEVEL = {
    LEVEL_0: "0.1.0",
    LEVEL_4: "0.2.0",
    LEVEL_5: "0.3.0",
    LEVEL_6: "0.4.0",
    LEVEL_7: "0.5.0",
    LEVEL_8: "0.6.0",
    LEVEL_9: "0.7.0",
    LEVEL_10: "0.8.0",
    LEVEL_11: "0.9.0",
}
"""The first release of each level, for messages."""
