"""Bucket policies as rules for guests, and back.  Pure.

Only what the cluster's rights can keep exactly is accepted: ``Allow`` for everyone, by prefix.  Anything else is
refused, with the statement that is at fault.  So a policy never grants more than it says.  A pattern such as
``s3:Get*`` grants those of the actions here that it matches, and guests reach no version.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from fnmatch import fnmatchcase
from typing import Any

from dfs.client.iam.document import (
    ARN,
    NOT_IN_A_PREFIX,
    VERSIONS,
    BadPolicy,
    PolicyTooLarge,
    json_text,
    listed,
    shown,
    statements_of,
    strings,
    unsupported,
)
from dfs.client.iam.policies import translate
from dfs.protocol.messages import Action, PublicPolicy, Right, Rule
from dfs.protocol.messages.permits import ATTRIBUTES, OWN_NAME
from dfs.protocol.messages.public import merged
from dfs.protocol.messages.users import MAX_RULE_BYTES, MAX_RULES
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
_RIGHTS = {action.lower(): int(rights) for action, rights in ACTIONS.items()}
_OF_VERSIONS = {"s3:getobjectversion": "s3:GetObject", "s3:listbucketversions": "s3:ListBucket"}
"""Each is accepted beside its action for present objects, and adds nothing."""

_HARMLESS = (
    Action(Right.ALL.value)
    | Action.ERASE
    | Action.SEE_BUCKET
    | Action.LIST_UPLOADS
    | Action.LIST_PARTS
    | Action.ABORT_UPLOAD
    | Action.STAT
    | ATTRIBUTES
)
_IMPLIED = {Right.READ: Action.GET_ATTRIBUTES, Right.WRITE: Action.LIST_PARTS | Action.ABORT_UPLOAD}
"""What a public right allows beside the action of its own name."""

_PATTERN = re.compile("s3:[a-z*?]{1,64}")


def parse_policy(text: bytes, bucket: str) -> tuple[Rule, ...]:
    """The rules that mean the same, with whole names as prefixes.  Raises BadPolicy."""
    found: list[Rule] = []
    for place, statement in statements_of(text):
        try:
            found += _rules(statement, bucket)
        except BadPolicy as error:
            raise type(error)(f"{place}: {error.message}") from None
    return _bounded(found)


def nearest_public(text: bytes, bucket: str) -> tuple[PublicPolicy, tuple[str, ...]]:
    """A policy that never makes more public than the text does, and a sentence for each thing that is left out."""
    with suppress(BadPolicy):
        return PublicPolicy(parse_policy(text, bucket), json_text(text)), ()
    try:
        rules, left_out = _nearest(statements_of(text), f"{bucket}/")
        return PublicPolicy(_bounded(rules)), tuple(left_out)
    except BadPolicy as error:
        return PublicPolicy(), (f"{error.message}; the bucket stays private, and `dfs public` opens it",)


def _nearest(statements: list[tuple[str, Any]], folder: str) -> tuple[list[Rule], list[str]]:
    """Public rules have no exceptions, so a Deny takes its rights from each rule that it touches."""
    kept, left_out = [], []
    for place, statement in statements:
        if not isinstance(statement, dict):
            raise BadPolicy(f"{place} is not an object")
        if statement.get("Effect") == "Allow" and statement.get("Principal") not in EVERYONE:
            left_out.append(f"{place}: it is not for everyone; give users their rights with `dfs user`")
        else:
            kept.append((place, {key: value for key, value in statement.items() if not key.endswith("Principal")}))
    policy, gaps = translate("", kept)
    left_out += map(str, gaps)
    rules = []
    for permit in policy.allowed:
        prefix, rights = max(permit.prefix, folder), permit.actions & Right.ALL.value
        if OWN_NAME in prefix or not _overlap(permit.prefix, folder):
            left_out.append(f"{permit.prefix!r} is no prefix in this bucket, and stays private")
            continue
        if permit.actions & ~int(_HARMLESS):
            left_out.append(f"in {prefix!r} only getting, putting, listing and deleting objects can be public")
        for denial in policy.denied:
            taken = denial.actions | sum(right.value for right, more in _IMPLIED.items() if denial.actions & more)
            if taken & rights and _overlap(denial.prefix.partition(OWN_NAME)[0], prefix):
                rights &= ~taken
                left_out.append(f"a Deny now holds for all of {prefix!r}; open the rest by prefix with `dfs public`")
        rules.append(Rule(prefix, rights))
    return rules, left_out


def _overlap(one: str, other: str) -> bool:
    return one.startswith(other) or other.startswith(one)


def _bounded(found: list[Rule]) -> tuple[Rule, ...]:
    rules = merged(found)
    if len(rules) > MAX_RULES or sum(len(rule.prefix.encode()) for rule in rules) > MAX_RULE_BYTES:
        raise PolicyTooLarge(f"a policy may name {MAX_RULES} prefixes of {MAX_RULE_BYTES} bytes together")
    return rules


def _rules(statement: Any, bucket: str) -> Iterator[Rule]:
    needed = {"Effect", "Principal", "Action", "Resource"}
    if isinstance(statement, dict) and (unknown := set(statement) - needed - {"Sid", "Condition"}):
        raise unsupported(shown(min(unknown)), "say what is allowed, with Principal, Action and Resource")
    if not isinstance(statement, dict) or not needed <= set(statement):
        raise BadPolicy("it needs Effect, Principal, Action and Resource")
    if statement["Effect"] != "Allow":
        raise unsupported(f"the Effect {shown(statement['Effect'])}", "rights only add up, so use Allow")
    if statement["Principal"] not in EVERYONE:
        raise unsupported(f"the Principal {shown(statement['Principal'])}", 'use "*", or give rights with `dfs user`')
    rights = _rights(strings(statement["Action"], "Action"))
    names_bucket, prefixes = _resources(strings(statement["Resource"], "Resource"), bucket)
    on_objects, lists = (rights & ~Right.LIST.value if prefixes else 0), names_bucket and rights & Right.LIST
    if rights and not (on_objects or lists):
        raise BadPolicy(f"no Action applies to a Resource; s3:ListBucket takes {ARN}{bucket}, others {ARN}{bucket}/*")
    below = [""]
    if statement.get("Condition", {}) != {}:
        below = [_prefix(each) for each in listed(statement["Condition"])]
        if on_objects:
            raise unsupported("a Condition for objects", "name their prefix in the Resource")
    yield from (Rule(f"{bucket}/{prefix}", on_objects) for prefix in prefixes if on_objects)
    yield from (Rule(f"{bucket}/{prefix}", Right.LIST.value) for prefix in below if lists)


def _rights(actions: list[str]) -> int:
    rights = 0
    for action in actions:
        word = action.lower()
        matched = [word] if word in _RIGHTS else []
        if not matched and _PATTERN.fullmatch(word):
            matched = [name for name in _RIGHTS if "*" not in name and fnmatchcase(name, word)]
        if not matched and word not in _OF_VERSIONS:
            raise unsupported(f"the Action {shown(action)}", f"use {', '.join(list(ACTIONS)[:4])}")
        for name in matched:
            rights |= _RIGHTS[name]
    for action in actions:
        if (plain := _OF_VERSIONS.get(action.lower())) and not rights & ACTIONS[plain]:
            raise unsupported(f"the Action {shown(action)} without {plain}", "older versions are never public")
    return rights


def _resources(resources: list[str], bucket: str) -> tuple[bool, list[str]]:
    """Whether the resources name the bucket itself, and the object prefixes that they name."""
    names_bucket, prefixes = False, []
    for resource in resources:
        name, slash, pattern = resource.removeprefix(ARN).partition("/")
        if (resource != "*" and not resource.startswith(ARN)) or name not in (bucket, "*"):
            raise BadPolicy(f"the Resource {shown(resource)} is not {ARN}{bucket} or a name in it")
        prefix = _prefix(pattern.rstrip("*"), pattern)
        if slash and not pattern.endswith("*"):
            raise unsupported(f"the single object {shown(resource)}", "rights go by prefix, so end it with *")
        names_bucket |= not slash
        if slash or name == "*":
            prefixes.append(prefix)
    return names_bucket, prefixes


def _prefix(text: str, pattern: str = "") -> str:
    """:param pattern: what was written, if that is more than the text."""
    if NOT_IN_A_PREFIX.search(text) or len(text.encode()) > MAX_NAME - 64:
        raise unsupported(f"the pattern {shown(pattern or text)}", "rights go by prefix, so put a * only at the end")
    return text


def render_policy(rules: Iterable[Rule], bucket: str) -> str:
    """A policy that gives these rules, in the form that `mc anonymous` reads."""
    statements: list[dict[str, Any]] = []

    def allow(actions: list[str], resource: str, **more: object) -> None:
        statement = {"Effect": "Allow", "Principal": EVERYONE[2], "Action": actions, "Resource": [ARN + resource]}
        statements.append(statement | more)

    rules = tuple(rules)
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
