"""A few skipped years leave nothing behind."""

from twisted.trial.unittest import SkipTest, SynchronousTestCase


class ChurnTests(SynchronousTestCase):
    def setUp(self):
        try:
            from bench.years import churn  # noqa: PLC0415 - the library may be missing
        except ImportError as error:
            raise SkipTest(str(error)) from None
        self.churn = churn

    def test_nothing_grows(self):
        """Versions, abandoned uploads and removed buckets are gone after each year, and the backups were made."""
        years = self.churn.live(years=3, objects=12)
        self.assertEqual(self.churn.growth(years), [])
        self.assertNotIn("rows of VERSIONS", years[-1])
        self.assertIn("rows of BACKUPS", years[-1])

    def test_growth_is_seen(self):
        """One row more is too much, also in a table that was empty.  Descriptors may vary a little."""
        years = [{}, {"descriptors": 100}, {"descriptors": 110, "rows of REMOVALS": 1}]
        (message,) = self.churn.growth(years)
        self.assertIn("rows of REMOVALS", message)
