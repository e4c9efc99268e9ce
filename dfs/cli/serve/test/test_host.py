"""A server leaves its host as a process would end."""

import os
import socket
import threading
from pathlib import Path
from types import SimpleNamespace

from twisted.internet.defer import Deferred, fail, maybeDeferred
from twisted.internet.protocol import Factory, Protocol
from twisted.logger import LogLevel
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from dfs.cli.serve.host import Host, HostedServer, Log
from dfs.kv.errors import StoreFailed
from dfs.runtime.errors import ThreadsStopped
from dfs.runtime.reactors import Loop
from dfs.runtime.supervisor import ExitCause


class LogTests(SynchronousTestCase):
    def written(self, error, is_verbose):
        lines, event = [], {"log_level": LogLevel.critical, "log_format": "job 7 failed", "log_failure": Failure(error)}
        patch = self.patch(os, "write", lambda _, line: lines.append(line.decode()))
        Log(is_verbose, False).write("nas-1", event)
        patch.restore()
        return "".join(lines)

    def test_work_of_an_ending_server(self):
        """Work that finds its server's threads stopped is one line, and only with --verbose.  A defect is told."""
        stopped = ThreadsStopped("pool")
        self.assertEqual(self.written(stopped, False), "")
        self.assertEqual(self.written(stopped, True), "nas-1: job 7 failed, because the server is stopping\n")
        self.assertIn("KeyError", self.written(KeyError(), False))


class ExitCauseTests(SynchronousTestCase):
    def hosted(self, **order):
        loop = Loop()
        self.addCleanup(loop.poller.close)
        self.addCleanup(os.close, loop._waker)
        return HostedServer(loop, {"start": 1, "name": "m-1.m1", **order}, print)

    def test_running_server(self):
        """The cause is that of the server's first reason to end."""
        for was_stopped, cause in (False, ExitCause.WAS_REMOVED), (True, ExitCause.OTHER):
            server = self.hosted()
            server._service = SimpleNamespace(exit_cause=ExitCause.WAS_REMOVED)
            if was_stopped:
                server.stop("it was asked to stop")
            server.fail("any words")
            self.assertIs(server.exit_cause, cause)

    def test_refused_start(self):
        """A member whose log is damaged is refused before it is built, and that has a cause too."""
        folder = Path(self.mktemp())
        (folder / "raft").mkdir(parents=True)
        (folder / "raft/identity").write_bytes(b"damaged" * 20)
        flags = [
            f"--data={folder}",
            "--node-id=m-1.m1",
            "--peers=m-1.m1=127.0.0.1:1",
            "--listen=tcp:1:interface=127.0.0.1",
        ]
        key = Path(self.mktemp())
        key.write_text("00" * 32)
        key.chmod(0o600)
        server = self.hosted(plugin="dfs-meta", requires="", arguments=[*flags, f"--key-file={key}"])
        server.threads = SimpleNamespace(run=maybeDeferred)
        self.successResultOf(Deferred.fromCoroutine(server.start()))
        self.assertIs(server.exit_cause, ExitCause.DAMAGED_FOLDER, server.exit_message)


class EvictionTests(SynchronousTestCase):
    def test_gateway_with_a_hanging_read(self):
        """It has ended although that thread has not, so its successor can start."""
        loop, began, disk = Loop(), threading.Event(), threading.Event()
        self.addCleanup(loop.poller.close)
        self.addCleanup(os.close, loop._waker)
        server = HostedServer(loop, {"start": 1, "name": "gateway", "plugin": "dfs-s3"}, print)
        self.addCleanup(server.threads.join)
        self.addCleanup(disk.set)
        server.threads.run(lambda: (began.set(), disk.wait(30), disk.set()))
        began.wait()
        server.threads.stop()
        server.release()
        self.assertFalse(disk.is_set())

    def test_failed_stop(self):
        """A member that is stopped on a dead disk cannot close its tables.  It counts as failed."""
        loop, stopped = Loop(), []
        self.addCleanup(loop.poller.close)
        self.addCleanup(os.close, loop._waker)
        server = HostedServer(loop, {"start": 1, "name": "m-1.m1"}, stopped.append)
        server._service = SimpleNamespace(stopService=lambda: fail(StoreFailed("the disk failed")))
        server._stop()
        self.assertEqual(len(self.flushLoggedErrors(StoreFailed)), 1)
        self.assertEqual((stopped, server.has_failed), ([server], True))

    def test_work_for_a_lost_connection(self):
        """A server that did not stop in order may still ask its threads for work when its connections are closed.
        That is no error for the log, and the work ends before the server's files are closed."""
        orders, far_orders, near, far = (*socket.socketpair(), *socket.socketpair())
        host = Host(orders, Log(False, False))
        for each in (orders, far_orders, near, far, host._loop.poller):
            self.addCleanup(each.close)
        self.addCleanup(os.close, host._loop._waker)
        server = host._servers[1] = HostedServer(host._loop, {"start": 1, "name": "m-1.m1"}, host._stopped)
        events = []

        class Tidy(Protocol):
            def connectionLost(self, reason):
                server.threads.run(events.append, "tidied").addErrback(events.append)

        near.setblocking(False)
        server.reactor.adoptStreamConnection(near.fileno(), socket.AF_UNIX, Factory.forProtocol(Tidy))
        self.assertTrue(server.reactor.running)
        host._evict(server)
        self.assertFalse(server.reactor.running, "its Raft member would go on confirming reads")
        host._releases[server].join()
        self.assertEqual(events, ["tidied"])
