"""Endpoint descriptions: where a server listens, and whether it can."""

import socket
from typing import Any

from twisted.internet.protocol import Factory
from twisted.internet.testing import MemoryReactor
from twisted.trial.unittest import SynchronousTestCase

from dfs.runtime.address import Address
from dfs.runtime.errors import SettingError
from dfs.runtime.listening import BACKLOG, check_port_free, everywhere, server_endpoint


class ListeningTests(SynchronousTestCase):
    def listened(self, description: str) -> Any:
        """Port, backlog and interface that the reactor is given."""
        reactor = MemoryReactor()
        self.successResultOf(server_endpoint(reactor, description).listen(Factory()))
        port, _, backlog, interface = reactor.tcpServers[0]
        return port, backlog, interface

    def test_backlog(self) -> None:
        """A thousand callers may wait at once, unless the description has a number of its own."""
        self.assertEqual(self.listened("tcp:7"), (7, BACKLOG, ""))
        self.assertEqual(self.listened("tcp6:7:interface=\\:\\:1"), (7, BACKLOG, "::1"))
        self.assertEqual(self.listened("tcp:7:backlog=5"), (7, 5, ""))
        self.assertEqual(self.listened("tcp:7:127.0.0.1:5"), (7, 5, "127.0.0.1"))

    def test_no_endpoint(self) -> None:
        """What is no endpoint is refused with a sentence that quotes it."""
        for wrong in ("nonsense", "tcp:x", "", "tcp:1:frob=2"):
            error = self.assertRaises(SettingError, check_port_free, wrong)
            self.assertIn(f"--listen {wrong}:", str(error))

    def test_port_in_use(self) -> None:
        """A port that is taken is refused, of either family; a free one is given back."""
        for family, host in ((socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")):
            taken = socket.socket(family, socket.SOCK_STREAM)
            self.addCleanup(taken.close)
            try:
                taken.bind((host, 0))
            except OSError:
                continue  # this machine has no IPv6
            taken.listen(1)
            port = taken.getsockname()[1]
            where = f"tcp{'6' if ':' in host else ''}:{port}:interface={host.replace(':', chr(92) + ':')}"
            self.assertIn("in use", str(self.assertRaises(SettingError, check_port_free, where)))
            taken.close()
            check_port_free(where)
            check_port_free(where)

    def test_everywhere(self) -> None:
        """The default takes callers of the advertised address's family; a name may be one of either."""
        self.assertEqual(everywhere(Address("10.0.0.1", 7)), "tcp:7")
        self.assertEqual(everywhere(Address("fd00::4", 7)), "tcp6:7")
        for both, expected in ((True, "tcp6:7"), (False, "tcp:7")):
            self.patch(socket, "has_dualstack_ipv6", lambda both=both: both)
            self.assertEqual(everywhere(Address("meta1.example", 7)), expected)
