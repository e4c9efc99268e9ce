"""The health checks that load balancers and uptime monitors ask, without a login: liveness and readiness probes.  They
reveal one word.
"""

import os
from collections.abc import Callable, Coroutine
from typing import Any

from dfs.client.errors import DFSError
from dfs.gateway.http import Request, Response
from dfs.gateway.services import Services, within
from dfs.runtime.locks import Lock, locked

STARTED = "/minio/health/live"  # compose files start their applications by it, so it waits for the first key
LIVE = ("/health/live", STARTED)
READY = ("/health", "/healthz", "/minio/health/ready", "/minio/health/cluster", "/minio/health/cluster/read")
MAINTENANCE = "/minio/health/cluster", "maintenance=true"  # `mc ready --maintenance`: may a machine be stopped?
CACHE_SECONDS = 1.0  # seconds for which all callers share one probe of the cluster
PROBE_TIMEOUT = 3.0
COUNT_TIMEOUT = 1.5  # for which the leader may hold back its answer while it counts
STATUS = {"unavailable": 503, "needed": 412}


def is_probe(request: Request) -> bool:
    """Whether a request is a health check.  A signed request, or one with another query, is for S3: buckets may be
    called `health` and `minio`.
    """
    if request.method == "OPTIONS":  # HAProxy's default check.  With an Origin it is a browser's preflight.
        return "origin" not in request.headers and request.path in ("/", "*", *LIVE, *READY)
    if request.method not in ("GET", "HEAD") or "authorization" in request.headers:
        return False
    return (request.path, request.raw_query) == MAINTENANCE if request.raw_query else request.path in LIVE + READY


def _has_content(path: str) -> bool:
    try:
        return os.path.getsize(path) > 0
    except OSError:
        return False


class CachedProbe:
    """Runs one probe of the cluster at a time, and gives all callers its result for CACHE_SECONDS.

    :param failure: the word if the cluster does not answer.
    """

    def __init__(
        self,
        services: Services,
        timeout: float,
        probe: Callable[[], Coroutine[Any, Any, str]],
        failure: str = "unavailable",
    ) -> None:
        self._services = services
        self._timeout = timeout
        self._probe = probe
        self._failure = failure
        self._lock = Lock()
        self._result = ""
        self._probed_at = float("-inf")

    async def result(self) -> str:
        await locked(self._lock, self._refresh)
        return self._result

    async def _refresh(self) -> None:
        reactor = self._services.runtime.reactor
        if reactor.seconds() - self._probed_at >= CACHE_SECONDS:
            try:
                self._result = await within(self._services, self._timeout, self._probe())
            except DFSError:
                self._result = self._failure
            self._probed_at = reactor.seconds()


class Probes:
    """Answers health checks.  Only the one that asks whether a machine may stop waits for a new count of the files."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._ready = CachedProbe(services, PROBE_TIMEOUT, lambda: self._probe(for_maintenance=False))
        self._maintenance = CachedProbe(
            services, PROBE_TIMEOUT + COUNT_TIMEOUT, lambda: self._probe(for_maintenance=True)
        )

    async def respond(self, request: Request) -> Response:
        result = "ok"
        if request.path not in LIVE:
            result = await (self._maintenance if request.raw_query else self._ready).result()
        elif request.path == STARTED and not await self._is_prepared():
            result = "unavailable"
        headers = {"Content-Type": "text/plain", "Cache-Control": "no-store"}
        return Response(STATUS.get(result, 200), headers, f"{result}\n".encode())

    async def _is_prepared(self) -> bool:
        path = self._services.config.ready_file
        return not path or await self._services.runtime.threads.run(_has_content, path)

    async def _probe(self, for_maintenance: bool) -> str:
        if not await self._is_prepared():
            return "unavailable"
        health = await self._services.health(counts=for_maintenance)
        if not health.is_serving:
            return "unavailable"
        if for_maintenance and not (health.survives and health.survives.without_pause.machines > 0):
            return "needed"
        return "degraded" if health.problems else "ok"
