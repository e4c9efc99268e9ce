"""The rights of temporary keys (STS session tokens).  The token says whose key it is, and the present accounts say what
that user may do.
"""

from functools import lru_cache

from attrs import evolve

from dfs.metaserver.access.user_keys import UserKeys
from dfs.metaserver.services import Services
from dfs.metaserver.tables.accounts import Accounts
from dfs.metaserver.tables.principals import with_policies, without_admin, without_managing
from dfs.metaserver.tables.records import AccountRecord
from dfs.protocol.errors import BadRequest, PermissionDenied
from dfs.protocol.messages import (
    MoveMirror,
    NamedPolicy,
    RenameFolder,
    RestoreSettings,
    SetExpiry,
    User,
)
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.rights.evaluation import Principal, Since
from dfs.protocol.rights.statements import check_limits
from dfs.protocol.security import session_tokens
from dfs.protocol.security.logins import Login
from dfs.protocol.security.session_tokens import Reach, TemporaryKey

GRACE_MS = 3600_000
"""So long an S3 request that began in time can go on after its key has expired."""

MAX_REMEMBERED = 1024  # keys whose rights were worked out


class TemporaryKeys:
    """Validates session tokens, and works out their rights.  All methods raise PermissionDenied for a key that is not
    valid now.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._parents = UserKeys(services)
        self._accounts: Accounts | None = None
        self._remembered = lru_cache(MAX_REMEMBERED)(self._rights)

    def login(self, token: bytes) -> Login:
        self.owner(token)
        key = session_tokens.read(token)
        parent = self._parents.login(key.parent)
        return evolve(parent, user=key.user, secret=session_tokens.secret_of(token, parent.secret), token=token)

    def owner(self, token: bytes, grace_ms: int = 0) -> Principal:
        """The user of a temporary key, limited to the key's rights."""
        key = session_tokens.read(token)
        if self._services.wall_ms() >= key.expires_ms + grace_ms:
            raise _ended(key, "has expired")
        if self._parents.find(key.parent) is None:  # admin's key is retired without a change of the accounts
            raise _ended(key, "was revoked")
        if self._accounts is not self._services.machine.accounts:
            self._accounts = self._services.machine.accounts
            self._remembered.cache_clear()
        return self._remembered(token)

    def _rights(self, token: bytes) -> Principal:
        """
        The user and rights that a token stands for.  Anyone with a user's secret can sign any token, so claims about a
        person are trusted only in a provider's token.
        """
        key = session_tokens.read(token)
        accounts = self._services.machine.accounts
        session_tokens.secret_of(token, self._parents.login(key.parent).secret)
        user = self._parents.owner(key.parent)
        provider = accounts.by_name[user.name].provider if user.name in accounts.by_name else None
        if provider and key.person:
            user = rights_of_person(accounts, accounts.by_name[user.name], key)
        elif provider or key.person or key.user != user.name or key.reach is not Reach.FILES:
            raise _ended(key, "was not issued by this cluster")
        if key.policy is not None:
            _check_policy(key.policy)
        if key.reach is Reach.FILES:
            return without_managing(user, key.policy)
        return user if key.reach is Reach.ADMIN else without_admin(user)


def check_reach(token: bytes, request: object) -> None:
    """Raises PermissionDenied if a temporary key for files asks for something that would outlast the key.

    Lifecycle rules and mirrors need no right ``manage``, but would act long after the key's end.  An undo or a rename
    brings such rules to a top folder too.
    """
    match request:
        case SetExpiry() | MoveMirror():
            what = "change lifecycle rules or mirrors"
        case RestoreSettings():
            what = "restore the settings of a folder"
        case RenameFolder(folder=folder, target=target) if (folder, target) == (top_folder(folder), top_folder(target)):
            what = "rename a top folder"
        case _:
            return
    if session_tokens.read(token).reach is Reach.FILES:
        raise PermissionDenied(f"permission denied: a temporary key cannot {what}", "use a lasting key")


def rights_of_person(accounts: Accounts, account: AccountRecord, key: TemporaryKey) -> Principal:
    """The rights that a provider's rules give a person.  Raises PermissionDenied.

    Nobody knows whether the person meets a rule that is newer than the sign-in, so its denials count."""
    provider, person = account.provider, key.person
    assert provider is not None and person is not None
    names = sorted({rule.policy for rule in provider.rules if rule.condition in person.conditions})
    if not names:
        hint = "ask an admin; `dfs sso list` shows the rules"
        raise PermissionDenied(f"permission denied: no rule gives {person.name} access", hint)
    newer = {rule.policy for rule in provider.rules if rule.revision > person.revision}.difference(names)
    policies = [accounts.policies[name] for name in names]
    policies += [_denials(accounts.policies[name]) for name in sorted(newer)]

    # A sign-in lasts the provider's lifetime.  A key for files may be shorter, and does not tell when it was issued.
    since = Since(account.beginnings, key.expires_ms - provider.lifetime_ms, is_estimate=key.reach is Reach.FILES)
    if with_history := accounts.has_history_by_rule(account.user.name):
        since = Since(account.beginnings)
    return with_policies(User(person.name), policies, person.unique_name, since, with_history)


def _check_policy(policy: NamedPolicy) -> None:
    """Raises PermissionDenied if a token's session policy exceeds the limits.  Whoever has a user's secret can sign a
    token with any statements.
    """
    try:
        check_limits(policy.statements)
    except BadRequest as error:
        raise PermissionDenied(f"permission denied: {error.message}") from None


def _denials(policy: NamedPolicy) -> NamedPolicy:
    statements = tuple(each for each in policy.statements if each.denies)
    return evolve(policy, allowed=(), admin=False, statements=statements)


def _ended(key: TemporaryKey, how: str) -> PermissionDenied:
    if key.reach is Reach.FILES:
        return PermissionDenied(f"permission denied: the temporary key {key.access_key_id} {how}", "get a new one")
    return PermissionDenied(f"permission denied: the sign-in of {key.user} {how}", "run `dfs login --sso URL` again")
