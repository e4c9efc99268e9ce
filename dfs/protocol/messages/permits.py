"""Actions, statements, and the named policies that are made of them (doc/adr/iam.md)."""

import enum
import re
from collections.abc import Iterable
from typing import Annotated

from attrs import evolve

from dfs.codec.fields import U64, AtMost, Since, Text
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_7, LEVEL_10
from dfs.protocol.messages.files import Operation
from dfs.protocol.patterns import OWN_NAME, escaped
from dfs.protocol.values import Name

MAX_NAMED_POLICIES = 2000  # of a cluster, with those of single keys
MAX_ATTACHED = 16  # policies of one user
MAX_CLAIM_RULES = 64  # of one provider, and so policies of one person
MAX_PERMITS = 64  # that one policy allows, and that it denies
MAX_STATEMENTS = 64  # of one policy
MAX_CONDITIONS = 16  # of one statement
MAX_POLICY_TEXT = 20 << 10
POLICY_PAGE = 24

PolicyName = Annotated[str, Text(160)]
Origin = Annotated[str, Text(255)]
"""The service from which `dfs import` brought something and keeps it up to date; "" for what is the cluster's own."""


class Action(enum.IntFlag):
    """The actions that a policy can allow or deny, as bits.  They are finer than the rights of a rule.  The first four
    have the values of the rights whose main part they are.
    """

    GET = 1
    PUT = 2
    LIST = 4
    DELETE = 8
    BYPASS = 1 << 4
    ERASE = 1 << 5  # beside DELETE
    GET_TAGS = 1 << 6
    PUT_TAGS = 1 << 7
    DELETE_TAGS = 1 << 8
    GET_RETENTION = 1 << 9
    PUT_RETENTION = 1 << 10
    GET_HOLD = 1 << 11
    PUT_HOLD = 1 << 12
    LIST_PARTS = 1 << 13
    ABORT_UPLOAD = 1 << 14
    LIST_VERSIONS = 1 << 15
    LIST_UPLOADS = 1 << 16
    SEE_BUCKET = 1 << 17
    CREATE_BUCKET = 1 << 18
    DELETE_BUCKET = 1 << 19
    GET_LIFECYCLE = 1 << 20
    PUT_LIFECYCLE = 1 << 21
    GET_VERSIONING = 1 << 22
    PUT_VERSIONING = 1 << 23
    GET_LOCKING = 1 << 24
    PUT_LOCKING = 1 << 25
    GET_PUBLIC = 1 << 26
    PUT_PUBLIC = 1 << 27
    DELETE_PUBLIC = 1 << 28
    GET_BUCKET_TAGS = 1 << 29
    PUT_BUCKET_TAGS = 1 << 30
    GET_CORS = 1 << 31
    PUT_CORS = 1 << 32
    GET_ENCRYPTION = 1 << 33
    PUT_ENCRYPTION = 1 << 34
    DELETE_CORS = 1 << 35
    GET_PUBLIC_STATUS = 1 << 36
    GET_NOTIFICATION = 1 << 37
    GET_REPLICATION = 1 << 38
    GET_ATTRIBUTES = 1 << 39  # beside GET, like the next
    GET_VERSION_ATTRIBUTES = 1 << 40
    STAT = 1 << 41  # a file's size and properties.  Any right has it, but of S3's actions only GetObject
    PUT_NOTIFICATION = 1 << 42
    LISTEN = 1 << 43  # read the feed, which LIST allows too
    HISTORY = 1 << 44  # beside GET: read the trash, the window and snapshots
    RESTORE = 1 << 45  # beside PUT
    STAT_PAST = 1 << 46  # beside STAT
    SET_HOLD = 1 << 47  # lifting a legal hold takes PUT_HOLD too
    NAMED_HISTORY = 1 << 48  # beside HISTORY: the statement names dfs:GetHistory, so the right has no beginning


def _actions(names: str) -> int:
    return sum(Action[name].value for name in names.split())


