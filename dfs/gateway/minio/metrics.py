"""Serves those few metrics of MinIO that people's alerts use, at MinIO's address and with its token."""

import json
from base64 import b64decode

from dfs.gateway.http import Request, Response
from dfs.gateway.minio.cluster import is_online
from dfs.gateway.probes import COUNT_TIMEOUT, PROBE_TIMEOUT, CachedProbe
from dfs.gateway.services import Services, within
from dfs.health import Health
from dfs.protocol.errors import DFSError, PermissionDenied

PATH = "/minio/v2/metrics/cluster"
MAX_TOKEN = 2048
NO_TOKEN = "Send the token that `mc admin prometheus generate` prints, or start with --minio-metrics public."


def is_scrape(request: Request) -> bool:
    """Whether a request to the path of the metrics is Prometheus's.  What an S3 client has signed is for a bucket
    called `minio`.
    """
    is_signed = request.headers.get("authorization", "").startswith("AWS") or "Signature=" in request.raw_query
    return request.method == "GET" and not is_signed


def figures(health: Health) -> dict[str, int]:
    """The values of the metrics, by their names without the prefix ``minio_cluster_``.  A value that is not known is
    left out.
    """
    disks = health.layout.disks
    machines = health.layout.machines.values()
    drives = sum(map(is_online, disks))
    nodes = sum(any(map(is_online, own)) for own in machines)
    found = {
        "health_status": int(health.is_serving),
        "drive_online_total": drives,
        "drive_offline_total": len(disks) - drives,
        "drive_total": len(disks),
        "nodes_online_total": nodes,
        "nodes_offline_total": len(machines) - nodes,
    }
    if health.room is not None:
        found["capacity_usable_free_bytes"] = health.room.fits
        found["capacity_usable_total_bytes"] = health.room.fits + health.bytes
        found["usage_total_bytes"] = health.bytes
    return found


def _page(found: dict[str, int]) -> str:
    return "".join(f"# TYPE minio_cluster_{name} gauge\nminio_cluster_{name} {found[name]}\n" for name in found)


def _decoded(part: str) -> bytes:
    """Decode a part of a JWT.  Raises ValueError for a foreign letter, of which urlsafe_b64decode would warn."""
    return b64decode(part, b"-_", padded=False, ignorechars=b"")


class Metrics:
    def __init__(self, services: Services) -> None:
        self._services = services
        self._probe = CachedProbe(services, PROBE_TIMEOUT + COUNT_TIMEOUT, self._measure, _page({"health_status": 0}))

    async def _measure(self) -> str:
        return _page(figures(await self._services.health(counts=False)))

    async def respond(self, request: Request) -> Response:
        status = 200
        text = ""
        try:
            is_public = self._services.config.has_public_metrics
            if not (is_public or await within(self._services, PROBE_TIMEOUT, self._is_allowed(request))):
                status = 403
                text = f"{NO_TOKEN}\n"
        except DFSError:  # no token can be checked, and that the cluster is down is no secret
            text = _page({"health_status": 0})
        headers = {"Content-Type": "text/plain; version=0.0.4; charset=utf-8", "Cache-Control": "no-store"}
        return Response(status, headers, (text or await self._probe.result()).encode())

    async def _is_allowed(self, request: Request) -> bool:
        """Whether the request has a valid bearer token.  The token is a JWT that is signed with the secret of an access
        key, so the cluster compares.
        """
        scheme, _, token = request.headers.get("authorization", "").partition(" ")
        signed, _, signature = token.rpartition(".")
        if scheme.lower() != "bearer" or len(token) > MAX_TOKEN:
            return False
        try:
            claims = json.loads(_decoded(signed.partition(".")[2]))
            digest = _decoded(signature)
            is_current = claims["iss"] == "prometheus" and claims["exp"] > self._services.runtime.wall_time()
            access_key = claims["sub"]
        except ValueError, TypeError, KeyError, RecursionError:
            return False
        if not (is_current and isinstance(access_key, str) and access_key.isascii() and 0 < len(access_key) <= 128):
            return False
        users = (await self._services.client()).users
        try:
            return len(digest) == 64 and await users.check_token(access_key, signed.encode(), digest)
        except PermissionDenied:
            return False
