"""How long a mount waits for a cluster that is away."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.mount.files import store_patience


class PatienceTests(SynchronousTestCase):
    def test_store(self):
        """A store waits for at least an hour, unless the user has lowered the patience."""
        self.assertEqual([store_patience(each) for each in (4, 30, 60, 7200)], [4, 3600, 3600, 7200])
