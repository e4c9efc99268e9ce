"""The times of folders, which a mount stores a moment after their names have changed."""

import stat

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.mount.inodes import Inodes
from dfs.mount.namespace import Namespace
from dfs.protocol.values import Properties


class AwayCluster:
    """A client whose calls have had no answer for five seconds."""

    def set_properties(self, *_, **__):
        return Deferred()

    def obstacle(self, after):
        return "no leader" if after < 5 else ""


class FolderTimeTests(SynchronousTestCase):
    def test_given_up(self):
        """A mount that stops need not wait its whole patience for the time of a folder."""
        inodes = Inodes(Clock(), "")
        namespace = Namespace(AwayCluster(), inodes, None)
        first, second = (inodes.add(inodes.root, name, stat.S_IFDIR, Properties(), 0) for name in "ab")
        first.version = second.version = 1
        namespace.touched |= {first: 1, second: 1}
        storing = Deferred.fromCoroutine(namespace.store_time(first))

        namespace.give_up_times(10)
        self.assertNoResult(storing)
        namespace.give_up_times(4)
        self.successResultOf(storing)
        self.assertEqual(namespace.touched, {})
        self.assertFalse(first.dentry.lock.locked)