ALL_ACTIONS = sum(action.value for action in Action)
STORED_ACTIONS = 2 * Action.STAT.value - 1
"""Those that a Permit may have.  The others follow from these."""
PAST = _actions("HISTORY RESTORE STAT_PAST")
ATTRIBUTES = _actions("GET_ATTRIBUTES GET_VERSION_ATTRIBUTES")
ON_OBJECTS = (Action.LIST_VERSIONS.value - 1 - Action.LIST.value) | ATTRIBUTES | PAST | _actions("STAT SET_HOLD")
OF_POLICY = (Action.GET_PUBLIC | Action.PUT_PUBLIC | Action.DELETE_PUBLIC).value  # no bucket denies them to an admin
LISTINGS = _actions("LIST LIST_VERSIONS LIST_UPLOADS")
MANAGING = _actions("BYPASS PUT_HOLD PUT_VERSIONING PUT_LOCKING PUT_PUBLIC DELETE_PUBLIC")
_OF_ANY_RIGHT = _actions(
    "GET_TAGS GET_RETENTION GET_HOLD SEE_BUCKET GET_VERSIONING GET_LOCKING GET_PUBLIC GET_BUCKET_TAGS GET_CORS "
    "GET_ENCRYPTION GET_PUBLIC_STATUS GET_NOTIFICATION GET_REPLICATION STAT"
)
_OF_WRITE = _actions(
    "PUT PUT_TAGS DELETE_TAGS PUT_RETENTION LIST_PARTS ABORT_UPLOAD CREATE_BUCKET PUT_BUCKET_TAGS PUT_CORS "
    "DELETE_CORS PUT_ENCRYPTION"
)
_OF_RIGHTS = {
    1: _OF_ANY_RIGHT | Action.GET.value | ATTRIBUTES,
    2: _OF_ANY_RIGHT | _OF_WRITE,
    4: _OF_ANY_RIGHT | LISTINGS | _actions("LIST_PARTS GET_LIFECYCLE"),
    8: _OF_ANY_RIGHT | _actions("DELETE ERASE DELETE_BUCKET GET_LIFECYCLE PUT_LIFECYCLE"),
    16: MANAGING - Action.PUT_HOLD.value,
    16 | 2: Action.PUT_HOLD.value,  # it also takes a hold off
}


def actions_of(rights: int) -> int:
    """The actions that a Permit stores for a rule with these rights."""
    found = 0
    for needed, actions in _OF_RIGHTS.items():
        found |= actions if rights & needed == needed else 0
    return found


@record
class Permit:
    """A set of actions (a sum of :class:`Action`) that a policy allows or denies on all names that begin with
    ``prefix``.
    """

    prefix: Name
    actions: U64


def joined(permits: Iterable[Permit]) -> tuple[Permit, ...]:
    """Merge permits into one for each prefix, sorted by prefix.  Those without actions are dropped."""
    actions: dict[str, int] = {}
    for permit in permits:
        actions[permit.prefix] = actions.get(permit.prefix, 0) | int(permit.actions)
    return tuple(Permit(prefix, actions[prefix]) for prefix in sorted(actions) if actions[prefix])


Patterns = Annotated[tuple[Annotated[str, Text(4200)], ...], AtMost(128)]
"""See dfs.protocol.patterns."""


@record
class Condition:
    """A condition of a policy statement, with an operator and a key of IAM.  It holds if any of the values matches, or
    with a negated operator if none does.
    """

    operator: Annotated[str, Text(32)]
    key: Annotated[str, Text(160)]
    values: Patterns


