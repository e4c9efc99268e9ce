"""Starts the planner's sweeps when they are due (dfs.metaserver.healing.sweeps), and records their position in the
tables.
"""

from attrs import evolve

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import KeepPlace
from dfs.metaserver.healing import trimmer
from dfs.metaserver.healing.scans import SWEEP
from dfs.metaserver.healing.sweeps import PROMPT_PERIOD, begin_if_due
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import Stage, Walker, WalkRecord
from dfs.metaserver.tables.walks import KEEP_EVERY
from dfs.protocol.values import NodeState


async def round(leader: Leader) -> bool:
    sweeps = leader.repair_planner.sweeps
    trims = leader.trims
    services = leader.services
    sweeps.has_missed_surplus = sweeps.has_missed_surplus or trims.has_missed
    trims.has_missed = False
    views = leader.views()
    knows_free_space = _knows_free_space(views)
    sweeps.is_held = trims.busy() > trimmer.MAX_WAITING // 2 or not knows_free_space
    sweeps.begin_surplus_if_due(services.seconds())

    if sweeps.walk is None:
        sweeps.walk = sweeps.kept = await services.database.read_stale(schema.WALKS.get, Walker.SWEEP) or WalkRecord()
        sweeps.kept_at = services.seconds()
        sweeps.go_on_with(sweeps.walk)

    walk = sweeps.walk
    if knows_free_space:
        walk = await _begun(leader, walk, views)
    walk = _advanced(leader, walk)
    sweeps.walk = walk
    if walk != sweeps.kept:
        await services.database.propose(KeepPlace(Walker.SWEEP, walk), Changed)
        sweeps.kept = walk
    return False


def _knows_free_space(views: tuple[NodeView, ...]) -> bool:
    """Whether every live node has reported its free space.  Until then a new leader cannot evaluate placements."""
    return all(view.total for view in views if view.state is NodeState.ALIVE)


def _advanced(leader: Leader, walk: WalkRecord) -> WalkRecord:
    """The walk's record with its position updated, which happens every KEEP_EVERY seconds and at its end."""
    sweeps = leader.repair_planner.sweeps
    now = leader.services.seconds()
    is_over = SWEEP not in sweeps.after and not leader.repair_planner.is_busy()
    if walk.stage is Stage.RESTING or not (is_over or now >= sweeps.kept_at + KEEP_EVERY):
        return walk
    at = leader.repair_planner.swept_to(walk.at)
    sweeps.kept_at = now
    if at is not None:
        return evolve(walk, at=at)
    if sweeps.all_began is not None:
        sweeps.rest.add(now - sweeps.all_began, now)
        sweeps.all_began = None
    return evolve(walk, stage=Stage.RESTING, at=b"")


async def _begun(leader: Leader, walk: WalkRecord, views: tuple[NodeView, ...]) -> WalkRecord:
    """Start a sweep if one is due, and return its record."""
    sweeps = leader.repair_planner.sweeps
    head = await leader.head.read_stale()
    if head is None or not head.chunks:
        return walk
    first_unfinished = await leader.first_unfinished.read_stale()
    now = leader.services.seconds()
    if leader.allocation.has_avoided:
        leader.allocation.has_avoided = False
        sweeps.prompt_until = now + PROMPT_PERIOD

    stored = head.generation, head.chunks, first_unfinished
    wants_new = sweeps.wants_new(stored, now)
    must_rest = sweeps.rest.left(now) > 0
    walk, begins = begin_if_due(
        walk, views, leader.now_ms(), first_unfinished, wants_new, must_rest, sweeps.has_repaired
    )
    sweeps.has_repaired = False
    if begins:
        if not walk.at:
            sweeps.all_began = now
        sweeps.stored = stored
        sweeps.new_at = now
        sweeps.go_on_with(walk)
    return walk
