"""Translates a bucket policy into rules or statements of public access, and back.  Pure.

It can allow only to get, list, put and delete objects.  A pattern such as ``s3:Get*`` grants those of these actions
that it matches, and guests reach no version.
"""

import json
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import Any

from attrs import evolve

from dfs.client.iam.document import (
    ARN,
    VERSIONS,
    BadPolicy,
    PolicyTooLarge,
    UnsupportedPolicy,
    json_text,
    shown,
    statements_of,
    strings,
)
from dfs.client.iam.statement import Gap, ParsedStatement, check_size, written
from dfs.protocol.messages import Action, PublicPolicy, Right, Rule, Statement
from dfs.protocol.messages.permits import ATTRIBUTES
from dfs.protocol.messages.public import PublicBlock, merged
from dfs.protocol.messages.users import MAX_RULE_BYTES, MAX_RULES
from dfs.protocol.patterns import OWN_NAME, Pattern
from dfs.protocol.rights.statements import as_permits, completed, public_actions
from dfs.protocol.values import MAX_NAME

EVERYONE = ("*", {"AWS": "*"}, {"AWS": ["*"]})
ACTIONS = {
    "s3:GetObject": Right.READ,
    "s3:ListBucket": Right.LIST,
    "s3:PutObject": Right.WRITE,
    "s3:DeleteObject": Right.DELETE,
    "s3:*": Right.ALL,
    "*": Right.ALL,
    # `mc anonymous` writes these beside the others, and they add nothing
    "s3:GetBucketLocation": 0,
    "s3:ListBucketMultipartUploads": 0,
    "s3:AbortMultipartUpload": 0,
    "s3:ListMultipartUploadParts": 0,
}
BLOCKS = {
    "BlockPublicAcls": PublicBlock.NEW_ACLS,
    "IgnorePublicAcls": PublicBlock.ACLS,
    "BlockPublicPolicy": PublicBlock.NEW_POLICIES,
    "RestrictPublicBuckets": PublicBlock.POLICIES,
}
"""The elements of a public access block in S3."""

_RIGHTS = {action.lower(): int(rights) for action, rights in ACTIONS.items()}
_OF_VERSIONS = {"s3:getobjectversion": "s3:GetObject", "s3:listbucketversions": "s3:ListBucket"}
"""Each is accepted beside its action for present objects, and adds nothing."""

_PARTS = {Action.GET.value: ATTRIBUTES, Action.PUT.value: Action.LIST_PARTS.value}
"""What guests get with an action, and cannot lose without it."""

_PATTERN = re.compile("s3:[a-z*?]{1,64}")


def exact_public(text: bytes, bucket: str) -> PublicPolicy:
    """Parse a bucket policy that dfs can enforce exactly.  Its denials hold for every key.  Raises BadPolicy, which
    names the statement.
    """
    policy, gaps = _policy(text, bucket)
    if gaps:
        raise UnsupportedPolicy(gaps[0].refusal)
    return evolve(policy, text=json_text(text), binds_keys=bool(policy.denials))


def nearest_public(text: bytes, bucket: str) -> tuple[PublicPolicy, tuple[str, ...]]:
    """Parse a bucket policy so that it never makes more public than the text does.  Returns a message for each gap
    too."""
    try:
        policy, gaps = _policy(text, bucket)
    except BadPolicy as error:
        return PublicPolicy(), (f"{error.message}; the bucket stays private, and `dfs public` opens it",)
    return policy if gaps else evolve(policy, text=json_text(text)), tuple(map(str, gaps))


def _policy(text: bytes, bucket: str) -> tuple[PublicPolicy, list[Gap]]:
    """Parse a bucket policy, and list what could not be enforced.  The result has statements only if rules cannot say
    the same.
    """
    parsed = [ParsedStatement(*each) for each in statements_of(text)]
    statements = tuple(statement for each in parsed for statement in _for_everyone(each, f"{bucket}/"))
    gaps = [gap for each in parsed for gap in each.gaps]
    allowed, denied, is_exact = as_permits(statements)
    if denied or not is_exact:
        check_size(statements)
        return PublicPolicy(statements=statements), gaps

    rules = merged(Rule(each.prefix, each.actions & Right.ALL.value) for each in allowed)
    lengths = [len(rule.prefix.encode()) for rule in rules]
    if len(rules) > MAX_RULES or sum(lengths) > MAX_RULE_BYTES or max([0, *lengths]) > MAX_NAME:
        raise PolicyTooLarge(f"a policy may name {MAX_RULES} prefixes of {MAX_RULE_BYTES} bytes together")
    return PublicPolicy(rules), gaps


