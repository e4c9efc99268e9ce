"""Derives the keys with which `mc` encrypts the bodies of admin calls.  This needs the user's secret, which no gateway
has.
"""

import hashlib

from cryptography.hazmat.primitives.kdf.argon2 import Argon2id
from twisted.internet.defer import Deferred

from dfs.protocol.errors import Busy
from dfs.runtime.interfaces import IThreads
from dfs.runtime.locks import Lock

MAX_WAITING = 8


def derive(secret: bytes, salt: bytes, is_argon2: bool) -> bytes:
    """
    Derive the key that encrypts the body of a MinIO admin call.  Blocks.  Argon2 takes 64 MiB and about 0.1 s; MinIO's
    format fixes the costs of both.
    """
    if is_argon2:
        return Argon2id(salt=salt, length=32, iterations=1, lanes=4, memory_cost=64 << 10).derive(secret)
    return hashlib.pbkdf2_hmac("sha256", secret, salt, 8192)


class BodyKeys:
    """Derives the keys of admin calls on a thread, one at a time."""

    def __init__(self, threads: IThreads) -> None:
        self._threads = threads
        self._lock = Lock()

    def derive(self, secret: bytes, salt: bytes, is_argon2: bool) -> Deferred[bytes]:
        """Queue a key derivation.  Raises Busy if too many are waiting."""
        if len(self._lock.waiting) >= MAX_WAITING:
            raise Busy("too many admin calls are under way")
        answer: Deferred[bytes] = Deferred()  # cancelling it leaves the lock held until the thread is done
        self._lock.run(self._threads.run, derive, secret, salt, is_argon2).chainDeferred(answer)  # type: ignore[unused-awaitable]
        return answer
