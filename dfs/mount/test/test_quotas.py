"""What the mount's check of a quota costs, and what it does without an answer."""

import errno
import stat

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.errors import PermissionDenied
from dfs.mount.inodes import CACHE_SECONDS, Inodes
from dfs.mount.quotas import ANSWER_TIMEOUT, Quotas
from dfs.protocol.messages import FolderInfo, FolderSettings, Usage
from dfs.protocol.values import Properties


class Folders:
    """A client that knows one top folder, which holds 60 of 100 bytes."""

    def __init__(self):
        self.folders = self
        self.questions = 0
        self.used = 60
        self.answered = succeed(None)

    async def info(self, folder):
        self.questions += 1
        await self.answered
        return FolderInfo(True, True, 0, FolderSettings())

    async def usage(self, prefix):
        yield Usage(prefix, 1, self.used, 100)


class QuotaTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.cluster = Folders()
        inodes = Inodes(self.clock, "office/")
        self.file = inodes.add(inodes.root, "a", stat.S_IFREG, Properties(), 0)
        self.quotas = Quotas(self.cluster, inodes, [self.file])

    def admit(self, size):
        return Deferred.fromCoroutine(self.quotas.admit(self.file, size))

    def grow(self, size):
        self.successResultOf(self.admit(size))
        self.file.size, self.file.is_dirty = size, True

    def assert_refused(self, size):
        self.assertEqual(self.failureResultOf(self.admit(size), OSError).value.errno, errno.EDQUOT)

    def test_one_question_a_second(self):
        """Writes that fit ask the cluster once a second."""
        for size in range(1, 40):
            self.grow(size)
        self.assertEqual(self.cluster.questions, 1)
        self.clock.advance(CACHE_SECONDS)
        self.grow(40)
        self.assertEqual(self.cluster.questions, 2)
        self.assert_refused(41)

    def test_quota_below_the_usage(self):
        """The cluster then stores a file only if it shrinks enough, or is empty."""
        self.cluster.used, self.file.size = 150, 60
        self.assert_refused(60)
        self.assert_refused(11)
        self.successResultOf(self.admit(10))
        self.cluster.used = 500
        self.successResultOf(self.admit(0))

    def test_cluster_is_away(self):
        """One write waits briefly, and the others go into the local copy as before."""
        self.cluster.answered = Deferred()
        first = self.admit(1000)
        self.assertNoResult(first)
        self.clock.advance(ANSWER_TIMEOUT)
        self.successResultOf(first)
        self.grow(2000)
        self.assertEqual(self.cluster.questions, 1)

        self.cluster.answered.callback(None)
        self.assert_refused(2001)

    def test_may_not_list(self):
        """A user who may not see the usage writes without a check."""
        self.cluster.answered = Deferred()
        first = self.admit(1000)
        self.cluster.answered.errback(PermissionDenied("ann may not list"))
        self.successResultOf(first)
        self.assertEqual(self.clock.getDelayedCalls(), [])
