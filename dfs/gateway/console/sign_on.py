"""The console's calls for single sign-on, which need no session, and the call by which a signed-in user gets a
temporary key.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from attrs import asdict, evolve

from dfs.client.errors import PermissionDenied
from dfs.gateway.console.call import Call, Document, argument, message_of
from dfs.gateway.http import HttpError, parse_query
from dfs.gateway.services import Services, within
from dfs.gateway.sso import flows
from dfs.gateway.sso.directory import Directory
from dfs.protocol import messages as m
from dfs.protocol.security.logins import Login

PROVIDERS_TIMEOUT = 3.0  # seconds; the page offers keys alone if the cluster does not answer


class SignOn:
    """
    The console's routes for single sign-on.  Each method takes the JSON of a request.  They raise HttpError and
    DFSError.
    """

    def __init__(self, services: Services, directory: Directory) -> None:
        self._services = services
        self._directory = directory
        self.calls = {
            "POST sso-providers": self._providers,
            "POST sso-begin": self._begin,
            "POST sso-device": self._begin_device_flow,
            "POST sso-poll": self._poll,
        }

    async def _providers(self, given: object) -> Document:
        issuers = await within(self._services, PROVIDERS_TIMEOUT, self._directory.issuers())
        return {"providers": [name for name, each in issuers.items() if each.provider.endpoints.authorization]}

    async def _begin(self, given: object) -> Document:
        flow = await self._flow(given, self._services.runtime.entropy(32).hex())
        return {"url": flow.address(), "seed": flow.seed}

    async def finish(self, given: object) -> Login:
        flow = await self._flow(given, argument(given, "seed", str))
        try:
            response = parse_query(argument(given, "response", str))
        except UnicodeError:
            raise HttpError(400, "The provider's answer cannot be read. Sign in again.") from None
        with _own_hints():
            return await self._admit(flow.issuer.provider, await flow.finish(response))

    async def _flow(self, given: object, seed: str) -> flows.CodeFlow:
        issuer = await self._directory.issuer(argument(given, "provider", str))
        return flows.CodeFlow(issuer, argument(given, "redirect", str), seed)

    async def _begin_device_flow(self, given: object) -> Document:
        issuer = await self._directory.issuer(argument(given, "provider", str) or await self._only_provider())
        with _own_hints():
            return asdict(await flows.begin_device_flow(issuer, self._services.runtime.entropy(32)))

    async def _only_provider(self) -> str:
        names = [name for name, each in (await self._directory.issuers()).items() if each.provider.endpoints.device]
        if not names:
            raise HttpError(
                400, "This cluster has no provider with a device flow; an admin adds one with `dfs sso add`."
            )
        if len(names) > 1:
            raise HttpError(400, f"Choose {' or '.join(names)} with --provider.")
        return names[0]

    async def _poll(self, given: object) -> Document:
        issuer = await self._directory.issuer(argument(given, "provider", str))
        with _own_hints():
            found = await flows.poll(issuer, argument(given, "device_code", str), argument(given, "verifier", str))
            if isinstance(found, flows.Pending):
                return {"login": None, "slow_down": found.slow_down}
            return {"login": await _line(self._services, await self._admit(issuer.provider, found))}

    async def _admit(self, provider: m.Provider, person: m.Person) -> Login:
        return await (await self._services.client()).providers.admit(provider, person)


async def temporary_key(call: Call) -> Document:
    if (seconds := argument(call.arguments, "seconds", int)) < 1:
        raise HttpError(400, "Keys must last for a second or more.")
    login = await call.fs.users.temporary_key(seconds, label="console")
    keys = {"key": login.access_key_id, "secret": login.secret_access_key, "token": login.session_token}
    return {**keys, "login": await _line(call.services, login), "until": login.expires_ms}


async def _line(services: Services, login: Login) -> str:
    """The text of a login, with the members' current addresses instead of those that the gateway started with."""
    members = (await (await services.client()).status()).members
    return evolve(login, meta=tuple(member.address for member in members if member.address)).line()


@contextmanager
def _own_hints() -> Iterator[None]:
    """Keep the hint of a PermissionDenied, in place of the console's usual advice to ask an admin."""
    try:
        yield
    except PermissionDenied as error:
        raise HttpError(403, message_of(ValueError("; ".join(filter(None, (error.message, error.hint)))))) from None
