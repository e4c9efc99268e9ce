"""Which cluster a program reaches."""

import os

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactorClock
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.api import connect, find_meta
from dfs.client.errors import BadRequest
from dfs.runtime.errors import SettingError, ThreadsStopped
from dfs.runtime.local_cluster import CLUSTER_FILE, DEFAULT_FOLDER

CLUSTER = """
[[node]]
kind = "meta"
address = "127.0.0.1:7001"

[[node]]
kind = "chunk"
address = "127.0.0.1:7101"
"""


class ConnectTests(SynchronousTestCase):
    """The first argument of `connect`, and what stands for it."""

    def setUp(self) -> None:
        self.addCleanup(os.chdir, os.getcwd())
        folder = self.mktemp()
        os.makedirs(folder)
        os.chdir(folder)
        self.patch(os, "environ", {"XDG_CONFIG_HOME": os.getcwd()})  # not the logins of whoever runs the tests

    def write_cluster(self, text: str) -> None:
        os.makedirs(DEFAULT_FOLDER)
        with open(os.path.join(DEFAULT_FOLDER, CLUSTER_FILE), "w", encoding="utf-8") as file:
            file.write(text)

    def test_no_address(self) -> None:
        """Without an address it is the cluster that the command takes: that of DFS_META, else the one started here."""
        error = self.assertRaises(BadRequest, find_meta, None)
        self.assertIn(os.path.abspath(DEFAULT_FOLDER), error.hint)
        self.write_cluster(CLUSTER)
        self.assertEqual(find_meta(None), ["127.0.0.1:7001"])
        os.environ["DFS_META"] = "host:1,other:2"
        self.assertEqual(find_meta(None), ["host:1", "other:2"])
        self.assertEqual(find_meta(["third:3"]), ["third:3"])

    def test_current_folder_is_gone(self) -> None:
        """A program that has run for long still connects after its folder was removed."""
        os.rmdir(os.getcwd())
        self.assertEqual(find_meta("host:1"), ["host:1"])
        self.assertRaises(BadRequest, find_meta, None)

    def test_nothing_in_an_argument(self) -> None:
        """An argument without an address is a mistake, not a wish for another cluster."""
        self.write_cluster(CLUSTER)
        self.assertRaises(BadRequest, find_meta, "")

    def test_damaged_file(self) -> None:
        """A cluster file that cannot be read is named."""
        self.write_cluster("[[")
        self.assertIn(CLUSTER_FILE, str(self.assertRaises(SettingError, find_meta, None)))

    def test_patience(self) -> None:
        """`patience` says how long calls go on without progress."""
        self.assertEqual(connect("host:1", Clock(), patience=2.0)._context.patience, 2.0)
        self.assertEqual(connect("host:1", Clock())._context.patience, 30.0)

    def test_threads_end(self) -> None:
        """A program that connects again and again keeps no threads of clients that were closed."""
        reactor = MemoryReactorClock()
        client = connect("127.0.0.1:1", reactor)
        closing = Deferred.fromCoroutine(client.close())
        reactor.advance(1.0)
        self.successResultOf(closing)
        self.assertRaises(ThreadsStopped, client._context.runtime.threads.serial_executor, "more")

    def test_no_reactor(self) -> None:
        """Who has no reactor is told which modules need none."""
        self.assertIn("dfs.client.blocking", str(self.assertRaises(TypeError, connect, "host:1")))
