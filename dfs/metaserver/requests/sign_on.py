"""Handles the requests about identity providers and temporary keys; see dfs.protocol.messages.sign_on.  The caller's
rights were checked before.
"""

from collections.abc import Callable

from attrs import evolve

from dfs.metaserver.access.temporary_keys import TemporaryKeys
from dfs.metaserver.access.user_keys import UserKeys
from dfs.metaserver.apply import commands
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.services import Services
from dfs.metaserver.tables.accounts import Accounts
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, PermissionDenied
from dfs.protocol.messages.sign_on import DEFAULT_LIFETIME_MS, MAX_LIFETIME_MS
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.security import session_tokens
from dfs.protocol.security.session_tokens import Reach, TemporaryKey


class SignOnRequests:
    """
    Handles the requests about identity providers and temporary keys.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._leading = leading
        self._keys = UserKeys(services)
        self._temporary = TemporaryKeys(services)

    async def list_providers(self, request: m.ListProviders) -> m.Registrations:
        found = (await self._accounts()).providers().values()
        return m.Registrations(tuple(m.Registration(each, self._keys.unseal_chosen(key)) for each, key in found))

    async def set_provider(self, request: m.SetProvider) -> m.Done:
        self._leading()
        provider = request.registration.provider
        secret = request.registration.secret
        kept = 0
        known = (await self._accounts()).providers().get(provider.name)
        if known and not request.revoke:
            former, key = known
            is_same = (former.issuer, former.client_id) == (provider.issuer, provider.client_id)
            is_same &= former.name_claim == provider.name_claim  # or a former name may now be another person's
            kept = key.info.number if is_same and self._keys.unseal_chosen(key) == secret else 0
        provider = self._with_revisions(provider, known[0] if known and kept else None)
        new = self._keys.new(0, m.ChosenKey("", secret), m.KeySettings())
        command = commands.SetProvider(request.operation, provider, new, kept)
        return await self._services.database.propose(command, m.Done)

    def _with_revisions(self, provider: m.Provider, former: m.Provider | None) -> m.Provider:
        """Give a new revision to each of a provider's rules whose condition ``former`` lacks.  People who are already
        signed in were not checked against those rules.
        """
        known = {rule.condition: rule.revision for rule in former.rules} if former else {}
        revision = max(self._services.wall_ms(), max(known.values(), default=0) + 1) if former else 0
        rules = tuple(evolve(rule, revision=known.get(rule.condition, revision)) for rule in provider.rules)
        return evolve(provider, rules=rules)

    async def remove_provider(self, request: m.RemoveProvider) -> m.Done:
        self._leading()
        return await self._services.database.propose(request, m.Done)

    async def temporary_key(self, request: m.GetTemporaryKey, user: Principal) -> m.IssuedKey:
        """Issue a temporary key, which expires no later than the caller's key."""
        self._leading()
        accounts = await self._accounts()
        key = self._new(request.key, user.name, request.wish, MAX_LIFETIME_MS)
        if request.token:
            asking = session_tokens.read(request.token)
            if asking.reach is Reach.FILES:
                raise PermissionDenied("permission denied: a temporary key cannot create keys", "use a lasting key")
            key = evolve(key, parent=asking.parent, person=asking.person)
            end_ms = asking.expires_ms
        else:
            end_ms = accounts.by_key[request.key][1].info.expires_ms if request.key in accounts.by_key else 0
        return self._issue(evolve(key, expires_ms=min(key.expires_ms, end_ms or key.expires_ms)))

    async def admit_person(self, request: m.AdmitPerson, user: Principal) -> m.IssuedKey:
        person = request.person
        provider, parent = (await self._accounts()).providers().get(request.provider, (None, None))
        if not (provider and parent and (provider.issuer, provider.client_id) == (request.issuer, request.client_id)):
            raise PermissionDenied(f"permission denied: the provider {request.provider} was removed or replaced")
        if not all(name.startswith(f"{provider.name}:") for name in (person.name, person.unique_name)):
            raise BadRequest("the name of a person must begin with that of the provider")
        wish = request.wish or m.KeyWish(provider.lifetime_ms)
        if request.wish:
            reach = Reach.FILES
        else:
            reach = Reach.ADMIN if user.admin else Reach.SIGN_IN
        key = self._new(parent.info.number, person.name, wish, provider.lifetime_ms)
        return self._issue(evolve(key, reach=reach, person=person))

    def _new(self, parent: int, user: str, wish: m.KeyWish, longest_ms: int) -> TemporaryKey:
        if wish.lifetime_ms > longest_ms:
            raise BadRequest(f"these temporary keys last at most {longest_ms // 1000} s", "ask for a shorter time")
        expires_ms = self._services.wall_ms() + (wish.lifetime_ms or min(DEFAULT_LIFETIME_MS, longest_ms))
        number = int.from_bytes(self._services.runtime.entropy(8))
        policy = wish.policy and evolve(wish.policy, name="", text="", origin="")
        if policy and policy.statements:
            statements = tuple(evolve(each, label="") for each in policy.statements)
            policy = m.NamedPolicy("", statements=statements)  # a token must be short
        return TemporaryKey(number, parent, user, expires_ms, Reach.FILES, wish.label, policy)

    def _issue(self, key: TemporaryKey) -> m.IssuedKey:
        """Sign a temporary key.  Raises PermissionDenied for a key that would not work."""
        token = session_tokens.sign(key, self._keys.login(key.parent).secret)
        return m.IssuedKey(token, self._temporary.login(token).secret)

    async def _accounts(self) -> Accounts:
        """The accounts, by a linearizable read."""
        return await self._services.database.read(lambda _: self._services.machine.accounts)
