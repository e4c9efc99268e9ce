"""Where the sign-in page sends a browser that came by plain HTTP."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway.console.https import OFF, PROXIED, way_to_https
from dfs.gateway.origin import Origin, Route
from dfs.runtime.address import Address

DIRECT = Origin(Route.DIRECT, "10.0.0.9", "http")
EVERYWHERE = Address("0.0.0.0", 9443)


class WayTests(SynchronousTestCase):
    def test_port(self):
        """The browser keeps the host that it has used, unless HTTPS is served at only one address."""
        for listening, host in (
            (EVERYWHERE, ""),
            (Address("::", 9443), ""),
            (Address("10.0.0.5", 9443), "10.0.0.5"),
            (Address("fd00::5", 9443), "[fd00::5]"),
        ):
            self.assertEqual(way_to_https(listening, "", DIRECT, False), {"host": host, "port": 9443, "note": ""})

    def test_none(self):
        """No address is offered that the browser cannot reach."""
        for listening in (None, Address("127.0.0.1", 9443)):
            self.assertEqual(way_to_https(listening, "http://nas:9000", DIRECT, False), {"note": OFF})
        self.assertEqual(way_to_https(EVERYWHERE, "", Origin(Route.UNKNOWN_PROXY), False), {"note": PROXIED})

    def test_external_url(self):
        """The owner's own HTTPS address comes first."""
        self.assertEqual(way_to_https(None, "https://s3.test", DIRECT, False)["url"], "https://s3.test/_console/")

    def test_container(self):
        """Its inner address is not named, and its port may have to be published."""
        way = way_to_https(Address("172.18.0.2", 9443), "", DIRECT, True)
        self.assertEqual(way["host"], "")
        self.assertIn("publish the port 9443", way["note"])
