"""A file keeps its time and its permissions on the way through the cluster."""

import os

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.download.download import restore_properties
from dfs.client.upload.sources import properties_of
from dfs.disk.real import RealDisk


class PropertyTests(SynchronousTestCase):
    def test_there_and_back(self):
        """To the nanosecond; without the bits that let a program run as somebody else."""
        path, other = self.mktemp(), self.mktemp()
        for name in (path, other):
            with open(name, "wb"):
                pass
        os.chmod(path, 0o4751)
        os.utime(path, ns=(1, 1_580_702_706_123_456_789))
        disk = RealDisk()
        restore_properties(disk, other, properties_of(disk.stat(path)))
        found = os.stat(other)
        self.assertEqual((found.st_mtime_ns, found.st_mode & 0o7777), (1_580_702_706_123_456_789, 0o751))
