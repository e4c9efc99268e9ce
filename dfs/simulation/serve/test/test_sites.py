"""Homes behind a VPN, each a site."""

from dfs.metaserver.background import sweep
from dfs.protocol.redundancy import Scheme
from dfs.simulation.serve import sites
from dfs.simulation.serve.test.test_recovery import ServeCase
from dfs.test.marks import slow


class SiteTests(ServeCase):
    def homes(self):
        """Two machines share a home, and the third home joins after files were stored."""
        self.owner.sites = iter("aabc")
        self.owner.has_vpn = True
        return [self.machine(1) for _ in range(4)]

    @slow
    def test_home_burns_down(self):
        """Copies and members move to the new home, so the one with two machines may be lost."""
        first, second, third, _ = self.homes()
        self.do(sites.check_sites(self.owner))
        first.cut_power()
        second.cut_power()
        self.wait()
        self.assertTrue(self.do(self.owner.store(third, b"afterwards")))
        self.assertTrue(self.do(self.owner.health(third)).can_read)

    @slow
    def test_witness(self):
        """It keeps two homes serving only if it stands at a third site."""
        self.owner.sites = iter("aba")
        self.machine(1)
        self.machine(1)
        witness = self.machine(0)
        for site, survived in (("a", 0), ("c", 1)):
            witness.site = site
            witness.start()
            self.settle()
            self.assertEqual(self.do(self.owner.health()).survives.sites.without_pause, survived)

    @slow
    def test_spread_after_a_trim(self):
        """A chunk whose surplus copy hid that it lies at one site is spread after the trim, without a sweep."""
        self.patch(sweep, "begin_if_due", lambda walk, *_: (walk, False))
        self.owner.sites = iter("ab")
        self.machine(3)
        file = self.store()
        (drive,) = self.machine(1).drives.values()
        self.assertNotIn((file, 0), self.owner.ledger.holdings([drive]).replicas)
        self.ask(lambda client: client.folders.set_redundancy("", Scheme.copies(2)))
        self.wait()
        self.assertIn((file, 0), self.owner.ledger.holdings([drive]).replicas)

    @slow
    def test_false_promise(self):
        """The check fails if a machine is not where it says."""
        machines = self.homes()
        self.do(sites.check_sites(self.owner))
        machines[3].site = machines[2].site
        self.assertIn(
            "status denies it", str(self.assertRaises(AssertionError, self.do, sites.check_sites(self.owner)))
        )
