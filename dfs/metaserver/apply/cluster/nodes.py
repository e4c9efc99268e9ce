"""The rules for chunk servers: registration, death and return, maintenance, and decommissioning (drain and removal).

A node number belongs to one folder (incarnation) for ever.  Death and return are one record each: which replicas are
live follows from their node's standing, nothing is evicted chunk by chunk because a node is silent.

A wish (to drain, to remove) outlives the node's death and return.  A drain ends only where nothing was recorded at the
node, and nothing lost elsewhere, since the leader scanned all its chunks and found each whole without it.
"""

from attrs import evolve

from dfs.metaserver.apply.answers import Changed, MemberPinned, NodeRegistered
from dfs.metaserver.apply.chunks.chunks import wanted
from dfs.metaserver.apply.chunks.garbage import free
from dfs.metaserver.apply.chunks.trims import stays
from dfs.metaserver.apply.cluster.events import note
from dfs.metaserver.apply.cluster.lineage import undo_false_forks
from dfs.metaserver.apply.commands import (
    BeginMaintenance,
    DrainNode,
    EndMaintenance,
    ForgetNode,
    ForgetReplicas,
    LabelDisks,
    NodeDied,
    NodeDrained,
    NodeReturned,
    PinMember,
    RaiseIncarnation,
    RegisterNode,
    RemoveNode,
    SetBalancing,
    UndrainNode,
)
from dfs.metaserver.apply.files import stored_bytes
from dfs.metaserver.apply.files.mirrors import raise_default_alarms
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import (
    Balancing,
    DesiredState,
    MemberRecord,
    NodeAdminRecord,
    NodeRecord,
    NumberRecord,
    Standing,
)
from dfs.metaserver.tables.transaction import NodeChanged, Transaction
from dfs.protocol.errors import BadRequest, Forbidden, Unavailable
from dfs.protocol.levels import AGE_LEVEL, LEVEL_6, MIRROR_ALARM_LEVEL, READMISSION_LEVEL
from dfs.protocol.messages import Done, EventKind

FLAPPING_WINDOW_MS = 3_600_000
MAX_RETURNS = 16
MAX_MAINTENANCE_MS = 7 * 24 * 3600 * 1000
RETIRED_PER_ENTRY = 256  # records of a node that is forgotten, at a time


def _standing(record: NodeRecord) -> str:
    return f"{quoted(record.name)} is {Standing(record.standing).name.lower()}"


def _node(state: Transaction, number: int) -> NodeRecord:
    record = state.node(number)
    if record is None:
        raise BadRequest(f"there is no node {number}")
    return record


def _set_standing(state: Transaction, number: int, standing: Standing, kind: EventKind, detail: str = "") -> Changed:
    record = _node(state, number)
    if record.standing != standing:
        state.put_node(number, evolve(record, standing=int(standing), since=state.index))
    note(state, kind, number, detail)
    state.notify(NodeChanged(number))
    return Changed(1)


# ---- registration, death and return


def register(state: Transaction, command: RegisterNode) -> NodeRegistered:
    if not command.name or len(command.incarnation) != 16:
        raise BadRequest("a chunk server needs a name and an incarnation of 16 bytes")
    number = state.number(schema.INCARNATIONS, command.incarnation)
    holder = state.number(schema.NODE_NAMES, command.name)
    if holder is not None and holder != number:
        _check_holder_is_dead(state, command.name, holder)
    if number is None:
        return _join(state, command)
    record = state.node(number)
    if record is None:
        return _readmit(state, command)
    if record.name != command.name:
        raise Forbidden(
            f"this folder belongs to {quoted(record.name)}, not {quoted(command.name)}",
            hint=f"give twistd --node-id {record.name}, or give {quoted(command.name)} a folder of its own",
        )

    returned = record.standing == Standing.DEAD
    after = evolve(record, address=command.address, rack=command.rack)
    if after != record or holder != number or returned:
        state.put_node(number, after)
        state.put(schema.NODE_NAMES, command.name, NumberRecord(number))
        state.notify(NodeChanged(number))
    if record.rack != command.rack:
        note(state, EventKind.RELABELLED, number, f"from rack {quoted(record.rack)} to {quoted(command.rack)}")
    if returned:
        _return(state, number)
    return NodeRegistered(number, joined=False, returned=returned)


