"""Collects the status, health and counters of a whole cluster, for Prometheus, `dfs top` and the console.

Nothing here waits for an election or for a dead server: what does not answer within seconds is left out.
"""

from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from attrs import Factory, define
from twisted.internet.defer import Deferred

from dfs.client.admin.status import (
    STATUS_TIMEOUT,
    Look,
    Via,
    alarms_of,
    ask,
    best_view,
    look,
    look_at_members,
    outages_of,
)
from dfs.client.context import Context
from dfs.client.errors import DFSError
from dfs.client.folders import Folders
from dfs.health import Health
from dfs.health.assessment import assess
from dfs.health.capacity import used_space
from dfs.health.facts import Facts
from dfs.health.layout import layout_of
from dfs.protocol.messages import (
    Authority,
    Backups,
    Done,
    Fork,
    GetAuthority,
    GetBackups,
    GetChunkMetrics,
    GetLineage,
    GetMembers,
    GetMetrics,
    GetNotifications,
    GetOverview,
    GetRedundancy,
    GetSafety,
    GetSpace,
    GetStatus,
    GetTrends,
    LineageReport,
    ListUnprotected,
    Members,
    MetaMetrics,
    Metrics,
    Notifications,
    Overview,
    PollNotifications,
    PollWithoutLeader,
    RecordSpace,
    Redundancy,
    ReportDisks,
    ReportGateway,
    ReportKeptCopies,
    ReportWitness,
    Safety,
    SpaceSample,
    SpaceUse,
    Status,
    Trends,
    Unprotected,
    Usage,
)
from dfs.protocol.messages.metrics import UploadLoad
from dfs.protocol.values import NodeState
from dfs.runtime.concurrency import cancellable, gather
from dfs.runtime.errors import DeadlineExceeded
from dfs.runtime.interfaces import Runtime
from dfs.runtime.timeout import deadline

MAX_BUCKETS = 200
"""First folders whose usage is exported: each is three series in Prometheus."""


@define
class Snapshot:
    """
    The status and the counters of a cluster at one moment.

    :ivar status: the document of ``dfs status --json``.
    :ivar servers: the counters of each process, by role and name.
    :ivar uploads: by gateway.
    """

    status: dict[str, Any]
    servers: dict[str, dict[str, Metrics]] = Factory(lambda: {"s3": {}, "meta": {}, "chunk": {}})
    buckets: list[Usage] = Factory(list)
    health: Health | None = None
    uploads: dict[str, UploadLoad] = Factory(dict)


