"""What a user may do once policies are attached, and what is left to a key that a policy narrows.  Pure."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from dfs.protocol.messages.permits import ALL_ACTIONS, MANAGING, NamedPolicy, Permit, actions_of, joined
from dfs.protocol.messages.users import Right, Rule, User


def with_policies(user: User, policies: Sequence[NamedPolicy]) -> User:
    """An admin could lift any denial, so a policy makes an admin only of a user who is denied nothing."""
    if user.admin or not policies:
        return user
    own = [policy.for_user(user.name) for policy in policies]
    allowed = joined(permit for policy in own for permit in policy.allowed)
    denied = joined(permit for policy in own for permit in policy.denied)
    if denied:
        return evolve(user, rules=(), allowed=joined((*_permits(user), *allowed)), denied=denied)
    is_admin = any(policy.admin for policy in policies) and not any(policy.denies_admin for policy in policies)
    return evolve(user, allowed=allowed, admin=is_admin)


def narrowed(user: User, policy: NamedPolicy) -> User:
    """A copy of the user with only the rights that the policy allows too."""
    limit = with_policies(User(user.name), [policy])
    if limit.admin:
        return user
    both = (
        Permit(max(own.prefix, other.prefix), own.actions & other.actions)
        for own in _permits(user)
        for other in limit.allowed
        if own.prefix.startswith(other.prefix) or other.prefix.startswith(own.prefix)
    )
    return User(user.name, allowed=joined(both), denied=joined((*user.denied, *limit.denied)))


def without_admin(user: User) -> User:
    """An admin keeps all rights to files."""
    return User(user.name, (Rule("", Right.ALL | Right.MANAGE),)) if user.admin else user


def without_managing(user: User) -> User:
    """Neither admin nor gateway, and without the right ``manage``."""
    if user.admin:
        return User(user.name, (Rule("", Right.ALL.value),))
    rules = tuple(Rule(rule.prefix, rights) for rule in user.rules if (rights := rule.rights & Right.ALL.value))
    allowed = joined(Permit(each.prefix, each.actions & ~MANAGING) for each in user.allowed)
    return User(user.name, rules, allowed=allowed, denied=user.denied)


def _permits(user: User) -> tuple[Permit, ...]:
    if user.admin:
        return (Permit("", ALL_ACTIONS),)
    return (*(Permit(rule.prefix, actions_of(rule.rights)) for rule in user.rules), *user.allowed)