def _check_holder_is_dead(state: Transaction, name: str, holder: int) -> None:
    """Raises Unavailable unless the node ``holder``, which has this name with another folder, is dead."""
    record = state.node(holder)
    if record is not None and record.standing != Standing.DEAD:
        raise Unavailable(
            f"{quoted(name)} is alive with another folder",
            hint="if that folder is gone, wait until the node is declared dead; else give twistd another --node-id",
        )


def _join(state: Transaction, command: RegisterNode) -> NodeRegistered:
    state.head.node += 1
    number = state.head.node
    record = NodeRecord(
        name=command.name,
        address=command.address,
        rack=command.rack,
        incarnation=command.incarnation,
        standing=int(Standing.ALIVE),
        chunks=0,
        bytes=0,
        since=state.index,
        highest=0,
    )
    state.put_node(number, record)
    state.put(schema.NODE_NAMES, command.name, NumberRecord(number))
    state.put(schema.INCARNATIONS, command.incarnation, NumberRecord(number))
    note(state, EventKind.JOINED, number, f"at {command.address}, rack {quoted(command.rack)}")
    state.notify(NodeChanged(number))
    return NodeRegistered(number, joined=True, returned=False)


def _readmit(state: Transaction, command: RegisterNode) -> NodeRegistered:
    """Take a forgotten folder in again, as a new node that is being removed (dfs.metaserver.healing.removals)."""
    if not state.has_level(READMISSION_LEVEL):
        raise Unavailable(
            f"{quoted(command.name)} was forgotten, and waits until the cluster can check what its folder holds",
            hint="upgrade all metadata servers, and keep the disk as it is",
        )
    registered = _join(state, command)
    state.put(schema.NODE_ADMIN, registered.node, NodeAdminRecord(wish=int(DesiredState.REMOVE)))
    _set_standing(
        state, registered.node, Standing.DRAINING, EventKind.REMOVING, "it had been forgotten, and has returned"
    )
    return registered


def died(state: Transaction, command: NodeDied) -> Changed:
    """Record a node as dead, unless its maintenance is still running."""
    record = _node(state, command.node)
    life = state.life(command.node)
    is_awaited = command.awaited_until_ms > 0 and life.wish == DesiredState.STAY
    is_excused = record.standing == Standing.MAINTENANCE and life.until_ms > state.head.time_ms
    if is_excused and not (is_awaited and life.is_awaited):
        return Changed(0)
    state.put(schema.EVENTS_AND_BALANCE, evolve(state.events_and_balance(), loss=state.index))
    if record.standing == Standing.DEAD:
        return Changed(0)

    if is_awaited or life.is_awaited:
        until_ms = command.awaited_until_ms if is_awaited else 0
        state.put(schema.NODE_ADMIN, command.node, evolve(life, until_ms=until_ms, is_awaited=is_awaited))
    return _set_standing(state, command.node, Standing.DEAD, EventKind.DEAD)


def _return(state: Transaction, node: int) -> Changed:
    """Bring a dead node back as alive, or as draining if it is to leave.  Returns within FLAPPING_WINDOW_MS are
    counted, so that a flapping node is trusted later.
    """
    life = state.life(node)
    now = state.head.time_ms
    returns = min(life.returns + 1, MAX_RETURNS) if now - life.returned_ms < FLAPPING_WINDOW_MS else 1
    state.put(schema.NODE_ADMIN, node, evolve(life, returned_ms=now, returns=returns, until_ms=0, is_awaited=False))
    standing = Standing.ALIVE if life.wish == DesiredState.STAY else Standing.DRAINING
    return _set_standing(state, node, standing, EventKind.RETURNED)


def returned(state: Transaction, command: NodeReturned) -> Changed:
    """Record a dead or stopped node as alive again.  Raises Forbidden if its name now belongs to another folder."""
    record = state.node(command.node)
    if record is not None and state.number(schema.NODE_NAMES, record.name) != command.node:
        raise Forbidden(f"the name {quoted(record.name)} belongs to another folder now")
    if record is None or record.standing == Standing.DEAD:
        return _return(state, command.node)

    life = state.life(command.node)
    if not life.is_awaited:
        return Changed(0)
    state.put(schema.NODE_ADMIN, command.node, evolve(life, until_ms=0, is_awaited=False))
    return _set_standing(state, command.node, Standing.ALIVE, EventKind.MAINTENANCE_ENDED, "it has started again")


