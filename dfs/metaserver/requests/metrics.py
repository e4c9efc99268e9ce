"""What monitoring asks: the counters of this server and of the gateways, and the overview of the console."""

from __future__ import annotations

from collections.abc import Callable

from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.services import Services
from dfs.protocol.counters import RequestCounters
from dfs.protocol.errors import Busy
from dfs.protocol.messages import CopyRoute, Done, GetMetrics, GetOverview, MetaMetrics, Overview, ReportGateway
from dfs.protocol.messages.metrics import MAX_GATEWAYS
from dfs.protocol.values import NodeState

GATEWAY_SILENCE = 10.0
"""Seconds after its last report at which a gateway is forgotten."""


class MetricsRequests:
    """:param leading: the present leadership; raises DFSError where there is none."""

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services, self._leading = services, leading
        self.counters = RequestCounters(services.runtime.reactor.seconds)
        self._gateways: dict[str, tuple[float, ReportGateway]] = {}

    async def metrics(self, _: GetMetrics) -> MetaMetrics:
        """See GetMetrics."""
        self._forget_silent()
        return MetaMetrics(self.counters.metrics(), tuple(report for _, report in self._gateways.values()))

    async def report_gateway(self, report: ReportGateway) -> Done:
        """See ReportGateway."""
        self._leading()
        self._forget_silent()
        if report.name not in self._gateways and len(self._gateways) >= MAX_GATEWAYS:
            raise Busy(f"the limit of {MAX_GATEWAYS} gateways that report metrics is reached")
        self._gateways[report.name] = self._services.seconds(), report
        return Done()

    def _forget_silent(self) -> None:
        since = self._services.seconds() - GATEWAY_SILENCE
        self._gateways = {name: entry for name, entry in self._gateways.items() if entry[0] > since}

    async def overview(self, _: GetOverview) -> Overview:
        """See GetOverview."""
        leader, services = self._leading(), self._services
        head = await services.database.look(lambda _: services.machine.head)
        leader.check()
        roster, now = services.roster, services.seconds()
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
        )
