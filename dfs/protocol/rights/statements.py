"""Converts rules and permits to policy statements and back, checks the limits of a policy, and formats a statement.

Rules and permits are the short forms that all releases store and show.  They become statements when they are read, so
nothing stored is migrated.
"""

from collections.abc import Iterable, Iterator, Sequence

from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import Action, Condition, NamedPolicy, Permit, Public, Right, Rule, Statement, User
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.permits import (
    ALL_ACTIONS,
    LISTINGS,
    ON_OBJECTS,
    PAST,
    STORED_ACTIONS,
    actions_of,
    joined,
)
from dfs.protocol.messages.public import PublicPolicy
from dfs.protocol.messages.users import MAX_RULE_BYTES
from dfs.protocol.patterns import OWN_NAME, Pattern, escaped
from dfs.protocol.rights.actions import action_names
from dfs.protocol.rights.conditions import PREFIX, Test

MAX_PATTERNS = 128  # resources and values of conditions in one policy
MAX_SLOW = 256  # characters of one policy in parts of patterns that have a `?`

_OF_PUBLIC: dict[int, int] = {
    Right.READ: (Action.GET | Action.STAT).value,
    Right.WRITE: (Action.PUT | Action.LIST_PARTS | Action.ABORT_UPLOAD).value,
    Right.LIST: Action.LIST.value,
    Right.DELETE: Action.DELETE.value,
}
_OF_RULES: dict[int, int] = {
    Right.WRITE: Action.SET_HOLD.value,
    Right.LIST: Action.LISTEN.value,
    Right.MANAGE: (Action.PUT_HOLD | Action.PUT_NOTIFICATION).value,
}
"""What a right gives beside the actions that are stored for it."""

_HISTORY_OF_RULES: dict[int, int] = {
    Right.READ: PAST,
    Right.WRITE: Action.RESTORE.value,
    Right.LIST: Action.STAT_PAST.value,
}
"""What a rule with ``read`` or ``list`` gave too, up to 0.8.0.  An account of that time keeps it until it changes."""

_NEARLY_ALL = ON_OBJECTS & STORED_ACTIONS & ~(Action.DELETE | Action.ERASE).value
_IMPLIED = {
    Action.PUT_HOLD.value: Action.SET_HOLD.value,
    Action.LIST.value: Action.LISTEN.value,
    (Action.PUT_VERSIONING | Action.PUT_LOCKING | Action.PUT_PUBLIC).value: Action.PUT_NOTIFICATION.value,
    _NEARLY_ALL: PAST,
}
_RIGHTS_OF = {actions_of(rights): rights for rights in range(1, Right.ALL | Right.MANAGE)}


def completed(actions: int) -> int:
    """These actions together with those that they imply.  A permit holds only STORED_ACTIONS, and gets the later ones
    this way.
    """
    return actions | sum(more for needed, more in _IMPLIED.items() if actions & needed == needed)


def _sum(table: dict[int, int], rights: int) -> int:
    found = 0
    for right, actions in table.items():
        found |= actions if rights & right else 0
    return found


def rule_actions(rights: int, with_history: bool = False) -> int:
    """All actions that a rule with these rights allows.

    :param with_history: it has its meaning of 0.8.0.
    """
    former = _sum(_HISTORY_OF_RULES, rights) if with_history and rights & (Right.READ | Right.LIST) else 0
    return actions_of(rights) | _sum(_OF_RULES, rights) | former


def _marked(statement: Statement) -> int:
    """A statement's actions, with NAMED_HISTORY if it allows dfs:GetHistory by that name.  A policy of 0.8.0 lacks the
    mark, so there it shows by the other actions being too few to imply the history.
    """
    actions = statement.actions
    is_named = not statement.denies and actions & Action.HISTORY and actions & _NEARLY_ALL != _NEARLY_ALL
    return actions | Action.NAMED_HISTORY.value if is_named else actions


def rules_in(policy: NamedPolicy) -> list[Rule]:
    """The rules that a policy was made of.  One that was made of a document has none."""
    if policy.text or policy.origin or policy.statements:
        return []
    return [Rule(each.prefix, _RIGHTS_OF[each.actions]) for each in policy.allowed if each.actions in _RIGHTS_OF]


