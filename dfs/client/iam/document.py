"""Parses the JSON of IAM policies into statements, for users and buckets alike, and has the errors for bad ones.
Pure."""

import json
from typing import Any

from dfs.protocol.errors import BadRequest
from dfs.protocol.messages.public import MAX_POLICY

ARN = "arn:aws:s3:::"
VERSIONS = ("2012-10-17", "2008-10-17")
MAX_DEPTH = 16


class BadPolicy(BadRequest):
    """The document is not a valid IAM policy."""


class PolicyTooLarge(BadPolicy):
    """A policy exceeds a size limit."""


class UnsupportedPolicy(BadPolicy):
    """A policy that dfs cannot enforce exactly."""


def shown(value: object) -> str:
    return json.dumps(value)[:200]


def statements_of(text: bytes) -> list[tuple[str, Any]]:
    """Parse a policy into its statements, each with a label for error messages.  Raises BadPolicy."""
    if len(text) > MAX_POLICY:
        raise PolicyTooLarge(f"a policy may have at most {MAX_POLICY} bytes")
    try:
        document = parse_json(text)
    except ValueError as error:
        raise BadPolicy(f"the policy is not valid JSON: {error}") from None
    if len(json_text(text).encode()) > MAX_POLICY:
        raise PolicyTooLarge(f"a policy may have at most {MAX_POLICY} bytes as UTF-8")
    if not isinstance(document, dict) or not {"Statement"} <= set(document) <= {"Statement", "Version", "Id", "ID"}:
        raise BadPolicy("a policy has the key Statement, and may have Version and Id")
    if document.get("Version", "") not in ("", *VERSIONS):
        raise BadPolicy(f"the Version of a policy is {VERSIONS[0]}")
    found = []
    statements = document["Statement"]
    for number, statement in enumerate(statements if isinstance(statements, list) else [statements], 1):
        sid = f" ({shown(statement['Sid'])})" if isinstance(statement, dict) and statement.get("Sid") else ""
        found.append((f"statement {number}{sid}", statement))
    return found


def strings(value: object, what: str) -> list[str]:
    values: list[Any] = value if isinstance(value, list) else [value]
    if not values or not all(isinstance(each, str) for each in values):
        raise BadPolicy(f"{what} must be a string or a list of strings")
    return values


def json_text(encoded: bytes) -> str:
    """
    Decode JSON text from UTF-8, or UTF-16 as PowerShell writes it, and drop any byte order mark.  Raises ValueError.
    """
    try:
        return encoded.decode(json.detect_encoding(encoded))
    except UnicodeDecodeError as error:
        raise ValueError(f"byte {error.start + 1} cannot be read; save the text as UTF-8") from None


def parse_json(text: bytes) -> Any:
    """Parse JSON strictly: deep nesting is refused, and so is a repeated key, since readers differ on which counts.
    Raises ValueError.
    """

    def unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        if len(found := dict(pairs)) < len(pairs):
            raise ValueError("a key occurs twice")
        return found

    try:
        document = json.JSONDecoder(object_pairs_hook=unique).decode(json_text(text))
    except RecursionError:
        raise ValueError("it is nested too deeply") from None
    level = [document]
    for _ in range(MAX_DEPTH):
        inner = (each.values() if isinstance(each, dict) else each for each in level if isinstance(each, dict | list))
        level = [value for values in inner for value in values]
    if level:
        raise ValueError("it is nested too deeply")
    return document
