"""Finds the buckets that have no finished backup by a mirror.  Each call reads one bounded page."""

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.mirrors import details_of, is_current
from dfs.metaserver.tables.records import UsageRecord
from dfs.metaserver.tables.visible import within
from dfs.protocol.messages import Mirror, Right, Usage
from dfs.protocol.messages.mirror_targets import MAX_MIRRORS
from dfs.protocol.messages.mirrors import ALL_BUCKETS
from dfs.protocol.rights.evaluation import Principal

PAGE_ROWS = 256


def page(store: IKeyValueStore, user: Principal, start: str) -> tuple[list[Usage], str | None]:
    """A page of the buckets without a finished backup that the user may list, from ``start`` on.  Also returns where
    the next page begins.
    """
    mirrors = [
        each for name, each in schema.MIRRORS.page(store, MAX_MIRRORS) if not details_of(store, name).shares_disk
    ]
    copied = {mirror.folder for mirror in mirrors if mirror.position}
    wholes = [mirror for mirror in mirrors if mirror.is_whole]

    rows = _candidates(store, user, wholes, start)

    found = []
    for folder, usage in rows[:PAGE_ROWS]:
        is_shown = folder != ALL_BUCKETS and usage.bytes > 0 and user.may(Right.LIST, folder)
        if is_shown and folder not in copied and not _is_covered(store, folder, wholes):
            found.append(Usage(folder, usage.files, usage.bytes, None))
    return found, rows[-1][0] if len(rows) > PAGE_ROWS else None


def _candidates(
    store: IKeyValueStore, user: Principal, wholes: list[Mirror], start: str
) -> list[tuple[str, UsageRecord]]:
    """A page of the buckets that may have no backup, with their usage, and one more if there are more."""
    finished = [each.name for each in wholes if each.position]
    if not finished:
        return within(store, user, _usage_from, start)

    # After the first round of a whole mirror, a bucket without a backup is among the few in which that has work.
    work = schema.MIRROR_WORK.page(store, PAGE_ROWS + 1, finished[0], "", start=(finished[0], start))
    return [(folder, schema.USAGE.get(store, folder) or UsageRecord()) for folder, _ in work]


def _usage_from(store: IKeyValueStore, start: str) -> list[tuple[str, UsageRecord]]:
    return schema.USAGE.page(store, PAGE_ROWS + 1, start=(start,))


def _is_covered(store: IKeyValueStore, folder: str, wholes: list[Mirror]) -> bool:
    """Whether a whole mirror has finished a round of the bucket, or an admin has said that it needs none."""
    for whole in wholes:
        bucket = schema.MIRROR_BUCKETS.get(store, whole.name, folder)
        if bucket is not None and bucket.position and is_current(bucket, whole):
            return True
        if folder in details_of(store, whole.name).left_out:
            return True
    record = schema.FOLDERS.get(store, folder)
    return record is not None and record.settings.is_exempt
