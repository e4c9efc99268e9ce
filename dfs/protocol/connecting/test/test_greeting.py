"""Hello without a reactor."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.connecting import greeting


class GreetingTests(SynchronousTestCase):
    def test_own_host(self):
        """This machine's servers are greeted by loopback, or a running cluster would seem stopped without its VPN."""
        tried = []

        def refuse(place, _):
            tried.append(place)
            raise ConnectionRefusedError

        self.patch(greeting.socket, "create_connection", refuse)
        self.patch(greeting.own_hosts, "find", lambda: {"nas.vpn": "127.0.0.1"})
        for address in ("nas.vpn:7001", "other.vpn:7001"):
            self.assertIsNone(greeting.greet(b"c" * 16, address))
        self.assertEqual(tried, [("127.0.0.1", 7001), ("other.vpn", 7001)])
