"""Signs and checks the tickets of `dfs console`, sessions and shared links: ``ACCESS_KEY.DAY.EXPIRES.SUBJECT.MAC``.
Pure.

The MAC is made with the user's signing key of that day.  So every gateway can check a token, none stores one, and it
ends when the key is revoked.  The cluster remembers only the ``id`` of a token that was ended early, until it expires.
The purpose is part of the MAC: a shared link is never a session.
"""

import hmac
import math
import re
import time
from contextlib import suppress

from attrs import evolve, frozen

from dfs.protocol.errors import PermissionDenied
from dfs.protocol.security import session_tokens

SCOPE = ("dfs", "console")
"""Region and service of the signing key."""

LIFETIMES = {"ticket": 300, "session": 12 * 3600, "link": 7 * 86400}
"""Seconds at most, by purpose."""

_TOKEN = re.compile(r"([\w~]{1,4000})\.(\d{8})\.(\d{1,12})\.([0-9a-f]{1,16})\.([0-9a-f]{32})", re.ASCII)


def day_of(wall_time: float) -> str:
    return time.strftime("%Y%m%d", time.gmtime(wall_time))


def end_of(access_key: str) -> float:
    """The wall time at which a temporary key expires; infinite for anything else."""
    with suppress(PermissionDenied):
        return session_tokens.read(session_tokens.from_text(access_key)).expires_ms / 1000
    return math.inf


@frozen
class Token:
    """
    A signed token of the console.  ``subject`` is the file id of a link, else a random number.  For a temporary key,
    ``access_key`` is its session token.
    """

    access_key: str
    day: str
    expires: int
    subject: int
    mac: str = ""

    @classmethod
    def parse(cls, text: str) -> Token | None:
        found = _TOKEN.fullmatch(text)
        return cls(found[1], found[2], int(found[3]), int(found[4], 16), found[5]) if found else None

    def __str__(self) -> str:
        return f"{self.access_key}.{self.day}.{self.expires}.{self.subject:x}.{self.mac}"

    @property
    def id(self) -> int:
        """Half of the MAC, which tells this token from all others."""
        return int(self.mac[:16], 16)

    def signed(self, key: bytes, purpose: str) -> Token:
        message = f"{purpose} {evolve(self, mac='')}".encode()
        return evolve(self, mac=hmac.digest(key, message, "sha256")[:16].hex())

    def is_valid(self, key: bytes, purpose: str, now: float) -> bool:
        """Whether the token has the right MAC for this purpose, and has not expired.  The signer's clock may be ahead
        by one lifetime.
        """
        is_current = 0 < self.expires - now <= 2 * LIFETIMES[purpose]
        return hmac.compare_digest(self.signed(key, purpose).mac, self.mac) and is_current
