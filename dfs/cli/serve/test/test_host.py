"""A server leaves its host as a process would end."""

import os
import socket

from twisted.internet.protocol import Factory, Protocol
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.serve.host import Host, HostedServer, Log


class EvictionTests(SynchronousTestCase):
    def test_work_for_a_lost_connection(self):
        """A server that did not stop in order may still ask its threads for work when its connections are closed.
        That is no error for the log, and the work ends before the server's files are closed."""
        orders, far_orders, near, far = (*socket.socketpair(), *socket.socketpair())
        host = Host(orders, Log(False, False))
        for each in (orders, far_orders, near, far, host._loop.poller):
            self.addCleanup(each.close)
        self.addCleanup(os.close, host._loop._waker)
        guest = host._guests[1] = HostedServer(host._loop, {"start": 1, "name": "m-1.m1"}, host._stopped)
        events = []

        class Tidy(Protocol):
            def connectionLost(self, reason):
                guest.threads.run(events.append, "tidied").addErrback(events.append)

        near.setblocking(False)
        guest.reactor.adoptStreamConnection(near.fileno(), socket.AF_UNIX, Factory.forProtocol(Tidy))
        host._evict(guest)
        host._releases[guest].join()
        self.assertEqual(events, ["tidied"])
