"""What a node lives on in production."""

import resource
import subprocess
import sys
import time

from twisted.internet.testing import MemoryReactorClock
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from dfs.runtime.interfaces import IThreads
from dfs.runtime.real import real_runtime, serving_runtime


class RealRuntimeTests(SynchronousTestCase):
    """real_runtime"""

    def test_parts(self) -> None:
        """It holds the given reactor, threads, the kernel's entropy and wall clock, and its own randomness."""
        reactor = MemoryReactorClock()
        one, other = real_runtime(reactor), real_runtime(reactor)
        self.assertIs(one.reactor, reactor)
        verifyObject(IThreads, one.threads)
        self.assertNotEqual(one.random.random(), other.random.random())
        self.assertEqual((len(one.entropy(32)), one.entropy(32) == one.entropy(32)), (32, False))
        self.assertLess(abs(one.wall_time() - time.time()), 60)

    def test_descriptors(self) -> None:
        """A process that serves has as many file descriptors as the kernel lets it, not the few of a login."""
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        resource.setrlimit(resource.RLIMIT_NOFILE, (500, hard))
        self.assertGreater(serving_runtime(MemoryReactorClock()).descriptors, 500)
        self.assertEqual(resource.getrlimit(resource.RLIMIT_NOFILE), (hard, hard))

    def test_end(self) -> None:
        """A process that is done ends, though a name that it asked for is still being looked up."""
        script = """
import socket, time
from twisted.internet import reactor
from dfs.protocol.connecting.dial import connect
from dfs.protocol.interfaces import Identity
from dfs.protocol.values import Purpose, Role
from dfs.runtime.real import real_runtime
socket.getaddrinfo = lambda *_, **settings: time.sleep(60)
connect(real_runtime(reactor), "slow.example:7000", Identity(Role.CLIENT, "x", b"", b"i" * 16, b""), Purpose.CONTROL)
reactor.callLater(0.1, reactor.stop)
reactor.run()
"""
        subprocess.run([sys.executable, "-c", script], check=True, timeout=30)
