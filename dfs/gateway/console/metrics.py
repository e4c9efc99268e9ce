"""Counts the gateway's requests, and reports them to the leader.

So any `dfs metrics` or `dfs top` has the figures of all gateways, and `dfs console` finds one, with nothing configured.
Once an hour it also records the used space, for the Growth page.
"""

import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from attrs import evolve
from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger

from dfs.client.admin.monitor import Monitor
from dfs.client.errors import DFSError
from dfs.gateway.certificate import Certificate
from dfs.gateway.http import Exchange
from dfs.gateway.services import Services, within
from dfs.gateway.unknown_proxies import UnknownProxies
from dfs.gateway.upload_waits import UploadWaits
from dfs.protocol.counters import Durations, RequestCounters
from dfs.protocol.messages import Outage, ReportGateway, SpaceSample
from dfs.protocol.messages.audit import cut
from dfs.protocol.messages.metrics import IDLE_REPORT_INTERVAL, MAX_CERTIFICATE_PROBLEM, REPORT_INTERVAL
from dfs.runtime.address import Address
from dfs.runtime.container import platform
from dfs.runtime.ledger import Column
from dfs.runtime.listening import has_dual_stack
from dfs.runtime.periodic import Ticker

IDLE_TICKS = round(IDLE_REPORT_INTERVAL / REPORT_INTERVAL)
SPACE_INTERVAL = 60.0  # seconds between two checks whether this hour has its sample
SPACE_TIMEOUT = 5.0  # seconds; the reports wait meanwhile, and must not seem to have stopped
STOP_TIMEOUT = 1.0  # seconds that a stop waits for the leader
_log = Logger()


class Reporter:
    def __init__(
        self,
        services: Services,
        outages: Callable[[], tuple[Outage, ...]] = tuple,
        certificate: Certificate | None = None,
    ) -> None:
        self._services = services
        self._outages = outages
        self._certificate = certificate
        self._counters = RequestCounters(services.runtime.reactor.seconds)
        self._first_byte = Durations()
        self._received = self._sent = 0
        self.name = self._url = self._local_url = ""
        self._reporting: Deferred[None] | None = None
        self._sampled_hour = 0
        self._next_sample = services.runtime.reactor.seconds() + SPACE_INTERVAL
        self._ticker = Ticker(services.runtime.reactor, REPORT_INTERVAL, self._tick, "metrics")
        self._latest: ReportGateway | None = None  # without its uptime; None once it is known to be outdated
        self._proxies = UnknownProxies(services.runtime.reactor.seconds)
        self._waits = UploadWaits(services.runtime.reactor.seconds, services.ledger)
        services.observers += [self._count, self._proxies.observe]

    def start(self, addresses: Sequence[Any]) -> None:
        """Start reporting to the leader.

        :param addresses: where the gateway listens; that of HTTPS comes last.
        """
        config = self._services.config
        machine = config.advertise or socket.gethostname()
        places = [Address(machine if each.host in ("0.0.0.0", "::") else each.host, each.port) for each in addresses]
        self.name = f"{machine[:58]}:{places[-1].port}"
        self._url = config.external_url or f"{'https' if config.https else 'http'}://{places[-1]}"
        if config.advertise and config.listen:
            # A container may listen at :: and have no ::1.
            loopbacks = {"0.0.0.0": "127.0.0.1", "::": "127.0.0.1" if has_dual_stack() else "::1"}
            host = loopbacks.get(addresses[0].host, addresses[0].host)
            self._local_url = config.external_url or f"http://{Address(host, addresses[0].port)}"
        self._ticker.start()

    async def stop(self) -> None:
        """Tell the leader that this gateway ends on purpose, if it can be reached."""
        self._ticker.stop()
        if self._reporting is not None:
            self._reporting.cancel()
            with suppress(DFSError):
                await within(self._services, STOP_TIMEOUT, self._report(stopping=True))

    def _count(self, exchange: Exchange) -> None:
        if self._latest is not None:
            self._wake()
        if not exchange.operation:  # the console's own pages
            return
        code = exchange.error or (str(exchange.status) if exchange.status >= 400 else "")
        is_fault = exchange.status >= 500 and code != "NotImplemented"
        self._counters.count(exchange.operation, exchange.seconds, code, is_fault)
        self._received += exchange.received
        self._sent += exchange.sent
        if exchange.operation == "GetObject" and not code:
            self._first_byte.add(exchange.first_byte)

    def _wake(self) -> None:
        """Send the next report after the usual interval and not the idle one, because the leader lacks the latest
        figures.
        """
        self._latest = None
        self._ticker.rest(1)

    def _tick(self, _ticks: int) -> None:
        if self._reporting is None or self._reporting.called:
            reporting = Deferred.fromCoroutine(self._report())
            self._reporting = reporting.addErrback(lambda failure: _log.failure("a report of metrics failed", failure))

    async def _report(self, stopping: bool = False) -> None:
        report = self._figures(stopping)
        news = evolve(report, metrics=evolve(report.metrics, uptime_ms=0))
        is_idle = news == self._latest and not report.metrics.in_flight
        self._ticker.rest(IDLE_TICKS if is_idle else 1)
        self._latest = news

        try:
            monitor = (await self._services.client()).monitor
            await monitor.report(report)
            if not stopping:
                await within(self._services, SPACE_TIMEOUT, self._record_space(monitor))
        except DFSError, CancelledError:  # the counters go on, and the next report has them
            self._wake()

    def _figures(self, stopping: bool) -> ReportGateway:
        metrics = evolve(
            self._counters.metrics(self._received, self._sent),
            in_flight=self._services.in_flight + self._services.ledger[Column.REQUESTS].elsewhere,
            first_byte=self._first_byte.histogram("GetObject"),
        )
        return ReportGateway(
            self.name,
            self._url,
            metrics,
            stopping,
            self._local_url,
            self._outages(),
            platform(),
            self._proxies.recent(),
            self._waits.sample(),
            cut(self._certificate.problem, MAX_CERTIFICATE_PROBLEM) if self._certificate else "",
        )

    async def _record_space(self, monitor: Monitor) -> None:
        """Record the used space once an hour.  Raises DFSError."""
        runtime = self._services.runtime
        hour = int(runtime.wall_time() // 3600)
        if hour == self._sampled_hour or runtime.reactor.seconds() < self._next_sample:
            return
        self._next_sample = runtime.reactor.seconds() + SPACE_INTERVAL
        used = await monitor.used_space()
        if used is not None:
            await monitor.record_space(SpaceSample(hour, used))
            self._sampled_hour = hour
