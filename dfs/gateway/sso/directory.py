"""Keeps the cluster's OpenID Connect providers for this gateway, and checks whether they answer."""

from contextlib import suppress

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger

from dfs.gateway.services import Services
from dfs.gateway.sso.issuer import Issuer
from dfs.protocol.errors import BadRequest, DFSError
from dfs.protocol.messages import Outage
from dfs.protocol.messages.sign_on import MAX_REASON
from dfs.runtime.concurrency import gather, pause

CHECK_INTERVAL = 30.0
OUTAGE_AFTER_FAILURES = 2  # in a row make an outage, so that a provider can restart unnoticed
_log = Logger()


class Directory:
    """The gateway's list of OpenID Connect providers, each with its Issuer.  The methods raise DFSError."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._issuers: dict[str, Issuer] = {}
        self._watching: Deferred[None] | None = None

    async def issuers(self) -> dict[str, Issuer]:
        """The issuers of the cluster's current providers, by name."""
        registrations = await (await self._services.client()).providers.registrations()
        former = {each.registration: each for each in self._issuers.values()}
        self._issuers = {
            each.provider.name: former.pop(each) if each in former else Issuer(self._services.runtime, each)
            for each in registrations
        }
        for issuer in former.values():
            issuer.stop()
        return self._issuers

    async def issuer(self, name: str) -> Issuer:
        if (found := (await self.issuers()).get(name)) is None:
            raise BadRequest(f"there is no provider {name[:40]!r}", "ask an admin for its name")
        return found

    def outages(self) -> tuple[Outage, ...]:
        return tuple(
            Outage(name, each.failure.encode()[:MAX_REASON].decode(errors="ignore"))
            for name, each in self._issuers.items()
            if each.failures >= OUTAGE_AFTER_FAILURES
        )

    def start(self) -> None:
        self._watching = Deferred.fromCoroutine(self._watch())
        _ = self._watching.addErrback(lambda failure: _log.failure("the providers are no longer checked", failure))

    def stop(self) -> None:
        if self._watching is not None:
            self._watching.cancel()
        for issuer in self._issuers.values():
            issuer.stop()

    async def _watch(self) -> None:
        reactor = self._services.runtime.reactor
        with suppress(CancelledError):
            while True:
                await pause(reactor, CHECK_INTERVAL)
                with suppress(DFSError):  # health reports a cluster that does not answer
                    await gather(reactor, [each.fetch_keys() for each in (await self.issuers()).values()])
