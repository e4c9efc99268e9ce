"""Empties the trash early when the disks run short of space: as many deleted files as it takes, the oldest first.

It yields last.  Space that is on its way back anyway, from the quarantine or from files that ended, comes first.  And
one short disk among many with free space costs no deleted file, because uploads do not need that disk.  Nor does a
disk that the whole trash could not help, or one that is full only because it is much smaller than the others.
"""

from __future__ import annotations

from twisted.logger import Logger

from dfs.metaserver.leader import trash
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.space import Margins
from dfs.metaserver.tables import queries, space
from dfs.protocol.messages import TrashCause

_log = Logger()

MAX_ENDED = 256  # deleted files in one command
FULL_WAIT_TIMEOUT = 20.0
"""Seconds for which the trash waits for other space, which may never stop trickling back, while uploads are refused.
Writers wait longer than that."""
TIGHT_WAIT_TIMEOUT = 600.0
"""The same while uploads still fit."""


async def round(leader: Leader) -> bool:
    """Work out how much space is missing, and purge that much of the trash unless other space is about to return."""
    returning = leader.returning
    now = leader.services.seconds()
    if leader.is_freeing_space():
        returning.expect(now)

    head = await leader.head.read_stale()
    services = leader.services
    margins = Margins(services.roster, leader.views(), head)
    need = returning.needed(now)
    if head is None or not head.waiting + head.stand_ins or not (margins.is_any_short or need.disks):
        returning.trash_waits_since = None
        return False

    copies = (await services.database.read_stale(space.scheme_for, "")).written_copies
    urgent = missing = margins.for_writer(need)
    if not margins.are_short_disks_outgrown:
        urgent = max(urgent, margins.for_healing() if leader.repair_planner.lacks_free_space() else 0)
        missing = max(urgent, margins.for_uploads(copies, leader.write_quorum(copies)))
    if not missing:
        returning.trash_waits_since = None
        return False

    # Space that is on its way back comes first, for a limited time.
    since = returning.trash_waits_since or now
    returning.trash_waits_since = since
    is_full = urgent or not margins.has_free_space(copies)
    timeout = FULL_WAIT_TIMEOUT if is_full else TIGHT_WAIT_TIMEOUT
    if returning.is_expected(now) and now - since < timeout:
        return False
    await _end_early(leader, missing)
    return False


async def _end_early(leader: Leader, missing: int) -> None:
    """Purge the oldest deleted files until about ``missing`` bytes are freed."""
    database = leader.services.database
    count = 0
    while missing > 0 and leader.active:
        ended: list[int] = []
        for file_id, file in await database.read_stale(queries.next_in_trash, MAX_ENDED):
            if missing > 0:
                ended.append(file_id)
                missing -= 0 if file.past.is_stand_in else file.size * file.replication
        if not ended or not leader.active:
            break

        count += await trash.end_early(leader, tuple(ended), TrashCause.DISKS)
        now = leader.services.seconds()
        leader.returning.trash_waits_since = None
        leader.returning.expect(now)
    if count:
        _log.warn("the disks are nearly full, so the trash ends early; deleted files ended: {count}", count=count)
