"""Re-replication: orders copies of the chunks that lack replicas, and the copies for drains and rebalancing.

dfs.metaserver.healing.planner decides; here it is given pages of the tables, and its copies become jobs.  A job rides
on a heartbeat answer to its source, which sends the replica to the target.  The checksum in the job is the committed
one, never that of the bytes at hand.
"""

from attrs import evolve

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import MAX_MOVES, BeginCopies, CopyTarget
from dfs.metaserver.healing.broken_links import PROBE_SECONDS
from dfs.metaserver.healing.conversion import by_health
from dfs.metaserver.healing.pending import Copy
from dfs.metaserver.healing.scans import answer
from dfs.metaserver.leader.jobs import make_job
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.placement.replication import Need
from dfs.protocol.messages import PROBE_FILE, Job, JobKind, Recode
from dfs.protocol.redundancy import chunk_of
from dfs.protocol.security.keys import Spread
from dfs.protocol.values import REPLACES_LOST, GrantKind

SLICE_SECONDS = 0.003  # seconds for which one round classifies and plans: meanwhile the reactor does nothing else
MIN_PLAN_SECONDS = 0.001  # of them for planning, however long it took to classify what was read


async def round(leader: Leader) -> bool:
    """Read a page for the planner, then order the copies that it plans.  Returns whether more work is waiting."""
    services = leader.services
    planner = leader.repair_planner
    if not leader.has_inventories():
        return False

    began = services.seconds()
    request = planner.request()
    if request is not None:
        reply = await services.database.read_stale(answer, request)
        # A page is evaluated by what the planner knows of the nodes: a drain is finished as of that entry.
        reply = evolve(reply, at=min(reply.at, leader.followed))
        if not leader.active:
            return False
        began = services.seconds()
        planner.receive(reply, began)

    now = services.seconds()
    until = max(began + SLICE_SECONDS, now + MIN_PLAN_SECONDS)
    copies = planner.plan(now, lambda: services.seconds() >= until)
    for copy in copies:
        _order(leader, copy)
    for source, target in planner.links.to_probe(now, leader.liveness.heard_last):
        _probe(leader, source, target, now)
    await _note_targets(leader, copies)
    return request is not None or planner.has_more


async def _note_targets(leader: Leader, copies: list[Copy]) -> None:
    """Record the targets of new copies in the tables.  The copies do not wait for this.  If leadership ends before it
    is recorded, the next leader's inventories find them.
    """
    targets = [CopyTarget(each.target, each.chunk.file_id, each.chunk.index) for each in copies if not each.is_restore]
    for first in range(0, len(targets), MAX_MOVES):
        command = BeginCopies(tuple(targets[first : first + MAX_MOVES]))
        if not leader.disk_space.is_read_only:
            await leader.services.database.propose(command, Changed)


def _probe(leader: Leader, source: int, node: int, now: float) -> None:
    if target := leader.services.roster.target(node):
        job = make_job(next(leader.probe_numbers), JobKind.COPY, PROBE_FILE, 0, 0, targets=(target,))
        leader.jobs.put(source, job, now + PROBE_SECONDS)


def _order(leader: Leader, copy: Copy) -> None:
    services = leader.services
    chunk = copy.chunk
    target = services.roster.target(copy.target)
    now = services.seconds()
    if target is None:
        leader.repair_planner.result(copy.job, False, now)
        return

    kind = JobKind.RESTORE if copy.is_restore else JobKind.COPY
    where = chunk.file_id, chunk.index, chunk.generation
    if copy.is_rebuild:
        job = _rebuild(leader, copy)
    else:
        grant = leader.grants.sign(GrantKind.COPY, *where, spread=Spread((target,), 1))
        job = make_job(copy.job, kind, *where, chunk.length, chunk.sha256, (target,), grant, run=copy.run)
    if not copy.is_restore:
        services.roster.promise((copy.target,), chunk.length, copy.takes_stream)
    leader.jobs.put(copy.source, job, now + copy.seconds)


def _rebuild(leader: Leader, copy: Copy) -> Job:
    """Build the job that reconstructs a lost shard from the others.  The result must have the recorded hash."""
    shard = copy.chunk
    siblings = copy.chunk.siblings
    assert shard.coded is not None
    held = [(index, node) for index, each in siblings.items() for node in each.nodes if node in leader.services.roster]
    ordered = by_health(held, {node: leader.view(node) for _, node in held})
    sources = leader.pieces_to_read((index, node, siblings[index].sha256) for index, node in ordered)
    evidence = REPLACES_LOST if copy.urgency < Need.LEAVING else 0
    output = leader.piece_to_write(shard.file_id, shard.generation, shard.index, copy.target, shard.sha256, evidence)
    whole = shard.coded.record
    recode = Recode(sources, (output,), shard.scheme.parity)
    where = shard.file_id, chunk_of(shard.index), shard.generation
    return make_job(copy.job, JobKind.RECODE, *where, whole.length, whole.sha256, recode=recode, run=copy.run)