def pin(state: Transaction, command: PinMember) -> MemberPinned:
    """Record a member's incarnation, unless it has one.  The answer has the recorded one."""
    if len(command.incarnation) != 16 or not command.name:
        raise BadRequest("a member needs a name and an incarnation of 16 bytes")
    pinned = state.get(schema.MEMBERS, command.name)
    if pinned is None:
        pinned = MemberRecord(command.incarnation)
        state.put(schema.MEMBERS, command.name, pinned)
        if not state.head.files and state.has_level(LEVEL_6):  # a new cluster has no names to migrate
            state.put(schema.COPIED, schema.ALL_COUNTED)
        stored_bytes.begin(state)
        if command.name == schema.pin_of(AGE_LEVEL):
            undo_false_forks(state)
        if command.name == schema.pin_of(MIRROR_ALARM_LEVEL):
            raise_default_alarms(state)
    return MemberPinned(pinned.incarnation)


def raise_incarnation(state: Transaction, command: RaiseIncarnation) -> Changed:
    """Raise the upper bits of new file ids, so that the ids of an older history are never issued again."""
    if command.incarnation <= state.head.incarnation:
        return Changed(0)
    state.head.incarnation = command.incarnation
    state.head.file_counter = 0
    return Changed(1)


# ---- what operators want


def drain(state: Transaction, command: DrainNode) -> Changed:
    record = _node(state, command.node)
    life = state.life(command.node)
    if life.wish != DesiredState.STAY:
        return Changed(0)
    state.put(schema.NODE_ADMIN, command.node, evolve(life, wish=int(DesiredState.DRAIN), until_ms=0, is_awaited=False))
    state.put(schema.EVENTS_AND_BALANCE, evolve(state.events_and_balance(), loss=state.index))
    standing = Standing.DEAD if record.standing == Standing.DEAD else Standing.DRAINING
    return _set_standing(state, command.node, standing, EventKind.DRAINING)


def undrain(state: Transaction, command: UndrainNode) -> Changed:
    record = _node(state, command.node)
    life = state.life(command.node)
    if life.wish == DesiredState.STAY:
        return Changed(0)
    state.put(schema.NODE_ADMIN, command.node, evolve(life, wish=int(DesiredState.STAY)))
    standing = Standing.DEAD if record.standing == Standing.DEAD else Standing.ALIVE
    return _set_standing(state, command.node, standing, EventKind.UNDRAINED)


def drained(state: Transaction, command: NodeDrained) -> Changed:
    """Mark a draining node as drained.  This is refused if a replica was recorded there or lost elsewhere since the
    leader's scan began.
    """
    record = _node(state, command.node)
    life = state.life(command.node)
    if record.standing != Standing.DRAINING:
        return Changed(0)
    if max(life.disturbed, state.events_and_balance().loss, record.since) > command.since:
        return Changed(0)
    return _set_standing(state, command.node, Standing.DRAINED, EventKind.DRAINED)


def begin_maintenance(state: Transaction, command: BeginMaintenance) -> Changed:
    record = _node(state, command.node)
    life = state.life(command.node)
    if record.standing not in (Standing.ALIVE, Standing.MAINTENANCE) and not life.is_awaited:
        raise BadRequest(f"{_standing(record)}: only what is alive can be away")
    if not state.head.time_ms < command.until_ms <= state.head.time_ms + MAX_MAINTENANCE_MS:
        raise BadRequest(f"maintenance may last up to {MAX_MAINTENANCE_MS // 3_600_000} hours")

    is_awaited = life.is_awaited or command.is_awaited
    state.put(schema.NODE_ADMIN, command.node, evolve(life, until_ms=command.until_ms, is_awaited=is_awaited))
    if life.is_awaited:
        state.notify(NodeChanged(command.node))
        return Changed(1)
    seconds = (command.until_ms - state.head.time_ms) // 1000
    detail = f"its machine was stopped; for up to {seconds} s" if is_awaited else f"for {seconds} s"
    return _set_standing(state, command.node, Standing.MAINTENANCE, EventKind.MAINTENANCE, detail)


