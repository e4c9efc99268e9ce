"""The rules of named policies.  Every policy that a user or a key names exists."""

from collections.abc import Iterable

from dfs.metaserver.apply.cluster.beginnings import changing_rights, holders_of
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.schema import NAMED_POLICIES, USERS
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileNotFound
from dfs.protocol.messages import Done, NamedPolicy, SetNamedPolicy
from dfs.protocol.messages.permits import BUILT_IN, MAX_NAMED_POLICIES, STORED_ACTIONS, is_policy_name
from dfs.protocol.messages.users import MAX_RULE_BYTES, MAX_USERS
from dfs.protocol.patterns import OWN_NAME
from dfs.protocol.values import MAX_NAME


def set_policy(state: Transaction, command: SetNamedPolicy) -> Done:
    name = command.policy.name
    if command.remove:
        _remove(state, name)
    elif is_policy_name(name):
        with changing_rights(state, holders_of(state, name)):
            store(state, command.policy)
    else:
        raise BadRequest(
            f"no policy can be called {quoted(name)}", hint="use up to 128 bytes, without blanks or commas"
        )
    return Done()


def store(state: Transaction, policy: NamedPolicy) -> None:
    permits = (*policy.allowed, *policy.denied)
    if any(not 0 < permit.actions <= STORED_ACTIONS for permit in permits):
        raise BadRequest("a policy names no action for a prefix, or one that is not known")
    lengths = [len(permit.prefix.replace(OWN_NAME, 64 * "x").encode()) for permit in permits]
    if sum(lengths) > MAX_RULE_BYTES or max(lengths, default=0) > MAX_NAME:
        raise BadRequest(f"the prefixes of a policy have at most {MAX_NAME} bytes each, and {MAX_RULE_BYTES} together")
    is_new = not state.has(NAMED_POLICIES, policy.name)
    if is_new and len(state.keys(NAMED_POLICIES, MAX_NAMED_POLICIES)) >= MAX_NAMED_POLICIES:
        raise BadRequest(f"there are {MAX_NAMED_POLICIES} policies already", hint="remove some with `dfs user policy`")
    state.put(NAMED_POLICIES, policy.name, policy)


def check_exist(state: Transaction, names: Iterable[str]) -> None:
    for name in names:
        if name not in BUILT_IN and not (is_policy_name(name) and state.has(NAMED_POLICIES, name)):
            raise FileNotFound(f"there is no policy {quoted(name)}", hint="`dfs user policy` lists them")


def _remove(state: Transaction, name: str) -> None:
    check_exist(state, [name])
    if not state.has(NAMED_POLICIES, name):
        raise BadRequest(f"the policy {name} is built in, and cannot be removed")
    for (user,) in state.keys(USERS, MAX_USERS + 1):
        account = state.account(user)
        if account and name in account.policies:
            if account.provider:
                message = f"the policy {name} is in use by the provider {account.provider.name}"
                raise BadRequest(message, hint="run `dfs sso add` again without that rule")
            raise BadRequest(f"the policy {name} is in use by {user}", hint="detach it, or revoke the key that has it")
    for group in state.groups():
        if name in group.policies:
            raise BadRequest(f"the policy {name} is in use by the group {group.name}", hint="detach it")
    state.put(NAMED_POLICIES, name, None)
