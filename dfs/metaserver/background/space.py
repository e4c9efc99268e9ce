"""Empties the trash early when the disks run short of space: as many deleted files as it takes, the oldest first.

It yields last.  Space that is on its way back anyway, from the quarantine or from files that ended, comes first.  And
one short disk among many with free space costs no deleted file, because uploads do not need that disk.  Nor does a
disk that the whole trash could not help, or one that the present files alone would fill, as long as they all have some
redundancy.  An upload of unknown size costs only its own top folder's trash (dfs.metaserver.leader.trash.OpenEnded).
"""

from collections.abc import AsyncIterator
from typing import NamedTuple

from twisted.logger import Logger

from dfs.metaserver.leader import trash
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.space import Margins, Need
from dfs.metaserver.tables import queries, space
from dfs.metaserver.tables.records import FileRecord
from dfs.protocol.messages import TrashCause
from dfs.protocol.messages.folders import top_folder

_log = Logger()

MAX_ENDED = 256  # deleted files in one command
FULL_WAIT_TIMEOUT = 20.0
"""Seconds for which the trash waits for other space, which may never stop trickling back, while uploads are refused.
Writers wait longer than that."""
TIGHT_WAIT_TIMEOUT = 600.0
"""The same while uploads still fit."""


class Shortage(NamedTuple):
    """The bytes of the trash that must end, with their copies.  It ``is_urgent`` if a writer or a repair waits."""

    missing: int
    is_urgent: bool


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
    if not _shortage(leader, margins, need, copies).missing:
        returning.trash_waits_since = None
        return False

    uploads = await trash.OpenEnded.count(leader)
    if uploads.active.total() + uploads.idle < returning.open_ended:  # one may have been given up just now
        returning.expect(now)
    returning.open_ended = uploads.active.total() + uploads.idle

    for folder in (None, *await uploads.folders_with_trash(leader)):
        shortage = _shortage(leader, margins.without(uploads.foreign_to(folder)), need, copies, uploads.idle)
        if shortage.missing:
            break
    else:
        returning.trash_waits_since = None
        return False

    # Space that is on its way back comes first, for a limited time.
    since = returning.trash_waits_since or now
    returning.trash_waits_since = since
    timeout = FULL_WAIT_TIMEOUT if shortage.is_urgent else TIGHT_WAIT_TIMEOUT
    if returning.is_expected(now) and now - since < timeout:
        return False
    await _end_early(leader, shortage.missing, folder)
    return False


def _shortage(leader: Leader, margins: Margins, need: Need, copies: int, idle: int = 0) -> Shortage:
    """What waiting writers, repairs and future uploads lack.

    :param idle: the bytes of uploads that may have been given up.  The trash ends for those only if somebody waits.
    """
    urgent = margins.for_writer(need)
    if trash.expects_a_disk(leader):
        return Shortage(urgent, bool(urgent))
    if leader.repair_planner.lacks_free_space() and trash.yields_to_copies(leader, margins):
        urgent = max(urgent, margins.for_healing())

    disks = trash.disks_to_keep_free(leader, margins, copies)
    missing = max(urgent, margins.without(idle).for_uploads(disks, leader.write_quorum(copies)))
    return Shortage(missing, bool(urgent) or not margins.has_free_space(disks))


async def _end_early(leader: Leader, missing: int, folder: str | None) -> None:
    """Purge drafts, and then the oldest deleted files, until about ``missing`` bytes are freed.

    :param folder: the top folder whose files may end.  None is all.
    """
    count = 0
    async for page in _pages(leader):
        ended: list[int] = []
        for file_id, file in page:
            if missing > 0 and folder in (None, top_folder(file.name)):
                ended.append(file_id)
                missing -= 0 if file.past.is_stand_in else file.size * file.replication
        if not leader.active:
            break
        if not ended:
            continue

        count += await trash.end_early(leader, tuple(ended), TrashCause.DISKS)
        now = leader.services.seconds()
        leader.returning.trash_waits_since = None
        leader.returning.expect(now)
        if missing <= 0:
            break
    if count:
        _log.warn("the disks are nearly full, so the trash ends early; deleted files ended: {count}", count=count)


async def _pages(leader: Leader) -> AsyncIterator[list[tuple[int, FileRecord]]]:
    """The trash in the order in which it gives way."""
    for query in (queries.drafts_in_trash, queries.next_in_trash):
        after = (0, 0)
        while page := await leader.services.database.read_stale(query, MAX_ENDED, after):
            yield page
            after = page[-1][1].ends_ms, page[-1][0]
