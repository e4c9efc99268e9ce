"""Carries out what operators asked for, step by step: it ends maintenance and drains, removes (decommissions) nodes,
and drives rebalancing.

Every step is one bounded command, checked again when it is applied; a round that finds nothing due reads nothing.
"""

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import MAX_MOVES, ChunkKey, EndMaintenance, ForgetNode, ForgetReplicas, NodeDrained
from dfs.metaserver.healing.removals import Inspection
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.records import Balancing, DesiredState, Standing
from dfs.protocol.values import NodeState

MAX_UNTRIMMED = 32  # chunks that were copied for the balance and wait until their surplus replica is removed


async def round(leader: Leader) -> bool:
    services = leader.services
    planner = leader.repair_planner
    balance_setting = await leader.events_and_balance.read_stale()
    is_balancing = balance_setting.balancing == Balancing.ON and leader.trims.busy() < MAX_UNTRIMMED
    planner.rebalance(leader.balance(balance_setting.threshold) if is_balancing else None, services.seconds())

    more = False
    for number in services.roster.numbers():
        if not leader.active:
            return False
        more |= await _advance_node(leader, number)
    for node, since in planner.drains.clean() if _are_replicas_confirmed(leader) else ():
        await services.database.propose(NodeDrained(node, since), Changed)
    return more


def _are_replicas_confirmed(leader: Leader) -> bool:
    """Whether the replicas on which a drain counts are there: no node is suspect, and every live one has sent its
    inventory.  A suspect node may never return, and a folder that was restored from an old copy lacks some (S85).

    A node in maintenance is never suspect.  The owner has said that it returns, so its replicas count.
    """
    for number in leader.services.roster.numbers():
        state = leader.state(number)
        if state is NodeState.SUSPECT or (state is NodeState.ALIVE and not leader.inventories.may_delete(number)):
            return False
    return True


async def _advance_node(leader: Leader, number: int) -> bool:
    """End a node's maintenance if its time is over, and advance its removal.  Returns whether there is more to do at
    once.
    """
    entry = leader.services.roster.entry(number)
    if entry is None:
        return False
    if entry.record.standing == Standing.MAINTENANCE and entry.life.until_ms <= leader.now_ms():
        await leader.services.database.propose(EndMaintenance(number, True), Changed)
    if entry.life.wish != DesiredState.REMOVE:
        return False
    if leader.is_forked:  # the refusal of the command would end the round before the other nodes have had their turn
        return False

    if entry.record.standing == Standing.DEAD:  # if its folder returns, it is readmitted
        return await _remove(leader, number, entry.record.incarnation, None)
    is_drained = entry.record.standing == Standing.DRAINED and _are_replicas_confirmed(leader)
    if is_drained and leader.objection_to_removal(number) is None:
        return await _remove(leader, number, entry.record.incarnation, leader.inspection(number))
    return False


async def _remove(leader: Leader, number: int, incarnation: bytes, inspection: Inspection | None) -> bool:
    """Forget one page of a node's replica records, or the node itself once none is left.  Returns whether there is more
    to do at once.
    """
    database = leader.services.database
    removals = leader.removals
    after = removals.next(number, leader.services.seconds())
    if after is None:
        return False
    page = await database.read_stale(queries.replicas_page, number, after, MAX_MOVES)
    if page:
        places = tuple(ChunkKey(file_id, index) for file_id, index, _ in page)
        count = (await database.propose(ForgetReplicas(number, places), Changed)).count
        if count < len(places):
            removals.passed(number, schema.place(*page[-1][:2]))
        return True
    if after:
        removals.scanned(number, leader.services.seconds())
        return False
    removals.keep_inspection(incarnation, inspection)
    return (await database.propose(ForgetNode(number), Changed)).count == 0
