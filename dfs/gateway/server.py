"""The gateway as a service: it listens, and passes each request to S3 or to the console."""

from __future__ import annotations

from ssl import SSLContext
from typing import Any

from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.client.api import default_state_folder
from dfs.client.concurrency import pause
from dfs.disk.real import RealDisk
from dfs.gateway.console.metrics import Reporter
from dfs.gateway.console.routes import Console, is_for_console
from dfs.gateway.http import Exchange, HttpServer, Request, Response
from dfs.gateway.notify.all_clears import AllClearFile
from dfs.gateway.notify.notifier import Notifier
from dfs.gateway.probes import Probes, is_probe
from dfs.gateway.s3.api import S3
from dfs.gateway.services import GatewayConfig, Services
from dfs.runtime.interfaces import Runtime
from dfs.runtime.listening import server_endpoint
from dfs.runtime.timeout import when

GRACE = 5.0  # seconds that requests under way get at a stop
_log = Logger()


class Gateway(Service):
    """:param tls: for HTTPS, where the configuration has a port for it."""

    def __init__(self, config: GatewayConfig, runtime: Runtime, tls: SSLContext | None = None) -> None:
        self.services = Services(config, runtime)
        self.services.http = HttpServer(runtime, self.respond, self._finished, self.services.memory)
        self.ports: list[Any] = []
        self._tls = tls
        self._s3 = S3(self.services)
        self._console, self._reporter = Console(self.services), Reporter(self.services)
        all_clears = AllClearFile(RealDisk(), self.services.runtime.threads, default_state_folder())
        self._probes, self._notifier = Probes(self.services), Notifier(self.services, all_clears)

    async def respond(self, request: Request) -> Response:
        if is_probe(request) and not self._s3.hosted_bucket(request):
            return await self._probes.respond(request)
        if is_for_console(request) and not self._s3.hosted_bucket(request):
            return await self._console.respond(request)
        return await self._s3.respond(request)

    def _finished(self, exchange: Exchange) -> None:
        for observe in self.services.observers:
            observe(exchange)

    def privilegedStartService(self) -> None:
        """Listen before twistd gives up root, so that port 443 can be had."""
        config, http = self.services.config, self.services.http
        if config.listen:
            self._listen("http", config.listen, http.factory(None))
        if config.https:
            self._listen("https", config.https, http.factory(self._tls))

    def _listen(self, scheme: str, description: str, factory: Any) -> None:
        failures: list[Failure] = []
        endpoint = server_endpoint(self.services.runtime.reactor, description)
        when(endpoint.listen(factory), self.ports.append, failures.append)
        for failure in failures:
            failure.raiseException()
        _log.info("serving {scheme} at {description}", scheme=scheme, description=description)

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._reporter.start([port.getHost() for port in self.ports])
        self._notifier.start(self._reporter.name)

    def stopService(self) -> Deferred[None]:
        super().stopService()  # type: ignore[no-untyped-call]
        self._notifier.stop()
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        http, reactor = self.services.http, self.services.runtime.reactor
        http.stopping = True
        for port in self.ports:
            await port.stopListening()
        end = reactor.seconds() + GRACE
        while http.in_flight and reactor.seconds() < end:
            await pause(reactor, 0.05)
        for connection in list(http.connections):
            connection.cut()
        await pause(reactor, 0.0)  # the connections end in the reactor's next turn
        await self._reporter.stop()
        await self.services.close()