def end_maintenance(state: Transaction, command: EndMaintenance) -> Changed:
    """End a node's maintenance, or the wait for its machine.  An awaited node has not returned, so it is dead then."""
    record = _node(state, command.node)
    life = state.life(command.node)
    is_running = record.standing == Standing.MAINTENANCE or life.is_awaited
    if not is_running or (command.lapsed and life.until_ms > state.head.time_ms):
        return Changed(0)

    state.put(schema.NODE_ADMIN, command.node, evolve(life, until_ms=0, is_awaited=False))
    if life.is_awaited:
        state.notify(NodeChanged(command.node))
        died(state, NodeDied(command.node))
        return Changed(1)
    return _set_standing(
        state, command.node, Standing.ALIVE, EventKind.MAINTENANCE_ENDED, "lapsed" if command.lapsed else ""
    )


def remove(state: Transaction, command: RemoveNode) -> Changed:
    record = _node(state, command.node)
    life = state.life(command.node)
    if record.standing not in (Standing.DRAINED, Standing.DEAD):
        raise BadRequest(
            f"{_standing(record)}: only a drained or dead node is removed",
            hint="drain it first",
        )
    if life.wish == DesiredState.REMOVE:
        return Changed(0)
    if life.is_awaited:
        life = evolve(life, until_ms=0, is_awaited=False)
    state.put(schema.NODE_ADMIN, command.node, evolve(life, wish=int(DesiredState.REMOVE)))
    state.put(schema.EVENTS_AND_BALANCE, evolve(state.events_and_balance(), loss=state.index))
    return _set_standing(state, command.node, Standing(record.standing), EventKind.REMOVING)


def forget_replicas(state: Transaction, command: ForgetReplicas) -> Changed:
    """Forget replicas of a node that is being removed: each only if enough others remain, or its file has ended."""
    _check_removing(state, command.node)
    count = 0
    for place in command.places:
        chunk = state.chunk(place.file_id, place.index)
        replication = wanted(state, place.file_id, place.index)
        if chunk is None or replication is None:
            free(state, place.file_id, place.index, command.node)
            count += 1
            continue
        others = tuple(node for node in chunk.nodes if node != command.node)
        if sum(stays(state, node) for node in others) < replication:
            continue
        state.remove_replica(command.node, place.file_id, place.index)
        state.put_chunk(place.file_id, place.index, evolve(chunk, nodes=others))
        state.index_replica_count(place.file_id, place.index, len(others), replication)
        state.invalidate_drains(others)
        count += 1
    return Changed(count)


def _check_removing(state: Transaction, number: int) -> NodeRecord:
    record = _node(state, number)
    is_out = record.standing in (Standing.DRAINED, Standing.DEAD)
    if state.life(number).wish != DesiredState.REMOVE or not is_out:
        raise BadRequest(f"{quoted(record.name)} is not being removed")
    return record


def forget(state: Transaction, command: ForgetNode) -> Changed:
    """Delete an empty node's record.  Its unfulfilled orders go first, a page at a time; Changed(0) means to repeat."""
    record = _check_removing(state, command.node)
    if record.chunks:
        raise BadRequest(f"{record.chunks} replicas are recorded at {quoted(record.name)}")

    for _ in range(RETIRED_PER_ENTRY):
        place = state.first(schema.RETIRED, command.node)
        if place is None:
            break
        state.put_retired(*place, None)
    else:
        return Changed(0)

    note(state, EventKind.REMOVED, command.node)
    state.put_node(command.node, None)  # its number never returns; its folder's incarnation stays known
    state.put(schema.NODE_ADMIN, command.node, None)
    if state.number(schema.NODE_NAMES, record.name) == command.node:
        state.put(schema.NODE_NAMES, record.name, None)
        if state.has(schema.LABELS, record.name):
            state.put(schema.LABELS, record.name, None)
    state.notify(NodeChanged(command.node))
    return Changed(1)


def label(state: Transaction, command: LabelDisks) -> Done:
    """
    Store disk labels.  Only a chunk server that exists gets a label, so the table is no larger than that of the nodes.
    """
    for each in command.labels:
        if state.has(schema.NODE_NAMES, each.name):
            state.put(schema.LABELS, each.name, each)
    return Done()


def set_balancing(state: Transaction, command: SetBalancing) -> Changed:
    stored = state.events_and_balance()
    wished = Balancing(command.balancing) if command.balancing in tuple(Balancing) else Balancing.OFF
    if (stored.balancing, stored.threshold) == (wished, command.threshold):
        return Changed(0)
    state.put(schema.EVENTS_AND_BALANCE, evolve(stored, balancing=int(wished), threshold=command.threshold))
    note(state, EventKind.REBALANCE, detail=f"{wished.name.lower()}, threshold {command.threshold} per mille")
    return Changed(1)
