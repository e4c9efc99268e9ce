"""The nodes take turns at the data shards of a file."""

from collections import Counter
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.leader.allocation import MAX_ROTATIONS, Rotation


class RotationTests(SynchronousTestCase):
    def test_even(self):
        """Each of two files that are written alternately has as many data shards on one node as on another."""
        random = Random(1)
        for count, data in (4, 2), (6, 4), (5, 3):
            rotation = Rotation()
            held = {"a": Counter(), "b": Counter()}
            for name in "ab" * 2 * count:
                drawn = tuple(random.sample(range(count), count))
                ordered = rotation.order(name, drawn, data)
                self.assertCountEqual(ordered, drawn)
                held[name].update(ordered[:data])
            self.assertEqual(held, dict.fromkeys("ab", dict.fromkeys(range(count), 2 * data)))

    def test_bounded(self):
        """Only the latest files are remembered."""
        rotation = Rotation()
        for number in range(MAX_ROTATIONS + 1):
            rotation.order(str(number), (1, 2, 3), 2)
        self.assertEqual([rotation.order(name, (1, 2, 3), 2) for name in "20"], [(3, 1, 2), (1, 2, 3)])
