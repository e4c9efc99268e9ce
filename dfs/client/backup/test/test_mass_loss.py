"""Which losses of a bucket raise the alarm."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.backup.mass_loss import (
    MAX_WINDOWS,
    LostFile,
    Window,
    decode,
    encode,
    mass_loss_in,
    open_window,
    with_lost,
)

HOUR_MS = 3_600_000
MB = 10**6

ONE_ROUND = {
    "all pictures but one": ([MB] * 119, [MB], True),
    "the pictures, and none of their many notes": ([MB] * 120, [100] * 5000, True),
    "the documents, and none of the few films": ([1000] * 500, [1000 * MB] * 3, True),
    "a small bucket": ([MB] * 20, [], True),
    "exactly half": ([MB] * 100, [MB] * 100, False),
    "a few databases": ([1000 * MB] * 19, [], False),
    "three disk images, and a day's work": ([9000 * MB] * 3 + [MB] * 40, [MB] * 2000, False),
    "empty files": ([0] * 500, [MB], False),
}
"""The sizes of the lost files, those of the others, and whether that is an alarm."""


def rounds(*steps):
    """The windows after these rounds.  Each has its hour, the files before it, and when the lost ones were written."""
    windows, previous_ms = [], 0
    for number, (hour, files, written_hours) in enumerate(steps):
        windows = open_window(windows, Window(number, previous_ms, files, files * MB), hour * HOUR_MS)
        windows = with_lost(windows, [LostFile(MB, each * HOUR_MS) for each in written_hours])
        previous_ms = hour * HOUR_MS
    return windows


class JudgementTests(SynchronousTestCase):
    def test_one_round(self):
        """Most of the files or most of the bytes raise the alarm, but a few busy files do not."""
        for title, (lost, others, is_alarm) in ONE_ROUND.items():
            windows = open_window([], Window(7, 0, len(lost + others), sum(lost + others)), 0)
            alarm = mass_loss_in(with_lost(windows, [LostFile(size, 1) for size in lost]))
            self.assertEqual(alarm is not None, is_alarm, title)

    def test_slow_attack(self):
        """The alarm names the state before the first loss, however long the bucket was quiet before."""
        steps = [(1000 + hour, 100, [0] * 20) for hour in range(3)]
        self.assertIsNone(mass_loss_in(rounds(*steps[:2])))
        self.assertEqual(mass_loss_in(rounds(*steps)).mark, 0)

    def test_deleted_after_all_were_written(self):
        """New files do not make up for lost ones, also if an earlier round has seen them."""
        self.assertEqual(mass_loss_in(rounds((1, 100, []), (2, 200, [0] * 100))).mark, 0)

    def test_busy_files(self):
        """Files that are rewritten in each round count once."""
        self.assertIsNone(mass_loss_in(rounds(*((hour + 1, 100, [hour] * 30) for hour in range(30)))))

    def test_rotation(self):
        """Recordings that are kept for four days raise no alarm."""
        self.assertIsNone(mass_loss_in(rounds(*((hour + 1, 96, [hour - 96]) for hour in range(100)))))

    def test_many_rounds(self):
        """The windows are bounded, the oldest stays, and they can be stored."""
        windows = rounds(*[(1, 1000, [0])] * 100)
        self.assertEqual((len(windows), windows[0].lost_files), (MAX_WINDOWS, 100))
        self.assertEqual(decode(encode(windows)), windows)
