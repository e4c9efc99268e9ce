"""The policy of a form: until when it is good, and which fields and file sizes it allows.  Pure."""

import json
import re
from base64 import b64decode
from datetime import datetime
from typing import Any

from dfs.client.iam.document import parse_json
from dfs.codec.record import record
from dfs.gateway.s3.errors import S3Error
from dfs.protocol.messages.users import MAX_SIGNED

ANY_SIZE = (0, 1 << 63)
UNCONDITIONAL = re.compile("policy|signature|x-amz-signature|awsaccesskeyid|x-ignore-.*|x-amz-checksum-.*", re.DOTALL)
"""The fields that need no condition.  A checksum can only make an upload fail."""


@record
class Condition:
    """A condition of a POST policy.  ``operator`` is ``eq`` or ``starts-with``."""

    operator: str
    field: str
    value: str

    def allows(self, text: str) -> bool:
        if self.operator == "eq":
            return text == self.value
        # a browser takes the last of several types, so each must match
        parts = [part.strip() for part in text.split(",")] if self.field == "content-type" else [text]
        return all(part.startswith(self.value) for part in parts)


@record
class FormPolicy:
    """The policy of a POST upload.  ``expires`` is wall time; ``sizes`` are the minimum and the maximum bytes of the
    file.
    """

    expires: float
    conditions: tuple[Condition, ...]
    sizes: tuple[int, int] = ANY_SIZE

    def check(self, fields: dict[str, str], now: float) -> None:
        """Raises S3Error if the policy has expired, a condition fails, or a field of the form has no condition."""
        if now >= self.expires:
            raise _denied("Policy expired")
        for each in self.conditions:
            if not each.allows(fields.get(each.field, "")):
                raise _denied(f"Policy Condition failed: {_shown([each.operator, f'${each.field}', each.value])}")
        covered = {each.field for each in self.conditions}
        if extra := [name for name in fields if name not in covered and not UNCONDITIONAL.fullmatch(name)]:
            raise _denied(f"Extra input fields: {', '.join(extra)[:300]}; give each of them a condition")


def _denied(reason: str) -> S3Error:
    return S3Error("AccessDenied", f"Invalid according to Policy: {reason}")  # the words of S3, which people search for


def _invalid(reason: str) -> S3Error:
    return S3Error("InvalidPolicyDocument", f"Invalid Policy: {reason}")


def _shown(value: object) -> str:
    return json.dumps(value)[:300]


def parse_form_policy(encoded: str) -> FormPolicy:
    """Parse the base64 field ``policy`` of a form.  Raises S3Error."""
    if len(encoded.encode()) > MAX_SIGNED:
        raise _invalid(f"it may have at most {MAX_SIGNED} bytes")
    try:
        # S3 also knows the escape \$
        text = re.sub(rb"\\(\\)|\\(\$)", rb"\1\1\2", b64decode("".join(encoded.split()), validate=True))
        document = parse_json(text)
    except ValueError as error:
        raise _invalid(f"it must be JSON in base64 ({error})") from None
    if not isinstance(document, dict) or set(document) != {"expiration", "conditions"}:
        raise _invalid('it must have exactly the keys "expiration" and "conditions"')
    if not isinstance(document["conditions"], list):
        raise _invalid('"conditions" must be a list')
    conditions: list[Condition] = []
    min_size, max_size = ANY_SIZE
    for each in document["conditions"]:
        match each:
            case {**pairs} if pairs:
                conditions += [Condition("eq", str(name).lower(), _text(value, each)) for name, value in pairs.items()]
            case [str(kind), low, high] if kind.lower() == "content-length-range":
                min_size = max(min_size, _size(low, each))
                max_size = min(max_size, _size(high, each))
            case [str(kind), str(name), value] if kind.lower() in ("eq", "starts-with") and name.startswith("$"):
                conditions.append(Condition(kind.lower(), name[1:].lower(), _text(value, each)))
            case _:
                raise _invalid(f"{_shown(each)} is not a condition")
    return FormPolicy(_expiry(document["expiration"]), tuple(conditions), (min_size, max_size))


def _text(value: Any, condition: object) -> str:
    if type(value) not in (str, int):
        raise _invalid(f"the value in {_shown(condition)} must be a string")
    return str(value)


def _size(value: Any, condition: object) -> int:
    if not (found := re.fullmatch(r"([0-9]{1,19})(\.0)?", str(value))):
        raise _invalid(f"the sizes in {_shown(condition)} must be whole numbers from 0 on")
    return int(found[1])


def _expiry(text: object) -> float:
    try:
        if isinstance(text, str) and re.fullmatch(r"[0-9-]{10}T[0-9:.]{8,18}(Z|\+00:00)", text):
            return datetime.fromisoformat(text).timestamp()
    except ValueError:
        pass
    raise _invalid('"expiration" must be a time such as 2026-01-31T12:00:00Z')