@record
class Statement:
    """A policy statement.  It allows or ``denies`` actions on the names that match a pattern, while all conditions
    hold.

    :ivar is_negated: it is about the names that match no pattern.
    :ivar label: where people find it.
    :ivar is_rule: it stands for a rule by prefix.
    """

    denies: bool
    actions: U64
    patterns: Patterns
    is_negated: bool = False
    conditions: Annotated[tuple[Condition, ...], AtMost(MAX_CONDITIONS)] = ()
    label: Annotated[str, Text(512)] = ""
    is_rule: bool = False

    def for_user(self, name: str) -> Statement:
        """A copy with ``name`` in place of OWN_NAME."""

        def filled(texts: tuple[str, ...]) -> tuple[str, ...]:
            return tuple(text.replace(OWN_NAME, escaped(name)) for text in texts)

        conditions = tuple(evolve(each, values=filled(each.values)) for each in self.conditions)
        return evolve(self, patterns=filled(self.patterns), conditions=conditions)


Statements = Annotated[tuple[Statement, ...], AtMost(MAX_STATEMENTS), Since(LEVEL_7)]


@record
class Layer:
    """One layer of policy: the statements of a user, of a key or of a session."""

    name: Annotated[str, Text(200)]
    statements: Annotated[tuple[Statement, ...], AtMost(0xFFFF)]


@record
class NamedPolicy:
    """An IAM policy, stored under a name.  What is ``denied`` is refused, whichever rule or policy allows it.  ``text``
    is the IAM document that says the same, if there is one.

    A policy that permits cannot express has ``statements``, and only those count.  Its permits are a summary by
    prefix, which allows less.
    """

    name: PolicyName
    allowed: Annotated[tuple[Permit, ...], AtMost(MAX_PERMITS)] = ()
    denied: Annotated[tuple[Permit, ...], AtMost(MAX_PERMITS)] = ()
    admin: bool = False
    denies_admin: bool = False
    text: Annotated[str, Text(MAX_POLICY_TEXT)] = ""
    origin: Origin = ""
    statements: Statements = ()
    has_star: Annotated[bool, Since(LEVEL_10)] = False  # as in a Rule, if it was made of rules

    def for_user(self, name: str) -> NamedPolicy:
        """A copy of the policy with ``name`` in place of OWN_NAME, and without its text."""
        allowed, denied = (
            joined(Permit(each.prefix.replace(OWN_NAME, name), each.actions) for each in permits)
            for permits in (self.allowed, self.denied)
        )
        statements = tuple(each.for_user(name) for each in self.statements)
        return evolve(self, allowed=allowed, denied=denied, text="", statements=statements)

    def means(self, other: NamedPolicy) -> bool:
        """Whether this policy allows and denies the same as the other."""
        return evolve(self, name=other.name, text=other.text, origin=other.origin, has_star=other.has_star) == other


BUILT_IN = {
    policy.name: policy
    for policy in (
        NamedPolicy("consoleAdmin", (Permit("", STORED_ACTIONS),), admin=True),
        NamedPolicy("diagnostics"),
        NamedPolicy("readonly", (Permit("", _actions("GET STAT SEE_BUCKET")),)),
        NamedPolicy("readwrite", (Permit("", STORED_ACTIONS),)),
        NamedPolicy("writeonly", (Permit("", _actions("PUT")),)),
    )
}
"""Those of MinIO.  A stored policy of the same name takes the place of one."""


def is_policy_name(name: str) -> bool:
    return re.fullmatch(r"[^\s,]+", name) is not None and name.isprintable() and len(name.encode()) <= 128


def policy_of_key(number: int) -> str:
    """The name under which the policy of a single key is stored.  No other policy can have it."""
    return f"key {number:X}"


@record
class SetNamedPolicy:
    """Create or replace a policy, or ``remove`` the one of that name."""

    operation: Operation
    policy: NamedPolicy
    remove: bool


@record
class ListNamedPolicies:
    """List the policies whose names sort after ``after``; with ``of_user`` only those that this user has."""

    after: PolicyName
    of_user: Annotated[str, Text(64), Since(LEVEL_7)] = ""


@record
class NamedPolicyPage:
    """A page of policies, sorted by name.  An empty page is the end."""

    policies: Annotated[tuple[NamedPolicy, ...], AtMost(POLICY_PAGE)]
