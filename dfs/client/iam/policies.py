"""The IAM policy of a user as actions by prefix, and back.  Pure.

There is one translation.  Where it cannot be exact it allows less or denies more, and notes a gap.  `mc` and
`dfs user` refuse a document with a gap, and an import reports it.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from typing import Any

from attrs import evolve, frozen

from dfs.client.iam.actions import NAMES, OF_ACLS, matching
from dfs.client.iam.document import (
    ARN,
    NOT_IN_A_PREFIX,
    VERSIONS,
    BadPolicy,
    PolicyTooLarge,
    UnsupportedPolicy,
    json_text,
    listed,
    shown,
    statements_of,
    strings,
)
from dfs.protocol.messages import Action, NamedPolicy, Permit
from dfs.protocol.messages.permits import ALL_ACTIONS, LISTINGS, MAX_PERMITS, ON_OBJECTS, OWN_NAME, actions_of, joined
from dfs.protocol.messages.users import MAX_RULE_BYTES, User

EVERYTHING = (Permit("", ALL_ACTIONS),)
_KEYS = {"Sid", "Effect", "Action", "NotAction", "Resource", "NotResource", "Condition"}
_MAX_PREFIX = 900  # bytes
_TOO_MANY = f"a policy may allow and deny {MAX_PERMITS} prefixes each, of {MAX_RULE_BYTES} bytes together"


@frozen
class Gap:
    """What cannot be enforced in a statement, what was done about it, and the nearest thing that dfs has."""

    place: str
    what: str
    outcome: str
    nearest: str

    def __str__(self) -> str:
        return f"{self.place}: dfs cannot enforce {self.what}, so {self.outcome}; {self.nearest}"


def exact_policy(name: str, text: bytes) -> NamedPolicy:
    """Parse an IAM document that dfs can enforce exactly.  Raises BadPolicy, which names the statement."""
    if not (statements := statements_of(text)):
        raise BadPolicy("a policy needs at least one statement")
    policy, gaps = translate(name, statements)
    if gaps:
        raise UnsupportedPolicy(f"{gaps[0].place}: dfs cannot enforce {gaps[0].what}; {gaps[0].nearest}")
    return evolve(policy, text=json_text(text))


def nearest_policy(name: str, text: bytes) -> tuple[NamedPolicy, tuple[str, ...]]:
    """A policy that never allows more than the text, even beside others, and a sentence for each difference."""
    try:
        policy, gaps = translate(name, statements_of(text))
    except BadPolicy as error:
        sentence = f"{error.message}; it denies everything until you replace it with `dfs user policy`"
        return NamedPolicy(name, denied=EVERYTHING), (sentence,)
    return policy if gaps else evolve(policy, text=json_text(text)), tuple(map(str, gaps))


def translate(name: str, statements: list[tuple[str, Any]]) -> tuple[NamedPolicy, list[Gap]]:
    """Translate IAM statements into a policy, and list what dfs cannot enforce.  Raises BadPolicy."""
    read = []
    for place, statement in statements:
        try:
            read.append(_Statement(place, statement))
        except BadPolicy as error:
            raise type(error)(f"{place}: {error.message}") from None
    allowed = joined(permit for each in read if not each.denies for permit in each.permits)
    denied = joined(permit for each in read if each.denies for permit in each.permits)
    length = sum(_length(each.prefix) for each in (*allowed, *denied))
    if max(len(allowed), len(denied)) > MAX_PERMITS or length > MAX_RULE_BYTES:
        raise PolicyTooLarge(_TOO_MANY)
    denies_admin = any(each.denies and each.admin for each in read)
    asking = [each for each in read if each.admin and not each.denies]
    is_admin = (
        allowed[:1] == EVERYTHING and not (denied or denies_admin) and any(each.is_whole_admin for each in asking)
    )
    for each in () if is_admin else asking:
        if each.admin != ["*"] or allowed[:1] == EVERYTHING:  # on one bucket, * stands for the actions of S3
            each.note(f"a part of an admin's rights, {shown(sorted(each.admin))}", "consoleAdmin gives all of them")
    return NamedPolicy(name, allowed, denied, is_admin, denies_admin), [gap for each in read for gap in each.gaps]


def _length(prefix: str) -> int:
    return len(prefix.replace(OWN_NAME, 64 * "x").encode())


class _Statement:
    """
    One parsed statement of an IAM policy.

    :ivar admin: those of its actions that cover admin calls.
    """

    def __init__(self, place: str, fields: Any) -> None:
        if not isinstance(fields, dict) or fields.get("Effect") not in ("Allow", "Deny"):
            raise BadPolicy("it needs the Effect Allow or Deny")
        if unknown := set(fields) - _KEYS:
            raise BadPolicy(f"the policy of a user has no {shown(min(unknown))}")
        if ("Action" in fields) == ("NotAction" in fields):
            raise BadPolicy("it needs either Action or NotAction")
        self._place, self._fields, self.denies = place, fields, fields["Effect"] == "Deny"
        self.gaps: list[Gap] = []
        self.admin: list[str] = []
        actions = self._actions()
        self.permits = self._conditional(joined(self._resources(actions))) if actions else ()
        self.is_whole_admin = bool({"*", "admin:*"} & set(self.admin)) and not fields.get("Condition")

    def note(self, what: str, nearest: str, denial: str = "that part is left out") -> None:
        self.gaps.append(Gap(self._place, what, denial if self.denies else "that part is left out", nearest))

    def _actions(self) -> int:
        key = "Action" if "Action" in self._fields else "NotAction"
        names, found = strings(self._fields[key], key), 0
        for name in names:
            if (actions := matching(name)) is None and not name.startswith(("admin:", "kms:", "sts:", "s3tables:")):
                self.note(f"the action {shown(name)}", "doc/mc.md lists the actions")
            elif self.denies and key == "Action" and name.lower() in OF_ACLS:
                self.note(f"a Deny of {shown(name)}", "s3:GetBucketPolicy and s3:PutBucketPolicy decide about ACLs")
            found |= actions or 0
        if key == "NotAction":
            self.admin = ["admin:*"] * self.denies
            found = ALL_ACTIONS & ~found
        else:
            self.admin = [name for name in names if name.startswith(("admin:", "*"))]
        erases = found & Action.DELETE and not self.denies  # at MinIO, unless a statement denies that
        return found | (Action.ERASE.value if erases else 0)

    def _resources(self, actions: int) -> Iterator[Permit]:
        """Yield the permits for the statement's resources.  As at MinIO, ``bucket/*`` also names the bucket itself."""
        if "NotResource" in self._fields:
            self.note("NotResource", "name what is meant in Resource", "the denial holds everywhere")
            yield Permit("", actions if self.denies else 0)
            return
        resources = strings(self._fields.get("Resource"), "Resource")
        prefixes = tuple(each[:-1] for each in resources if each.endswith("*"))
        for resource in resources:
            if resource != "*" and not resource.startswith(ARN):
                raise BadPolicy(f"the Resource {shown(resource)} does not begin with {ARN}")
            pattern = resource.removeprefix(ARN)
            bucket, _, key = pattern.partition("/")
            if bucket.endswith("*") and key == "*":
                pattern = bucket
            elif not key and not pattern.endswith("*"):
                is_plain = "*" not in bucket and "?" not in bucket  # or it matches objects too
                yield self._permit(f"{bucket}/", actions & ~ON_OBJECTS if is_plain else actions, resource)
                continue
            fitting = actions & ON_OBJECTS if key.strip("*") else actions
            if fitting and not pattern.endswith("*") and "*" not in pattern:
                if resource.startswith(prefixes):  # as in Lakekeeper's "table/" beside "table/*"
                    continue
                wider = "the denial holds for all names that begin so"
                self.note(f"the single object {shown(resource)}", "rights go by prefix, so end it with *", wider)
                fitting *= self.denies
            yield self._permit(pattern.rstrip("*"), fitting, resource)

    def _permit(self, prefix: str, actions: int, written: str) -> Permit:
        odd = NOT_IN_A_PREFIX.search(prefix.replace(OWN_NAME, len(OWN_NAME) * "x"))
        if not actions or (odd is None and _length(prefix) <= _MAX_PREFIX):
            return Permit(prefix, actions)
        plain = prefix[: odd.start() if odd else None].partition(OWN_NAME)[0][: _MAX_PREFIX // 4]
        nearest = f"rights go by prefix, with a * only at the end and no variable but {OWN_NAME}"
        self.note(f"the pattern {shown(written)}", nearest, f"the denial holds for {shown(plain + '*')}")
        return Permit(plain, actions if self.denies else 0)

    def _conditional(self, permits: tuple[Permit, ...]) -> tuple[Permit, ...]:
        if (condition := self._fields.get("Condition")) in (None, {}):
            return permits
        buckets = [each for each in permits if each.actions & LISTINGS]
        try:
            prefixes = listed(condition)
        except UnsupportedPolicy:
            prefixes = []
        only_lists = all(not each.actions & ~LISTINGS for each in permits)
        # Other requests have no prefix, so only an empty one matches them.
        is_for_listings = all(prefixes) or (only_lists and not self.denies)
        if not (prefixes and is_for_listings and all(each.prefix.endswith("/") for each in buckets)):
            nearest = "the only condition is one StringEquals or StringLike on s3:prefix, for listing a named bucket"
            self.note(f"the Condition {shown(condition)}", nearest, "the denial always holds")
            return permits if self.denies else ()
        if len(buckets) * len(prefixes) > MAX_PERMITS:
            raise PolicyTooLarge(_TOO_MANY)
        return joined(
            self._permit(each.prefix + prefix, each.actions & LISTINGS, prefix)
            for each in buckets
            for prefix in prefixes
        )


def combined(user: User, policies: Sequence[NamedPolicy] = ()) -> NamedPolicy:
    """The user's rules and these policies as one policy."""
    if user.admin:
        return NamedPolicy(user.name, EVERYTHING, admin=True)
    allowed = [Permit(rule.prefix, actions_of(rule.rights)) for rule in user.rules]
    allowed += [permit for policy in policies for permit in policy.allowed]
    denied = joined(permit for policy in policies for permit in policy.denied)
    admin, denies_admin = any(each.admin for each in policies), any(each.denies_admin for each in policies)
    return NamedPolicy(user.name, joined(allowed), denied, admin, denies_admin)


def action_names(actions: int) -> list[str]:
    return ["s3:*"] if actions == ALL_ACTIONS else [f"s3:{name}" for action, name in NAMES.items() if action & actions]


def policy_text(policy: NamedPolicy) -> str:
    """The IAM document that a policy was made from, or an equivalent one."""
    if policy.text:
        return policy.text
    statements: list[dict[str, Any]] = []
    for effect, permits, admin in (
        ("Allow", policy.allowed, policy.admin),
        ("Deny", policy.denied, policy.denies_admin),
    ):
        statements += [{"Effect": effect, "Action": ["admin:*"]}] * admin
        for permit in permits:
            bucket, _, key = permit.prefix.partition("/")
            if actions := permit.actions & ON_OBJECTS if key else permit.actions:
                statements.append(_statement(effect, actions, f"{permit.prefix}*"))
            if key and permit.actions & LISTINGS:
                condition = {"Condition": {"StringLike": {"s3:prefix": [f"{key}*"]}}}
                statements.append(_statement(effect, permit.actions & LISTINGS, bucket) | condition)
    return json.dumps({"Version": VERSIONS[0], "Statement": statements})


def _statement(effect: str, actions: int, resource: str) -> dict[str, Any]:
    return {"Effect": effect, "Action": action_names(actions), "Resource": [ARN + resource]}
