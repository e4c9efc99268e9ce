"""Digests that are compared with what metadata has recorded: of the bytes that a reader gets, and of inventories.

A reader compares bytes with their committed SHA-256, or with their fast hash (XXH3-128) if they have one.  The fast
hash finds damage but not forgery.  It can only accept bytes: if it differs, the SHA-256 decides (doc/adr/checksums.md).

A chunk server and metadata compare the digest of a range of replicas before they exchange lists.  That is
the sum, modulo 2**128, of one hash a replica; so a range's digest follows its adds and removes one by one, in any
order, and neighbouring ranges add up.  A replica is (file id, index, number of its durable add at the node): a number
is never given twice at a node, and metadata records it with the generation and the sums of the bytes, so what is equal
in these three is equal in all.  Pure.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from hashlib import blake2b, sha256

from xxhash import xxh3_128

from dfs.codec.erasure import Bytes

DIGEST_LENGTH = 16
_MODULUS = 1 << (8 * DIGEST_LENGTH)
_REPLICA = struct.Struct(">QIQ")


def fast_hash_of(parts: Iterable[Bytes]) -> bytes:
    """The XXH3-128 of the parts, joined."""
    digest = xxh3_128()
    for part in parts:
        digest.update(part)
    return digest.digest()


class Comparison:
    """Compares bytes with their committed hashes as they come.  Both methods hash, so call them on a thread.

    :param fast_hash: give it only if the sender has proven who it is.  The parts are then kept until :meth:`matches`,
        and must not change.
    """

    def __init__(self, committed: bytes, fast_hash: bytes | None = None) -> None:
        self._committed, self._fast_hash = committed, fast_hash
        self._fast, self._sha256 = xxh3_128(), sha256()
        self._kept: list[Bytes] = []

    def update(self, part: Bytes) -> None:
        if self._fast_hash is None:
            self._sha256.update(part)
        else:
            self._fast.update(part)
            self._kept.append(part)

    def matches(self) -> bool:
        """Whether the parts are the committed bytes."""
        kept, self._kept = self._kept, []
        if self._fast.digest() == self._fast_hash:
            return True
        for part in kept:
            self._sha256.update(part)
        return self._sha256.digest() == self._committed


def matches(content: Bytes, committed: bytes, fast_hash: bytes | None = None) -> bool:
    """A :class:`Comparison` of bytes that are all there."""
    is_accepted = fast_hash is not None and xxh3_128(content).digest() == fast_hash
    return is_accepted or sha256(content).digest() == committed


def replica_hash(file_id: int, index: int, number: int) -> int:
    """One replica's share of a digest."""
    said = _REPLICA.pack(file_id, index, number)
    return int.from_bytes(blake2b(said, digest_size=DIGEST_LENGTH).digest(), "big")


def sum_of_hashes(replicas: Iterable[bytes]) -> int:
    """The sum of :func:`replica_hash` for replicas that are packed already: file id, index and number, big endian."""
    return sum([int.from_bytes(blake2b(each, digest_size=DIGEST_LENGTH).digest()) for each in replicas])


def digest_of(total: int) -> bytes:
    """A sum of shares as it travels; removes may have made it negative."""
    return (total % _MODULUS).to_bytes(DIGEST_LENGTH, "big")
