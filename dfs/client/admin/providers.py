"""The OpenID Connect providers with which people sign in: ``fs.providers``."""

import builtins
from collections.abc import Iterable

from attrs import evolve

from dfs.client.admin.users import issued
from dfs.client.context import Context
from dfs.client.errors import BadName, FileExists, FileNotFound
from dfs.client.names import check_length
from dfs.protocol import messages as m
from dfs.protocol.messages.permits import MAX_CLAIM_RULES
from dfs.protocol.messages.sign_on import (
    MAX_AUTHORITY,
    MAX_CLAIM,
    MAX_CLAIM_VALUE,
    MAX_CLIENT_ID,
    MAX_LIFETIME_MS,
    MAX_SCOPE,
    SIGN_IN_LIFETIME_MS,
    is_provider_name,
)
from dfs.protocol.messages.users import MAX_CHOSEN
from dfs.protocol.security.logins import Login
lazy from dfs.client.oidc.claims import parse_claim_rule  # TLS and HTTP would slow down each command's start
lazy from dfs.client.oidc.discovery import discovered


class Providers:
    """Manage single sign-on.  Every call may raise PermissionDenied, and FileNotFound for an unknown name."""

    def __init__(self, context: Context) -> None:
        self._context = context

    async def add(
        self,
        name: str,
        issuer: str,
        client_id: str,
        rules: Iterable[str],
        *,
        secret: str = "",
        scope: str = "",
        name_claim: str = "",
        lifetime: float | None = None,
        authority: str = "",
        replace: bool = False,
    ) -> m.Provider:
        """Add a provider.  This process asks the issuer for its addresses, so adding the same one again renews them.

        :param rules: each as in ``groups=staff:readwrite``: a claim, its value, and a named policy.
        :param lifetime: seconds for which a sign-in lasts; by default twelve hours.
        :param authority: certificates in PEM that are trusted for this provider.
        :param replace: give the provider of this name these rules and settings.
        :raises FileExists: a different provider has this name.
        """
        texts = [rules] if isinstance(rules, str) else rules
        parsed = tuple(dict.fromkeys(rule for text in texts for rule in parse_claim_rule(text)))
        lifetime_ms = SIGN_IN_LIFETIME_MS if lifetime is None else int(lifetime * 1000)
        given = m.Provider(name, issuer, client_id, parsed, m.Endpoints(), scope, name_claim, lifetime_ms, authority)
        _check(given, secret)
        provider: m.Provider = await self._context.runtime.threads.run(discovered, given)
        check_length("scope", provider.scope, MAX_SCOPE)

        added = m.Registration(provider, secret.encode())
        if not replace:
            namesakes = (each for each in await self.registrations() if each.provider.name == name)
            if any(_as_typed(each) != _as_typed(added) for each in namesakes):
                raise FileExists(f"there is a provider {name} already", "choose another name")
        await self._set(added, revoke=False)
        return provider

    async def list(self) -> builtins.list[m.Provider]:
        """All providers, without their secrets."""
        return [each.provider for each in await self.registrations()]

    async def revoke(self, name: str) -> None:
        """End all sign-ins and temporary keys of a provider's people.  They can sign in again."""
        found = next((each for each in await self.registrations() if each.provider.name == name), None)
        if found is None:
            raise _unknown(name)
        await self._set(found, revoke=True)

    async def remove(self, name: str) -> None:
        """Remove a provider, and end the keys of its people."""
        if not is_provider_name(name):
            raise _unknown(name)
        await self._context.mutate(lambda operation: m.RemoveProvider(operation, name), m.Done, False)

    async def registrations(self) -> tuple[m.Registration, ...]:
        """For gateways: the providers with their secrets."""
        return (await self._context.ask(m.ListProviders(), m.Registrations)).registrations

    async def admit(self, provider: m.Provider, person: m.Person, wish: m.KeyWish | None = None) -> Login:
        """For gateways: a temporary key for a person whose token was checked.  Without a wish it is a sign-in."""
        request = m.AdmitPerson(provider.name, provider.issuer, provider.client_id, person, wish)
        return await issued(self._context, request)

    async def _set(self, registration: m.Registration, revoke: bool) -> None:
        await self._context.mutate(lambda operation: m.SetProvider(operation, registration, revoke), m.Done, False)


def _as_typed(registration: m.Registration) -> m.Registration:
    """A registration without what the issuer and the leader have added to it."""
    provider = registration.provider
    rules = tuple(evolve(rule, revision=0) for rule in provider.rules)
    return evolve(registration, provider=evolve(provider, rules=rules, endpoints=m.Endpoints()))


def _unknown(name: str) -> FileNotFound:
    return FileNotFound(f"there is no provider {name!r}", "`dfs sso list` shows them")


def _check(provider: m.Provider, secret: str) -> None:
    if not is_provider_name(provider.name):
        raise BadName(f"no provider can be called {provider.name!r}", "use up to 20 letters, digits, _ and -")
    if not provider.client_id:
        raise BadName("the client id is empty", "give the one that the provider shows for dfs")
    if not 0 < len(provider.rules) <= MAX_CLAIM_RULES:
        raise BadName(f"a provider needs from 1 to {MAX_CLAIM_RULES} rules", "write one as in groups=staff:readwrite")
    if not 0 < provider.lifetime_ms <= MAX_LIFETIME_MS:
        raise BadName("a sign-in cannot last that long", "choose a time of up to 7 days")
    if not secret.isprintable() or len(secret.encode()) > MAX_CHOSEN:
        raise BadName("this cannot be a client secret", f"give one line of up to {MAX_CHOSEN} bytes")
    check_length("client id", provider.client_id, MAX_CLIENT_ID)
    check_length("name claim", provider.name_claim, MAX_CLAIM)
    check_length("authority", provider.authority, MAX_AUTHORITY)
    for rule in provider.rules:
        check_length("claim of a rule", rule.claim, MAX_CLAIM)
        check_length("value of a rule", rule.value, MAX_CLAIM_VALUE)
