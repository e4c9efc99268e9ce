"""Parses and writes one statement of an IAM document, for the policies of users and of buckets alike.  Pure."""

import json
import re
from collections.abc import Iterator, Sequence
from typing import Any

from attrs import frozen

from dfs.client.iam.document import ARN, BadPolicy, PolicyTooLarge, shown, strings
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import Action, Condition, Statement
from dfs.protocol.messages.audit import cut
from dfs.protocol.messages.permits import MAX_CONDITIONS, MAX_STATEMENTS, STORED_ACTIONS
from dfs.protocol.patterns import OWN_NAME, Pattern, escaped
from dfs.protocol.rights.actions import OF_ACLS, action_names, matching
from dfs.protocol.rights.conditions import KEYS, TAG, Test
from dfs.protocol.rights.statements import check_limits, completed

MAX_TEXT = 1024  # bytes of a pattern or a value
_KEYS = {"Sid", "Effect", "Principal", "Action", "NotAction", "Resource", "NotResource", "Condition"}
_CONDITION_KEYS = {key.lower(): key for key in KEYS}
_VARIABLE = re.compile(r"(\$\{[^}]*\}?)")
_KNOWN_VARIABLES = (OWN_NAME, "${*}", "${?}", "${$}")
_MANUAL = "`dfs manual security policies-and-groups` lists what a policy can say"


@frozen
class Gap:
    """A part of an IAM statement that dfs cannot enforce, with what it does instead and the nearest thing that it
    supports.
    """

    place: str
    what: str
    outcome: str
    nearest: str

    @property
    def refusal(self) -> str:
        return f"{self.place}: dfs cannot enforce {self.what}; {self.nearest}"

    def __str__(self) -> str:
        return f"{self.place}: dfs cannot enforce {self.what}, so {self.outcome}; {self.nearest}"


class ParsedStatement:
    """One statement of an IAM document, parsed, with its gaps.  Raises BadPolicy.

    As at MinIO, ``Principal`` means nothing in the policy of a user.

    :ivar statement: None if it allows or denies nothing of S3.
    :ivar admin: those of its actions that cover admin calls.
    """

    def __init__(self, place: str, fields: Any) -> None:
        self.place = place
        self.fields = fields
        self.gaps: list[Gap] = []
        self.admin: list[str] = []
        try:
            self.statement = self._read()
        except BadPolicy as error:
            raise type(error)(f"{place}: {error.message}") from None
        self.is_whole_admin = bool({"*", "admin:*"} & set(self.admin)) and not fields.get("Condition")

    def note(self, what: str, nearest: str, denial: str = "that part is left out") -> None:
        self.gaps.append(Gap(self.place, what, denial if self.denies else "that part is left out", nearest))

    def _read(self) -> Statement | None:
        fields = self.fields
        if not isinstance(fields, dict) or fields.get("Effect") not in ("Allow", "Deny"):
            raise BadPolicy("it needs the Effect Allow or Deny")
        if unknown := set(fields) - _KEYS:
            raise BadPolicy(f"dfs knows no element {shown(min(unknown))}")

        self.denies = fields["Effect"] == "Deny"
        if not (actions := self._actions()):
            return None
        key = self._either("Resource")
        is_negated = key != "Resource"
        patterns = sorted({found for each in strings(fields[key], key) for found in self._pattern(each, is_negated)})
        gaps = len(self.gaps)
        conditions = sorted(self._conditions(), key=repr)
        if len(conditions) > MAX_CONDITIONS:
            raise PolicyTooLarge(f"it may have {MAX_CONDITIONS} conditions")

        # An Allow without one of its conditions would allow too much.  A Deny without one only denies more.
        is_unsafe = len(self.gaps) > gaps and not self.denies
        has_resource = bool(patterns) or is_negated
        if is_unsafe or not has_resource:
            return None
        return Statement(self.denies, actions, tuple(patterns), is_negated, tuple(conditions), cut(self.place, 100))

    def _either(self, key: str) -> str:
        if (key in self.fields) == (f"Not{key}" in self.fields):
            raise BadPolicy(f"it needs either {key} or Not{key}")
        return key if key in self.fields else f"Not{key}"

    def _actions(self) -> int:
        key = self._either("Action")
        names = strings(self.fields[key], key)
        found = 0
        for name in names:
            actions = matching(name)
            is_of_other_service = name.startswith(("admin:", "kms:", "sts:", "s3tables:"))
            if actions is None and not is_of_other_service:
                self.note(f"the action {shown(name)}", _MANUAL)
            elif self.denies and key == "Action" and name.lower() in OF_ACLS:
                self.note(f"a Deny of {shown(name)}", "s3:GetBucketPolicy and s3:PutBucketPolicy decide about ACLs")
            found |= actions or 0

        if key == "NotAction":
            self.admin = ["admin:*"] * self.denies
            found = completed(STORED_ACTIONS & ~found) & ~found
        else:
            self.admin = [name for name in names if name.startswith(("admin:", "*"))]
            found = completed(found)
            if not self.denies and any(name.lower().startswith("dfs:") and matching(name) for name in names):
                found |= Action.NAMED_HISTORY.value
        erases = found & Action.DELETE and not self.denies  # at MinIO, unless a statement denies that
        return found | (Action.ERASE.value if erases else 0)

    def _pattern(self, resource: str, is_negated: bool) -> Iterator[str]:
        """Translate a Resource into a pattern of names, or into none if it cannot be enforced safely.

        A bucket is matched by the name of its folder.  So ``bucket/*`` also names the bucket itself, as at MinIO.
        """
        if resource != "*" and not resource.startswith(ARN):
            raise BadPolicy(f"the Resource {shown(resource)} does not begin with {ARN}")
        text = resource.removeprefix(ARN)
        if (known := _known_beginning(text)) != text:
            self.note(f"the pattern {shown(resource)}", f"the only variable is {OWN_NAME}", "the denial is wider")
            if self.denies != is_negated:  # only then does a wider pattern allow less
                yield f"{known}*"
        elif "/" not in text and Pattern(text).is_literal:
            yield f"{text}/"
        else:
            is_bucket_prefix = text.endswith("*/*") and text.count("/") == 1 and Pattern(text[:-2]).is_prefix
            yield text[:-2] if is_bucket_prefix else text

    def _conditions(self) -> Iterator[Condition]:
        block = self.fields.get("Condition") or {}
        if not isinstance(block, dict) or not all(isinstance(keys, dict) and keys for keys in block.values()):
            raise BadPolicy('a Condition looks like {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}')

        for operator, key, given in ((name, *pair) for name, keys in block.items() for pair in keys.items()):
            listed = given if isinstance(given, list) else [given]
            values = strings([json.dumps(it) if isinstance(it, bool | int | float) else it for it in listed], key[:100])

            head, slash, tag = key.partition("/")
            known = _CONDITION_KEYS.get(head.lower() + slash, head + slash) + tag
            try:
                if any(_known_beginning(each) != each for each in values) or _known_beginning(tag) != tag:
                    raise ValueError(f"the only variable is {OWN_NAME}")
                is_tag_misplaced = bool(tag) and not known.startswith(TAG)
                if len(tag.encode()) > 128 or OWN_NAME in tag or is_tag_misplaced:
                    raise ValueError(f"dfs does not know the condition key {shown(key)}")
                texts = sorted({*map(_literal, values)} if "Equals" in operator else {*values})
                yield Test(Condition(operator, known, tuple(texts))).condition
            except ValueError as error:
                what = f"the Condition {shown({operator: {key: given}})}"
                self.note(what, f"{cut(str(error), 200)}; {_MANUAL}", "the denial holds without it")


