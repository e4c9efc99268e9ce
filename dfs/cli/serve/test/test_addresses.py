"""The address that `dfs serve` advertises, and what `dfs invite` says of it."""

from types import SimpleNamespace

from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.parse import parse
from dfs.cli.serve.install import named_arguments
from dfs.cli.serve.invite import address_note
from dfs.client.logins import Login
from dfs.runtime.errors import NameNotFound
from dfs.serve import network


class AdvertiseTests(SynchronousTestCase):
    def test_hosts(self):
        """It takes addresses and names, and the service keeps it with the site."""
        for given, kept in (
            ("100.64.0.1",) * 2,
            ("[FD7A::1]", "fd7a::1"),
            ("NAS.example.ts.net.", "nas.example.ts.net"),
        ):
            options = parse(["serve", "--install", "--advertise", given, "--site", "home"])
            self.assertEqual([each.text for each in named_arguments(options)], [f"--advertise={kept}", "--site=home"])

    def test_look_up(self):
        """Names that are unknown or slow are passed over.  Nothing is looked up beside an IP address."""
        answers = {"late": lambda: fail(NameNotFound("late", "")), "slow": Deferred, "nas": lambda: succeed(("::5",))}
        clock = Clock()
        runtime = SimpleNamespace(reactor=clock, names=SimpleNamespace(addresses=lambda host: answers[host]()))
        for peers, found in ((["late:1", "slow:2", "nas:3"], ["[::5]:3"]), (["nas:3", "10.0.0.1:4"], [])):
            looking = Deferred.fromCoroutine(network.look_up(peers, runtime))
            clock.advance(network.LOOKUP_TIMEOUT)
            self.assertEqual(self.successResultOf(looking), found)

    def test_invitation(self):
        """The flag is named only on a machine of the cluster that has another address."""
        login = Login(bytes(16), "invitation.1", 1, bytes(32), ("192.168.1.10:7001", "192.168.1.10:7002"))
        note = address_note(login, {"192.168.1.10": "eth0", "100.64.0.1": "wg0"})
        self.assertIn("at 192.168.1.10. This machine also has 100.64.0.1 (wg0).", note)
        self.assertIn("--advertise", note)
        for own in ({"192.168.1.10": "eth0"}, {"192.168.1.77": "wlan0"}):
            self.assertNotIn("--advertise", address_note(login, own))
