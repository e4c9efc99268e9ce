"""Reed-Solomon coding."""

import hashlib
import platform
from itertools import combinations, pairwise, product
from random import Random

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from dfs.codec import erasure


def in_parts(shards):
    return [[each[:at], each[at:]] for at, each in enumerate(shards)]


class ErasureTests(SynchronousTestCase):
    def test_golden(self):
        """The bytes of shards never change: 1/2 is 0x8e, 1/3 is 0xf4, and the padding is zeros."""
        for multiply in (erasure.portable, erasure.fastest()):
            shards = erasure.encode(b"\x01\x00\x01\x00\x01", 2, range(4), multiply)
            self.assertEqual([bytes(each).hex() for each in shards], ["010001", "000100", "8ef48e", "f48ef4"])

    def test_any_k_shards(self):
        """Any k shards give the chunk, with both implementations, and both make the same shards."""
        random = Random(1)
        for k, m in ((2, 1), (2, 2), (3, 3), (4, 2), (7, 3), (12, 4)):
            chunk = random.randbytes(100 * k + 1)
            shards = erasure.encode(chunk, k, range(k + m))
            self.assertEqual(shards, erasure.encode(chunk, k, range(k + m), erasure.portable))
            choices = list(combinations(range(k + m), k))
            for kept in random.sample(choices, min(len(choices), 120)):
                for multiply in (erasure.portable, erasure.fastest()):
                    slices = erasure.decode({position: shards[position] for position in kept}, multiply)
                    self.assertEqual(erasure.joined(slices, len(chunk)), chunk)

    def test_proof(self):
        """A proof fails if any shard is wrong in any byte, also a parity shard or the padding."""
        chunk = Random(2).randbytes(10)
        known, shards = (10, hashlib.sha256(chunk).digest()), erasure.encode(chunk, 4, range(6))
        self.assertTrue(erasure.is_proven(in_parts(shards), 4, *known))
        for position, at in product(range(6), range(3)):
            wrong = [bytearray(each) for each in shards]
            wrong[position][at] ^= 1
            self.assertFalse(erasure.is_proven(in_parts(wrong), 4, *known), (position, at))
        self.assertFalse(erasure.is_proven(in_parts(erasure.encode(chunk + b"ab", 4, range(6))), 4, *known))

    def test_parts(self):
        """Bytes that come in parts give the same shards and the same chunk as whole ones, wherever they are cut."""
        random = Random(3)
        for length, k in [(1, 4), (2 * erasure.STEP + 7, 2), *((random.randrange(1, 99), 3) for _ in range(30))]:
            chunk, cuts = random.randbytes(length), [0, *sorted(random.choices(range(length), k=4)), length]
            parts = [chunk[start:end] for start, end in pairwise(cuts)]
            made = erasure.encode_parts(parts, k, range(k + 2), max(5, length // 7))
            self.assertEqual([b"".join(each) for each in made], erasure.encode(chunk, k, range(k + 2)))
            self.assertEqual(b"".join(erasure.decode_parts(dict(list(enumerate(made))[2:]), length)), chunk)

    def test_unequal_shards(self):
        """Shards of different lengths never reach the C library."""
        self.assertRaises(ValueError, erasure.decode, {0: b"ab", 2: b"a"})

    def test_isal_is_used(self):
        """Where pyeclib has a wheel, its ISA-L passes the self-test."""
        if platform.machine() not in ("x86_64", "aarch64"):
            raise SkipTest("pyeclib has no wheel for this machine")
        self.assertIsNot(erasure.fastest(), erasure.portable)
