"""Validates what users give: the names of files and buckets, lengths of texts, and the number of chunks in flight."""

import re

from dfs.client.errors import BadName, BadRequest
from dfs.protocol.values import MAX_NAME

MAX_PARALLEL = 64
BUCKET_NAMES = "a bucket's name has 3 to 63 of a-z, 0-9, '.' and '-', like a host's"

_BUCKET = re.compile(r"(?!(\d+\.){3}\d+$)(?!.*(\.\.|\.-|-\.))[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]")


def is_bucket_name(name: str) -> bool:
    """Whether S3 allows this name for a bucket.  Other top folders are missing from its list of buckets."""
    return _BUCKET.fullmatch(name) is not None


def check_name(name: str) -> None:
    """Raise BadName unless the name is 1 to 4,096 bytes of UTF-8 without NUL (S44)."""
    try:
        encoded = name.encode()
    except UnicodeEncodeError:
        raise BadName("a name must be UTF-8", "give another one with --name") from None
    if not encoded:
        raise BadName("a name must not be empty", "give one with --name")
    if len(encoded) > MAX_NAME:
        raise BadName(f"the name has {len(encoded)} bytes; at most {MAX_NAME} are allowed", "use a shorter name")
    if b"\x00" in encoded:
        raise BadName("a name must not contain NUL", "give another one with --name")


def check_parallel(parallel: int) -> None:
    """Raises BadRequest unless ``parallel`` is from 1 to MAX_PARALLEL."""
    if not 1 <= parallel <= MAX_PARALLEL:
        raise BadRequest(f"parallel must be from 1 to {MAX_PARALLEL}, not {parallel}")


def check_length(what: str, text: str, limit: int) -> None:
    """Raise BadName unless ``text`` has at most ``limit`` bytes of UTF-8.  ``what`` names it in the message."""
    try:
        length = len(text.encode())
    except UnicodeError:
        raise BadName(f"the {what} is not text", "give it in UTF-8") from None
    if length > limit:
        raise BadName(f"the {what} is too long", f"give one of up to {limit:,} bytes")
