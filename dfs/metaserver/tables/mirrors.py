"""Queries about mirrors.  Their replication lag follows from the change feed, so it is known even while no process runs
them.
"""

from attrs import evolve

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import clock, mirror_turns, queries, schema
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import NEVER, FolderRecord, TargetRecord, WholeRecord
from dfs.protocol import messages as m
from dfs.protocol.errors import FileNotFound
from dfs.protocol.messages.mirror_targets import MAX_MIRROR_TEXT, MAX_MIRRORS
from dfs.protocol.messages.mirrors import (
    ALL_BUCKETS,
    MAX_MIRROR_BUCKETS,
    RESTORED,
    Mirror,
    MirrorLag,
)
from dfs.protocol.security.backup_keys import key_id_of

MAX_SUMMED = 200
"""Buckets of a whole mirror from which its lag and its report are made, and that one confirmation covers."""

MAX_NAMED = 3

TEST_PERIOD_MS = 7 * 86_400_000
FIRST_TEST_MS = 3_600_000  # after a mirror was added


def list_mirrors(store: IKeyValueStore, wall_ms: int, time_ms: int = 0) -> list[MirrorLag]:
    """All mirrors in order of name, with their lag at this wall time.  The lag is at least the cluster time that has
    passed, so a wrong clock cannot hide it.

    :param time_ms: cluster time, if it is later than that of the tables.
    """
    head = queries.head(store)

    def lag_ms(change: tuple[int, int] | None) -> int | None:
        if head is None or change is None:
            return None
        stamp, at_ms = change
        return max(0, wall_ms - at_ms, clock.age_ms(stamp, max(time_ms, head.time_ms)))

    def is_test_due(mirror: Mirror, test: m.BackupTest | None) -> bool:
        if head is None or not mirror.position or mirror.doubted == RESTORED:
            return False
        now_ms = max(time_ms, head.time_ms)
        if test is None:
            return clock.age_ms(mirror.added, now_ms) >= FIRST_TEST_MS
        return max(wall_ms - test.at_ms, clock.age_ms(test.stamp, now_ms)) >= TEST_PERIOD_MS

    found = []
    for name, mirror in schema.MIRRORS.page(store, MAX_MIRRORS):
        details = details_of(store, name)
        shown = _summed(store, mirror) if mirror.is_whole else mirror
        change = _oldest_change(store, mirror)
        lacks_from_ms = change[1] if change else None
        is_due = is_test_due(mirror, details.test)
        whole = schema.WHOLE_MIRRORS.get(store, name)
        key_id = key_id_of(whole.public_key) if whole else b""
        found.append(MirrorLag(shown, lag_ms(change), details, is_due, lacks_from_ms, key_id))
    return [mirror_turns.as_shown(each, found) for each in found]


def details_of(store: IKeyValueStore, name: str) -> m.MirrorDetails:
    return (schema.MIRROR_TARGETS.get(store, name) or TargetRecord()).details


def stored_targets(store: IKeyValueStore) -> list[tuple[str, TargetRecord]]:
    """The mirrors that have a stored target, by name."""
    return [(name, each) for name, each in schema.MIRROR_TARGETS.page(store, MAX_MIRRORS) if each.details.target]


def failing_since(store: IKeyValueStore) -> dict[str, int]:
    """By name, the stamp since which each mirror that fails has run no round to its end."""
    return {name: row.number for name, row in schema.MIRROR_FAILURES.page(store, MAX_MIRRORS)}


def _oldest_change(store: IKeyValueStore, mirror: Mirror) -> tuple[int, int] | None:
    """
    The stamp and wall time of the oldest change that a mirror has not copied.  Where the feed does not reach back to
    the position, the position stands for it.
    """
    folder = mirror.folder
    feed_from = (schema.FOLDERS.get(store, folder) or FolderRecord()).feed_from
    if mirror.doubted == RESTORED or not mirror.position or mirror.position < feed_from:
        return mirror.position or mirror.added, mirror.position_ms
    if mirror.is_whole:
        work = [each for _, each in schema.MIRROR_WORK.page(store, MAX_SUMMED, mirror.name, "")]
        return min(((each.stamp, each.wall_ms) for each in work if each.stamp), default=None)
    rows = schema.FEED.page(store, 1, folder + "\0", start=(folder, mirror.position + 1))
    return (rows[0][1].stamp, rows[0][1].wall_ms) if rows else None


