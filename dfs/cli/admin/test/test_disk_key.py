"""`dfs disk-key`: no step loses a key that a disk still needs."""

import os
from types import SimpleNamespace

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.test.fakes import fake_runtime
from dfs.cli.admin import disk_key
from dfs.cli.errors import CommandFailed
from dfs.cli.parse import parse
from dfs.disk.keys import DiskKeys, key_id
from dfs.disk.real import RealDisk
from dfs.protocol.values import NodeState


class DiskKeyTests(SynchronousTestCase):
    def setUp(self):
        self.path, self.runtime, self.said, self.chunk_servers = os.path.abspath(self.mktemp()), fake_runtime(), [], []
        self.successResultOf(self.command("create"))
        (self.first,) = self.keys()

    async def status(self):
        return self

    def command(self, action, *client):
        options = parse(["disk-key", action, self.path])
        return Deferred.fromCoroutine(getattr(disk_key, action)(*client, options, self.runtime, self.said.append))

    def keys(self):
        return DiskKeys.read(RealDisk(), self.path).keys

    def test_create(self):
        """The file is private, the user is told what its loss means, and it is never replaced."""
        self.assertEqual(os.stat(self.path).st_mode & 0o077, 0)
        self.assertIn("the files are lost", self.said[0])
        self.failureResultOf(self.command("create"), CommandFailed)
        self.assertEqual(self.keys(), (self.first,))

    def test_foreign_group(self):
        """The owner replaces a file whose group it may not give, unless that group would lose its rights."""

        def refuse(*words):
            raise PermissionError

        self.patch(os, "chown", refuse)
        for mode in 0o400, 0o644:
            os.chmod(self.path, mode)
            self.successResultOf(self.command("rotate"))
            self.assertEqual(os.stat(self.path).st_mode & 0o777, mode)
        os.chmod(self.path, 0o640)
        refused = self.failureResultOf(self.command("rotate"), CommandFailed).value
        self.assertIn(f"`chmod 600 {self.path}`", refused.hint)
        self.assertEqual((len(self.keys()), os.path.exists(f"{self.path}.new")), (3, False))

    def test_rotate_and_retire(self):
        """The former key stays until every server is known to do without it and one uses the new key."""
        os.chmod(self.path, 0o640)
        self.successResultOf(self.command("rotate"))
        new, old = self.keys()
        self.assertEqual((old, os.stat(self.path).st_mode & 0o777), (self.first, 0o640))

        def retire(*keys):
            disks = [key and SimpleNamespace(key=key_id(key)) for key in keys]
            self.chunk_servers = [SimpleNamespace(name="chunk", disk=disk, state=NodeState.DEAD) for disk in disks]
            return self.command("retire", self)

        for keys in ((new, old), (new, None), (b"another",), ()):
            self.failureResultOf(retire(*keys), CommandFailed)
        self.assertEqual(self.keys(), (new, old))
        self.successResultOf(retire(new, b"another"))
        self.assertEqual(self.keys(), (new,))
