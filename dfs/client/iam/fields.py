"""The JSON objects in which MinIO describes users and keys, in admin calls and in its export.  Pure."""

import json
import re
from datetime import UTC, datetime, timedelta
from typing import Any

from dfs.client.iam.document import parse_json, shown
from dfs.protocol.errors import BadRequest
from dfs.protocol.values import LAST_DATE_MS

EPOCH = datetime.fromtimestamp(0, UTC)
_KINDS: dict[type[Any], str] = {str: "a string", int: "a whole number", list: "a list", dict: "an object"}


class Fields:
    """Typed access to the fields of a JSON object.

    A missing field and null both read as empty.  The methods raise BadRequest, whose message never repeats a value.
    """

    def __init__(self, values: object, what: str) -> None:
        if not isinstance(values, dict):
            raise BadRequest(f"{what} is not a JSON object")
        self._values = values
        self._what = what

    @classmethod
    def parse(cls, text: bytes, what: str) -> Fields:
        try:
            return cls(parse_json(text), what)
        except ValueError as error:
            raise BadRequest(f"{what} is not valid JSON: {error}") from None

    def only(self, *known: str) -> Fields:
        """Raise BadRequest if any field but the ``known`` ones has a value that is not empty.  Returns this object."""
        if unknown := [key for key, value in self._values.items() if value and key not in known]:
            raise BadRequest(f"dfs does not support the field {shown(unknown[0])}")
        return self

    def names(self) -> list[str]:
        return sorted(self._checked(key, key) for key in self._values)

    def inner(self, key: str) -> Fields:
        return Fields(self._get(key, dict), f"{shown(key)} in {self._what}")

    def text(self, key: str) -> str:
        return self._checked(key, self._get(key, str))

    def texts(self, key: str) -> list[str]:
        return [self._checked(key, each) for each in self._get(key, list)]

    def flag(self, key: str) -> bool:
        if not isinstance(value := self._values.get(key) or False, bool):
            raise self._wrong(key, "true or false")
        return value

    def number(self, key: str) -> int:
        if not 0 <= (number := self._get(key, int)) < 1 << 63:
            raise self._wrong(key, "a number that is not negative and has at most 63 bits")
        return number

    def time_ms(self, key: str) -> int:
        """Read a time as milliseconds since 1970.  0 means never, for which MinIO writes the year 1970 or the year
        1."""
        try:
            moment = datetime.fromisoformat(text) if (text := self.text(key)) else EPOCH
            return min(max(0, (moment - EPOCH) // timedelta(milliseconds=1)), LAST_DATE_MS)
        except ValueError, TypeError:  # the second for a time without a zone
            raise self._wrong(key, "a time like 2030-01-01T00:00:00Z") from None

    def policy(self, key: str) -> bytes | None:
        """Read an embedded policy as JSON text.  Returns None if the field is missing, and b"" for a blank policy."""
        if self._values.get(key) is None:
            return None
        document = self._get(key, dict)
        return json.dumps(document, separators=(",", ":")).encode() if any(document.values()) else b""

    def _get[T](self, key: str, kind: type[T]) -> T:
        if (value := self._values.get(key)) is None:
            return kind()
        if not isinstance(value, kind) or isinstance(value, bool):
            raise self._wrong(key, _KINDS[kind])
        return value

    def _checked(self, key: str, text: object) -> str:
        if not isinstance(text, str) or re.search("[\ud800-\udfff]", text):
            raise self._wrong(key, "text")
        return text

    def _wrong(self, key: str, wanted: str) -> BadRequest:
        return BadRequest(f"{shown(key)} in {self._what} must be {wanted}")
