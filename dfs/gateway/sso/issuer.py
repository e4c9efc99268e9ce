"""Makes the calls to one OpenID Connect provider, and caches its keys.  Each provider has a thread, so one that hangs
holds up nothing else.
"""

import math
from base64 import b64encode
from collections.abc import Mapping
from urllib.parse import quote_plus, urlencode

from dfs.client.oidc.claims import Claims
from dfs.client.oidc.fetch import Answer, fetch
from dfs.gateway.sso import id_tokens
from dfs.gateway.sso.id_tokens import PublicKey, UnknownSigner
from dfs.protocol.errors import Unavailable
from dfs.protocol.messages import Registration
from dfs.runtime.concurrency import cancellable, pause
from dfs.runtime.errors import DeadlineExceeded, ThreadsStopped
from dfs.runtime.interfaces import Runtime
from dfs.runtime.locks import Lock, locked
from dfs.runtime.timeout import deadline

MAX_WAITING = 32  # calls
ISSUER_TIMEOUT = 12.0  # seconds for a call, with its wait and the lookup of the name
MAX_KEYS = 64
KEYS_FRESH = 60.0  # seconds after which the keys are fetched again before they are used
KEYS_USABLE = 86400.0  # seconds for which they serve while the provider is down
FETCH_GAP = 1.0  # seconds between two fetches, however many unknown tokens come


class Issuer:
    """The gateway's client for one OpenID Connect provider.  The methods raise Unavailable.

    :ivar failure: why the last fetch of the keys failed; "" if it worked.
    :ivar failures: how many have failed in a row.
    """

    def __init__(self, runtime: Runtime, registration: Registration) -> None:
        self.registration = registration
        self.provider = registration.provider
        self.failure = ""
        self.failures = 0
        self._runtime = runtime
        self._seconds = runtime.reactor.seconds
        self._executor = runtime.threads.serial_executor(f"provider {self.provider.name}")
        self._fetching = Lock()
        self._keys: list[PublicKey] = []
        self._tried = self._fetched = -math.inf
        self._fetches = 0  # that have begun
        self._is_stopped = False

    def stop(self) -> None:
        """Stop the issuer's thread, without waiting for a call in progress."""
        self._is_stopped = True
        _ = self._executor.stop()

    async def claims_of(self, token: str) -> Claims:
        """Verify an ID token and return its claims, fetching the provider's keys if needed.  Raises BadToken too."""
        if self._seconds() - self._tried < KEYS_FRESH:
            try:
                return await self._verified(token)
            except UnknownSigner:
                pass  # the provider may have changed its keys
        await self.fetch_keys()
        try:
            return await self._verified(token)
        except UnknownSigner:
            if self.failure:
                raise Unavailable(f"the keys of {self.provider.name} cannot be fetched: {self.failure}") from None
            raise

    async def _verified(self, token: str) -> Claims:
        keys = self._keys if self._seconds() - self._fetched < KEYS_USABLE else []
        claims: Claims = await self._runtime.threads.run(id_tokens.verified, token, self.provider, keys)
        return claims

    async def fetch_keys(self) -> None:
        """
        Fetch the provider's signing keys.  Concurrent callers share one fetch.  A failure is kept in ``failure``, and
        not raised.
        """
        seen = self._fetches

        async def unless_done() -> None:
            if self._fetches == seen:
                await pause(self._runtime.reactor, max(0.0, self._tried + FETCH_GAP - self._seconds()))
                self._fetches += 1
                try:
                    self._keys = await self._published_keys()
                    self._fetched = self._seconds()
                    self.failure = ""
                    self.failures = 0
                except Unavailable as error:
                    self.failure = error.message
                    self.failures += 1
                finally:
                    self._tried = self._seconds()

        await locked(self._fetching, unless_done)

    async def _published_keys(self) -> list[PublicKey]:
        answer = await self.call(self.provider.endpoints.keys)
        if answer.status != 200 or not isinstance(keys := answer.fields.get("keys"), list):
            raise Unavailable(f"{self.provider.endpoints.keys} answered {answer.status}, and not with keys")
        return [key for key in keys[:MAX_KEYS] if isinstance(key, dict)]

    async def post(self, url: str, **form: str) -> Answer:
        """Send a form as the provider's client (RFC 6749, 2.3.1)."""
        form["client_id"] = self.provider.client_id
        secret = self.registration.secret.decode()
        headers = {"Content-Type": "application/x-www-form-urlencoded"}
        if secret and self.provider.endpoints.takes_basic:
            pair = f"{quote_plus(self.provider.client_id)}:{quote_plus(secret)}"
            headers["Authorization"] = f"Basic {b64encode(pair.encode()).decode()}"
        elif secret:
            form["client_secret"] = secret
        return await self.call(url, urlencode(form).encode(), headers)

    async def call(self, url: str, body: bytes | None = None, headers: Mapping[str, str] | None = None) -> Answer:
        if self._executor.depth >= MAX_WAITING:
            raise Unavailable(f"too many sign-ins wait for {self.provider.name}", "try again")
        is_wanted = True

        def unless_given_up() -> Answer:
            """Make the call, unless it was given up.  A serial executor runs even cancelled calls, which would delay
            later ones and the end of the process.
            """
            if self._is_stopped or not is_wanted:
                raise ThreadsStopped(self.provider.name)
            return fetch(url, body, headers, self.provider.authority)

        calling = cancellable(self._executor.run(unless_given_up))
        try:
            answer: Answer = await deadline(calling, ISSUER_TIMEOUT, self._runtime.reactor)
        except DeadlineExceeded:
            raise Unavailable(f"the provider {self.provider.name} did not answer within {ISSUER_TIMEOUT:g} s") from None
        except ThreadsStopped:
            raise Unavailable(f"the provider {self.provider.name} has just been changed", "try again") from None
        finally:
            is_wanted = False
        return answer
