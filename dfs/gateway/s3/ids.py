"""Writes and parses the ids that a client hands back: those of uploads, and continuation tokens.  Pure.

Some clients guess the type of each text in XML.  MinIO's SDK for JavaScript reads ``0012`` as the number 12, and sends
``12`` back.  So no id here reads as a number.

Version ids (:mod:`dfs.gateway.s3.versions`) are numbers, and survive as such: they have no leading zero, and they count
microseconds, so they stay below 2**53 for centuries.  The markers that S3 defines as keys are sent as the keys are.
"""

import re
from base64 import b64decode, urlsafe_b64encode

from dfs.gateway.s3.errors import S3Error

_TOKEN_MARK = "k."  # base64 has no dot
_is_number = re.compile(r"[0-9_]+(e-?[0-9_]+)?|0[box][0-9a-f_]+", re.IGNORECASE).fullmatch


def show_upload_id(upload_id: int) -> str:
    """The text of an upload's id."""
    return f"u{upload_id:016x}"


def parse_upload_id(text: str) -> int:
    """Parse an upload's id.  One that began before an upgrade may lack the letter.  Raises S3Error."""
    if not re.fullmatch("u?[0-9a-f]{16}", text):
        raise S3Error("NoSuchUpload", "there is no upload of this id")
    return int(text.removeprefix("u"), 16)


def show_token(key: str) -> str:
    """The continuation token of the listing that goes on after this key.

    It is the key in base64.  That reads as a number only for a few keys, each of which begins outside ASCII.  Those
    get a mark.
    """
    token = urlsafe_b64encode(key.encode()).decode()
    return _TOKEN_MARK + token if _is_number(token) else token


def parse_token(token: str) -> str:
    """The key in a continuation token.  Raises S3Error."""
    try:
        return b64decode(token.removeprefix(_TOKEN_MARK), b"-_", validate=True).decode()
    except ValueError:
        raise S3Error("InvalidArgument", "the continuation token is not one that a listing gave") from None
