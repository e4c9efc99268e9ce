"""Digests of bytes, and of ranges of replicas."""

from hashlib import sha256

from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.digests import Comparison, digest_of, fast_hash_of, matches, replica_hash


class ComparisonTests(SynchronousTestCase):
    def verdict(self, content: bytes, committed: bytes, fast_hash: bytes | None) -> bool:
        """Both ways to compare must agree."""
        comparison = Comparison(committed, fast_hash)
        comparison.update(content[:2])
        comparison.update(memoryview(content)[2:])
        verdict = comparison.matches()
        self.assertEqual(matches(content, committed, fast_hash), verdict)
        return verdict

    def test_golden(self) -> None:
        """The fast hash is XXH3-128 without a seed, big endian, however the bytes are cut."""
        self.assertEqual(fast_hash_of([]).hex(), "99aa06d3014798d86001c324468d497f")
        self.assertEqual(fast_hash_of([b"a", memoryview(b"bc")]).hex(), "06b05ab6733a618578af5f94892f3950")

    def test_either_hash_accepts(self) -> None:
        """Sound bytes pass by their fast hash alone, and by their SHA-256 if the fast hash is absent or wrong."""
        self.assertTrue(self.verdict(b"sound", bytes(32), fast_hash_of([b"sound"])))
        for fast_hash in (None, bytes(16)):
            self.assertTrue(self.verdict(b"sound", sha256(b"sound").digest(), fast_hash))

    def test_damage_is_refused(self) -> None:
        """Other bytes, and too few, pass by neither."""
        for content in (b"sOund", b"soun", b""):
            for fast_hash in (None, fast_hash_of([b"sound"])):
                self.assertFalse(self.verdict(content, sha256(b"sound").digest(), fast_hash))


class DigestTests(SynchronousTestCase):
    def test_golden(self) -> None:
        """S39: both sides compute the same bytes for ever, in any order, over any split."""
        replicas = [(7, 3, 11), (7, 4, 12), (1 << 60, 0, 1)]
        total = sum(replica_hash(*one) for one in replicas)
        self.assertEqual(digest_of(total).hex(), GOLDEN)
        self.assertEqual(digest_of(sum(replica_hash(*one) for one in replicas[::-1])), digest_of(total))
        self.assertEqual(digest_of(total - sum(replica_hash(*one) for one in replicas)), bytes(16))
        self.assertEqual(digest_of(-replica_hash(*replicas[0]) + total), digest_of(total - replica_hash(*replicas[0])))

    def test_every_field_counts(self) -> None:
        """S06: another file, index or number is another replica."""
        self.assertEqual(len({replica_hash(*one) for one in ((1, 2, 3), (2, 2, 3), (1, 3, 3), (1, 2, 4))}), 4)


GOLDEN = "3b72c48cd54b7138a8161e850dd8e667"
