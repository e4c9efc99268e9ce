"""The credential that a dialer proves in Hello, and the session to which a client's grants are bound."""

import hashlib
import hmac
from functools import lru_cache

from attrs import field, frozen

from dfs.protocol.messages.keys import Claim, ClaimKind

TICKET_LIFETIME = 600.0


@frozen
class Credential:
    """A claim, and the secret that proves it.  ``token`` is the session token of a temporary key."""

    claim: Claim
    secret: bytes = field(repr=False)
    token: bytes = b""

    @classmethod
    def of_user(cls, user: str, key: int, secret: bytes, token: bytes = b"") -> Credential:
        return cls(Claim(ClaimKind.TEMPORARY if token else ClaimKind.USER, user, key), secret, token=token)


@lru_cache(1024)  # for each answer of metadata
def session_of(user: str, incarnation: bytes) -> bytes:
    """
    The session id of one client of one user, which is the same for all its connections and tickets.  The client chooses
    the incarnation, but cannot reach another user's session by that.
    """
    return hashlib.sha256(incarnation + user.encode()).digest()[:16]


def bound(mac: bytes, session: bytes) -> bytes:
    """Bind a grant's MAC to one session, so that it is valid only there.  The unbound MAC cannot be derived from it."""
    return hmac.digest(mac, session, "sha256")
