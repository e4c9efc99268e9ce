"""Handles the requests of monitoring: the counters of this server and of the gateways, and the figures that the console
draws.
"""

from collections.abc import Callable

from attrs import evolve

from dfs.metaserver.cluster.traffic import Traffic
from dfs.metaserver.leader import trash
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.services import Services
from dfs.metaserver.tables import schema
from dfs.protocol.counters import RequestCounters
from dfs.protocol.errors import Busy
from dfs.protocol.messages import (
    CopyRoute,
    Done,
    GetMetrics,
    GetOverview,
    MetaMetrics,
    Overview,
    ProblemKind,
    ReportGateway,
)
from dfs.protocol.messages.metrics import IDLE_REPORT_INTERVAL, MAX_GATEWAYS, MAX_PROXIES, REPORT_INTERVAL, GatewayInfo
from dfs.protocol.messages.trends import SPACE_HOURS, GetTrends, RecordSpace, SpaceSample, Trends
from dfs.protocol.values import NodeState

GATEWAY_SILENCE = 10.0
"""Seconds after its last report at which a gateway counts as silent."""
GATEWAY_MEMORY = 86400.0
"""Seconds after which a silent gateway is forgotten, and its alarm ends."""


def _proxy_alarms(reports: list[ReportGateway]) -> dict[str, str]:
    """The alarm about requests through unnamed proxies.  There is one for all gateways, since they usually stand behind
    the same proxies.
    """
    proxies = sorted({proxy for report in reports for proxy in report.unknown_proxies})[:MAX_PROXIES]
    if not proxies:
        return {}
    flag = f"--trusted-proxy {','.join(proxies)}"
    return {"": f"requests come through a proxy that is not named; if it is yours, start dfs with `{flag}`"}


def _aged(report: ReportGateway, age: float) -> ReportGateway:
    """A gateway's report, with its uptime advanced by the time for which the gateway had nothing new to report.

    Rates are taken between two uptimes.  Without this, an idle gateway would have none instead of zero.
    """
    unchanged_for = max(0.0, min(age, IDLE_REPORT_INTERVAL) - REPORT_INTERVAL)
    uptime_ms = report.metrics.uptime_ms + int(1000 * unchanged_for)
    return evolve(report, metrics=evolve(report.metrics, uptime_ms=uptime_ms))


