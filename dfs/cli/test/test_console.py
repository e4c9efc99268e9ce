"""Which way into the console `dfs console` offers to another computer."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.admin.console import remote_url, tunnel_notes
from dfs.gateway.console.tokens import Token

TICKET = Token("DFS0", "20260101", 100, 7)


def gateway(url, name="elsewhere:9443", state="alive"):
    return {"name": name, "url": url, "state": state}


class RemoteTests(SynchronousTestCase):
    def test_url(self):
        """It is one of HTTPS that other computers reach, of a gateway that is alive, and if possible of this one."""
        for gateways, expected in (
            ([gateway("http://nas:9000")], ""),
            ([gateway("https://127.0.0.1:9443"), gateway("https://[::1]:9443")], ""),
            ([gateway("https://a:9443", state="silent"), gateway("https://b:9443")], "https://b:9443"),
            ([gateway("https://a:9443"), gateway("https://b:9443", "127.0.0.1:9443")], "https://b:9443"),
        ):
            self.assertEqual(remote_url({"gateways": gateways}), expected)

    def test_tunnel(self):
        """It ends at the gateway's address, and begins at a port that a user may open."""
        for url, forwarding, last in (
            ("http://127.0.0.1:9000", "9000:127.0.0.1:9000", "Then open the link there."),
            ("http://10.0.0.5:9100", "9100:10.0.0.5:9100", f"http://127.0.0.1:9100/_console/#login={TICKET}"),
            ("http://[::1]:80", "'9000:[::1]:80'", f"http://127.0.0.1:9000/_console/#login={TICKET}"),
        ):
            _, command, then = tunnel_notes(url, TICKET)
            self.assertIn(f"ssh -N -L {forwarding} ", command)
            self.assertIn(last, then)