def public_actions(rights: int) -> int:
    """All actions that a public rule with these rights allows."""
    return _sum(_OF_PUBLIC, rights)


def _by_prefix(denies: bool, actions: int, pattern: str, label: str, is_rule: bool = False) -> Iterator[Statement]:
    """The statements that allow or deny actions below a prefix.  A listing is evaluated on its bucket, so for listings
    the rest of the prefix becomes a condition.
    """
    folder = top_folder(pattern)
    listings = actions & LISTINGS if folder not in ("", pattern) else 0
    if actions != listings:
        yield Statement(denies, actions & ~listings, (f"{pattern}*",), label=label, is_rule=is_rule)
    if listings:
        below = Condition("StringLike", PREFIX, (f"{pattern[len(folder) :]}*",))
        yield Statement(denies, listings, (folder,), conditions=(below,), label=label, is_rule=is_rule)


def of_rules(user: User, with_history: bool = False) -> Iterator[Statement]:
    """The statements that a user's own rules and rank stand for.  ``with_history`` is as in :func:`rule_actions`."""
    if user.admin:
        yield Statement(False, ALL_ACTIONS, ("*",), label=f"the rank of {user.name}")
    for rule in (*user.rules, *[Rule("", Right.LIST.value)] * user.gateway):
        actions = rule_actions(rule.rights, with_history and rule in user.rules)
        yield from _by_prefix(False, actions, escaped(rule.prefix), f"a rule of {user.name}", True)


def of_policy(policy: NamedPolicy, label: str = "", with_history: bool = False) -> Iterator[Statement]:
    """The statements of a named policy.  A policy that was made of rules has neither a text nor an origin, and means
    what those rules mean.  ``with_history`` is as in :func:`rule_actions`.
    """
    for each in policy.statements:
        full_label = ", ".join(filter(None, (label, each.label)))
        yield Statement(each.denies, _marked(each), each.patterns, each.is_negated, each.conditions, full_label)
    if policy.statements:  # its permits are only a summary
        return

    is_made_of_rules = not (policy.text or policy.origin)
    for denies, permits in ((False, policy.allowed), (True, policy.denied)):
        for permit in permits:
            rights = _RIGHTS_OF.get(permit.actions, 0) if is_made_of_rules and not denies else 0
            actions = rule_actions(rights, with_history) if rights else completed(permit.actions)
            pattern = OWN_NAME.join(map(escaped, permit.prefix.split(OWN_NAME)))
            yield from _by_prefix(denies, actions, pattern, label, bool(rights))


def of_public(public: Public, folder: str) -> Iterator[Statement]:
    """The statements by which a bucket's policy and ACL give access to everyone, as far as they are in force."""
    label = _label_of_bucket(folder)
    publishable = public_actions(Right.ALL)
    for each in of_policy(NamedPolicy("", statements=public.statements), label):
        yield Statement(
            each.denies, each.actions & publishable, each.patterns, each.is_negated, each.conditions, each.label
        )
    for rule in public.plain_rules(folder):
        yield from _by_prefix(False, public_actions(rule.rights), escaped(rule.prefix), label)


def binding_denials(policy: PublicPolicy, folder: str) -> tuple[Statement, ...]:
    """The statements of a bucket's policy that hold for every key.  No public access block suspends them."""
    denials = policy.denials if policy.binds_keys else ()
    return tuple(of_policy(NamedPolicy("", statements=denials), _label_of_bucket(folder)))


def _label_of_bucket(folder: str) -> str:
    return f"the bucket policy of {folder[:-1][:100]}"


def as_permits(statements: Iterable[Statement]) -> tuple[tuple[Permit, ...], tuple[Permit, ...], bool]:
    """Convert statements to allowed and denied permits, which allow no more and deny no less.  The third result is
    whether they mean exactly the same.
    """
    found: tuple[list[Permit], list[Permit]] = [], []
    is_exact = True
    for each in statements:
        if (permits := _same_permits(each)) is None:
            beginnings = [""] if each.is_negated else [Pattern(text).beginning for text in each.patterns]
            is_exact = False
            permits = [Permit(prefix, each.actions * each.denies) for prefix in beginnings]
        found[each.denies].extend(permits)

    whole = [*map(joined, found)]
    is_exact &= all(completed(each.actions & STORED_ACTIONS) == each.actions for side in whole for each in side)
    allowed, denied = (joined(Permit(each.prefix, each.actions & STORED_ACTIONS) for each in side) for side in whole)
    return allowed, denied, is_exact


