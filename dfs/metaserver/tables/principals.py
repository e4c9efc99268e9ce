"""Pure functions that build the principal of a user from policies, and narrow it for a key or a session.

Each function builds the layers by which a request is evaluated, and beside them the ``User`` that ``whoami`` has always
shown.
"""

from collections.abc import Sequence

from attrs import evolve

from dfs.protocol.messages import Action, Layer, Statement
from dfs.protocol.messages.permits import MANAGING, STORED_ACTIONS, NamedPolicy, Permit, actions_of, joined
from dfs.protocol.messages.users import Right, Rule, User
from dfs.protocol.patterns import overlap
from dfs.protocol.rights.evaluation import Principal, Rules
from dfs.protocol.rights.statements import of_policy, of_rules

_LASTING = MANAGING | (Action.SET_HOLD | Action.PUT_NOTIFICATION).value


def with_policies(user: User, policies: Sequence[NamedPolicy], unique_name: str = "") -> Principal:
    """The principal of a user with these policies added.  They make the user an admin only if they deny nothing,
    because an admin could lift any denial.
    """
    if user.admin or not policies:
        return Principal(user, (), unique_name)

    name = unique_name or user.name
    own = [policy.for_user(name) for policy in policies]
    found = (statement for policy in policies for statement in of_policy(policy, f"the policy {policy.name}"))
    statements = (*of_rules(user), *(statement.for_user(name) for statement in found))

    # The statements decide.  The rest is only what `whoami` shows.
    allowed = joined(permit for policy in own for permit in policy.allowed)
    if any(each.denies for each in statements):
        denied = joined(permit for policy in own for permit in policy.denied)
        shown = evolve(user, rules=(), allowed=joined((*_permits(user), *allowed)), denied=denied)
    else:
        is_admin = any(policy.admin for policy in policies) and not any(policy.denies_admin for policy in policies)
        shown = evolve(user, allowed=allowed, admin=is_admin)
    return Principal(shown, [Rules(Layer(user.name, statements))], unique_name)


def narrowed(principal: Principal, policy: NamedPolicy, label: str) -> Principal:
    """The principal with only the rights that the policy allows too."""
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
    layer = Layer(label, tuple(each.for_user(principal.unique_name) for each in of_policy(policy, label)))
    return Principal(shown, [*principal.layers, Rules(layer)], principal.unique_name)


def without_admin(principal: Principal) -> Principal:
    """The principal without the rank of an admin.  A former admin keeps all rights to files."""
    if not principal.admin:
        return principal
    shown = User(principal.name, (Rule("", Right.ALL | Right.MANAGE),))
    return Principal(shown, principal.layers, principal.unique_name)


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
    return Principal(shown, map(Rules, layers), principal.unique_name)


def _permits(user: User) -> tuple[Permit, ...]:
    if user.admin:
        return (Permit("", STORED_ACTIONS),)
    return (*(Permit(rule.prefix, actions_of(rule.rights)) for rule in user.rules), *user.allowed)
