"""Finds the users, policies and keys whose rights name a folder, so that a rename can say what it leaves behind.
Pure.
"""

from collections.abc import Iterable, Iterator

from dfs.metaserver.tables.accounts import Accounts
from dfs.protocol.messages import NamedPolicy
from dfs.protocol.messages.permits import is_policy_name, policy_of_key
from dfs.protocol.patterns import OWN_NAME
from dfs.protocol.security.logins import access_key_id


def right_holders(accounts: Accounts, folder: str) -> Iterator[str]:
    """Yield each holder in words.  A denial counts as a right does.  A right to a folder above this one does not."""
    personal = {
        name: patterns
        for name, policy in accounts.policies.items()
        if (patterns := [each for each in _patterns(policy) if OWN_NAME in each])
    }
    for name, account in accounts.by_name.items():
        patterns = [rule.prefix for rule in account.user.rules]
        for policy_name in accounts.policies_of(name) if personal else ():
            patterns += [each.replace(OWN_NAME, name) for each in personal.get(policy_name, ())]
        if not account.user.admin and _names(patterns, folder):
            yield f"the user {name}"

    for name, policy in accounts.policies.items():
        if is_policy_name(name) and _names(_patterns(policy), folder):
            yield f"the policy {name}"

    for number, (_, key) in accounts.by_key.items():
        own = policy_of_key(number)
        if key.info.terms.policy == own and _names(_patterns(accounts.policies[own]), folder):
            yield f"the key {key.info.access_key or access_key_id(number)}"


def _patterns(policy: NamedPolicy) -> list[str]:
    prefixes = [permit.prefix for permit in (*policy.allowed, *policy.denied)]
    return prefixes + [pattern for statement in policy.statements for pattern in statement.patterns]


def _names(patterns: Iterable[str], folder: str) -> bool:
    return any(each.startswith(folder) or f"{each.removesuffix('*')}/" == folder for each in patterns)
