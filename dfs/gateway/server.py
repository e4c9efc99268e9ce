"""The gateway as a service: it listens, and passes each request to S3 or to the console."""

from collections.abc import Callable, Mapping
from typing import Any

from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.client.api import default_state_folder
from dfs.disk.real import RealDisk
from dfs.gateway.certificate import Certificate
from dfs.gateway.console.metrics import Reporter
from dfs.gateway.console.routes import Console, is_for_console, needs_first_gateway
from dfs.gateway.http import Exchange, HttpServer, Request, Response
from dfs.gateway.minio import api as minio
from dfs.gateway.minio import metrics
from dfs.gateway.notify.all_clears import AllClearFile
from dfs.gateway.notify.notifier import Notifier
from dfs.gateway.probes import Probes, is_probe
from dfs.gateway.s3.api import S3
from dfs.gateway.services import GatewayConfig, Services
from dfs.gateway.spread.first import First
from dfs.gateway.spread.further import Further
from dfs.gateway.sso.directory import Directory
from dfs.gateway.sso.sts import MAX_BODY, Sts, is_for_sts
from dfs.runtime.address import Address
from dfs.runtime.concurrency import pause, when
from dfs.runtime.interfaces import Runtime
from dfs.runtime.ledger import Ledger
from dfs.runtime.listening import server_endpoint

STOP_TIMEOUT = 5.0  # seconds that requests under way get at a stop
_log = Logger()


class Gateway(Service):
    """The service of one gateway process: it listens, and passes each request to S3, STS, the admin API or the console.

    :param certificate: for HTTPS, where the configuration has a port for it.
    :param ledger: of the gateway processes, if there may be several (:mod:`dfs.gateway.spread`).
    :param waited: the seconds for which this process has waited for work so far; needed only then.
    """

    def __init__(
        self,
        config: GatewayConfig,
        runtime: Runtime,
        certificate: Certificate | None = None,
        ledger: Ledger | None = None,
        waited: Callable[[], float] = float,
    ) -> None:
        self.services = Services(config, runtime, ledger)
        http = HttpServer(runtime, self.respond, self._finished, self.services.memory, config.trusted_proxies)
        self.services.http = http
        self.ports: list[Any] = []
        self._certificate = certificate
        self._tls = certificate.context if certificate else None
        self._ledger = ledger = self.services.ledger
        self._changes = ledger.changes.elsewhere
        self._first = First(http, certificate, waited) if ledger.is_shared and not ledger.row else None
        self._further = Further(http, waited) if ledger.row else None
        self._s3 = S3(self.services)
        self._metrics = metrics.Metrics(self.services)
        self._directory = directory = Directory(self.services)
        self._sts = Sts(self.services, directory)
        self._console = Console(self.services, directory)
        self._reporter = Reporter(self.services, directory.outages, certificate)
        all_clears = AllClearFile(RealDisk(), self.services.runtime.threads, default_state_folder())
        self._probes = Probes(self.services)
        self._notifier = Notifier(self.services, all_clears)

    async def respond(self, request: Request) -> Response:
        if self._ledger.is_shared and (changes := self._ledger.changes.elsewhere) != self._changes:
            self._changes = changes
            self._s3.forget_buckets()
            self.services.forget_policies()
            self.services.forget_signing_keys()
        if (site := self.services.config.site_of(request.headers.get("host", ""))) is not None:
            return await self._s3.visit(request, site)
        if request.path[:7] == "/minio/" and minio.ADMIN_PATH.match(request.path):
            return await minio.respond(self.services, request)
        if request.path == metrics.PATH and metrics.is_scrape(request) and not self._s3.hosted_bucket(request):
            return await self._metrics.respond(request)
        if request.path == "/" and is_for_sts(request) and not self._s3.hosted_bucket(request):
            return await self._to_sts(request)
        if is_probe(request) and not self._s3.hosted_bucket(request):
            return await self._probes.respond(request)
        if is_for_console(request) and not self._s3.hosted_bucket(request):
            return await self._to_console(request)
        return await self._s3.respond(request)

    async def _to_sts(self, request: Request) -> Response:
        """Answer an STS request, or pass an unsigned one on to the first gateway process.  A provider's token comes
        unsigned.  Only the first gateway keeps the keys for it through an outage.
        """
        if self._further and "authorization" not in request.headers:
            request.exchange.operation = "AssumeRoleWithWebIdentity"
            return await self._further.ask_first(request, MAX_BODY)
        return await self._sts.respond(request)

    async def _to_console(self, request: Request) -> Response:
        if self._further and needs_first_gateway(request):
            return await self._further.ask_first(request)
        response = await self._console.respond(request)
        if request.method == "POST" and request.share.is_trusted:  # it may have changed the policy of a folder
            self._ledger.changes.add(1)
        return response

    def _finished(self, exchange: Exchange) -> None:
        if self._further:
            self._further.count(exchange)
            return
        for observe in self.services.observers:
            observe(exchange)

    def members_moved(self, addresses: Mapping[str, str]) -> None:
        """Look for the metadata servers at these addresses from now on."""
        self.services.members_moved(tuple(addresses.values()))

    def reload(self) -> None:
        """Read the certificate again.  A further gateway process has none: it gets the first one's."""
        if self._certificate:
            self._certificate.reload(self.services.runtime)

    def privilegedStartService(self) -> None:
        """Listen before twistd gives up root, so that port 443 can be had."""
        config = self.services.config
        http = self.services.http
        if self._further:
            return
        if config.listen:
            self._listen("http", config.listen, http.factory(None))
        if config.https:
            self._listen("https", config.https, http.factory(self._tls))
            bound = self.ports[-1].getHost()
            self._console.https = Address(bound.host, bound.port)
        if config.console:
            self._listen("http", config.console, http.factory(None))

    def _listen(self, scheme: str, description: str, factory: Any) -> None:
        failures: list[Failure] = []
        endpoint = server_endpoint(self.services.runtime.reactor, description)
        when(endpoint.listen(factory), self.ports.append, failures.append)
        for failure in failures:
            failure.raiseException()
        _log.info("serving {scheme} at {description}", scheme=scheme, description=description)

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        if self._further:
            self._further.start()
            return
        if self._first:
            self._first.start()
        announced = self.ports[:-1] if self.services.config.console else self.ports
        self._reporter.start([port.getHost() for port in announced])
        if not self.services.config.is_read_only:
            self._directory.start()
            self._notifier.start(self._reporter.name)

    def stopService(self) -> Deferred[None]:
        super().stopService()  # type: ignore[no-untyped-call]
        self._notifier.stop()
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        http = self.services.http
        reactor = self.services.runtime.reactor
        http.stopping = True
        for port in self.ports:
            await port.stopListening()
        if self._further:
            self._further.stop_taking()
        end = reactor.seconds() + STOP_TIMEOUT
        while http.in_flight and reactor.seconds() < end:
            await pause(reactor, 0.05)
        if part := self._first or self._further:
            part.stop()
        for connection in list(http.connections):
            connection.close()
        await pause(reactor, 0.0)  # the connections end in the reactor's next turn
        self._directory.stop()
        await self._reporter.stop()
        await self.services.close()
