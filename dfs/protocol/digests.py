"""Checksums that are compared with what the metadata has recorded: of the bytes that a reader gets, and of inventories
(anti-entropy).

A chunk is known by its SHA-256.  A shard is known by its fast hash (XXH3-128) with a tag behind it, in the same 32
bytes, or by its SHA-256.  A data shard of the second kind may have a fast hash besides, which can only accept bytes: if
it differs, the SHA-256 decides.  A fast hash finds damage but not forgery (doc/adr/checksums.md).

A chunk server and metadata compare the digest of a range of replicas before they exchange lists.  That is
the sum, modulo 2**128, of one hash a replica; so a range's digest follows its adds and removes one by one, in any
order, and neighbouring ranges add up.  A replica is (file id, index, number of its durable add at the node): a number
is never given twice at a node, and metadata records it with the generation and the sums of the bytes, so what is equal
in these three is equal in all.  Pure.
"""

import struct
from collections.abc import Iterable
from hashlib import blake2b, sha256
from typing import Protocol

from xxhash import xxh3_128

from dfs.codec.erasure import Bytes

DIGEST_LENGTH = 16
FAST_TAG = b"xxh3".ljust(16, b"\0")
_MODULUS = 1 << (8 * DIGEST_LENGTH)
_REPLICA = struct.Struct(">QIQ")


class Digest(Protocol):
    """A hash being computed."""

    def update(self, content: Bytes, /) -> None: ...

    def digest(self) -> bytes: ...


class _FastDigest:
    def __init__(self) -> None:
        self._state = xxh3_128()

    def update(self, content: Bytes, /) -> None:
        self._state.update(content)

    def digest(self) -> bytes:
        return self._state.digest() + FAST_TAG


def is_fast(recorded: bytes) -> bool:
    """Whether a recorded hash is a tagged XXH3-128, and not a SHA-256."""
    return recorded.endswith(FAST_TAG)


def new_digest(fast: bool) -> Digest:
    return _FastDigest() if fast else sha256()


def hash_of(parts: Iterable[Bytes], fast: bool) -> bytes:
    """Hash the joined parts, in the 32-byte form that the metadata records: a tagged XXH3-128 if ``fast``, else
    SHA-256.
    """
    digest = new_digest(fast)
    for part in parts:
        digest.update(part)
    return digest.digest()


def has_hash(parts: Iterable[Bytes], recorded: bytes) -> bool:
    """Whether the parts, joined, have this hash of either kind."""
    return hash_of(parts, is_fast(recorded)) == recorded


def fast_hash_of(parts: Iterable[Bytes]) -> bytes:
    """The XXH3-128 of the parts, without a tag."""
    return hash_of(parts, True)[:DIGEST_LENGTH]


class Comparison:
    """Compares bytes with their committed hashes as they come.  Both methods hash, so call them on a thread.

    :param fast_hash: give it only if the sender has proven who it is.  The parts are then kept until :meth:`matches`,
        and must not change.
    """

    def __init__(self, committed: bytes, fast_hash: bytes | None = None) -> None:
        self._committed = committed
        self._fast_hash = fast_hash
        self._digest = new_digest(fast_hash is not None or is_fast(committed))
        self._kept: list[Bytes] = []

    def update(self, part: Bytes) -> None:
        self._digest.update(part)
        if self._fast_hash is not None:
            self._kept.append(part)

    def matches(self) -> bool:
        """Whether the parts are the committed bytes."""
        kept = self._kept
        self._kept = []
        found = self._digest.digest()
        if self._fast_hash is None:
            return found == self._committed
        return found[:DIGEST_LENGTH] == self._fast_hash or has_hash(kept, self._committed)


def matches(content: Bytes, committed: bytes, fast_hash: bytes | None = None) -> bool:
    """Whether bytes have their committed hash.  It is a :class:`Comparison` for bytes that are all at hand."""
    return (fast_hash is not None and xxh3_128(content).digest() == fast_hash) or has_hash((content,), committed)


def replica_hash(file_id: int, index: int, number: int) -> int:
    """The hash of one replica, as a number.  The digest of an inventory's range is the sum of these."""
    said = _REPLICA.pack(file_id, index, number)
    return int.from_bytes(blake2b(said, digest_size=DIGEST_LENGTH).digest(), "big")


def sum_of_hashes(replicas: Iterable[bytes]) -> int:
    """The sum of :func:`replica_hash` for replicas that are packed already: file id, index and number, big endian."""
    return sum([int.from_bytes(blake2b(each, digest_size=DIGEST_LENGTH).digest()) for each in replicas])


def digest_of(total: int) -> bytes:
    """Encode a sum of replica hashes as the 16 bytes that are sent.  The sum may be negative after removals."""
    return (total % _MODULUS).to_bytes(DIGEST_LENGTH, "big")
