"""When a user's rights began, by prefix.  Pure.

Problem: a policy is evaluated as it is now, but the trash, the history and the feed tell of earlier times.  A right
that was given today must not open a file that was deleted last week.

Design: rights come from rules, policies and groups, and a Deny may be lifted.  So no single one of them carries a
stamp.  Each change compares what the user held before with what the user holds after it, and stamps the prefixes at
which an action was gained.  An action that the user surely had keeps its stamp.  In doubt, as with a pattern or a
condition, the action begins anew.

The state machine calls :func:`advanced`, so its results must never change (doc/adr/history-rights.md).
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from attrs import evolve

from dfs.codec.fields import U64
from dfs.codec.record import record
from dfs.protocol.messages import Action, NamedPolicy, Permit, Right, Statement, User
from dfs.protocol.patterns import Pattern, overlap
from dfs.protocol.values import MAX_NAME, Name

MAX_BEGINNINGS = 256  # of one user.  With more prefixes than that, each change lets all rights begin anew
MAX_BEGINNING_BYTES = 16 << 10  # the same, of those prefixes together

_ACTIONS = (Action.GET.value, Action.PUT.value, Action.LIST.value, Action.DELETE.value)


@record
class Beginning:
    """The stamps since which a user has had each action on the names that begin with ``prefix``.  The longest prefix
    of a name counts.  0 is "always".
    """

    prefix: Name
    get: U64 = 0
    put: U64 = 0
    list: U64 = 0
    delete: U64 = 0

    @property
    def stamps(self) -> tuple[int, int, int, int]:
        return self.get, self.put, self.list, self.delete

    @property
    def history(self) -> int:
        """The stamp since which the user has had all three actions that give the history."""
        return max(self.get, self.put, self.delete)


_ALWAYS = Beginning("")


def beginning_of(beginnings: Sequence[Beginning], name: str) -> Beginning:
    """The beginning that holds for a name.  ``beginnings`` are sorted by prefix."""
    return next((each for each in reversed(beginnings) if name.startswith(each.prefix)), _ALWAYS)


class Grant(NamedTuple):
    """Actions that are allowed or denied below a prefix.

    :ivar statement: the statement that limits this to some of those names or to some requests, if there is one.
    """

    prefix: str
    actions: int
    statement: Statement | None = None


class Grants(NamedTuple):
    """All that a user is allowed and denied, by prefix."""

    allowed: frozenset[Grant] = frozenset()
    denied: frozenset[Grant] = frozenset()

    def sure(self, prefix: str) -> int:
        """The actions that hold for a prefix in every request.  A longer prefix may differ."""
        plain = (each for each in self.allowed if each.statement is None)
        return _actions_at(plain, prefix) & ~_actions_at(self.denied, prefix)


def grants_of(user: User, policies: Iterable[NamedPolicy]) -> Grants:
    """What a user's rank, rules and policies allow and deny."""
    by_rank = Right.ALL.value * user.admin | Right.LIST.value * user.gateway
    allowed = {Grant("", by_rank), *(Grant(rule.prefix, rule.rights & Right.ALL.value) for rule in user.rules)}
    denied = set[Grant]()
    for policy in (each.for_user(user.name) for each in policies):
        allowed |= _of_permits(policy.allowed)
        for statement in policy.statements:
            (denied if statement.denies else allowed).update(_of_statement(statement))
        if not policy.statements:
            denied |= _of_permits(policy.denied)
    return Grants(frozenset(each for each in allowed if each.actions), frozenset(denied))


def _of_permits(permits: Iterable[Permit]) -> set[Grant]:
    return {Grant(each.prefix, each.actions & Right.ALL.value) for each in permits}


def _of_statement(statement: Statement) -> set[Grant]:
    prefixes = [""] if statement.is_negated else [Pattern(text).beginning for text in statement.patterns]
    unlabelled = evolve(statement, label="")  # the label has the statement's number, which changes with its neighbours
    return {Grant(prefix, statement.actions & Right.ALL.value, unlabelled) for prefix in prefixes}


def _actions_at(grants: Iterable[Grant], prefix: str) -> int:
    found = 0
    for each in grants:
        found |= each.actions if prefix.startswith(each.prefix) else 0
    return found


def advanced(former: Sequence[Beginning], before: Grants, after: Grants, stamp: int) -> tuple[Beginning, ...]:
    """A user's beginnings after a change of rights at this stamp."""
    gains = (after.allowed - before.allowed) | (before.denied - after.denied)
    if not gains:
        return tuple(former)

    prefixes = {each.prefix for each in former} | {each.prefix for each in gains | before.allowed | before.denied}
    prefixes = {each for each in prefixes if len(each.encode()) <= MAX_NAME}  # a pattern can be longer than any name
    if len(prefixes) > MAX_BEGINNINGS or sum(len(each.encode()) for each in prefixes) > MAX_BEGINNING_BYTES:
        return (Beginning("", stamp, stamp, stamp, stamp),)

    found: list[Beginning] = []
    for prefix in sorted(prefixes):
        gained = _actions_at(gains, prefix) & ~before.sure(prefix)
        kept = beginning_of(former, prefix).stamps
        stamps = tuple(stamp if action & gained else since for action, since in zip(_ACTIONS, kept, strict=True))
        has_rights = any(overlap(each.prefix, prefix) for each in after.allowed)
        if has_rights and stamps != beginning_of(found, prefix).stamps:
            found.append(Beginning(prefix, *stamps))
    return tuple(found)