# ---- whole mirrors


def bucket_title(folder: str) -> str:
    return quoted(folder) if folder else "the files outside buckets"


def _summed(store: IKeyValueStore, whole: Mirror) -> Mirror:
    """The record of a mirror of all buckets, with the reports of its buckets added to its own."""
    troubled = [folder for folder, _ in schema.MIRROR_TROUBLES.page(store, MAX_SUMMED, whole.name, "")]
    reports = {folder: _bucket(store, whole, folder).report for folder in troubled}

    problems = [f"{bucket_title(folder)}: {each.problem}" for folder, each in reports.items() if each.problem]
    problems = [whole.report.problem, *problems[:1]]
    if holding := [bucket_title(folder) for folder, each in reports.items() if each.held_deletes]:
        others = f" and {len(holding) - MAX_NAMED} more" if len(holding) > MAX_NAMED else ""
        problems.append(f"the deletes are in {', '.join(holding[:MAX_NAMED])}{others}")

    report = evolve(
        whole.report,
        problem="; ".join(filter(None, problems)).encode()[:MAX_MIRROR_TEXT].decode(errors="ignore"),
        refused=min(sum(each.refused for each in reports.values()), NEVER),
        held_deletes=min(sum(each.held_deletes for each in reports.values()), NEVER),
    )
    return evolve(whole, report=report)


def is_current(bucket: Mirror | None, whole: Mirror) -> bool:
    """Whether a bucket's mirror record is valid: it exists, and was made after the whole mirror was last reset."""
    return bucket is not None and bucket.added >= whole.added


def _bucket(store: IKeyValueStore, whole: Mirror, folder: str) -> Mirror:
    bucket = schema.MIRROR_BUCKETS.get(store, whole.name, folder)
    if bucket is None or not is_current(bucket, whole):
        return Mirror(whole.name, folder, whole.user, whole.alarm_ms, 0)
    return evolve(bucket, confirmed=NEVER) if whole.confirmed == NEVER else bucket


def whole_mirror(store: IKeyValueStore, name: str) -> tuple[Mirror, WholeRecord]:
    """The Mirror and the WholeRecord of a mirror of all buckets.  Raises FileNotFound."""
    whole = schema.MIRRORS.get(store, name)
    record = schema.WHOLE_MIRRORS.get(store, name)
    if whole is None or record is None:
        raise FileNotFound(f"there is no mirror of all buckets named {quoted(name)}", "`dfs mirror list` shows them")
    return whole, record


def list_buckets(store: IKeyValueStore, request: m.ListMirrorBuckets) -> m.MirrorBucketPage:
    """Answer a ListMirrorBuckets request: a page of the buckets in which a whole mirror has work.  Raises
    FileNotFound."""
    name = request.name
    whole, record = whole_mirror(store, name)
    if request.only:
        rows = [(request.start, schema.MIRROR_WORK.get(store, name, request.start))]
    else:
        rows = [*schema.MIRROR_WORK.page(store, MAX_MIRROR_BUCKETS + 1, name, "", start=(name, request.start))]

    buckets = [
        m.MirrorBucket(_bucket(store, whole, folder), work is not None and work.has_changed)
        for folder, work in rows[:MAX_MIRROR_BUCKETS]
        if folder != ALL_BUCKETS
    ]
    following = rows[-1][0] if len(rows) > MAX_MIRROR_BUCKETS else None
    users_changed = schema.MIRROR_WORK.get(store, name, ALL_BUCKETS) is not None
    return m.MirrorBucketPage(tuple(buckets), following, record.is_listed, users_changed, record.saved)
