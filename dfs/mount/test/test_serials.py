"""Which ``st_ino`` a new version of a file gets while a program reads the former one."""

import stat

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.mount.inodes import Inodes
from dfs.mount.names import Name
from dfs.protocol.messages import FileInfo


class SerialTests(SynchronousTestCase):
    def setUp(self):
        self.inodes = Inodes(Clock(), "")

    def learn(self, file_id, opening=False, asked_at=1.0):
        info = FileInfo("log", file_id, 1, bytes(32), 1, 1 << 20, 1, 0)
        return self.inodes.learn(self.inodes.root, Name("log", stat.S_IFREG, None, info), asked_at, opening)

    def serials(self, opening):
        former = self.learn(7)
        former.readers = 1
        return former.serial, self.learn(8, opening).serial

    def test_open(self):
        """An ``open`` that finds a new version keeps the number that ``cp`` has just seen."""
        former, present = self.serials(opening=True)
        self.assertEqual(present, former)

    def test_repeated_look_up(self):
        """The kernel forgets the two latest versions, and asks again.  The reader's older number does not come back."""
        self.serials(opening=False)
        seen = self.learn(8)
        found = self.learn(9, opening=True)
        for inode in (seen, found):
            self.inodes.forget(inode.number, 0)
        self.assertEqual(self.learn(9, opening=True).serial, seen.serial)

    def test_late_look_up(self):
        """On a busy machine, seconds can pass before the kernel repeats its look-up."""
        former = self.learn(7)
        for inode in (former, self.learn(8)):
            self.inodes.forget(inode.number, 0)
        self.assertEqual(self.learn(8, asked_at=5.0).serial, former.serial)

    def test_stat(self):
        """Any other look-up gives a new number, by which ``tail -F`` knows to open the file again."""
        former, present = self.serials(opening=False)
        self.assertNotEqual(present, former)
