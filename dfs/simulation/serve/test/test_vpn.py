"""A machine whose VPN is down."""

from dfs.runtime import own_hosts
from dfs.simulation.serve import vpn
from dfs.simulation.serve.test.test_recovery import ServeCase
from dfs.test.marks import slow


class VpnTests(ServeCase):
    def setUp(self):
        super().setUp()
        self.owner.has_vpn = True

    def restart_without_vpn(self, machine):
        vpn.take_down(self.owner, machine)
        machine.start()
        self.wait(vpn.NOTICED_AFTER)
        self.do(vpn.check_without_vpn(self.owner, machine))

    @slow
    def test_one_machine(self):
        """A machine with all members serves after a restart without its VPN."""
        self.restart_without_vpn(self.machine(3))

    @slow
    def test_check_can_fail(self):
        """The check fails if the servers of a machine reach each other at the advertised address."""
        self.patch(own_hosts, "of_flags", lambda *_: {})
        self.assertRaises(AssertionError, self.restart_without_vpn, self.machine(1))

    @slow
    def test_two_machines(self):
        """The machine with most members goes on, and the other stops.  Each names its address until that is back."""
        large, small = self.machine(2), self.machine(1)
        self.wait()
        self.restart_without_vpn(large)
        first, *_ = self.do(self.owner.status(large)).problems
        self.assertIn(f"{large.name} does not have its address {large.advertise}", first.summary)
        vpn.bring_up(self.owner, large)
        self.wait()
        self.assertEqual(self.do(self.owner.health()).problems, ())

        self.restart_without_vpn(small)
        (problem,) = self.do(self.owner.status(small)).problems
        self.assertIn(f"{small.name} does not have its address {small.advertise}", problem.summary)
        self.assertIn("VPN", problem.advice[0].text)
        vpn.bring_up(self.owner, small)
        self.wait()
        self.assertTrue(self.do(self.owner.store(small, b"afterwards")))