async def gather_facts(
    runtime: Runtime, look: Look, via: Via, counts: bool = True, replication: int | None = None
) -> Facts:
    """Collect the Facts for a health assessment: the members' status in ``look``, and further answers of the leader.

    :param counts, replication: see :meth:`Monitor.health`.
    """
    best = best_view(look.views)
    address = look.leader_address

    async def optional[Answer](request: object, kind: type[Answer]) -> Answer | None:
        try:
            return None if address is None else await ask(runtime, address, request, kind, via)
        except DFSError:  # see Facts
            return None

    is_one_silent = len(look.views) < len(best.members)
    members = await optional(GetMembers(of_leader=True), Members) if is_one_silent else None
    layout = layout_of(best, look.views, members.members if members else ())

    if look.redundancy is None:  # the leader is new or slow, and each further question might take its whole time
        address = None
    safety = await optional(GetSafety(counts, replication or 0), Safety)
    trends = await optional(GetTrends(), Trends)
    overview = await optional(GetOverview(), Overview)
    is_tight = any(disk.is_nearly_full for disk in layout.disks)
    space = await optional(GetSpace(), SpaceUse) if counts or is_tight else None
    targets = await optional(GetNotifications(test=False), Notifications) if look.coding else None

    return Facts(
        layout=layout,
        cluster_id=best.cluster_id.hex(),
        leader=look.leader,
        followed=look.followed,
        silences=look.silences,
        files=best.files,
        bytes=best.bytes,
        alarms=alarms_of(look.views),
        outages=outages_of(look.views),
        healing=look.redundancy,
        coding=look.coding,
        safety=safety,
        space=space,
        trash=overview.trash if overview else None,
        backups=await optional(GetBackups(), Backups),
        dead_in_ms=overview.dead_in_ms if overview else None,
        samples=trends.space if trends else (),
        hour=int(runtime.wall_time() // 3600),
        mirrors=look.mirrors or (),
        unprotected=await optional(ListUnprotected(), Unprotected) if counts else None,
        notifies_nobody=targets is not None and all(each.target.name for each in targets.deliveries),
        replication=replication,
    )


class Monitor:
    """Read the status and the counters of all servers.  This works without a leader too."""

    def __init__(self, context: Context, folders: Folders) -> None:
        self._context = context
        self._folders = folders

    async def health(self, counts: bool = True, replication: int | None = None) -> Health:
        """Whether the files can be read and stored, which losses they survive, what is wrong, and what to do.

        Raises Unavailable if no metadata server answers.

        :param counts: have the chunks of a large cluster counted anew after files have changed.  Pass False if you ask
            all day and need only the problems.
        :param replication: the copies that your uploads ask for, if they name a number.  What is said of new files
            and of the free space then holds for those.
        """
        return await self._assess(await self.look(), counts, replication)

    async def status(self) -> dict[str, Any]:
        """The document of ``dfs status --json``."""
        return (await self.look()).document()

    async def look(self) -> Look:
        """For `dfs rebalance`: ask all members for their status, and return the typed answers behind :meth:`status`."""
        return await self._look(look)

    async def look_at_members(self) -> Look:
        """For `dfs serve`: the same without the leader's details, each of which waits for a leader that is cut off."""
        return await self._look(look_at_members)

    async def _look(self, poll: Callable[[Runtime, list[str], Via], Awaitable[Look]]) -> Look:
        context = self._context
        via = context.caller if context.search.is_over else None
        found = await poll(context.runtime, list(context.caller.addresses), via)
        await context.log_in()  # a monitor's client is not entered, since the cluster may be away
        return found

    async def look_at(self, address: str) -> Look:
        """For `dfs serve`: the status of one member alone."""
        context = self._context
        return Look((await ask(context.runtime, address, GetStatus(), Status, context.caller),), {})

    async def _assess(self, found: Look, counts: bool, replication: int | None) -> Health:
        return assess(await gather_facts(self._context.runtime, found, self._context.caller, counts, replication))

    async def overview(self) -> Overview:
        """The number of chunks, and the repairs that are under way between servers."""
        return await self._context.ask(GetOverview(), Overview)

    async def space(self) -> SpaceUse:
        """A breakdown of the used disk space, and the one step that would free the most."""
        return await self._context.ask(GetSpace(), SpaceUse)

    async def trends(self) -> Trends:
        """The used space of the last 30 days, and the gateways' traffic of the last hour."""
        return await self._context.ask(GetTrends(), Trends)

    async def used_space(self) -> int | None:
        """For gateways: the used bytes, for :meth:`record_space`.  None while a disk is silent or the leader still
        counts.
        """
        healing = await self._context.ask(GetRedundancy(), Redundancy)
        status = await self._context.ask(GetStatus(), Status)
        layout = layout_of(status, [status])
        is_counted = status.node == status.leader and not healing.counting and layout.has_all_reports
        return used_space(layout, healing.bytes) if is_counted and not layout.in_state(NodeState.SUSPECT) else None

    async def record_space(self, sample: SpaceSample) -> None:
        """For gateways: add a sample to :meth:`trends`, unless its hour has one."""
        await self._context.ask(RecordSpace(sample), Done)

    async def report_disks(self, report: ReportDisks) -> None:
        """For `dfs serve`: report this machine's disks to the leader, and the folders that are not used."""
        await self._context.ask(report, Done)

    async def lineage(self) -> LineageReport:
        """For `dfs serve` and mirrors: the lineage of the served metadata, that is, the states from which it
        descends."""
        return await self._context.ask(GetLineage(), LineageReport)

    async def report_witness(self, witness: Fork) -> None:
        """For `dfs serve`: report fork evidence to the leader: a state that may have changes which the leader lacks."""
        await self._context.ask(ReportWitness(witness), Done)

    async def report_kept_copies(self, report: ReportKeptCopies) -> None:
        """For a mount: report the files that it could not store."""
        await self._context.ask(report, Done)

    async def report(self, report: ReportGateway) -> None:
        """For gateways: send their counters to the leader."""
        await self._context.ask(report, Done)

    async def poll_notifications(self, poll: PollNotifications) -> Notifications:
        """For gateways: ask the leader who sends notifications, and to whom."""
        return await self._context.ask(poll, Notifications)

    async def poll_members(self, poll: PollNotifications) -> list[Notifications]:
        """
        For gateways that reach no leader: send the poll of :meth:`poll_notifications` to every member.  The answers are
        in the order of addresses.
        """
        runtime = self._context.runtime
        caller = self._context.caller

        async def one(address: str) -> Notifications | None:
            try:
                return await ask(runtime, address, PollWithoutLeader(poll), Notifications, caller)
            except DFSError:  # it is down
                return None

        return [each for each in await gather(runtime.reactor, map(one, sorted(caller.addresses))) if each is not None]

    async def gateways(self) -> tuple[ReportGateway, ...]:
        """The gateways that report to the leader."""
        document = await self.status()
        leading = [member for member in document["meta"] if member["name"] == document["leader"]]
        return (await self._ask_member(leading[0])).gateways if leading else ()

    async def authority(self) -> bytes:
        """The certificate authority that signs the gateways' certificates, as PEM."""
        return (await self._context.ask(GetAuthority(), Authority)).certificates

    async def snapshot(self, replication: int | None = None) -> Snapshot:
        """The status, and the counters of every process that answers.  See :meth:`health` for ``replication``."""
        seen = await self.look()
        found = Snapshot(seen.document(), health=await self._assess(seen, True, replication))
        document = found.status
        questions = [self._member(found, each) for each in document["meta"] if each["role"] != "unreachable"]
        questions += [self._node(found, each) for each in document["chunk_servers"] if each["state"] != "dead"]
        if document["leader"] is not None:
            questions.append(self._buckets(found))
        await gather(self._context.runtime.reactor, map(self._if_answered, questions))
        return found

    async def _if_answered(self, question: Coroutine[Any, Any, None]) -> None:
        try:
            await deadline(Deferred.fromCoroutine(question), STATUS_TIMEOUT, self._context.runtime.reactor)
        except DFSError, DeadlineExceeded:
            return  # it is away: its series are missing, which is how Prometheus says so

    async def _ask_member(self, member: dict[str, Any]) -> MetaMetrics:
        context = self._context
        return await ask(context.runtime, member["address"], GetMetrics(), MetaMetrics, context.caller)

    async def _member(self, into: Snapshot, member: dict[str, Any]) -> None:
        answer = await self._ask_member(member)
        into.servers["meta"][member["name"]] = answer.own
        if member["name"] == into.status["leader"]:  # a former leader has older counts
            into.servers["s3"] = {gateway.name: gateway.metrics for gateway in answer.gateways}
            into.uploads = {gateway.name: gateway.uploads for gateway in answer.gateways if gateway.uploads}

    async def _node(self, into: Snapshot, node: dict[str, Any]) -> None:
        pool = self._context.pool
        connection = await cancellable(pool.acquire(node["address"], node["name"]), pool.release)
        try:
            answer = await cancellable(connection.call(GetChunkMetrics(), STATUS_TIMEOUT))
        finally:
            pool.release(connection)
        assert isinstance(answer, Metrics)
        into.servers["chunk"][node["name"]] = answer

    async def _buckets(self, into: Snapshot) -> None:
        async for usage in self._folders.usage():
            if len(into.buckets) == MAX_BUCKETS:
                return
            if usage.folder:
                into.buckets.append(usage)
