"""The table of segments is a map, and knows which of them are worth compacting."""

from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.files.saved_index import Batch, encode_segments
from dfs.chunkserver.files.segment_format import PAGE
from dfs.chunkserver.files.segment_table import EMPTY, NOT_DUE, SHORT, SPARSE, SegmentTable, Usage, rank_of

SIZE = 160 * PAGE


def usage(live: int, gone: int, whole: bool = True, is_unpunched: bool = False) -> Usage:
    """Of a segment with so many pages."""
    return Usage((1 + live + gone) * PAGE, gone * PAGE, whole, is_unpunched)


class TableTests(SynchronousTestCase):
    def test_ranks(self) -> None:
        """The less is copied for a freed byte, the higher the rank.  A damaged segment has none."""
        cases = [
            (usage(160, 0), NOT_DUE),
            (usage(151, 9), NOT_DUE),
            (usage(150, 10), 1),
            (usage(81, 79), SHORT - 1),
            (usage(10, 0), NOT_DUE),
            (usage(9, 0), SHORT),
            (usage(80, 80), SPARSE),
            (usage(1, 159), EMPTY - 1),
            (usage(0, 160), EMPTY),
            (Usage(0, 0), EMPTY),
            (usage(0, 160, whole=False), NOT_DUE),
        ]
        self.assertEqual([(each, rank_of(each, SIZE)) for each, _ in cases], cases)

    def test_like_a_dict(self) -> None:
        """After any changes it answers what a walk over a dict would, and a copy does not change with it."""
        draw = Random(1)
        table = SegmentTable(SIZE)
        model: dict[int, Usage] = {}
        for _ in range(500):
            copy, copied = table.copy(), sorted(model.items())
            number = draw.randrange(1, 30)
            if draw.random() < 0.3:
                table.discard(number)
                model.pop(number, None)
            elif draw.random() < 0.4:
                length = draw.randrange(1, 20) * PAGE
                self.assertEqual(table.grow(number, length), number in model)
                if number in model:
                    model[number] = model[number]._replace(length=model[number].length + length)
            else:
                whole = draw.random() < 0.9
                each = usage(draw.randrange(100), draw.randrange(40), whole, whole and draw.random() < 0.3)
                table[number] = model[number] = each

            rows = sorted(model.items())
            ranks = {number: rank_of(each, SIZE) for number, each in rows}
            due = sorted((number for number in ranks if ranks[number] >= 2), key=lambda number: -ranks[number])
            self.assertEqual((list(table.items()), list(copy.items())), (rows, copied))
            self.assertEqual(list(table.ranked(2)), due)
            self.assertEqual(list(table.unpunched()), [number for number, each in rows if each.is_unpunched])
            self.assertEqual(table.reclaimable, sum(each.gone for number, each in rows if ranks[number]))
            self.assertEqual(table.numbers_from(20), [number for number in ranks if number >= 20])


class RowTests(SynchronousTestCase):
    def test_golden(self) -> None:
        """The rows of the saved index have the bytes of doc/internals/formats.md (S39)."""
        rows = [(1, usage(1, 1)), (2, usage(1, 1, is_unpunched=True)), (3, None)]
        golden = bytes.fromhex(
            "00000001 0000000000003000 0000000000001000 02"
            "00000002 0000000000003000 0000000000001000 00"
            "00000003 0000000000000000 0000000000000000 00"
        )
        self.assertEqual(encode_segments(rows, unchecked_upto=3), golden)
        self.assertEqual(Batch(b"", golden, False).unchecked_upto(), 2)
        self.assertEqual(list(Batch(b"", golden, False).each_segment()), rows)

    def test_checked(self) -> None:
        """Flag 4 counts in the last row of a segment."""
        unchecked = encode_segments([(1, usage(1, 1)), (2, usage(1, 1))], unchecked_upto=2)
        checked = encode_segments([(2, usage(1, 1))], unchecked_upto=1)
        self.assertEqual(checked, bytes.fromhex("00000002 0000000000003000 0000000000001000 06"))
        self.assertEqual(Batch(b"", unchecked + checked, False).unchecked_upto(), 1)

    def test_earlier_release(self) -> None:
        """A segment of 0.5.0 is due for holes if it has removed records, whatever its flag says of a summary."""
        rows = bytes.fromhex(
            "00000001 0000000000003000 0000000000001000 01 00000002 0000000000003000 0000000000000000 01"
        )
        expected = [(1, usage(1, 1, is_unpunched=True)), (2, usage(2, 0))]
        self.assertEqual(list(Batch(b"", rows, False).each_segment()), expected)
