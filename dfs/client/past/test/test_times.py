"""Times as people type them."""

import os
import time
from datetime import UTC, datetime

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.errors import BadTime
from dfs.client.past.times import parse_time, show_time

NOW = datetime(2026, 3, 10, 12, tzinfo=UTC)


class TimeTests(SynchronousTestCase):
    """The local zone is that of central Europe."""

    def setUp(self):
        self.addCleanup(time.tzset)
        former = os.environ.get("TZ")
        self.addCleanup(lambda: os.environ.pop("TZ") if former is None else os.environ.update(TZ=former))
        os.environ["TZ"] = "CET-1CEST,M3.5.0,M10.5.0/3"
        time.tzset()

    def test_forms(self):
        """Durations count back from now, and a time without a zone is local; each is shown with its zone."""
        for text, expected in (
            ("now", "2026-03-10T13:00:00+01:00"),
            ("10m", "2026-03-10T12:50:00+01:00"),
            ("1h30m", "2026-03-10T11:30:00+01:00"),
            ("2 days ago", "2026-03-08T13:00:00+01:00"),
            ("Yesterday", "2026-03-09T13:00:00+01:00"),
            ("10 Minutes Ago", "2026-03-10T12:50:00+01:00"),
            ("1y", "2025-03-10T07:00:00+01:00"),
            ("today", "2026-03-10T00:00:00+01:00"),
            ("9:30", "2026-03-10T09:30:00+01:00"),
            ("Yesterday 14:00:05", "2026-03-09T14:00:05+01:00"),
            ("2026-03-01 12:00 UTC", "2026-03-01T13:00:00+01:00"),
            ("2026-03-01", "2026-03-01T00:00:00+01:00"),
            ("2026-03-01+01:00", "2026-03-01T00:00:00+01:00"),
            ("2026-03-01+0530", "2026-02-28T19:30:00+01:00"),
            ("2026-03-01 UTC", "2026-03-01T01:00:00+01:00"),
            ("2025-07-01 12:00", "2025-07-01T12:00:00+02:00"),
            ("2026-03-01T12:00Z", "2026-03-01T13:00:00+01:00"),
        ):
            self.assertEqual(show_time(int(parse_time(text, NOW).timestamp() * 1000)), expected)
            self.assertEqual(parse_time(expected, NOW), parse_time(text, NOW))

    def test_ambiguous(self):
        """A local time that a change of the clocks repeats or skips is refused, and so are M and a date with -05:00."""
        self.assertIn("2026-03-01T00:00-05:00", self.assertRaises(BadTime, parse_time, "2026-03-01-05:00", NOW).hint)
        for text in ("2025-10-26T02:30", "2025-03-30T02:30"):
            self.assertIn("ambiguous", self.assertRaises(BadTime, parse_time, text, NOW).message)
        self.assertIn("minutes or months", self.assertRaises(BadTime, parse_time, "1M", NOW).message)

    def test_no_time(self):
        """Anything else gets one sentence with the forms that are known."""
        texts = ("", "10", "-5m", "3 months", "01/02/2026", "2026-13-01", "25:00", "9" * 400 + "d", "1m" * 99 + "!")
        for text in texts:
            self.assertIn("yesterday", self.assertRaises(BadTime, parse_time, text, NOW).hint, text)
