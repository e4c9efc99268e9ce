"""Where the gateway of `dfs serve` listens.  No port is opened."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.parse import parse
from dfs.cli.serve.command import gateway_addresses_of
from dfs.gateway.origin import origin_of
from dfs.runtime.address import parse_networks
from dfs.serve import network


class FamilyTests(SynchronousTestCase):
    def hosts(self, words="", interface="0.0.0.0", has_ipv6=True, taken=()):
        """The hosts of HTTP and of HTTPS."""
        self.patch(network, "has_dual_stack", lambda: has_ipv6)
        self.patch(network, "why_not_free", lambda address: "in use" if str(address) in taken else "")
        self.found = gateway_addresses_of(parse(["serve", *words.split(), "/disk"]), interface, self.fail)
        return self.found.http.host, self.found.https.host

    def test_default(self):
        """All ports take both families, and people are still shown the machine's address."""
        self.assertEqual(self.hosts("--gateway 80 --console 9001"), ("::", "::"))
        self.assertIn(r"--console=tcp6:9001:interface=\:\:", self.found.flags)
        self.assertEqual(self.found.urls("192.0.2.1"), ["http://192.0.2.1:80", "https://192.0.2.1:9443"])

    def test_fallback(self):
        """IPv4 is served alone by a kernel without IPv6, and on a port whose IPv6 side another program has."""
        self.assertEqual(self.hosts(has_ipv6=False), ("0.0.0.0", "0.0.0.0"))
        self.assertEqual(self.hosts(taken=["[::]:9000"]), ("0.0.0.0", "::"))

    def test_named_host(self):
        """A host that the owner has named is never widened."""
        self.assertEqual(self.hosts("--gateway 0.0.0.0:9000"), ("0.0.0.0", "0.0.0.0"))
        self.assertEqual(self.hosts("--https 0.0.0.0:9443"), ("::", "0.0.0.0"))
        self.assertEqual(self.hosts(interface="192.0.2.1"), ("192.0.2.1", "192.0.2.1"))

    def test_ipv4_clients(self):
        """Policies and the audit log get their plain addresses, and --trusted-proxy takes both forms."""
        self.assertEqual(origin_of("::ffff:192.0.2.1", False, {}, ()).address, "192.0.2.1")
        for proxy in ("192.0.2.1", "::ffff:192.0.2.1", "::ffff:192.0.2.0/120"):
            for client in ("::ffff:198.51.100.7", "[::FFFF:c633:6407]:4711"):
                origin = origin_of("::ffff:192.0.2.1", False, {"x-forwarded-for": client}, parse_networks(proxy))
                self.assertEqual((origin.address, origin.proxy), ("198.51.100.7", "192.0.2.1"))

    def test_proxy_at_localhost(self):
        """A proxy that is sent to localhost uses both its addresses.  No other address gains trust by that."""
        forwarded = {"x-forwarded-for": "198.51.100.7"}
        for proxy in ("127.0.0.1", "::1", "127.0.0.0/8"):
            for peer in ("::1", "127.0.0.1", "::ffff:127.0.0.1"):
                self.assertEqual(origin_of(peer, False, forwarded, parse_networks(proxy)).address, "198.51.100.7")
        for proxy, peer in ("127.0.0.2", "::1"), ("::1", "127.0.0.2"), ("192.0.2.1", "::1"):
            self.assertEqual(origin_of(peer, False, forwarded, parse_networks(proxy)).address, "")
