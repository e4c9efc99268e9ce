"""Chooses the error that a writer gets when the disks are full, and handles the requests that help to free space.

The state machine only sees that too few nodes were chosen.  The leader knows why.  While space is on its way back the
error is Unavailable, so the writer goes on trying.  Otherwise it is ClusterFull, which is final.
"""

from collections.abc import Callable

from attrs import evolve

from dfs.disk.watermarks import Fullness
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import EndMultipart, ExpireUpload
from dfs.metaserver.leader import trash
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.leader.space import Need
from dfs.metaserver.leader.unfinished import unfinished
from dfs.metaserver.placement.capacity import max_file_size
from dfs.metaserver.placement.policy import size_for
from dfs.metaserver.requests.free_space import free_space
from dfs.metaserver.requests.space_use import SpaceCount
from dfs.metaserver.tables import queries, space, stored_bytes
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, ClusterFull, DFSError, FileTooLarge, NoSpace, Unavailable
from dfs.protocol.limits import MAX_HINT
from dfs.protocol.messages.space import Remedy
from dfs.protocol.messages.users import GUEST
from dfs.protocol.redundancy import DEFAULT_COPIES, Scheme
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.values import MAX_REPLICATION, NodeState
from dfs.runtime.units import format_size

FOR_ADMINS = Remedy.END_UPLOADS, Remedy.DROP_HISTORY, Remedy.DROP_VERSIONS, Remedy.REMOVE_MIRROR
FULL = "the disks are full"
ONE_COPY = "Only one disk has ample space: with DFS_WRITE_QUORUM=1, dfs stores new files there without redundancy"
MAX_ENDED = 256  # uploads in one request


async def refusal(leader: Leader, replication: int, length: int) -> DFSError | None:
    """The error for a chunk that got too few nodes, if lack of space is the reason.  Otherwise None, as when too few
    disks work for the write quorum.
    """
    quorum = leader.write_quorum(replication)
    usable_by_disk = _free_for_uploads(leader)
    if len(usable_by_disk) < quorum:
        return None
    if sum(usable >= size_for(length) for usable in usable_by_disk) >= quorum:
        is_promised = sum(view.free_for_uploads >= size_for(length) for view in leader.views()) < quorum
        return Unavailable("other uploads were promised the last room", hint="try again") if is_promised else None
    return await _full(leader, FULL, Need(quorum, size_for(length)))


async def check_members(leader: Leader) -> None:
    """Refuse a new file while the metadata servers are short of space.  Raises ClusterFull, Unavailable."""
    if short := leader.disk_space.short:
        message = f"the disks of the metadata members {', '.join(short)} are full"
        raise await _full(leader, message, Need(len(_free_for_uploads(leader))))


async def explained(leader: Leader, replication: int, length: int, granted: m.UploadsGranted) -> m.UploadsGranted:
    """Improve the refusals of a batch that found too few targets, if full disks are the reason."""
    if len(granted.targets) >= granted.quorum:
        return granted
    error = await refusal(leader, replication, length)
    if error is None:
        return granted

    better = m.Refusal(error.code, error.message, error.hint)
    outcomes = (
        evolve(each, refusal=better) if each.refusal and each.refusal.code == Unavailable.code else each
        for each in granted.outcomes
    )
    return evolve(granted, outcomes=tuple(outcomes))


def _free_for_uploads(leader: Leader) -> list[int]:
    """The bytes that uploads may still take on each working disk, as its server last reported."""
    roster = leader.services.roster
    entries = [roster.entry(view.number) for view in leader.views() if view.state is NodeState.ALIVE]
    return [roster.free_for_uploads(entry) for entry in entries if entry and entry.total]


def _has_one_roomy_disk(leader: Leader) -> bool:
    """Whether uploads need several disks, and all but one are full or nearly so."""
    roster = leader.services.roster
    entries = [roster.entry(view.number) for view in leader.views() if view.state is NodeState.ALIVE]
    roomy = sum(roster.fullness(entry) is Fullness.ROOMY for entry in entries if entry)
    return roomy == 1 < min(len(entries), leader.write_quorum(DEFAULT_COPIES))


async def _full(leader: Leader, message: str, need: Need) -> DFSError:
    """
    The error for a write that full disks refuse.

    :param need: the trash yields until it is met, if it can meet it.
    """
    if leader.disk_space.is_read_only or leader.is_forked:  # nothing can be freed
        return ClusterFull(message)

    will_yield = await trash.will_yield(leader, need)
    if will_yield:
        leader.returning.need(need, leader.services.seconds())
    if will_yield or await _is_returning(leader):
        is_erasing = will_yield or leader.garbage.busy()  # otherwise chunks move, or a disk has not reported yet
        doing = "space is being freed" if is_erasing else "dfs is still looking for room"
        return Unavailable(f"{message}, and {doing}", hint="try again in a moment")
    return ClusterFull(message)


async def _is_returning(leader: Leader) -> bool:
    """Whether space is about to be freed, as it is right after a file was deleted.  A disk that has not reported yet
    may have free space too.
    """
    leader.pace.note_activity()  # the jobs that give space back may have work now
    await leader.run(PeriodicJob.TABLE_CHANGES)
    ended_lists = await leader.services.database.read_stale(queries.ended_lists, 1)
    if leader.is_freeing_space() or ended_lists:
        leader.returning.expect(leader.services.seconds())
    is_unheard = any(view.state is NodeState.ALIVE and not view.total for view in leader.views())
    return is_unheard or leader.returning.is_expected(leader.services.seconds())


