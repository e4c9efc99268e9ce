"""Removes surplus replicas, and stale replicas of outdated generations.

dfs.metaserver.healing.trimmer and dfs.metaserver.healing.stale decide.  Nothing is begun while a chunk that lacks
copies could get one; nothing is ordered from a node whose whole inventory this leader has not seen, nor from any node
once one of them holds what this history never issued.
"""

from dfs.metaserver.apply.answers import Changed, Retired
from dfs.metaserver.apply.commands import RetireReplicas, TrimmedReplicas
from dfs.metaserver.healing import stale, trimmer
from dfs.metaserver.healing.stale import StaleOrder
from dfs.metaserver.healing.trimmer import STEP_TIMEOUT, Order, Verify, retirement
from dfs.metaserver.leader.jobs import make_job
from dfs.metaserver.leader.leader import Leader
from dfs.protocol.messages import JobKind, Removal, RemovalKind, Survivor
from dfs.protocol.redundancy import chunk_of
from dfs.protocol.values import FileId, Generation, NodeNumber


async def round(leader: Leader) -> bool:
    database = leader.services.database
    trims = leader.trims
    trims.expire(leader.services.seconds())
    if not leader.repair_planner.is_short():
        await _read_surplus(leader)
        await _read_stale(leader)
    if not leader.active:
        return False

    for verify in trims.verifications():
        _verify(leader, verify)
    if retiring := trims.retirements():
        command = RetireReplicas(tuple(retirement(trim) for trim in retiring))
        retired = await database.propose(command, Retired)
        trims.retired(retiring, retired.taken, retired.index)
        if not leader.active:
            return False

    for order in trims.orders():
        _trim(leader, order)
    while trimmed := trims.reports():
        await database.propose(TrimmedReplicas(trimmed), Changed)
    return False


async def _read_surplus(leader: Leader) -> None:
    now = leader.services.seconds()
    request = leader.trims.request(now)
    if request is None:
        return
    reply = await leader.services.database.read_stale(trimmer.answer, request)
    if leader.active:
        views = {view.number: view for view in leader.views()}
        leader.trims.receive(reply, views, leader.may_delete, now)
        for node, (file_id, index) in reply.replaced:
            if leader.may_delete(node):
                leader.conversions.offer((file_id, chunk_of(index)))


async def _read_stale(leader: Leader) -> None:
    now = leader.services.seconds()
    leader.stale.expire(now)
    asked = leader.stale.request(leader.may_delete)
    if not asked:
        return
    rows = await leader.services.database.read_stale(stale.answer, asked)
    if leader.active:
        views = {view.number: view for view in leader.views()}
        for order in leader.stale.receive(rows, views, now):
            _remove_stale(leader, order)


def _verify(leader: Leader, verify: Verify) -> None:
    """Order a node to verify a surviving replica.  The job carries the committed checksum, so an intact replica with
    other bytes does not pass.
    """
    chunk = verify.copies
    job = make_job(verify.job, JobKind.VERIFY, chunk.file_id, chunk.index, chunk.generation, sha256=chunk.sha256)
    leader.jobs.put(verify.node, job, leader.services.seconds() + STEP_TIMEOUT)


def _trim(leader: Leader, order: Order) -> None:
    trim = order.trim
    chunk = order.trim.copies
    removal = Removal(
        kind=RemovalKind.SURPLUS,
        file_id=FileId(chunk.file_id),
        index=chunk.index,
        generation=Generation(chunk.generation),
        node=NodeNumber(trim.goes),
        number=trim.number,
        committed=Generation(chunk.generation),
        survivors=tuple(Survivor(survivor.node, survivor.number) for survivor in trim.survivors),
        term=leader.term,
        evidence=trim.evidence,
        expires_ms=0,
        mac=bytes(32),
    )
    _remove(leader, order.job, removal, chunk.length, chunk.sha256)


def _remove_stale(leader: Leader, order: StaleOrder) -> None:
    replica = order.stale
    removal = Removal(
        kind=RemovalKind.STALE,
        file_id=FileId(replica.file_id),
        index=replica.index,
        generation=Generation(replica.generation),
        node=NodeNumber(replica.node),
        number=replica.number,
        committed=Generation(order.committed),
        survivors=(),
        term=leader.term,
        evidence=0,
        expires_ms=0,
        mac=bytes(32),
    )
    _remove(leader, order.job, removal, replica.length, bytes(32))


def _remove(leader: Leader, number: int, removal: Removal, length: int, sha256: bytes) -> None:
    """Order the node that ``removal`` names to remove its replica."""
    where = removal.file_id, removal.index, removal.generation
    job = make_job(number, JobKind.TRIM, *where, length, sha256, removal=leader.grants.removal(removal))
    leader.jobs.put(removal.node, job, leader.services.seconds() + STEP_TIMEOUT)
