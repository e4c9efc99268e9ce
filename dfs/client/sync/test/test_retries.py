"""When a request to an S3 service is repeated."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.sync.retries import MAX_PAUSE, MIN_ATTEMPTS, Retries, RetryLimits

LIMITS = RetryLimits(errors=30.0, outage=600.0)


def give_up(limits, is_outage=lambda now: False, duration=0.0):
    """The number of attempts and the time until it gives up, if each attempt fails after ``duration`` seconds."""
    retries = Retries(limits)
    now = duration
    attempts = 1
    while (seconds := retries.failed(now, is_outage(now))) is not None:
        now += seconds + duration
        attempts += 1
    return attempts, now


class RetriesTests(SynchronousTestCase):
    def assert_ends_at(self, found, seconds):
        self.assertTrue(seconds <= found[1] <= seconds + 2 * MAX_PAUSE, found)

    def test_by_time(self):
        """Attempts that fail at once go on for the whole time, which is longer for an outage."""
        self.assert_ends_at(give_up(LIMITS), 30)
        self.assert_ends_at(give_up(LIMITS, lambda now: True), 600)

    def test_error_after_outage(self):
        """A service that answers with errors after a long outage has the full time for those."""
        self.assert_ends_at(give_up(LIMITS, lambda now: 1 < now < 300), 330)

    def test_flapping(self):
        """Outages and errors in turn come to an end."""
        self.assertLess(give_up(LIMITS, lambda now: now % 20 < 10)[1], 630)

    def test_slow_attempts(self):
        """A request that takes longer than the patience is still repeated a few times."""
        self.assertEqual(give_up(LIMITS, duration=100.0)[0], MIN_ATTEMPTS)

    def test_max_attempts(self):
        """The user's number of attempts counts in place of the times, whether it is low or high."""
        for attempts in (1, 2, 500):
            self.assertEqual(give_up(RetryLimits(30.0, 600.0, attempts))[0], attempts)
