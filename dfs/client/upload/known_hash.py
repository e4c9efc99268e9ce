"""Uses a chunk's SHA-256 that was computed before its upload, as for the signature of an S3 request.

The writer's proof needs a hash of the very bytes that got their CRCs (:mod:`dfs.client.upload.stripe`).  So the bytes
get a fast hash just before their SHA-256, and another one where the writer would compute the SHA-256.  If these two
are equal, the bytes have not changed in between, and the SHA-256 is theirs.
"""

import hashlib

from dfs.client.errors import LocalFileError
from dfs.codec.erasure import Bytes
from dfs.codec.record import record
from dfs.protocol.digests import Digest, new_digest


@record
class KnownHash:
    """The SHA-256 of a chunk, and the fast hash that its bytes had before that was computed."""

    sha256: bytes
    fast_hash: bytes


class HashedBytes(bytes):
    """The content of a file, with its hash."""

    known_hash: KnownHash


def with_hash(content: bytes, known: KnownHash | None) -> bytes:
    """Attach a known hash to the content, so that its upload need not compute it.  The content is copied if there is
    one.
    """
    if known is None:
        return content
    hashed = HashedBytes(content)
    hashed.known_hash = known
    return hashed


def known_hash_of(content: bytes) -> KnownHash | None:
    return content.known_hash if isinstance(content, HashedBytes) else None


class EarlySha256:
    """Computes a SHA-256 ahead of an upload, with the fast hash that lets the upload reuse it."""

    def __init__(self) -> None:
        self._fast = new_digest(fast=True)
        self._sha256 = hashlib.sha256()

    def update(self, content: Bytes, /) -> None:
        self._fast.update(content)  # first, or a byte that changes between the two would go unnoticed
        self._sha256.update(content)

    def digest(self) -> bytes:
        return self._sha256.digest()

    def known_hash(self) -> KnownHash:
        return KnownHash(self._sha256.digest(), self._fast.digest())


class _Confirmation:
    """A digest that returns a known SHA-256, after checking by the fast hash that it was fed the same bytes."""

    def __init__(self, known: KnownHash) -> None:
        self._known = known
        self._fast = new_digest(fast=True)

    def update(self, content: Bytes, /) -> None:
        self._fast.update(content)

    def digest(self) -> bytes:
        if self._fast.digest() != self._known.fast_hash:
            raise LocalFileError("the bytes have changed in memory", "send them again, and check this machine's memory")
        return self._known.sha256


def chunk_digest(known: KnownHash | None) -> Digest:
    """A digest that gives the SHA-256 of a whole chunk.  It raises LocalFileError if ``known`` is of other bytes."""
    return hashlib.sha256() if known is None else _Confirmation(known)


def chunk_sha256(content: Bytes, known: KnownHash | None) -> bytes:
    """The SHA-256 of a chunk that is in one piece.  A ``known`` one is reused; see :func:`chunk_digest`."""
    digest = chunk_digest(known)
    digest.update(content)
    return digest.digest()
