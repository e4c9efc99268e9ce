"""The configuration of a gateway, and the parts that S3 and the console share, such as its client of the cluster."""

from collections.abc import Callable, Coroutine
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.logger import Logger

from dfs.client import outage_file
from dfs.client.api import Client, ClientOptions, connect, move_meta, use_disk_keys
from dfs.client.parts.recipes import close_queues
from dfs.codec.record import record
from dfs.disk.errors import DiskError
from dfs.disk.keys import DiskKeys
from dfs.disk.real import RealDisk
from dfs.gateway.http import Exchange, HttpServer
from dfs.gateway.memory import DEFAULT_MEMORY, MemoryBudget
from dfs.gateway.refusals import Refusals
from dfs.gateway.spool import Spool
from dfs.health import Health
from dfs.health.assessment import unreachable
from dfs.protocol.errors import DFSError, Unavailable
from dfs.protocol.security.keys import read_key_file
from dfs.protocol.security.logins import Login, admin_login
from dfs.runtime.address import Networks
from dfs.runtime.errors import DeadlineExceeded
from dfs.runtime.interfaces import Runtime
from dfs.runtime.ledger import Ledger
from dfs.runtime.timeout import deadline

KEY_CHECK_INTERVAL = 1.0  # seconds between two reads of the key file
_log = Logger()


def key_login(key_file: str) -> Login:
    """The admin login that derives from a cluster key file.  Blocks; raises DFSError, DiskError."""
    return admin_login(read_key_file(RealDisk(), key_file))


@record
class GatewayConfig:
    """The options of ``twistd dfs-s3``, "" for those that are not given.  ``login`` is the one at the start."""

    meta: tuple[str, ...]
    login: Login
    key_file: str = ""
    listen: str = ""
    https: str = ""
    domains: tuple[str, ...] = ()
    external_url: str = ""
    advertise: str = ""
    replication: int | None = None
    patience: float = 30.0
    memory: int = DEFAULT_MEMORY
    ready_file: str = ""
    chunk_size: int | None = None
    disk_keys: DiskKeys | None = None
    console: str = ""
    website_domains: tuple[str, ...] = ()
    trusted_proxies: Networks = ()
    spool: tuple[str, ...] = ()  # folders
    has_public_metrics: bool = False  # those of dfs.gateway.minio.metrics
    is_read_only: bool = False  # it serves a copy of a cluster, and must not speak for that cluster or to it

    def bucket_of(self, host: str) -> str:
        """The bucket that a Host header names, "" where the path names it.  The longest domain counts."""
        return (_below(host, self.domains) or "") if self.domains else ""

    def site_of(self, host: str) -> str | None:
        """The bucket whose website a Host header names.  "" for a website domain itself, and None outside of those."""
        return _below(host.partition(":")[0].removesuffix("."), self.website_domains) if self.website_domains else None


def _below(host: str, domains: tuple[str, ...]) -> str | None:
    name = "." + host.lower().partition(":")[0]
    found = (name.removesuffix(f".{domain}")[1:] for domain in domains if name.endswith(f".{domain}"))
    return min(found, key=len, default=None)


class Services:
    """
    The shared parts of a gateway.

    :ivar observers: each hears of every request after its last byte.
    :ivar listeners: how many clients listen to the events of buckets.
    """

    http: HttpServer

    def __init__(self, config: GatewayConfig, runtime: Runtime, ledger: Ledger | None = None) -> None:
        self.config = config
        self.runtime = runtime
        self.ledger = ledger or Ledger()
        self._spool = Spool(runtime, config.spool, self.ledger)
        self.memory = MemoryBudget(runtime.reactor, config.memory, self.ledger, self._spool)
        self.refusals = Refusals(runtime.reactor, self.client)
        self.observers: list[Callable[[Exchange], None]] = []
        self.listeners = 0
        self._meta = config.meta
        self._client: Client | None = None
        self.login = config.login
        self._next_check = 0.0

    @property
    def in_flight(self) -> int:
        """The number of requests that have begun and not ended."""
        return self.http.in_flight

    async def health(self, counts: bool = True) -> Health:
        """The cluster's health, for the replication that this gateway uses.  Raises DFSError."""
        return await (await self.client()).monitor.health(counts, self.config.replication)

    async def health_without_members(self, last: Health | None, why: str) -> Health:
        """The health to show while no metadata server answers; see :func:`dfs.health.assessment.unreachable`.
        Only a gateway with a key file, as each of `dfs serve` has, reads the reason of the outage.
        """
        outage = await self.runtime.threads.run(outage_file.read, self.login.cluster) if self.config.key_file else None
        return unreachable(last, why, outage)

    async def client(self) -> Client:
        """The gateway's own client.  It connects at its first use, so the gateway starts while the cluster is away."""
        if self.config.key_file and self.runtime.reactor.seconds() >= self._next_check:
            await self._follow_key_file()
        if self._client is None:
            options = ClientOptions(self.config.patience, login=self.login, upload_memory=self.memory.uploads)
            options = evolve(options, short_circuit=not self.config.is_read_only)
            meta = self._meta
            client = connect(meta, runtime=self.runtime, options=options)
            use_disk_keys(client, self.config.disk_keys)
            await client.__aenter__()
            if self._client is None:
                self._client = client
                if self._meta != meta:  # the members have moved meanwhile
                    move_meta(client, self._meta)
            else:  # another request was quicker
                await client.close()
        if self._client.login != self.login:
            self._client.change_login(self.login)
        return self._client

    def members_moved(self, addresses: tuple[str, ...]) -> None:
        self._meta = addresses
        if self._client is not None:
            move_meta(self._client, addresses)

    def forget_policies(self) -> None:
        if self._client is not None:
            self._client._context.policies.forget()

    def forget_signing_keys(self) -> None:
        if self._client is not None:
            self._client.users._signing_keys.clear()

    async def _follow_key_file(self) -> None:
        """Read the key file again.  `dfs key rotate` writes a new key there, and ends the login that followed from the
        old one.
        """
        now = self.runtime.reactor.seconds()
        try:
            self.login = await self.runtime.threads.run(key_login, self.config.key_file)
        except (DFSError, DiskError) as error:
            _log.warn("the former key stays in use: {error}", error=error)
        self._next_check = now + KEY_CHECK_INTERVAL

    async def close(self) -> None:
        self.refusals.stop()
        self._spool.stop()
        if self._client is not None:
            await close_queues(self.runtime.reactor)  # the recipes of what was completed in the names of users
            await self._client.close()


async def within[T](services: Services, seconds: float, work: Coroutine[Any, Any, T]) -> T:
    """Await the work for at most so many seconds.  People wait less long than programs.  Raises Unavailable."""
    try:
        return await deadline(Deferred.fromCoroutine(work), seconds, services.runtime.reactor)
    except DeadlineExceeded:
        raise Unavailable(f"the cluster gave no answer within {seconds:g} s") from None
