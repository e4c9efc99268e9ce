"""Handles an operator's requests about chunk servers: their states, rebalancing, redundancy and events.

Everything that changes something is one command; a dry run only answers what would follow.
"""

import shlex
from collections.abc import Callable

from attrs import evolve

from dfs.metaserver.apply import commands
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.cluster import events as eventlog
from dfs.metaserver.cluster.roster import ChunkServerEntry
from dfs.metaserver.healing.debt import allowed, redundancy
from dfs.metaserver.healing.drains import Left
from dfs.metaserver.healing.removals import Objection
from dfs.metaserver.leader.activity import rebalanced
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.placement.replication import staying
from dfs.metaserver.services import Services
from dfs.metaserver.tables import queries, stored_bytes
from dfs.metaserver.tables.records import Balancing, DesiredState, EventsAndBalance, Head, Standing
from dfs.protocol.errors import BadRequest, FileNotFound
from dfs.protocol.limits import MAX_CHUNK_SERVERS, MAX_PAGE, MAX_PAUSED
from dfs.protocol.messages import (
    ChangeNode,
    EventPage,
    GetRedundancy,
    ListEvents,
    ListNodes,
    NodeAnswer,
    NodeChange,
    NodeFill,
    NodeInfo,
    NodePage,
    Rebalance,
    RebalanceAction,
    Rebalanced,
    Redundancy,
)
from dfs.protocol.values import NodeNumber, NodeState
from dfs.runtime.units import format_size

MAX_THRESHOLD = 500  # per mille
REMOVALS = (NodeChange.REMOVE, NodeChange.REMOVE_WITH_UNKNOWN)