def _same_permits(statement: Statement) -> list[Permit] | None:
    """The permits that mean exactly what the statement does, or None if permits cannot express it."""
    texts = (*statement.patterns, *(value for each in statement.conditions for value in each.values))
    if statement.is_negated or any(escaped(OWN_NAME) in text for text in texts):
        return None
    permits = _permits_for_patterns(statement)
    if permits is None or not statement.conditions:
        return permits

    # The only condition that a permit can express is the prefix of a listing.
    starts = listed_prefixes(statement)
    buckets = [each for each in permits if each.actions & LISTINGS]
    are_whole_names = all(each.prefix.endswith("/") for each in buckets)
    denies_empty_prefix = statement.denies and "" in starts
    if not starts or not are_whole_names or denies_empty_prefix:
        return None
    return [Permit(each.prefix + start, completed(each.actions & LISTINGS)) for each in buckets for start in starts]


def _permits_for_patterns(statement: Statement) -> list[Permit] | None:
    """The permits for a statement's resources, whatever its conditions.  None if a pattern needs more than a prefix."""
    patterns = [*map(Pattern, statement.patterns)]
    covered = tuple(each.beginning for each in patterns if each.is_prefix)
    permits = []
    for pattern in patterns:
        prefix = pattern.beginning
        folder = top_folder(prefix)
        if pattern.is_prefix:
            includes_bucket = folder in ("", prefix)
            permits.append(Permit(prefix, statement.actions if includes_bucket else statement.actions & ON_OBJECTS))
        elif pattern.is_literal and prefix == folder:  # the bucket itself
            permits.append(Permit(prefix, statement.actions & ~ON_OBJECTS))
        else:
            has_effect = statement.actions & ON_OBJECTS or not folder
            if has_effect and not prefix.startswith(covered):
                return None
    return permits


def listed_prefixes(statement: Statement) -> list[str]:
    """The prefixes that a statement names, if its only condition is that a listing has one of them."""
    match statement.conditions:
        case [Condition("StringEquals" | "StringLike", key, values)] if key == PREFIX:
            patterns = [*map(Pattern, values)]
            return [each.beginning for each in patterns if all(p.is_literal or p.is_prefix for p in patterns)]
    return []


def check_limits(statements: Sequence[Statement]) -> None:
    """Check that the statements of a policy are valid, and small enough to be evaluated quickly.  Raises BadRequest."""
    conditions = [condition for each in statements for condition in each.conditions]
    texts = [text for each in statements for text in each.patterns] + [v for each in conditions for v in each.values]
    length = sum(len(text.replace(OWN_NAME, 64 * "x").encode()) for text in texts)
    if max(len(texts), len(conditions)) > MAX_PATTERNS or length > MAX_RULE_BYTES:
        raise BadRequest(f"a policy may have {MAX_PATTERNS} patterns and values, of {MAX_RULE_BYTES} bytes together")
    if sum(Pattern(text.replace(OWN_NAME, 64 * "x")).slow_length for text in texts) > MAX_SLOW:
        raise BadRequest(f"in one policy, the parts of patterns that have a ? may have {MAX_SLOW} characters")
    try:
        for condition in conditions:
            Test(condition)
    except ValueError as error:
        raise BadRequest(str(error)) from None


def show_statement(statement: Statement) -> str:
    """Format a statement for people, as in ``Deny PutObject on box/* if NotIpAddress aws:SourceIp 10.0.0.0/8``."""
    names = [name.removeprefix("s3:") for name in action_names(statement.actions)]
    actions = ",".join(names) if len(names) <= 8 else f"{','.join(names[:6])} and {len(names) - 6} more actions"
    tests = [f"{each.operator} {each.key} {','.join(each.values)}" for each in statement.conditions]
    words = ["Deny" if statement.denies else "Allow", actions, "outside" if statement.is_negated else "on"]
    return " ".join([*words, ",".join(statement.patterns), *["if"] * bool(tests), " and ".join(tests)]).rstrip()
