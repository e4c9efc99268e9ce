"""Requests about the redundancy of folders; see dfs.protocol.messages.policies."""

from collections import Counter
from collections.abc import Callable
from functools import partial

from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.placement.replication import LEAVING
from dfs.metaserver.services import Services
from dfs.metaserver.tables import conversions, space
from dfs.metaserver.tables.records import Stage
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, NotReady
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.redundancy import DEFAULT_COPIES, Policy, Scheme, capacity_for, does_not_fit, policy_for
from dfs.protocol.values import BLOCK, NodeState

MAX_BACKLOG = 1000  # chunks that wait for their conversion before writers are asked to help
AUTOMATIC_SHARE = 0.9  # of each disk's free space, for a scheme that no person has chosen; uploads get the rest
MIN_LARGE_CHUNKS = 32  # large chunks that must fit on a disk


class PolicyRequests:
    """
    Handles the requests about redundancy policies.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._database = services.database
        self._leading = leading

    async def get(self, request: m.GetPolicy) -> m.FolderPolicy:
        """Return a folder's redundancy policy.  Every writer asks this, so a cluster without policies answers without a
        read.
        """
        leader = self._leading()
        state = leader.conversions
        answer = partial(m.FolderPolicy, reserves_parts=True, takes_drafts=leader.feature_level.has(LEVEL_11))
        if state.has_policies is False:
            return answer("", None)
        found: m.FolderPolicy = await self._database.read_stale(conversions.policy_of, request.folder)
        large = _large_chunk(leader, found.policy.scheme) if found.policy else 0
        is_behind = len(state.waiting) > MAX_BACKLOG
        return answer(found.folder, found.policy, is_behind, large, fast_shards=True)

    async def set(self, request: m.SetPolicy) -> m.Done:
        """Set a folder's redundancy policy.  Raises BadRequest for too few disks or too little free space."""
        leader = self._leading()
        if request.policy is not None:
            self._check(leader, request.policy)
        await self._check_free_space(leader, request)
        if request.policy is not None:
            leader.conversions.has_policies = True  # before any writer can be told that it is set
        try:
            return await self._database.propose(request, m.Done)
        finally:  # it may be applied even if the answer was not waited for
            leader.conversions.policy_changed()

    def _check(self, leader: Leader, policy: Policy) -> None:
        policy.scheme.check()
        least = policy_for(policy.scheme, machines(leader)).per_machine
        if policy.per_machine < least:
            raise BadRequest(f"{policy.scheme} would need {least} pieces on one machine, not {policy.per_machine}")

    async def _check_free_space(self, leader: Leader, request: m.SetPolicy) -> None:
        """Refuse a policy under which the folder's files would not fit.  A scheme that takes less space is never
        refused, because each converted chunk helps.  The trash does not keep files from their first redundancy: it
        ends early when healing needs its space.
        """
        policy = request.policy
        if policy is None and request.folder:
            policy = (await self._database.read_stale(conversions.policy_of, "")).policy
        if policy is not None:
            former, size = await self._stored(leader, request.folder)
            excess = _excess(leader, former, size, policy.scheme, AUTOMATIC_SHARE if policy.automatic else 1.0)
            if excess and not request.folder and not former.parity and not policy.scheme.is_coded:
                excess = max(0, excess - await self._trash_within(leader, size))
            if excess and policy.scheme.overhead > former.overhead:
                raise does_not_fit(policy.scheme, excess)

    async def _stored(self, leader: Leader, folder: str) -> tuple[Scheme, int]:
        """The present scheme of a folder, and about how many bytes are stored under its policy.  What the disks hold
        is a second bound, because runs of zeros take no space there.
        """
        policy = (await self._database.read_stale(conversions.policy_of, folder)).policy
        scheme = policy.scheme if policy else Scheme.copies(max(1, min(DEFAULT_COPIES, sum(machines(leader)))))
        others = [each.folder for each in await leader.policies()]
        size = await self._database.read_stale(conversions.size_of, folder, others)
        return scheme, min(size, int(sum(view.held for view in leader.views()) / scheme.overhead))

    async def _trash_within(self, leader: Leader, size: int) -> int:
        """How many of the ``size`` bytes under the default policy would at least be freed by the end of the trash."""
        others = {each.folder for each in await leader.policies()} - {""}
        trash = 0
        folder: str | None = ""
        while folder is not None:
            pasts, folder = await self._database.read_stale(space.folder_pasts, folder, leader.now_ms())
            trash += sum(past.stored.trash for past in pasts if past.folder not in others and past.frees_trash)
        return max(0, size - (await self._database.read_stale(conversions.size_of, "", others) - trash))

    async def coding(self, request: m.GetCoding) -> m.Coding:
        leader = self._leading()
        excess = 0
        if (scheme := request.scheme) is not None:
            scheme.check()
            former, size = await self._stored(leader, request.folder)
            excess = _excess(leader, former, size, scheme)
        policies = await leader.policies()
        state = leader.conversions
        walk = await leader.kept_walk.read_stale()
        head = await leader.head.read_stale()
        is_walking = bool(state.has_policies and walk and walk.stage is not Stage.RESTING and not walk.is_routine)
        await leader.run(PeriodicJob.TABLE_CHANGES)  # so that files which were just stored or moved are counted
        review = state.review if state.review and state.review.left else state.last_review
        obstacle = review.obstacle[:500] if review.left else ""
        waiting, exposed = state.waiting_bytes(head.marked_bytes if head else 0)
        progress = waiting, is_walking or state.is_counting, obstacle
        return m.Coding(machines(leader), *progress, tuple(policies), exposed, excess, "", _healing(leader))

    async def schemes(self, request: m.GetSchemes) -> m.Schemes:
        self._leading()
        return m.Schemes(await self._database.read(conversions.schemes, request.file_ids))


