"""Small periodic jobs of a leader: uploads expire, deleted files are kept for a while, events are recorded."""

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import (
    CloseRange,
    EndExtents,
    EndMultipart,
    ExpireUpload,
    PurgeTrash,
    SetTrashTime,
)
from dfs.metaserver.background.clock import set_clock
from dfs.metaserver.leader import trash
from dfs.metaserver.leader.closed_drafts import folder_of_draft
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables import multipart, queries
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages import CloseDraft, Done, RecordSpace
from dfs.protocol.messages.space import SPARED_MS
from dfs.runtime.concurrency import gather

MAX_EXPIRED = 100  # uploads in one round
MAX_ENDED = 256  # deleted files whose waiting ends in one round
MAX_CLOSED = 64  # drafts in one round
JUST_WRITTEN_MS = 5_000
IDLE_DRAFT_MS = 3_600_000  # after which a draft is closed


async def expire_uploads(leader: Leader) -> bool:
    """Expire abandoned uploads, long after their lease has ended."""
    database = leader.services.database
    leases = leader.leases
    head = await leader.head.read_stale()
    if head is None or not leader.active:
        return False
    due = leases.expired(head.time_ms, MAX_EXPIRED)
    for file_id, epoch in due:
        expired = await database.propose(ExpireUpload(file_id, epoch), Changed)
        if not leader.active:
            return False
        if expired.count or await database.read_stale(queries.upload, file_id) is None:
            leases.ended(file_id)  # otherwise it was resumed, and has a new lease
    return len(due) == MAX_EXPIRED


async def end_multiparts(leader: Leader) -> bool:
    """Release the parts of ended multipart uploads, and expire idle uploads."""
    database = leader.services.database
    head = await leader.head.read_stale()
    if head is None or not leader.active:
        return False
    since_ms = max(0, head.time_ms - int(leader.services.config.upload_ttl * 1000))
    due = await database.read_stale(multipart.idle_uploads, since_ms, MAX_EXPIRED)
    for upload_id in due:
        if (await database.propose(EndMultipart(upload_id, since_ms), Changed)).count:
            leader.returning.expect(leader.services.seconds())
    return bool(due)


async def record_closed_drafts(leader: Leader) -> bool:
    """Close the drafts that still have their names a moment after their writers have closed them."""
    services = leader.services

    async def record(close: CloseDraft) -> None:
        if await services.database.read_stale(folder_of_draft, close) is not None and leader.active:
            await services.database.propose(close, Done)
        leader.closed_drafts.done(close)

    due = leader.closed_drafts.due(services.seconds())
    if due:
        await gather(services.runtime.reactor, map(record, due[:MAX_CLOSED]))
    return len(due) > MAX_CLOSED


async def close_idle_drafts(leader: Leader) -> bool:
    """Close the drafts that have not changed for long.  Their mounts may have died, and they would never get their
    events and their locks.
    """
    head = await leader.head.read_stale()
    if head is None:
        return False
    oldest = await leader.open_drafts.read_stale()
    idle = [(file_id, file) for file_id, file in oldest if file.since // 1000 + IDLE_DRAFT_MS <= head.time_ms]
    for file_id, file in idle:
        if not leader.active:
            return False
        await leader.services.database.propose(CloseDraft(file.name, file_id), Done)
    return bool(idle)


async def close_ranges(leader: Leader) -> bool:
    """Close a range of reserved file ids whose time is over.  Inventories then find what interrupted writers left."""
    services = leader.services
    head = await leader.head.read_stale()
    if head is None or not head.reserved:
        return False
    command = leader.reserved_ids.next_to_close(head.time_ms)
    if command is None:  # a former leader may have left a range
        first = await services.database.read_stale(queries.expired_range, head.time_ms)
        command = CloseRange(first, None) if first else None
    if command is None or not leader.active:
        return False
    if (await services.database.propose(command, Changed)).count:
        leader.inventories.due_by(services.seconds() + services.config.upload_ttl / 4)
    return True


async def purge_trash(leader: Leader) -> bool:
    """
    Purge the deleted files whose time in the trash is over, and those beyond its limit.  Lists of extents that no file
    shows any more are taken apart.
    """
    services = leader.services
    head = await leader.head.read_stale()
    if head is None or not leader.active:
        return False

    keep_ms = int(services.config.keep_deleted * 1000)
    grace_ms = int(services.config.read_grace * 1000) if leader.feature_level.has(LEVEL_11) else head.grace_ms
    if (head.keep_ms, head.grace_ms) != (keep_ms, grace_ms):
        await services.database.propose(SetTrashTime(keep_ms, grace_ms), Changed)

    lists = await leader.ended_lists.read_stale()
    for extents in lists:
        await services.database.propose(EndExtents(extents), Changed)

    limit = trash.limit(leader, head)
    if not head.waiting + head.stand_ins or not leader.active:
        return bool(lists)

    over_limit = max(0, head.waiting + head.stand_ins - limit.files) if limit else 0
    files = await services.database.read_stale(queries.due_in_trash, head.time_ms, over_limit, MAX_ENDED)
    due = tuple(file_id for file_id, file in files if file.ends_ms <= head.time_ms)
    surplus = files[len(due) : over_limit]
    early = tuple(file_id for file_id, file in surplus if file.ends_ms - head.keep_ms + SPARED_MS <= head.time_ms)
    if limit and early:
        await trash.end_early(leader, early, limit.cause)
    if due and leader.active:
        await services.database.propose(PurgeTrash(due, False), Changed)
    return bool(lists) or len(due) + len(early) == MAX_ENDED


async def agree_on_level(leader: Leader) -> bool:
    """Pin the newest feature level once all members have it, and keep the wall time in the tables up to date."""
    await leader.feature_level.ask()
    return not leader.disk_space.is_read_only and await set_clock(leader)


async def watch_disk_space(leader: Leader) -> bool:
    """Poll the free space of the metadata members, and allow changes again once there is enough.  Cluster time stands
    still while the metadata is read-only, so the wall time is recorded before the next change.
    """
    space = leader.disk_space
    space.poll()
    if space.is_read_only and not space.is_exhausted():
        await set_clock(leader)
        space.allow_changes()
    return False


async def set_pace(leader: Leader) -> bool:
    """Slow the other jobs down while they have no work, and speed them up when they have found some."""
    if leader.has_work():
        leader.pace.note_activity()
    else:
        leader.pace.slow_down_if_idle()
    return False


async def record_events(leader: Leader) -> bool:
    """Write what healing did since the last round to the replicated event log."""
    for event in leader.activity.take():
        await leader.services.database.propose(event, Changed)
    return False


async def record_space(leader: Leader) -> bool:
    """Store a waiting sample of the used space, but only right after another log entry, so that it wakes no disk."""
    if not leader.space_samples or leader.services.clock.unrecorded_ms() > JUST_WRITTEN_MS:
        return False
    await leader.services.database.propose(RecordSpace(leader.space_samples[0]), Done)
    leader.space_samples.popleft()
    return True