class MetricsRequests:
    """
    Handles the requests for metrics and trends, and the reports of gateways.

    :param leading: the present leadership; raises DFSError where there is none.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader], leader: Callable[[], Leader | None]) -> None:
        self._services = services
        self._leading = leading
        self._leader = leader
        self._heard_by: Leader | None = None
        self.counters = RequestCounters(services.runtime.reactor.seconds)
        self._gateways: dict[str, tuple[float, ReportGateway]] = {}
        self._beside_disks: set[str] = set()  # the gateways whose machine had chunk servers at their last report
        self._traffic = Traffic()

    async def metrics(self, _: GetMetrics) -> MetaMetrics:
        now = self._services.seconds()
        latest = [self._gateways[each.name] for each in self.gateways() if not each.is_silent]
        reports = tuple(_aged(report, now - heard) for heard, report in latest)
        return MetaMetrics(self.counters.metrics(), reports)

    async def report_gateway(self, report: ReportGateway) -> Done:
        self._leading()
        known = self.gateways()
        if before := self._gateways.get(report.name):
            self._traffic.add(before[1].metrics, report.metrics, self._services.runtime.wall_time())
        if report.stopping:
            self._gateways.pop(report.name, None)
            return Done()
        if report.name not in self._gateways:
            silent = [each for each in known if each.is_silent]
            replaced = [each for each in silent if each.url == report.url]  # a new container has a new name
            if len(known) >= MAX_GATEWAYS and not silent:
                raise Busy(f"the figures of {MAX_GATEWAYS} gateways are kept already")
            for each in replaced or silent[: len(known) // MAX_GATEWAYS]:
                del self._gateways[each.name]
        self._gateways[report.name] = self._services.seconds(), report
        if self._has_disks(report.name):
            self._beside_disks.add(report.name)
        else:
            self._beside_disks.discard(report.name)
        self.gateways()  # for the alarms of this report, since the next one may be seconds away
        return Done()

    def _has_disks(self, gateway: str) -> bool:
        """Whether a gateway's machine has a chunk server.  A gateway's name has no brackets around an IPv6 address."""
        roster = self._services.roster
        host = gateway.rpartition(":")[0]
        return any(entry and entry.record.machine.strip("[]") == host for entry in map(roster.entry, roster.numbers()))

    def _is_gone(self, gateway: str, silence: float) -> bool:
        """Whether to forget a silent gateway: after GATEWAY_MEMORY, or once the last chunk server of its machine was
        removed.
        """
        has_left = silence >= GATEWAY_SILENCE and gateway in self._beside_disks and not self._has_disks(gateway)
        return has_left or silence >= GATEWAY_MEMORY

    def gateways(self) -> tuple[GatewayInfo, ...]:
        """The gateways that have reported during this leadership.  It also brings their alarms up to date."""
        now = self._services.seconds()
        leader = self._leader()
        if leader is not self._heard_by:
            self._heard_by = leader
            self._gateways = {}
        self._gateways = {name: each for name, each in self._gateways.items() if not self._is_gone(name, now - each[0])}
        self._beside_disks &= self._gateways.keys()
        found = tuple(
            GatewayInfo(name, report.url, now - heard >= GATEWAY_SILENCE, report.local_url, report.platform)
            for name, (heard, report) in sorted(self._gateways.items())
        )

        alarms = {
            each.name: f"the gateway {each.name} has stopped without notice, so S3 and the console may be"
            f" down at {each.url}"
            for each in found
            if each.is_silent
        }
        self._services.alarms.replace(ProblemKind.GATEWAY, alarms)

        outages = {
            outage.provider: f"nobody can sign in with '{outage.provider}' at the gateway {name}: {outage.reason}"
            for name, (heard, report) in self._gateways.items()
            for outage in report.outages
            if now - heard < GATEWAY_SILENCE
        }
        self._services.alarms.replace(ProblemKind.PROVIDER, outages)

        reports = [self._gateways[each.name][1] for each in found if not each.is_silent]
        self._services.alarms.replace(ProblemKind.UNKNOWN_PROXY, _proxy_alarms(reports))

        waits = {
            report.name: f"uploads wait for memory at the gateway {report.name}: {report.uploads.reason}"
            for report in reports
            if report.uploads and report.uploads.reason
        }
        self._services.alarms.replace(ProblemKind.UPLOADS_WAIT, waits)

        unusable = {
            report.name: f"the gateway {report.name} cannot renew its certificate: {report.certificate_problem}"
            for report in reports
            if report.certificate_problem
        }
        self._services.alarms.replace(ProblemKind.CERTIFICATE, unusable)
        return found

    async def record_space(self, request: RecordSpace) -> Done:
        """Queue a sample of the used space.  It waits in memory until the disks are awake anyway."""
        leader = self._leading()
        leader.space_samples.append(request.sample)
        leader.periodic[
            PeriodicJob.SPACE_SAMPLES
        ].wake()  # alone: the other jobs of an idle leader have no work from it
        return Done()

    async def trends(self, _: GetTrends) -> Trends:
        waiting = tuple(self._leading().space_samples)
        stored = await self._services.database.read_stale(schema.SPACE.get)
        first: dict[int, SpaceSample] = {}  # of each hour
        for sample in (*(stored.samples if stored else ()), *waiting):
            first.setdefault(sample.hour, sample)
        space = sorted(list(first.values())[-SPACE_HOURS:], key=lambda sample: sample.hour)
        return Trends(tuple(space), self._traffic.samples(self._services.runtime.wall_time()))

    async def overview(self, _: GetOverview) -> Overview:
        leader = self._leading()
        services = self._services
        head = await services.database.read_stale(lambda _: services.machine.head)
        trash_state = await trash.state(leader, head)
        leader.check()
        roster = services.roster
        now = services.seconds()
        nodes = {number: entry.record for number in roster.numbers() if (entry := roster.entry(number))}
        heard = [leader.liveness.heard_last(number) for number in nodes if leader.state(number) is NodeState.SUSPECT]
        return Overview(
            chunks=head.chunks,
            replicas=sum(node.chunks for number, node in nodes.items() if leader.state(number) is not NodeState.DEAD),
            routes=tuple(
                CopyRoute(nodes[source].name, nodes[target].name)
                for source, target in leader.activity.routes(now)
                if source in nodes and target in nodes
            ),
            dead_in_ms=max(0, int(1000 * (min(heard) + services.config.dead_after - now))) if heard else None,
            keep_ms=head.keep_ms,
            trash=trash_state,
        )