def _for_everyone(parsed: ParsedStatement, folder: str) -> Iterator[Statement]:
    statement = parsed.statement
    fields = parsed.fields
    if "Principal" not in fields:
        raise BadPolicy(f'{parsed.place}: it needs the Principal "*"')

    for what, is_there in (
        (f"the Principal {shown(fields['Principal'])}", fields["Principal"] not in EVERYONE),
        (f"{OWN_NAME} in a bucket policy", OWN_NAME in json.dumps(fields)),
        ("NotAction or NotResource in an Allow", not parsed.denies and bool({"NotAction", "NotResource"} & {*fields})),
    ):
        if is_there:
            parsed.note(what, 'say what "*" may do, and give users rights with `dfs user`', "it denies all to guests")
            if parsed.denies:  # a Deny that cannot be enforced exactly is widened, and an Allow is dropped
                yield Statement(True, public_actions(Right.ALL), (f"{folder}*",))
            return

    rights = 0 if parsed.denies else _rights(parsed)
    if statement is None:
        return
    patterns = tuple(sorted({each for text in statement.patterns for each in _within(text, folder, parsed.place)}))
    if parsed.denies:
        actions = statement.actions
        for whole, parts in _PARTS.items():
            if actions & parts and not actions & whole:
                parsed.note("this Deny without one of GetObject or PutObject", "deny that too", "it denies that too")
                actions |= whole
        yield evolve(statement, actions=actions, patterns=patterns)
        return

    objects = tuple(each for each in patterns if each != folder)
    on_objects = rights & ~Right.LIST.value if objects else 0
    lists = folder in patterns and rights & Right.LIST
    if rights and not (on_objects or lists):
        places = f"s3:ListBucket takes {ARN}{folder[:-1]}, others {ARN}{folder}*"
        raise BadPolicy(f"{parsed.place}: no Action applies to a Resource; {places}")
    if on_objects:
        yield evolve(statement, actions=public_actions(on_objects), patterns=objects)
    if lists:
        yield evolve(statement, actions=completed(Action.LIST.value), patterns=(folder,))


def _within(pattern: str, folder: str, place: str) -> list[str]:
    if pattern == "*":
        return [folder, f"{folder}*"]
    if pattern.startswith("*/") or Pattern(pattern).beginning.startswith(folder):
        return [folder + pattern.partition("/")[2]]
    raise BadPolicy(f"{place}: the Resource {shown(ARN + pattern)} is not {ARN}{folder[:-1]} or a name in it")


def _rights(parsed: ParsedStatement) -> int:
    rights = 0
    actions = strings(parsed.fields["Action"], "Action")
    for action in actions:
        word = action.lower()
        matched = [word] if word in _RIGHTS else []
        if not matched and _PATTERN.fullmatch(word):
            matched = [name for name in _RIGHTS if "*" not in name and fnmatchcase(name, word)]
        if not matched and word not in _OF_VERSIONS:
            parsed.note(f"the Action {shown(action)} for everyone", f"use {', '.join(list(ACTIONS)[:4])}")
        for name in matched:
            rights |= _RIGHTS[name]
    for action in actions:
        if (plain := _OF_VERSIONS.get(action.lower())) and not rights & ACTIONS[plain]:
            parsed.note(f"the Action {shown(action)} without {plain}", "older versions are never public")
    return rights


def render_policy(policy: PublicPolicy, bucket: str) -> str:
    """A bucket policy as JSON: the text that was stored, or else an equivalent one in the form that `mc anonymous`
    reads.
    """
    if policy.text:
        return policy.text
    statements: list[dict[str, Any]] = [
        written(evolve(each, actions=each.actions & ~Action.LISTEN.value)) | {"Principal": EVERYONE[2]}
        for each in policy.statements
    ]

    def allow(actions: list[str], resource: str, **more: object) -> None:
        statement = {"Effect": "Allow", "Principal": EVERYONE[2], "Action": actions, "Resource": [ARN + resource]}
        statements.append(statement | more)

    rules = policy.rules
    takes_uploads = any(rule.rights & Right.WRITE for rule in rules)
    allow(["s3:GetBucketLocation"] + ["s3:ListBucketMultipartUploads"] * takes_uploads, bucket)
    for rule in rules:
        if rule.rights & Right.LIST:
            prefix = rule.prefix.partition("/")[2]
            allow(
                ["s3:ListBucket"], bucket, **{"Condition": {"StringEquals": {"s3:prefix": [prefix]}}} if prefix else {}
            )
        if actions := [action for action in list(ACTIONS)[:4] if ACTIONS[action] & rule.rights & ~Right.LIST.value]:
            if rule.rights & Right.WRITE:
                actions += ["s3:AbortMultipartUpload", "s3:ListMultipartUploadParts"]
            allow(actions, f"{rule.prefix}*")
    return json.dumps({"Version": VERSIONS[0], "Statement": statements})