async def _trash_length(leader: Leader) -> int:
    head = await leader.head.read_stale()
    return 0 if head is None else min(stored_bytes.total(head).trash, trash.freeable(leader, head))


class _Shortfall(FileTooLarge):
    """
    A file does not fit on the disks.

    :ivar lacking: bytes of the file that would not fit even without the trash.
    """

    def __init__(self, length: int, fits: int) -> None:
        super().__init__(f"the file has {format_size(length)}, and the disks take {format_size(fits)} at most")
        self.lacking = length - fits


class SpaceRequests:
    """
    Handles the requests about space, and adds advice to refusals for full disks.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, leading: Callable[[], Leader]) -> None:
        self._leading = leading
        self._count = SpaceCount()

    async def space(self, request: m.GetSpace, user: Principal) -> m.SpaceUse:
        return await self._use_for(user)

    async def _use_for(self, user: Principal) -> m.SpaceUse:
        leader = self._leading()
        use = await self._count.of(leader)
        now = leader.services.seconds()
        if not user.admin:
            use = evolve(use, largest_in_trash=())
        if use.remedy in FOR_ADMINS and not (user.admin or user.gateway):
            use = evolve(use, remedy=Remedy.ASK_ADMIN, place="")
        return evolve(use, is_returning=leader.returning.is_expected(now))

    async def with_advice(self, error: NoSpace, user: Principal) -> NoSpace:
        """Add to an error what uses the space, and the step that frees the most.  No erasing is advised for a file that
        would still not fit afterwards.
        """
        kind = FileTooLarge if isinstance(error, _Shortfall) else type(error)
        if user.name == GUEST.name and not user.admin:  # anybody may write to a public bucket
            return kind(FULL, m.SpaceUse(remedy=Remedy.ASK_ADMIN).advice)
        use = await self._use_for(user)
        if isinstance(error, _Shortfall) and use.command and use.frees - use.trash < error.lacking:
            use = evolve(use, remedy=Remedy.DELETE_FILES)
        hint = f"{use.advice}. {ONE_COPY}" if _has_one_roomy_disk(self._leading()) else use.advice
        if len(hint.encode()) > MAX_HINT:
            hint = evolve(use, remedy=Remedy.ASK_ADMIN).advice
        return kind(f"{error.message} ({use.holders})", hint)

    async def batch_with_advice(self, granted: m.UploadsGranted, user: Principal) -> m.UploadsGranted:
        """Add advice to a batch's ClusterFull refusals."""
        full = {each.refusal for each in granted.outcomes if each.refusal and each.refusal.code == ClusterFull.code}
        if not full:
            return granted
        error = await self.with_advice(ClusterFull(next(iter(full)).message), user)
        better = m.Refusal(error.code, error.message, error.hint)
        outcomes = (evolve(each, refusal=better) if each.refusal in full else each for each in granted.outcomes)
        return evolve(granted, outcomes=tuple(outcomes))

    async def check_room(self, request: m.CheckRoom) -> m.Done:
        """Refuse an upload that would not fit even if the quarantine and the trash were emptied."""
        leader = self._leading()
        copies = request.replication
        if not 1 <= copies <= MAX_REPLICATION:
            raise BadRequest(f"replication {copies} is not from 1 to {MAX_REPLICATION}")

        services = leader.services
        scheme = await leader.services.database.read_stale(space.scheme_for, request.name)
        roster = services.roster
        quorum = leader.write_quorum(copies)
        usable = [view.number for view in leader.views() if view.state in (NodeState.ALIVE, NodeState.SUSPECT)]
        usable_by_disk = [
            roster.free_for_uploads(entry) + entry.quarantined_bytes for entry in map(roster.entry, usable) if entry
        ]
        schemes = (scheme, Scheme.copies(copies)) if scheme.is_coded else (Scheme.copies(copies),)
        fits = max(max_file_size(each, quorum, usable_by_disk) for each in schemes)
        fits += int(await _trash_length(leader) * max(1, scheme.written_copies / min(scheme.overhead, quorum)))
        if (
            request.length <= fits
            or len(_free_for_uploads(leader)) < max(quorum, len(usable_by_disk))
            or await _is_returning(leader)
        ):
            return m.Done()
        if sum(map(bool, _free_for_uploads(leader))) < quorum:
            raise ClusterFull(FULL)
        raise _Shortfall(request.length, fits)

    async def free_space(self, request: m.GetFreeSpace) -> m.FreeSpace:
        if request.copies > MAX_REPLICATION:
            raise BadRequest(f"replication {request.copies} is not from 1 to {MAX_REPLICATION}")
        leader = self._leading()
        found = await free_space(leader, request.name, request.copies)
        if request.wanted <= found.free:
            return found
        return evolve(found, is_returning=await _is_returning(leader))

    async def end_idle_uploads(self, request: m.EndIdleUploads) -> m.UploadsEnded:
        leader = self._leading()
        count = 0
        length = 0
        propose = leader.services.database.propose
        idle_since_ms = max(0, leader.now_ms() - leader.leases.lease_ms)
        async for each in unfinished(leader):
            if each.is_idle and count == MAX_ENDED:
                return m.UploadsEnded(count, length, True)
            if each.is_idle:
                if each.epoch is None:
                    await propose(EndMultipart(each.id, idle_since_ms), Changed)
                    leader.wake(PeriodicJob.MULTIPART_UPLOADS)
                else:
                    await propose(ExpireUpload(each.id, each.epoch), Changed)
                count += 1
                length += each.bytes
                leader.returning.expect(leader.services.seconds())
        return m.UploadsEnded(count, length, False)