def _known_beginning(text: str) -> str:
    """The longest beginning of the text that dfs can use in a pattern: no unknown variable or bad character, and not
    too long.
    """
    ends = [found.start() for found in _VARIABLE.finditer(text) if found[0] not in _KNOWN_VARIABLES]
    ends += [found.start() for found in re.finditer("[\0\ud800-\udfff]", text)]
    if len(text.encode(errors="replace")) > MAX_TEXT:
        ends.append(len(text[: MAX_TEXT // 4].partition("$")[0]))
    return text[: min(ends, default=None)]


def _literal(value: str) -> str:
    """Escape ``*`` and ``?`` in a condition's value.  They are plain characters for operators that compare for
    equality.
    """
    return "".join(each if each in _KNOWN_VARIABLES else escaped(each) for each in _VARIABLE.split(value))


def check_size(statements: Sequence[Statement]) -> None:
    """Raise PolicyTooLarge if a policy has too many statements, or they exceed the cluster's limits."""
    if len(statements) > MAX_STATEMENTS:
        raise PolicyTooLarge(f"a policy may have {MAX_STATEMENTS} statements")
    try:
        check_limits(statements)
    except BadRequest as error:
        raise PolicyTooLarge(error.message) from None


def written(statement: Statement) -> dict[str, Any]:
    """Render a statement as the JSON object of an IAM document."""
    names = [each[:-1] if each.find("/") == len(each) - 1 and "*" not in each else each for each in statement.patterns]
    block: dict[str, dict[str, list[str]]] = {}
    for each in statement.conditions:
        block.setdefault(each.operator, {})[each.key] = [*each.values]
    return {
        "Effect": "Deny" if statement.denies else "Allow",
        "Action": action_names(statement.actions),
        "NotResource" if statement.is_negated and names else "Resource": [ARN + each for each in names or ["*"]],
    } | ({"Condition": block} if block else {})
