"""What S3 and the console are given."""

from __future__ import annotations

from collections.abc import Callable

from attrs import field, frozen

from dfs.client.api import Client, connect
from dfs.gateway.http import Exchange, HttpServer
from dfs.runtime.interfaces import Runtime


@frozen
class GatewayConfig:
    """``key`` is the cluster's; ``listen`` and ``https`` are endpoint descriptions, "" for none.  The others are the
    options of ``twistd dfs-s3``."""

    meta: tuple[str, ...]
    key: bytes = field(repr=False)
    listen: str = ""
    https: str = ""
    domain: str = ""
    external_url: str = ""
    replication: int = 3
    patience: float = 30.0


class Services:
    """:ivar observers: each hears of every request after its last byte."""

    http: HttpServer

    def __init__(self, config: GatewayConfig, runtime: Runtime) -> None:
        self.config, self.runtime = config, runtime
        self.observers: list[Callable[[Exchange], None]] = []
        self._client: Client | None = None

    @property
    def in_flight(self) -> int:
        """Requests that have begun and not ended."""
        return self.http.in_flight

    async def client(self) -> Client:
        """The gateway's own.  It connects at its first use, so the gateway starts while the cluster is away."""
        if self._client is None:
            client = await connect(self.config.meta, runtime=self.runtime, patience=self.config.patience).__aenter__()
            if self._client is None:
                self._client = client
            else:  # another request was quicker
                await client.close()
        return self._client

    async def close(self) -> None:
        if self._client is not None:
            await self._client.close()
