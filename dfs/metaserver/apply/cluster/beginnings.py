"""Records when the rights of users begin.  Each rule that changes an account, a group or a policy runs in
:func:`changing_rights`; see dfs.protocol.rights.beginnings.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import cache

from attrs import evolve

from dfs.metaserver.tables.principals import has_history_by_rule
from dfs.metaserver.tables.records import AccountRecord
from dfs.metaserver.tables.schema import NAMED_POLICIES, USERS
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages import Group, NamedPolicy
from dfs.protocol.messages.permits import BUILT_IN
from dfs.protocol.messages.users import ADMIN, MAX_USERS, is_user_name
from dfs.protocol.rights.beginnings import Grants, advanced, grants_of


@contextmanager
def changing_rights(state: Transaction, names: Iterable[str], confirms: bool = False) -> Iterator[None]:
    """Stamp the rights that these accounts gain within the block.  A name need not have an account.

    An account of 0.8.0 whose rules open the history keeps that.  Every other one gets today's meaning here, so that
    nothing which it gains later has the former one.

    :param confirms: an admin has stated the account's rights again, so they get today's meaning in any case.
    """
    if not state.has_level(LEVEL_11):
        yield
        return

    groups = state.groups()
    known = [name for name in sorted(set(names)) if is_user_name(name.removesuffix(":")) and name != ADMIN.name]
    before = {name: _before(state, groups, name) for name in known}
    yield

    groups = state.groups()
    advance = cache(advanced)  # the holders of one policy mostly have equal rights
    for name, (former, grants, keeps_meaning) in before.items():
        if (account := state.account(name)) is None:
            continue
        now = _grants(state, groups, account)
        if account.provider:  # each of its people has only some of its policies, so none is sure to have had a right
            grants = Grants()
        beginnings = advance(former.beginnings if former else (), grants, now, state.stamp())
        changed = evolve(account, beginnings=beginnings, is_history_separate=confirms or not keeps_meaning)
        if changed != account:
            state.put_account(name, changed)


def holders_of(state: Transaction, policy: str) -> list[str]:
    """The names of the accounts that have a policy, by themselves, by a key or by a group."""
    if not state.has_level(LEVEL_11):
        return []
    accounts = (state.account(name) for (name,) in state.keys(USERS, MAX_USERS + 1))
    own = [account.user.name for account in accounts if account and policy in account.policies]
    return own + [member for group in state.groups() if policy in group.policies for member in group.members]


def _before(state: Transaction, groups: Sequence[Group], name: str) -> tuple[AccountRecord | None, Grants, bool]:
    """An account, what it holds, and whether it keeps the history that its rules opened in 0.8.0."""
    account = state.account(name)
    if account is None:
        return None, Grants(), False
    policies = _policies(state, [*account.policies, *_of_groups(groups, name)])
    return account, _grants(state, groups, account), has_history_by_rule(account, policies)


def _grants(state: Transaction, groups: Sequence[Group], account: AccountRecord) -> Grants:
    """What an account holds.  The policies of its keys only narrow that."""
    own = account.policies if account.provider else account.terms.policies
    return grants_of(account.user, _policies(state, [*own, *_of_groups(groups, account.user.name)]))


def _of_groups(groups: Sequence[Group], name: str) -> list[str]:
    return [policy for group in groups if name in group.members for policy in group.policies]


def _policies(state: Transaction, names: Iterable[str]) -> list[NamedPolicy]:
    found = (state.get(NAMED_POLICIES, name) or BUILT_IN.get(name) for name in names)
    return [policy for policy in found if policy]  # no rule checks the policy of a provider's key
