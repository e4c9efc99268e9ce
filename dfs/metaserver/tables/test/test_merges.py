"""Which pieces an append merges, and what that adds up to over the life of a file."""

from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.tables.merges import MAX_KEPT, merge_start

MIB = 1 << 20


def start_of(lengths):
    return merge_start(lengths[: MAX_KEPT + 1], len(lengths), sum(lengths))


def grow(appends):
    """Append these lengths.  Returns the most pieces that the file had, and how often each byte was stored again."""
    lengths = []
    most = rewritten = 0
    for added in appends:
        if (start := start_of(lengths)) is not None:
            merged = sum(lengths) - start
            rewritten += merged
            while sum(lengths) > start:
                lengths.pop()
            lengths.append(merged)
        lengths.append(added)
        most = max(most, len(lengths))
    return most, rewritten / sum(appends)


class MergeStartTests(SynchronousTestCase):
    def test_cases(self):
        """A merge begins at the earliest piece that is short beside it, if enough short pieces follow."""
        for lengths, start in (
            ([50] * 7, None),
            ([50] * 8, 0),
            ([400] + [50] * 7, None),
            ([400] + [50] * 8, 400),
            ([400] * 3 + [50] * 8, 0),
            ([8 * MIB] * 100, None),
            ([50, 100 * MIB] + [50] * 8, 50 + 100 * MIB),
            ([50] * 100_000, 0),
            ([MIB] * 300, 44 * MIB),
            ([MIB] * 500, None),
        ):
            self.assertEqual(start_of(lengths), start, lengths[:12])

    def test_bounds(self):
        """After 4,000 appends a file has had twenty pieces at most, and each byte was stored a few times."""
        dice = Random(1)
        uneven = [int(10 ** dice.uniform(1, 5)) for _ in range(4000)]
        for appends in [50] * 4000, uneven:
            most, rewrites = grow(appends)
            self.assertLessEqual(most, 20)
            self.assertLess(rewrites, 5)

    def test_long_appends(self):
        """Long pieces are never stored again."""
        self.assertEqual(grow([2 * MIB] * 300)[1], 0)
