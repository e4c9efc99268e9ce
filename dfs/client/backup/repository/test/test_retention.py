"""Which snapshots stay, as a table of cases."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.backup.repository.retention import DAY_MS, staying
from dfs.client.backup.repository.snapshots import Snapshot

DAY = 86_400


def made_on(*days, partial=(), holds=()):
    """Snapshots numbered from 1.  The newest has the holds."""
    return [
        Snapshot(b"", int(day * DAY_MS), number, number in partial, holds if number == len(days) else ())
        for number, day in enumerate(days, 1)
    ]


CASES = {
    "none": ([], 3, {}, []),
    "replaced too recently": (made_on(0, 1, 2, 3), 3, {}, [1, 2, 3, 4]),
    "replaced long enough ago": (made_on(0, 1, 2, 3, 4), 3, {}, [2, 3, 4, 5]),
    "old, but replaced only yesterday": (made_on(0, 300, 301), 3, {}, [1, 2, 3]),
    "a year in a drawer is one day": (made_on(0, 1, 2, 400), 3, {}, [1, 2, 3, 4]),
    "a clock that was ahead for a while": (made_on(0, 1, 9000, 2, 3), 3, {}, [1, 2, 3, 4, 5]),
    "what it has replaced expires too": (made_on(0, 1, 9000, 2, 3, 4, 5, 6), 3, {}, [5, 6, 7, 8]),
    "four dates within three days": (made_on(0, 0.9, 1, 2, 3.1), 3, {}, [1, 2, 3, 4, 5]),
    "many rounds on one day": (made_on(0, 0.1, 0.2, 0.3, 0.4, 0.5), 3, {}, [1, 2, 3, 4, 5, 6]),
    "less than a day": (made_on(0, 0.1, 0.2, 0.4), 0.25, {}, [2, 3, 4]),
    "partial ones replace nothing": (made_on(0, 1, 2, 3, 4, 5, partial=range(2, 7)), 1, {}, [1, 2, 3, 4, 5, 6]),
    "a partial one expires as any": (made_on(0, 1, 2, 3, partial=[1]), 1, {}, [3, 4]),
    "held": (made_on(0, 1, 2, 3, 4, holds=(1,)), 1, {}, [1, 4, 5]),
    "confirmed": (made_on(0, 1, 2, 3, 4, holds=(1, 2)), 1, {"released": [1]}, [2, 4, 5]),
    "erased to make room": (made_on(0, 0, 0, 0), 30, {"erase_up_to": 2}, [3, 4]),
    "the newest is never erased": (made_on(0, 0, 0), 30, {"erase_up_to": 9}, [3]),
    "nor is a held one": (made_on(0, 0, 0, holds=(2,)), 30, {"erase_up_to": 9}, [2, 3]),
    "of restic": ([Snapshot(b"", 0, 0), *made_on(0, 1, 2, 3)], 1, {"erase_up_to": 9}, [0, 4]),
}


class RetentionTests(SynchronousTestCase):
    def test_cases(self):
        """Each case leaves exactly the snapshots with these numbers."""
        for name, (snapshots, days, options, expected) in CASES.items():
            self.assertEqual([each.number for each in staying(snapshots, int(days * DAY), **options)], expected, name)
