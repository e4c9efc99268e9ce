"""Whose servers run where a cluster file says."""

import fcntl
import os
import socket

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.real import RealDisk
from dfs.runtime.errors import SettingError
from dfs.runtime.local_cluster import meta_addresses


class CopiedFolderTests(SynchronousTestCase):
    """A cluster's folder, of which another one may be the copy."""

    def setUp(self) -> None:
        self.folder = os.path.abspath(self.mktemp())
        self.lock = f"{self.folder}/meta-1/data/LOCK"
        os.makedirs(os.path.dirname(self.lock))
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(self.listener.close)
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"

    def addresses(self) -> list[str]:
        """What a command would ask."""
        nodes = [{"kind": "meta", "name": "meta-1", "address": self.address}, {"kind": "chunk", "address": "h:1"}]
        return meta_addresses(self.folder, {"node": nodes})

    def test_servers_of_another_folder(self) -> None:
        """Who listens there and does not hold the folder's lock was started elsewhere: nothing is asked of it."""
        with open(self.lock, "w", encoding="utf-8"):
            pass
        error = self.assertRaises(SettingError, self.addresses)
        self.assertIn(f"{self.address} belongs to another folder, and {self.folder}", str(error))
        self.listener.close()
        self.assertEqual(self.addresses(), [self.address])

    def test_own_servers(self) -> None:
        """Who holds the lock is the folder's own; so is whoever runs where no lock tells."""
        self.assertEqual(self.addresses(), [self.address])
        lock = RealDisk().lock(self.lock)
        self.addCleanup(lock.release)
        self.assertEqual(self.addresses(), [self.address])

    def test_server_that_just_ends(self) -> None:
        """A node that dies between the looks at its port and at its lock is no stranger."""
        RealDisk().lock(self.lock).release()
        self.patch(fcntl, "flock", lambda *_: self.listener.close())
        self.assertEqual(self.addresses(), [self.address])
