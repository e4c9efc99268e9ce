"""A running hash of all records, kept by apply, that does not depend on the order of changes.

The multiset hash AdHash (Bellare and Micciancio 1997): the sum, modulo 2**256, of SHA-256 over each record.  A
changed record costs one hash to take the former value out and one to put the new one in, about a microsecond each;
nothing is ever scanned.  Additive hashes are weak against one who *searches* for collisions (generalised birthday);
what is looked for here is divergence by a bug or a broken disk, for which 256 bits of SHA-256 are far more than
enough.  Rejected: a Merkle tree (log n rewritten nodes a change), XOR (a record counted twice vanishes), CRC sums
(linear in what goes wrong).
"""

from collections.abc import Iterable, Mapping
from hashlib import sha256

MODULUS = 1 << 256
EMPTY = bytes(32)


def sum_of_hashes(records: Iterable[tuple[bytes, bytes | None]]) -> int:
    """The sum of the hashes of these keys and values, of which None counts nothing.  A key's length is hashed too, so
    that key and value cannot be confused.
    """
    total = 0
    for key, value in records:
        if value is not None:
            total += int.from_bytes(sha256(len(key).to_bytes(2, "big") + key + value).digest(), "big")
    return total


def updated(total: bytes, originals: Mapping[bytes, bytes | None], changes: Mapping[bytes, bytes | None]) -> bytes:
    """The running hash ``total`` after ``changes``.  ``originals`` has the former value of each changed key."""
    changed = [(key, value) for key, value in changes.items() if value != originals[key]]
    former = [(key, originals[key]) for key, _ in changed]
    number = int.from_bytes(total, "big") + sum_of_hashes(changed) - sum_of_hashes(former)
    return (number % MODULUS).to_bytes(32, "big")
