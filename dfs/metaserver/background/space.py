"""Empties the trash early when the disks run short of space: drafts, and then as many deleted files as it takes.

It yields last.  Space that is on its way back anyway, from the quarantine or from files that ended, comes first.  And
one short disk among many with free space costs no deleted file, because uploads do not need that disk.  Nor does a
disk that the whole trash could not help, or one that the present files alone would fill, as long as they all have some
redundancy.  An upload of unknown size costs only its own top folder's trash (dfs.metaserver.leader.trash.OpenEnded).
What the files free is worked out before any of them ends (dfs.metaserver.leader.purge_plan).
"""

from itertools import batched
from typing import NamedTuple

from twisted.logger import Logger

from dfs.metaserver.leader import trash
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.leader.purge_plan import PurgePlan
from dfs.metaserver.leader.space import SETTLE_SECONDS, Margins, Need
from dfs.metaserver.tables import space, stored_bytes
from dfs.metaserver.tables.records import Head
from dfs.protocol.messages import TrashCause
from dfs.runtime.rest import rest_after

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


class _Demand(NamedTuple):
    """What writers and repairs ask of the trash of one top folder, or with ``folder`` None of all."""

    leader: Leader
    need: Need
    copies: int
    uploads: trash.OpenEnded
    folder: str | None

    def shortage(self, freeable: int) -> Shortage:
        """What must end, if the whole trash frees so many bytes."""
        margins = trash.margins_with(self.leader, freeable).without(self.uploads.foreign_to(self.folder))
        return _shortage(self.leader, margins, self.need, self.copies, self.uploads.idle)


async def round(leader: Leader) -> bool:
    """Work out how much space is missing, and purge that much of the trash unless other space is about to return."""
    returning = leader.returning
    now = leader.services.seconds()
    if leader.is_freeing_space():
        returning.expect(now)

    head = await leader.head.read_stale()
    if head is None:
        return False
    is_planned = now < returning.planned_until
    freeable = trash.freeable(leader, head) if is_planned else trash.counted(head)
    demand = await _demand(leader, head, trash.margins_with(leader, freeable))
    if demand is None:
        returning.trash_waits_since = None
        if not is_planned:
            returning.unfreeable = 0
        return False

    # Space that is on its way back comes first, for a limited time.
    await leader.run(PeriodicJob.MULTIPART_UPLOADS)  # the parts of a completed one still hold their content
    if await leader.ended_lists.read_stale():
        returning.expect(now)
    since = returning.trash_waits_since or now
    returning.trash_waits_since = since
    timeout = FULL_WAIT_TIMEOUT if demand.shortage(freeable).is_urgent else TIGHT_WAIT_TIMEOUT
    if returning.is_expected(now) and now - since < timeout:
        return False
    await _end_early(leader, await _files_to_end(leader, head, demand))
    return False


async def _demand(leader: Leader, head: Head, margins: Margins) -> _Demand | None:
    """What the disks ask of the trash.  None if they lack nothing, or if the trash cannot help."""
    returning = leader.returning
    now = leader.services.seconds()
    need = returning.needed(now)
    if not head.waiting + head.stand_ins or not (margins.is_any_short or need.disks):
        return None

    copies = (await leader.services.database.read_stale(space.scheme_for, "")).written_copies
    if not _shortage(leader, margins, need, copies).missing:
        return None

    uploads = await trash.OpenEnded.count(leader)
    if uploads.active.total() + uploads.idle < returning.open_ended:  # one may have been given up just now
        returning.expect(now)
    returning.open_ended = uploads.active.total() + uploads.idle

    for folder in (None, *await uploads.folders_with_trash(leader)):
        demand = _Demand(leader, need, copies, uploads, folder)
        if demand.shortage(margins.trash).missing:
            return demand
    return None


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


async def _files_to_end(leader: Leader, head: Head, demand: _Demand) -> list[int]:
    """Choose the first files of the trash that free what is missing.  The count of the trash is only an upper bound, so
    the plan goes on until what it has found is reason enough, or until it knows what the whole trash frees.
    """
    services = leader.services
    began = services.seconds()
    plan = PurgePlan(demand.folder)
    missing = 0
    while leader.active and not (plan.is_whole or plan.is_full or 0 < missing <= plan.on_disks):
        await services.database.read_stale(plan.extend)
        missing = demand.shortage(plan.freed).missing

    if plan.is_whole and demand.folder is None:
        now = services.seconds()
        leader.returning.unfreeable = max(0, trash.counted(head) - plan.freed)
        leader.returning.planned_until = now + max(SETTLE_SECONDS, rest_after(now - began))
    elif plan.is_full and stored_bytes.is_counted(head):
        missing = demand.shortage(trash.counted(head)).missing
    return plan.files_for(missing)


async def _end_early(leader: Leader, files: list[int]) -> None:
    """Purge these files from the trash."""
    count = 0
    for ended in batched(files, MAX_ENDED, strict=False):
        if not leader.active:
            break
        count += await trash.end_early(leader, ended, TrashCause.DISKS)
        leader.returning.trash_waits_since = None
        leader.returning.expect(leader.services.seconds())
    if count:
        _log.warn("the disks are nearly full, so the trash ends early; deleted files ended: {count}", count=count)
