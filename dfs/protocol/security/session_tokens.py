"""The session token of a temporary key.  It says all about the key, so nothing is stored.  Pure.

A token is a :class:`TemporaryKey` and a MAC.  The MAC and the key's secret both follow from the secret of the *parent*
key: the lasting key of a user, or the one that the cluster keeps for a provider.  So they end with it.  A token is no
secret; it stands in presigned links and in Hello.
"""

import base64
import enum
import hmac
import re
from functools import lru_cache

from dfs.codec.compile import Codec, Malformed
from dfs.codec.fields import U64
from dfs.codec.record import record
from dfs.protocol.errors import BadRequest, PermissionDenied
from dfs.protocol.messages.permits import NamedPolicy
from dfs.protocol.messages.sign_on import Person
from dfs.protocol.messages.users import MAX_SESSION_TOKEN, UserName, Word

ID_PREFIX = "DFST"
ID = re.compile(f"{ID_PREFIX}[0-9A-F]{{16}}")
TEXT_PREFIX = "dfs1~"  # no access key has a ~
TEXT = re.compile(f"{TEXT_PREFIX}[a-z2-7]{{1,{MAX_SESSION_TOKEN * 8 // 5}}}")
MAC_LENGTH = 16


class Reach(enum.IntEnum):
    """The most that a temporary key may do, whatever rights its user has."""

    FILES = 0  # it manages nothing, and gets no further keys
    SIGN_IN = 1  # a person has signed in at a gateway that is no admin
    ADMIN = 2  # the same at one that is


@record
class TemporaryKey:
    """
    The content of a session token.  ``expires_ms`` is wall time.  The ``policy`` narrows the rights of the user or
    person.
    """

    number: U64
    parent: U64
    user: UserName
    expires_ms: U64
    reach: Reach
    label: Word = ""
    policy: NamedPolicy | None = None
    person: Person | None = None

    @property
    def access_key_id(self) -> str:
        return f"{ID_PREFIX}{self.number:016X}"


_CODEC = Codec(TemporaryKey)


def sign(key: TemporaryKey, parent_secret: bytes) -> bytes:
    """Encode and sign a temporary key, and return its session token.  Raises BadRequest."""
    body = _CODEC.encode(key)
    if len(body) + MAC_LENGTH > MAX_SESSION_TOKEN:
        raise BadRequest("the session policy is too large for a session token", "name fewer or shorter prefixes")
    return body + _mac(body, parent_secret)


@lru_cache(256)
def read(token: bytes) -> TemporaryKey:
    """Decode a session token without verifying it; only :func:`secret_of` does that.  Raises PermissionDenied."""
    try:
        return _CODEC.decode(token[:-MAC_LENGTH])
    except Malformed:
        raise _not_valid() from None


def secret_of(token: bytes, parent_secret: bytes) -> bytes:
    """Verify a session token, and derive its secret.  Raises PermissionDenied."""
    if not hmac.compare_digest(_mac(token[:-MAC_LENGTH], parent_secret), token[-MAC_LENGTH:]):
        raise _not_valid()
    return hmac.digest(parent_secret, b"dfs temporary key 1" + token, "sha256")


def as_text(token: bytes) -> str:
    """Encode a token as text that needs no quoting in a URL, a cookie or a shell."""
    return TEXT_PREFIX + base64.b32encode(token).decode().rstrip("=").lower()


@lru_cache(256)
def from_text(text: str) -> bytes:
    """Decode the text of a session token.  Raises PermissionDenied."""
    digits = text.removeprefix(TEXT_PREFIX)
    if TEXT.fullmatch(text) and len(digits) % 8 not in (1, 3, 6):
        token = base64.b32decode(digits + "=" * (-len(digits) % 8), casefold=True)
        if as_text(token) == text:
            return token
    raise _not_valid()


def _mac(body: bytes, parent_secret: bytes) -> bytes:
    return hmac.digest(parent_secret, b"dfs session token 1" + body, "sha256")[:MAC_LENGTH]


def _not_valid() -> PermissionDenied:
    return PermissionDenied("permission denied: the session token is cut or altered", "get new temporary keys")