def _large_chunk(leader: Leader, scheme: Scheme) -> int:
    """The chunk size to advise for long files, or 0 for the usual one.  A disk takes large chunks only while it has 64
    MiB free, so they are not advised where the disks are small or nearly full.
    """
    roster = leader.services.roster
    size = leader.services.config.large_chunk
    serving = (number for number in roster.numbers() if leader.state(number) is not NodeState.DEAD)
    entries = [entry for entry in map(roster.entry, serving) if entry is not None]
    if not scheme.is_coded:
        return 0
    if size >= (row := scheme.data * BLOCK):
        size = -(-size // row) * row  # shards of whole blocks are coded without a copy
    with_space = sum(roster.free_for_uploads(entry) >= MIN_LARGE_CHUNKS * size for entry in entries)
    return size if with_space >= max(1, min(scheme.pieces, sum(bool(entry.total) for entry in entries))) else 0


def _healing(leader: Leader) -> m.HealingLeft:
    copies = leader.repair_planner
    trims = leader.trims
    chunks = copies.debt().chunks + trims.unfinished()
    is_stuck = chunks and not (copies.is_busy() or trims.busy())
    obstacle = (copies.work().reason or "a disk that they need does not answer") if is_stuck else ""
    return m.HealingLeft(chunks, copies.is_examining() or copies.sweeps.is_counting, obstacle[:500])


def _excess(leader: Leader, former: Scheme, size: int, scheme: Scheme, usable: float = 1.0) -> int:
    """How many of ``size`` bytes would not fit after a conversion from ``former`` to ``scheme``, in the share
    ``usable`` of each disk.  Raises NotReady if that depends on disks that have not yet reported to this leader.
    """
    roster = leader.services.roster
    views = leader.views()
    share = size * former.overhead / max(1, sum(view.held for view in views))
    free: dict[str, list[int]] = {}
    for view in views:
        if view.state not in (NodeState.DEAD, *LEAVING) and (entry := roster.entry(view.number)):
            free.setdefault(entry.record.machine, []).append(int(usable * (view.free_for_uploads + share * view.held)))
    excess = max(0, size - capacity_for(scheme, list(free.values())))
    if excess and any(view.state is NodeState.ALIVE and not view.total for view in views):
        raise NotReady("some disks have not reported their free space yet")
    return excess


def machines(leader: Leader) -> tuple[int, ...]:
    """The number of disks in service on each machine, the largest first."""
    roster = leader.services.roster
    serving = (number for number in roster.numbers() if leader.state(number) not in (NodeState.DEAD, *LEAVING))
    disks = Counter(entry.record.machine for entry in map(roster.entry, serving) if entry is not None)
    return tuple(sorted(disks.values(), reverse=True))
