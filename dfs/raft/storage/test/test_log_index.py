"""The index of the log: where each entry is."""

import random

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.storage.log_index import LogIndex


class LogIndexTests(SynchronousTestCase):
    """The sparse index against a plain list."""

    def test_against_a_model(self) -> None:
        """For random appends, cuts and compactions each live entry is found where it was last written, no other is."""
        for seed in range(30):
            chance = random.Random(seed)
            spans = LogIndex()
            model: dict[int, tuple[int, int]] = {}
            base, last, offset, sequence = 0, 0, 512, 1
            for _ in range(60):
                if chance.random() < 0.15:
                    sequence, offset = sequence + 1, 512
                if chance.random() < 0.1 and last > base:
                    base = chance.randint(base, last)
                    spans.drop_through(base)
                cut = last if chance.random() < 0.7 else chance.randint(base, last)
                count = chance.randint(0, 4)
                length = chance.choice([512, 40_000])
                spans.append(sequence, offset, offset + length, cut, count)
                model = {index: place for index, place in model.items() if base < index <= cut}
                model |= dict.fromkeys(range(cut + 1, cut + count + 1), (sequence, offset))
                last, offset = cut + count, offset + length
                for index in range(base + 1, last + 3):
                    span = spans.find(index)
                    if index not in model:
                        self.assertIsNone(span)
                        continue
                    assert span is not None
                    place = model[index]
                    self.assertEqual(span.sequence, place[0])
                    self.assertTrue(span.start <= place[1] < span.end)
