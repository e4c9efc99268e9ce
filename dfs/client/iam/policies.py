"""Translates the IAM policy of a user into dfs's statements, and back.  Pure.

Where dfs cannot enforce a document exactly it allows less or denies more, and notes a gap.  `mc` and `dfs user` refuse
a document with a gap, and an import reports it.
"""

import json
from collections.abc import Iterator
from typing import Any

from attrs import evolve

from dfs.client.iam.document import VERSIONS, BadPolicy, UnsupportedPolicy, json_text, shown, statements_of
from dfs.client.iam.statement import Gap, ParsedStatement, check_size, written
from dfs.protocol.messages import Action, Condition, NamedPolicy, Permit, Statement
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.permits import LISTINGS, MAX_PERMITS, ON_OBJECTS, STORED_ACTIONS, actions_of, joined
from dfs.protocol.messages.users import MAX_RULE_BYTES, User
from dfs.protocol.patterns import OWN_NAME
from dfs.protocol.rights.conditions import PREFIX
from dfs.protocol.rights.statements import as_permits
from dfs.protocol.values import MAX_NAME

EVERYTHING = (Permit("", STORED_ACTIONS),)


def exact_policy(name: str, text: bytes) -> NamedPolicy:
    """Parse an IAM document that dfs can enforce exactly.  Raises BadPolicy, which names the statement."""
    if not (statements := statements_of(text)):
        raise BadPolicy("a policy needs at least one statement")
    policy, gaps = _policy(name, [ParsedStatement(*each) for each in statements])
    if gaps:
        raise UnsupportedPolicy(gaps[0].refusal)
    return evolve(policy, text=json_text(text))


def nearest_policy(name: str, text: bytes) -> tuple[NamedPolicy, tuple[str, ...]]:
    """Parse an IAM document into a policy that never allows more, even beside other policies.  Returns a message for
    each gap too.
    """
    try:
        policy, gaps = _policy(name, [ParsedStatement(*each) for each in statements_of(text)])
    except BadPolicy as error:
        message = f"{error.message}; it denies everything until you replace it with `dfs user policy`"
        return NamedPolicy(name, denied=EVERYTHING), (message,)
    return policy if gaps else evolve(policy, text=json_text(text)), tuple(map(str, gaps))


def _policy(name: str, parsed: list[ParsedStatement]) -> tuple[NamedPolicy, list[Gap]]:
    """Build a named policy from parsed statements, and list what could not be enforced.

    The policy has statements only if permits cannot say the same.
    """
    statements = tuple(each.statement for each in parsed if each.statement)
    allowed, denied, is_exact = as_permits(statements)

    lengths = [len(each.prefix.replace(OWN_NAME, 64 * "x").encode()) for each in (*allowed, *denied)]
    are_too_many = max(len(allowed), len(denied)) > MAX_PERMITS
    are_too_long = sum(lengths) > MAX_RULE_BYTES or max([0, *lengths]) > MAX_NAME
    if are_too_many or are_too_long:
        # The statements count then.  A gateway that knows only permits errs on the safe side.
        allowed = ()
        denied = EVERYTHING if denied else ()
        is_exact = False
    if not is_exact:
        check_size(statements)

    denies_admin = any(each.denies and each.admin for each in parsed)
    asking = [each for each in parsed if each.admin and not each.denies]
    allows_everything = allowed[:1] == EVERYTHING
    is_unlimited = allows_everything and not any(each.denies for each in parsed)
    is_admin = is_unlimited and any(each.is_whole_admin for each in asking)
    if not is_admin:
        for each in asking:
            if each.admin != ["*"] or allows_everything:  # on one bucket, * stands for the actions of S3
                what = f"a part of an admin's rights, {shown(sorted(each.admin))}"
                each.note(what, "consoleAdmin gives all of them")

    policy = NamedPolicy(name, allowed, denied, is_admin, denies_admin, statements=() if is_exact else statements)
    return policy, [gap for each in parsed for gap in each.gaps]


def policy_of(user: User) -> NamedPolicy:
    """The user's rules as a policy."""
    if user.admin:
        return NamedPolicy(user.name, EVERYTHING, admin=True)
    return NamedPolicy(user.name, joined(Permit(rule.prefix, actions_of(rule.rights)) for rule in user.rules))


def policy_text(*policies: NamedPolicy) -> str:
    """The IAM document that a policy was made from, or one that means the same as these policies."""
    if len(policies) == 1 and policies[0].text:
        return policies[0].text
    return json.dumps({"Version": VERSIONS[0], "Statement": [each for it in policies for each in _written(it)]})


def _written(policy: NamedPolicy) -> Iterator[dict[str, Any]]:
    for denies, permits, admin in (False, policy.allowed, policy.admin), (True, policy.denied, policy.denies_admin):
        if admin:
            yield {"Effect": "Deny" if denies else "Allow", "Action": ["admin:*"]}
        for permit in () if policy.statements else permits:
            folder = top_folder(permit.prefix)
            key = permit.prefix.removeprefix(folder) if folder else ""
            if actions := permit.actions & (ON_OBJECTS if key else ~Action.STAT.value):
                yield written(Statement(denies, actions, (f"{permit.prefix}*",)))
            if key and permit.actions & LISTINGS:
                below = Condition("StringLike", PREFIX, (f"{key}*",))
                yield written(Statement(denies, permit.actions & LISTINGS, (folder,), conditions=(below,)))
    yield from map(written, policy.statements)