class NodeRequests:
    """
    Handles an operator's requests about chunk servers, rebalancing and events.

    :param leading: the present leadership; raises DFSError where there is none.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._leading = leading

    # ---- nodes

    async def list_nodes(self, request: ListNodes) -> NodePage:
        leader = self._leading()
        _check_limit(request.limit)
        numbers = sorted(number for number in self._services.roster.numbers() if number > request.after)
        page = numbers[: request.limit]
        after = page[-1] if len(numbers) > len(page) else None
        infos = (self._info(leader, number) for number in page)
        return NodePage(tuple(info for info in infos if info is not None), after, leader.now_ms())

    def _info(self, leader: Leader, number: int) -> NodeInfo | None:
        entry = self._services.roster.entry(number)
        if entry is None:
            return None
        recorded = Left(entry.record.chunks, entry.record.bytes)
        is_removing = entry.life.wish == DesiredState.REMOVE
        left = recorded if is_removing else leader.repair_planner.drains.left(number) or recorded
        return NodeInfo(
            node=NodeNumber(number),
            name=entry.record.name,
            address=entry.record.address,
            rack=entry.record.rack,
            state=leader.state(number),
            removing=is_removing,
            total=entry.total,
            free=self._services.roster.free_for_uploads(entry),
            used=entry.used,
            chunks=entry.record.chunks,
            bytes=entry.record.bytes,
            streams=entry.streams,
            client_rate=entry.client_rate,
            until_ms=entry.life.until_ms,
            left_chunks=left.chunks,
            left_bytes=left.bytes,
            rate=leader.repair_planner.drains.rate(number, self._services.seconds()),
            disk=entry.disk,
            fullness=self._services.roster.fullness(entry),
        )

    async def change_node(self, request: ChangeNode) -> NodeAnswer:
        """Change the state of a chunk server.  Raises BadRequest where it is not possible."""
        leader = self._leading()
        await leader.run(PeriodicJob.TABLE_CHANGES)  # so that the request is checked against the present state
        number, entry = self._find(leader, request)
        messages = await self._consequences(leader, number, entry, request)
        if request.change is NodeChange.REMOVE_WITH_UNKNOWN and not request.dry_run:
            leader.removals.allow_discarding(number, leader.liveness.boot(number))

        is_repeated = request.change in REMOVALS and entry.life.wish == DesiredState.REMOVE
        if not request.dry_run and not is_repeated:
            await self._services.database.propose(self._command(leader, number, request), Changed, request)
            leader.check()
            await leader.run(PeriodicJob.TABLE_CHANGES)
            if request.change is NodeChange.UNDRAIN:  # replicas that are still there may be off the record
                leader.inventories.wanted(number)
                leader.removals.forget(number)
        info = self._info(leader, number)
        assert info is not None  # a node is forgotten by a later step
        return NodeAnswer(info, messages)

    def _find(self, leader: Leader, request: ChangeNode) -> tuple[int, ChunkServerEntry]:
        """Find the node that a request names.  Raises FileNotFound if there is none, and BadRequest if several nodes
        had the name and any of them may be meant.
        """
        roster = self._services.roster
        found = [(number, entry) for number in roster.find_all(request.name) if (entry := roster.entry(number))]
        if not found:
            raise FileNotFound(f"there is no chunk server {request.name!r}", hint="see `dfs node list`")
        number, entry = found[-1]
        if len(found) > 1 and (request.change in REMOVALS or entry.record.standing == Standing.DEAD):
            each = ", ".join(f"{request.name}/{each} is {leader.state(each).name.lower()}" for each, _ in found)
            raise BadRequest(f"{len(found)} nodes have had this name: {each}", hint="choose one by its name and number")
        return number, entry

    def _command(self, leader: Leader, number: int, request: ChangeNode) -> commands.Command:
        match request.change:
            case NodeChange.DRAIN:
                return commands.DrainNode(number)
            case NodeChange.UNDRAIN:
                return commands.UndrainNode(number)
            case NodeChange.MAINTENANCE:
                return commands.BeginMaintenance(number, leader.now_ms() + request.duration_ms)
            case NodeChange.END_MAINTENANCE:
                return commands.EndMaintenance(number, False)
            case NodeChange.REMOVE | NodeChange.REMOVE_WITH_UNKNOWN:
                return commands.RemoveNode(number)

    async def _consequences(
        self, leader: Leader, number: int, entry: ChunkServerEntry, request: ChangeNode
    ) -> tuple[str, ...]:
        """Describe to the operator what a change of a node will do.  Raises BadRequest."""
        name = entry.record.name
        match request.change:
            case NodeChange.DRAIN:
                wanted = await self._services.database.read(queries.max_disks_needed, number)
                leader.check()
                return self._drain_consequences(leader, number, entry, wanted)
            case NodeChange.UNDRAIN:
                return (f"{name} takes new chunks again; surplus copies elsewhere are removed",)
            case NodeChange.MAINTENANCE:
                seconds = request.duration_ms // 1000
                return (f"{name} may be away for {seconds} s; until then its chunks are not copied elsewhere",)
            case NodeChange.END_MAINTENANCE:
                if entry.life.is_awaited:
                    return (f"repair no longer waits for {name}",)
                return (f"{name} counts as dead again if it is silent",)
            case NodeChange.REMOVE | NodeChange.REMOVE_WITH_UNKNOWN:
                return _removal_consequences(leader, number, entry, request.change is NodeChange.REMOVE_WITH_UNKNOWN)

    def _drain_consequences(self, leader: Leader, number: int, entry: ChunkServerEntry, wanted: int) -> tuple[str, ...]:
        """Describe what a drain will copy, or why it cannot finish.

        :param wanted: the most copies that any chunk on the node wants.
        """
        views = {view.number: view for view in leader.views() if view.number != number}
        record = entry.record
        places = len(staying(list(views), views))
        free = sum(view.free for view in views.values() if view.state is NodeState.ALIVE)
        if places < wanted:
            lacking = f"some chunks need {wanted} disks, but there are only {places} other chunk servers"
            return (
                f"the drain cannot finish: {lacking}; add one, or run `dfs node undrain {shlex.quote(record.name)}`",
            )
        messages = [f"{record.chunks} chunks ({record.bytes} bytes) will be copied; {record.name} keeps its replicas"]
        if free < record.bytes:
            messages.append(f"the other nodes have only {free} bytes free, so some chunks will wait for space")
        return tuple(messages)

    # ---- balance

    async def rebalance(self, request: Rebalance) -> Rebalanced:
        leader = self._leading()
        balance_setting = await self._services.database.read_stale(eventlog.events_and_balance)
        wished = _wished(request, balance_setting)
        if wished != (balance_setting.balancing, balance_setting.threshold) and not request.dry_run:
            await self._services.database.propose(commands.SetBalancing(*wished), Changed, request)
            leader.check()
        balancing, threshold = wished
        balance = leader.balance(threshold)
        moved = await rebalanced(self._services.database)
        fills = sorted(balance.fills, key=lambda fill: -fill.permille)[:MAX_CHUNK_SERVERS]
        names = {fill.number: self._services.roster.entry(fill.number) for fill in fills}
        return Rebalanced(
            running=balancing == Balancing.ON,
            paused=balancing == Balancing.PAUSED,
            threshold=threshold,
            chunks=moved.chunks,
            bytes=moved.bytes,
            left_bytes=balance.left_bytes,
            rate=leader.activity.rebalancing.rate(self._services.seconds()),
            nodes=tuple(
                NodeFill(entry.record.name, fill.permille, fill.surplus, fill.lack)
                for fill in fills
                if (entry := names[fill.number]) is not None
            ),
        )

    # ---- what lacks copies

    async def redundancy(self, request: GetRedundancy) -> Redundancy:
        leader = self._leading()
        planner = leader.repair_planner
        now = self._services.seconds()
        limits = allowed(leader.rate_limit, leader.views())
        meter = leader.activity.healing
        balance_setting = await leader.events_and_balance.read_stale()
        leader.check()
        paused = self._paused(leader, balance_setting, await leader.head.read_stale())
        repair = redundancy(planner.debt(), planner.work(), meter.rate(now), meter.usual, limits, paused)
        return evolve(repair, owed_inventories=leader.owed_inventories())

    def _paused(self, leader: Leader, balance_setting: EventsAndBalance, head: Head | None) -> tuple[str, ...]:
        """List the background work that is paused or waiting, with the reasons, for the status."""
        found = []
        if balance_setting.balancing == Balancing.PAUSED:
            found.append("rebalancing is paused: dfs rebalance --resume")
        waits = 0
        for number in self._services.roster.numbers():
            entry = self._services.roster.entry(number)
            state = leader.state(number)
            if entry is not None and state is NodeState.MAINTENANCE and len(found) < MAX_PAUSED - 3:
                seconds = max(0, entry.life.until_ms - leader.now_ms()) // 1000
                found.append(f"{entry.record.name} is in maintenance for {seconds} s more, so nothing is copied for it")
            waits += state is not NodeState.DEAD and not leader.inventories.may_delete(number)
        if head is not None and head.waiting:
            size = format_size(stored_bytes.total(head).trash)
            files = f"{head.waiting} deleted file{'s' * (head.waiting != 1)}"
            found.append(f"{files} with {size} can be restored with `dfs trash`")
        if deleted := leader.garbage.busy():
            found.append(f"the space of {deleted} deleted files is not free yet")
        if waits:
            found.append(f"deletion waits for the inventory of {waits} chunk servers")
        return tuple(found)

    # ---- events

    async def list_events(self, request: ListEvents) -> EventPage:
        self._leading()
        _check_limit(request.limit)
        return await self._services.database.read(eventlog.page, request.after, request.limit)


def _removal_consequences(leader: Leader, number: int, entry: ChunkServerEntry, may_discard: bool) -> tuple[str, ...]:
    """Say what a removal waits for.  Raises BadRequest if it cannot begin, or has begun and waits for the owner."""
    record = entry.record
    name = record.name
    has_begun = entry.life.wish == DesiredState.REMOVE
    if record.standing == Standing.DRAINING and not has_begun:
        left = leader.repair_planner.drains.left(number) or Left(record.chunks, record.bytes)
        hint = f"wait until it is drained: dfs node drain {shlex.quote(name)} --wait"
        raise BadRequest(f"{name} is still being drained (chunks left: {left.chunks})", hint=hint)
    if record.standing not in (Standing.DRAINING, Standing.DRAINED, Standing.DEAD):
        raise BadRequest(f"{name} is neither drained nor dead", hint=f"run `dfs node drain {shlex.quote(name)}`")

    message = f"{name} will be removed once each of its {record.chunks} chunks has all its copies elsewhere"
    objection = None if record.standing == Standing.DEAD else leader.objection_to_removal(number)
    if objection is Objection.FORK:
        reason = f"the removal of {name} waits, because the cluster's history has forked"
        hint = "`dfs status` shows how to end the fork"
    elif objection is Objection.UNKNOWN_REPLICAS and not may_discard:
        reason = f"the removal of {name} waits, because it holds data of files that the cluster does not know"
        hint = "add these files with `dfs rebuild`, or give them up by adding --discard-unknown to this command"
    else:
        return (message,)

    if has_begun:  # so that `dfs retire`, which asks again and again, does not wait for ever
        raise BadRequest(reason, hint=hint)
    return message, f"{reason}; {hint}"


def _wished(request: Rebalance, balance_setting: EventsAndBalance) -> tuple[int, int]:
    """The state of rebalancing and its threshold, as they will be after the request.  Raises BadRequest."""
    match request.action:
        case RebalanceAction.START:
            if not 1 <= request.threshold <= MAX_THRESHOLD:
                raise BadRequest(f"the threshold must be from 0.1 to {MAX_THRESHOLD / 10:g} per cent")
            return int(Balancing.ON), request.threshold
        case RebalanceAction.STOP:
            return int(Balancing.OFF), balance_setting.threshold
        case RebalanceAction.PAUSE if balance_setting.balancing == Balancing.ON:
            return int(Balancing.PAUSED), balance_setting.threshold
        case RebalanceAction.RESUME if balance_setting.balancing == Balancing.PAUSED:
            return int(Balancing.ON), balance_setting.threshold
        case _:
            return balance_setting.balancing, balance_setting.threshold


def _check_limit(limit: int) -> None:
    if not 1 <= limit <= MAX_PAGE:
        raise BadRequest(f"a page must have 1 to {MAX_PAGE} entries, not {limit}")
