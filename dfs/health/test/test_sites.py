"""What status says of the loss of a site."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.health import SiteSurvival
from dfs.health.assessment import assess
from dfs.health.test.clusters import COPIES, SHARDS, THREE, served


class SiteTests(SynchronousTestCase):
    def test_sentences(self):
        """The promise follows from where the pieces and the members are, not from where they should be."""
        apart = THREE, (0, 2, 3)
        for sites, files, seats, expected, said in (
            ("xxyz", [apart], (0, 2, 3), SiteSurvival(2, 2, 1), "any one site neither loses a file nor stops dfs"),
            ("xxyz", [], (0, 2, 3), SiteSurvival(2, 2, 1), "any one site neither loses a file nor stops dfs"),
            ("xxyz", [apart], (0, 1, 2), SiteSurvival(2, 1, 0), "survive the loss of any one site, but dfs may stop"),
            ("xxxy", [apart], (0, 1, 2), SiteSurvival(1, 0, 0), "The list of the files would not survive"),
            ("xxxy", [apart, COPIES], (0, 1, 3), SiteSurvival(0, 1, 0), "Some files would not survive"),
            ("xxxy", [SHARDS], (0, 1, 3), SiteSurvival(0, 1, 0), "Some files would not survive"),
        ):
            health = assess(served(hosts="abcd", sites=sites, files=files, seats=seats))
            self.assertEqual(health.survives.sites, expected, (sites, files, seats))
            self.assertIn(said, health.verdict.detail)

    def test_one_site(self):
        """Without several sites nothing is said of them."""
        for sites in ("", "xxxx"):
            health = assess(served(hosts="abcd", sites=sites, files=[COPIES]))
            self.assertIsNone(health.survives.sites)
            self.assertNotIn("site", health.verdict.detail)

    def test_machines_without_a_site(self):
        """They count as one site, and status says so."""
        health = assess(served(hosts="abcd", sites="x", files=[]))
        self.assertEqual(health.survives.sites, SiteSurvival(1, 1, 0))
        self.assertIn("The machines without --site count as one site.", health.verdict.detail)
