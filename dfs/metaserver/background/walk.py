"""The walk over all files, which marks those that differ from their folder's policy (dfs.metaserver.apply.walks).

It runs after a change of a policy, once after an upgrade, and otherwise as a rare routine.  It makes two passes.  The
first traces which folders show shared bytes.  Only then can the second know that no folder needs a chunk as safe as it
is.  The next leader goes on from the place that was kept last.
"""

from attrs import evolve

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import KeepPlace, MarkFiles
from dfs.metaserver.background.conversion import follow_and_recount
from dfs.metaserver.leader.conversions import Walk
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables import conversions, schema
from dfs.metaserver.tables.records import Stage, Walker, WalkRecord
from dfs.metaserver.tables.walks import KEEP_EVERY, ROUTINE_MS

SLICE_SECONDS = 0.05  # seconds after which a round reads no further page, so that the tables mostly serve others
MAX_PAGES = 20  # of a round at most


async def round(leader: Leader) -> bool:
    state = leader.conversions
    services = leader.services
    kept = await leader.kept_walk.read_stale()
    if kept is None or not leader.has_inventories():
        return False
    if kept.stage is Stage.RESTING:
        if kept.due_ms <= leader.now_ms() and not leader.walk_rest.left(services.seconds()):
            await _keep(leader, WalkRecord(kept.asked, leader.now_ms() + ROUTINE_MS, Stage.TRACING, is_routine=True))
        return False

    began = services.seconds()
    walk = state.walk
    if walk is None or (walk.asked, walk.stage) != (kept.asked, kept.stage):
        start = schema.place_of(kept.at) if kept.at else (0, 0)
        walk = state.walk = Walk(kept.asked, kept.stage, start, began)

    for _ in range(MAX_PAGES):
        page_began = services.seconds()
        has_more = await _read_page(leader, walk, kept.folder)
        leader.walk_rest.add(services.seconds() - page_began, services.seconds())
        if not has_more:
            state.walk = None
            state.review_soon()  # for what had to wait for the trace
            stage = Stage.WALKING if walk.stage is Stage.TRACING else Stage.RESTING
            await _keep(leader, evolve(kept, stage=stage, at=b""))
            return True
        if services.seconds() - began >= SLICE_SECONDS:
            break

    if services.seconds() - walk.kept >= KEEP_EVERY:
        walk.kept = services.seconds()
        await _keep(leader, evolve(kept, at=schema.place(*walk.at)))
    return False


async def _read_page(leader: Leader, walk: Walk, folder: str) -> bool:
    """Process one page of a walk, and return whether another follows.  The position advances only once all findings are
    in the tables.
    """
    database = leader.services.database
    traced = walk.traced
    walk.traced = {}  # after a failure the page is read again, with all its rows
    if walk.stage is Stage.TRACING:
        found = await database.read_stale(conversions.trace, walk.at, False, traced)
    else:
        found = await database.read_stale(conversions.walk, walk.at, False, folder)

    is_done = await follow_and_recount(leader, found)
    files = {due.key[0] for due in found.due} | (set() if is_done else found.lowered)
    if files:
        await database.propose(MarkFiles(tuple(sorted(files))), Changed)
        leader.conversions.review_soon()
    walk.at = found.next or walk.at
    walk.traced = traced
    return found.next is not None


async def _keep(leader: Leader, walk: WalkRecord) -> None:
    if walk.due_ms <= leader.now_ms():
        walk = evolve(walk, due_ms=leader.now_ms() + ROUTINE_MS)
    await leader.services.database.propose(KeepPlace(Walker.CONVERSIONS, walk), Changed)
