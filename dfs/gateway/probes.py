"""The addresses that load balancers and uptime monitors ask, without a login.  They reveal one word."""

from __future__ import annotations

import os

from dfs.client.concurrency import locked
from dfs.client.errors import DFSError
from dfs.gateway.console.call import within
from dfs.gateway.http import Request, Response
from dfs.gateway.services import Services
from dfs.runtime.locks import Lock

STARTED = "/minio/health/live"  # compose files start their applications by it, so it waits for the first key
LIVE = ("/health/live", STARTED)
READY = ("/health", "/healthz", "/minio/health/ready", "/minio/health/cluster", "/minio/health/cluster/read")
MAINTENANCE = "/minio/health/cluster", "maintenance=true"  # `mc ready --maintenance`: may a machine be stopped?
FRESH = 1.0  # seconds for which all callers share one look at the cluster
WAIT = 3.0
STATUS = {"unavailable": 503, "needed": 412}


def is_probe(request: Request) -> bool:
    """A signed request, or one with another query, is for S3: buckets may be called `health` and `minio`."""
    if request.method not in ("GET", "HEAD") or "authorization" in request.headers:
        return False
    return (request.path, request.raw_query) == MAINTENANCE if request.raw_query else request.path in LIVE + READY


def _has_content(path: str) -> bool:
    try:
        return os.path.getsize(path) > 0
    except OSError:
        return False


class Probes:
    def __init__(self, services: Services) -> None:
        self._services = services
        self._lock = Lock()
        self._word, self._looked = "", float("-inf")
        self._spares_a_machine = self._has_counted = False

    async def respond(self, request: Request) -> Response:
        word = "ok"
        if request.path in READY:
            await locked(self._lock, lambda: self._look(counts=bool(request.raw_query)))
            word = self._word
        elif request.path == STARTED and not await self._is_prepared():
            word = "unavailable"
        if request.raw_query and word != "unavailable" and not self._spares_a_machine:
            word = "needed"
        headers = {"Content-Type": "text/plain", "Cache-Control": "no-store"}
        return Response(STATUS.get(word, 200), headers, f"{word}\n".encode())

    async def _look(self, counts: bool) -> None:
        """Whether a machine may stop depends on the files, so that question asks for a new count of them."""
        reactor = self._services.runtime.reactor
        if reactor.seconds() - self._looked >= FRESH or (counts and not self._has_counted):
            try:
                self._word = await within(self._services, WAIT, self._judge(counts))
            except DFSError:
                self._word = "unavailable"
            self._looked, self._has_counted = reactor.seconds(), counts

    async def _is_prepared(self) -> bool:
        path = self._services.config.ready_file
        return not path or await self._services.runtime.threads.run(_has_content, path)

    async def _judge(self, counts: bool) -> str:
        if not await self._is_prepared():
            return "unavailable"
        health = await self._services.health(counts)
        self._spares_a_machine = health.survives is not None and health.survives.without_pause.machines > 0
        return "unavailable" if not health.is_serving else "degraded" if health.problems else "ok"
