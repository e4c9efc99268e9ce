"""The rules of OpenID Connect providers.

A provider is stored as an account without rights, under a name that no user can have.  Its one key is the parent of
its people's temporary keys, and holds the client's secret.  So it is sealed, backed up and revoked as any key is.
"""

from dfs.metaserver.apply import commands
from dfs.metaserver.apply.cluster import named_policies, users
from dfs.metaserver.apply.cluster.beginnings import changing_rights
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import AccountRecord
from dfs.metaserver.tables.schema import USERS
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileNotFound
from dfs.protocol.messages import Done, Provider, RemoveProvider, User
from dfs.protocol.messages.sign_on import MAX_LIFETIME_MS, MAX_PROVIDERS, is_provider_name
from dfs.protocol.messages.users import MAX_USERS

SUFFIX = ":"


def set_provider(state: Transaction, command: commands.SetProvider) -> Done:
    provider = command.provider
    name = command.provider.name + SUFFIX
    if not is_provider_name(provider.name) or not 0 < provider.lifetime_ms <= MAX_LIFETIME_MS:
        raise BadRequest(f"the name or the lifetime of the provider {quoted(provider.name)} is not allowed")
    named_policies.check_exist(state, [rule.policy for rule in provider.rules])
    _check_distinct(state, provider)
    key = command.key
    former = state.account(name)
    if former is None:
        if sum(each.endswith(SUFFIX) for (each,) in state.keys(USERS, MAX_USERS + 1)) >= MAX_PROVIDERS:
            raise BadRequest(f"there are {MAX_PROVIDERS} providers already", hint="remove one with `dfs sso remove`")
        users.count_account(state)
    elif former.keys[0].info.number == command.kept:
        key = former.keys[0]
    else:
        users.end_keys(state, former, list(former.keys))
    with changing_rights(state, [name], confirms=True):
        state.put_account(name, AccountRecord(User(name), (key,), provider=provider))
    return Done()


def _check_distinct(state: Transaction, provider: Provider) -> None:
    """Raises BadRequest if another provider has the same issuer and client id.  A token finds its provider by these, so
    the second one's rules would be ignored.
    """
    for (name,) in state.keys(USERS, MAX_USERS + 1):
        account = state.account(name) if name.endswith(SUFFIX) and name != provider.name + SUFFIX else None
        other = account.provider if account else None
        if other and (other.issuer, other.client_id) == (provider.issuer, provider.client_id):
            message = f"the provider {other.name} has this issuer and client id already"
            raise BadRequest(message, hint="give all rules to that one, or use another client id")


def remove_provider(state: Transaction, command: RemoveProvider) -> Done:
    account = state.account(command.name + SUFFIX) if is_provider_name(command.name) else None
    if account is None:
        raise FileNotFound(f"there is no provider {quoted(command.name)}", hint="`dfs sso list` shows them")
    users.end_keys(state, account, list(account.keys))
    users.remove_account(state, account.user.name)
    return Done()
