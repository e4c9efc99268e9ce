"""Pure functions that build the principal of a user from policies, and narrow it for a key or a session.

Each function builds the layers by which a request is evaluated, and beside them the ``User`` that ``whoami`` has always
shown.
"""

from collections.abc import Sequence
from functools import reduce
from operator import or_

from attrs import evolve

from dfs.metaserver.tables.records import AccountRecord
from dfs.protocol.messages import Action, Layer, Statement
from dfs.protocol.messages.permits import MANAGING, STORED_ACTIONS, NamedPolicy, Permit, actions_of, joined
from dfs.protocol.messages.users import Right, Rule, User
from dfs.protocol.patterns import overlap
from dfs.protocol.rights.beginnings import grants_of
from dfs.protocol.rights.evaluation import ALWAYS, Principal, Rules, Since
from dfs.protocol.rights.statements import of_policy, of_rules, rules_in

_WITH_HISTORY = (Right.READ | Right.WRITE | Right.DELETE).value
_LASTING = MANAGING | (Action.SET_HOLD | Action.PUT_NOTIFICATION).value


def has_history_by_rule(account: AccountRecord, policies: Sequence[NamedPolicy]) -> bool:
    """Whether an account of 0.8.0 sees more of the history than the same rights would open today.  The state machine
    calls this, so its results must never change.

    :param policies: all that the account has, also by its keys and groups.
    """
    if account.is_history_separate or account.user.admin:
        return False
    if account.provider:  # its people who may delete saw what was deleted before they signed in
        grants = grants_of(account.user, [each for each in policies if not each.admin])
        if any(each.actions & Action.DELETE for each in grants.allowed):
            return True
    return any(_only_reads(rules) for rules in (account.user.rules, *map(rules_in, policies)))


def _only_reads(rules: Sequence[Rule]) -> bool:
    """Whether these rules let a user read or list somewhere, without letting them read, write and delete there."""
    for rule in rules:
        held = reduce(or_, (each.rights for each in rules if rule.prefix.startswith(each.prefix)))
        if rule.rights & (Right.READ | Right.LIST) and held & _WITH_HISTORY != _WITH_HISTORY:
            return True
    return False


def with_policies(
    user: User,
    policies: Sequence[NamedPolicy],
    unique_name: str = "",
    since: Since = ALWAYS,
    with_history: bool = False,
) -> Principal:
    """The principal of a user with these policies added.  They make the user an admin only if they deny nothing,
    because an admin could lift any denial.

    :param with_history: the rules have their meaning of 0.8.0; see :func:`has_history_by_rule`.
    """
    if user.admin:
        return Principal(user, (), unique_name)

    name = unique_name or user.name
    own = [policy.for_user(name) for policy in policies]
    found = (each for policy in policies for each in of_policy(policy, f"the policy {policy.name}", with_history))
    statements = (*of_rules(user, with_history), *(statement.for_user(name) for statement in found))

    # The statements decide.  The rest is only what `whoami` shows.
    allowed = joined(permit for policy in own for permit in policy.allowed)
    if any(each.denies for each in statements):
        denied = joined(permit for policy in own for permit in policy.denied)
        shown = evolve(user, rules=(), allowed=joined((*_permits(user), *allowed)), denied=denied)
    else:
        is_admin = any(policy.admin for policy in policies) and not any(policy.denies_admin for policy in policies)
        shown = evolve(user, allowed=allowed, admin=is_admin)
    return Principal(shown, [Rules(Layer(user.name, statements))], unique_name, ALWAYS if shown.admin else since)


def narrowed(principal: Principal, policy: NamedPolicy, label: str, with_history: bool = False) -> Principal:
    """The principal with only the rights that the policy allows too.  ``with_history`` is as in with_policies."""
    limit = with_policies(User(principal.name), [policy], principal.unique_name)
    if limit.admin:
        return principal
    both = (
        Permit(max(own.prefix, other.prefix), own.actions & other.actions)
        for own in _permits(principal.user)
        for other in limit.user.allowed
        if overlap(own.prefix, other.prefix)
    )
    shown = User(principal.name, allowed=joined(both), denied=joined((*principal.user.denied, *limit.user.denied)))
    statements = of_policy(policy, label, with_history)
    layer = Layer(label, tuple(each.for_user(principal.unique_name) for each in statements))
    return principal.changed(shown, [*principal.layers, Rules(layer)])


def without_admin(principal: Principal) -> Principal:
    """The principal without the rank of an admin.  A former admin keeps all rights to files."""
    if not principal.admin:
        return principal
    shown = User(principal.name, (Rule("", Right.ALL | Right.MANAGE),))
    return principal.changed(shown, principal.layers)


def without_managing(principal: Principal, session: NamedPolicy | None) -> Principal:
    """The principal narrowed for a temporary key, also by its ``session`` policy: neither admin nor gateway, and no
    action that lasts beyond the key.  It may set a retention only if a policy names that; neither the right ``write``
    nor the rank of an admin is enough.
    """
    is_by_rank = principal.admin and session is None

    def brief(statement: Statement) -> Statement:
        taken = 0
        if not statement.denies:
            taken = _LASTING
            if statement.is_rule or is_by_rank:
                taken |= Action.PUT_RETENTION.value
        return evolve(statement, actions=statement.actions & ~taken)

    if session is not None:
        principal = narrowed(principal, session, "the session policy")

    user = principal.user
    rules = tuple(Rule(rule.prefix, rights) for rule in user.rules if (rights := rule.rights & Right.ALL.value))
    allowed = joined(Permit(each.prefix, each.actions & ~MANAGING) for each in user.allowed)
    shown = User(user.name, rules, allowed=allowed, denied=user.denied)
    layers = [evolve(each.layer, statements=tuple(map(brief, each.layer.statements))) for each in principal.layers]
    shown = User(user.name, (Rule("", Right.ALL.value),)) if user.admin else shown
    return principal.changed(shown, map(Rules, layers))


def _permits(user: User) -> tuple[Permit, ...]:
    if user.admin:
        return (Permit("", STORED_ACTIONS),)
    return (*(Permit(rule.prefix, actions_of(rule.rights)) for rule in user.rules), *user.allowed)
