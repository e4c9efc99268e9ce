"""A user's login, and what is derived from its secret for S3.

A login is one line: ``login1:USER:KEY@HOST:PORT,...``.  KEY is base32 of the cluster id (16 bytes), key number (8),
its secret (32) and the first 4 bytes of the SHA-256 of the user's name and these, which find a line that was cut or
mistyped.  The addresses may be changed by hand, or left out with their ``@``.

A temporary key has its session token in the place of USER, and the number of its parent.
"""

import base64
import hashlib
import hmac
import re
import struct
from contextlib import suppress
from functools import lru_cache

from attrs import evolve, field, frozen

from dfs.codec.text import pasted, without_notes
from dfs.protocol.errors import BadRequest, PermissionDenied
from dfs.protocol.messages.users import ADMIN, MAX_CHOSEN, ChosenKey
from dfs.protocol.security import session_tokens
from dfs.protocol.security.ring import Ring

FIRST_USER_KEY = 1 << 32
"""A lower number is that of a cluster key, and stands for the key of admin that follows from it."""

ANONYMOUS = FIRST_USER_KEY - 1
"""The key that a gateway names for unsigned requests.  It opens only what is public, even in an open cluster."""

_KEY = struct.Struct(">16sQ32s")
_GIVEN = re.compile("DFS0[0-9A-F]{16}")
_CHOSEN = re.compile(f"[A-Za-z0-9._@+-]{{3,{MAX_CHOSEN}}}")
_LINE = re.compile(r"login1:([!-9;-~]+):([a-z2-7]{96})(?:@([!-~]+))?")


@frozen
class Login:
    """
    A user's key for one cluster.  ``meta``: the addresses of the cluster's metadata servers, where they are known.
    Only a temporary key has a ``token``.
    """

    cluster: bytes
    user: str
    key: int
    secret: bytes = field(repr=False)
    meta: tuple[str, ...] = ()
    token: bytes = field(default=b"", repr=False)

    def line(self) -> str:
        """The login as one line, for `dfs login` and DFS_LOGIN.  It holds the secret."""
        user = self.session_token or self.user
        key = _KEY.pack(self.cluster, self.key, self.secret)
        text = base64.b32encode(key + hashlib.sha256(user.encode() + key).digest()[:4]).decode().lower()
        return f"login1:{user}:{text}" + (f"@{','.join(self.meta)}" if self.meta else "")

    @classmethod
    def parse(cls, line: str) -> Login:
        """Parse the text of a login, which may have notes.  Raises ValueError, which does not repeat the line."""
        if found := _LINE.fullmatch(without_notes(pasted(line))):
            cluster, key, secret = _KEY.unpack_from(base64.b32decode(found[2].upper()))
            login = cls(cluster, found[1], key, secret, tuple(found[3].split(",")) if found[3] else ())
            if login.line() == found[0]:
                if not login.user.startswith(session_tokens.TEXT_PREFIX):
                    return login
                with suppress(PermissionDenied):
                    token = session_tokens.from_text(login.user)
                    return evolve(login, user=session_tokens.read(token).user, token=token)
        raise ValueError("this is not a login: give the whole line that `dfs user add` printed (login1:...)")

    @property
    def access_key_id(self) -> str:
        return session_tokens.read(self.token).access_key_id if self.token else access_key_id(self.key)

    @property
    def session_token(self) -> str:
        """The session token for S3 clients, or "" unless the key is temporary."""
        return session_tokens.as_text(self.token) if self.token else ""

    @property
    def expires_ms(self) -> int | None:
        """The wall time at which a temporary key ends; None for any other."""
        return session_tokens.read(self.token).expires_ms if self.token else None

    @property
    def secret_access_key(self) -> str:
        """The secret key for S3 clients.  The login's own secret cannot be derived from it."""
        return hmac.digest(self.secret, b"dfs s3 secret 1", "sha256")[:20].hex()

    def signing_key(self, day: str, region: str, service: str = "s3") -> bytes:
        """The signing key of AWS Signature Version 4.  ``day`` is written as 20261231."""
        return signing_key(self.secret_access_key, day, region, service)


def signing_key(secret_access_key: str, day: str, region: str, service: str) -> bytes:
    key = f"AWS4{secret_access_key}".encode()
    for part in (day, region, service, "aws4_request"):
        key = hmac.digest(key, part.encode(), "sha256")
    return key


@lru_cache(1024)  # for each line of the audit log
def access_key_id(key: int) -> str:
    """Format a key's number as the access key id that people and S3 clients see."""
    return f"DFS{key:017X}"


def is_chosen(access_key: str) -> bool:
    """Whether a user may choose this access key id.  The form of the cluster's own ids is reserved."""
    return bool(_CHOSEN.fullmatch(access_key)) and not _GIVEN.fullmatch(access_key)


def check_chosen(key: ChosenKey) -> None:
    """Validate the S3 keys that a user chose.  Raises BadRequest, which does not repeat the secret."""
    if not is_chosen(key.access_key) or session_tokens.ID.fullmatch(key.access_key):
        hint = f"use 3 to {MAX_CHOSEN} letters, digits and . _ @ + -, but not the form of the ids that dfs gives"
        raise BadRequest(f"{key.access_key[:MAX_CHOSEN]!r} cannot be an access key", hint)
    if not re.fullmatch(rb"[ -~\x80-\xff]{8,%d}" % MAX_CHOSEN, key.secret):
        raise BadRequest(f"a secret key must be one line of 8 to {MAX_CHOSEN} bytes")


def key_number(access_key: str) -> int:
    """The key number in an access key id that dfs issued.  Raises PermissionDenied."""
    if not _GIVEN.fullmatch(access_key):
        raise PermissionDenied("permission denied: this is not a dfs access key id", "`dfs login --s3` prints yours")
    return int(access_key[3:], 16)


def key_and_token(key: str) -> tuple[int, bytes]:
    """The key number and the token by which requests name a key, given its access key id or its session token.  Raises
    PermissionDenied.
    """
    if not key.startswith(session_tokens.TEXT_PREFIX):
        return key_number(key), b""
    token = session_tokens.from_text(key)
    return session_tokens.read(token).parent, token


def admin_login(cluster_key: bytes, number: int | None = None) -> Login:
    """
    Derive the admin's login from the cluster key.  The key cannot be derived from the login.

    :param number: of a key in the ring; by default the current one.
    """
    ring = Ring.decode(cluster_key)
    (key,) = (key for key in ring.keys if key.number == (ring.current if number is None else number))
    return Login(ring.cluster, ADMIN.name, key.number, hmac.digest(key.secret, b"dfs admin 1", "sha256"))
