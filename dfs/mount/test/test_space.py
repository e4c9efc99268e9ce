"""What the mount's check of the quota and the free space costs, and what it does without an answer."""

import errno
import stat
from random import Random

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.client import base
from dfs.client.errors import PermissionDenied
from dfs.mount.inodes import CACHE_SECONDS, Inodes
from dfs.mount.open_file import OpenFile
from dfs.mount.space import ANSWER_TIMEOUT, REPORT_SECONDS, RETURN_POLL_INTERVAL, RETURN_TIMEOUT, Space
from dfs.mount.test.test_drafts import on_mount
from dfs.mount.write_back import WriteBack
from dfs.protocol.errors import UnknownRequest
from dfs.protocol.messages import FolderInfo, FolderSettings, FreeSpace, Usage
from dfs.protocol.redundancy import Scheme, current_capacity
from dfs.protocol.values import CHUNK_SIZE, Properties
from dfs.runtime.concurrency import pause
from dfs.runtime.options import HEARTBEAT_INTERVAL
from dfs.test.marks import simulated


class Folders:
    """A client that knows one top folder, which holds 60 of 100 bytes.  It is the local disk too."""

    def __init__(self):
        self.folders = self
        self.questions = 0
        self.used = 60
        self.answered = succeed(None)
        self.space = FreeSpace(10_000, 10_000)
        self.local_room = 10_000

    async def free_space(self, name, replication, wanted=0):
        return self.space

    def room(self, wanted):
        return self.local_room

    async def info(self, folder):
        self.questions += 1
        await self.answered
        return FolderInfo(True, True, 0, FolderSettings())

    async def usage(self, prefix):
        yield Usage(prefix, 1, self.used, 100)


class SpaceTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.cluster = Folders()
        inodes = Inodes(self.clock, "office/")
        self.file = inodes.add(inodes.root, "a", stat.S_IFREG, Properties(), 0)
        write_back = WriteBack(False, inodes, self.cluster, lambda: "", self.fail)
        self.space = Space(self.cluster, inodes, {self.file: OpenFile(self.file, 0, 0)}, self.cluster, write_back, None)

    def admit(self, size, length=0):
        return Deferred.fromCoroutine(self.space.admit(self.file, size, length))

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

    def assert_full(self, admitting):
        self.assertEqual(self.failureResultOf(admitting, OSError).value.errno, errno.ENOSPC)

    def test_each_limit(self):
        """The least of the three limits refuses a write.  ``df`` counts the local disk only when that is full."""
        for free, local, number, shown in (
            (30, 1000, errno.ENOSPC, 30),
            (1000, 1000, errno.EDQUOT, 40),
            (1000, 30, errno.ENOSPC, 40),
            (1000, 0, errno.ENOSPC, 0),
        ):
            self.cluster.space, self.cluster.local_room = FreeSpace(10_000, free), local
            self.assertEqual(self.successResultOf(self.space.total_and_free(self.file))[1], shown)
            self.assertEqual(self.failureResultOf(self.admit(41, 41), OSError).value.errno, number)

    def test_sent_a_moment_ago(self):
        """The leader's figure lags behind what was just sent.  So a write that would not fit besides waits for the
        disks' next reports.
        """
        for free in (10, 30):
            self.setUp()
            self.cluster.space = FreeSpace(100, 30)
            self.successResultOf(self.admit(20, 20))
            second = self.admit(40, 20)
            self.clock.pump([RETURN_POLL_INTERVAL] * 2)
            self.assertNoResult(second)
            self.cluster.space = FreeSpace(100, free)
            self.clock.pump([RETURN_POLL_INTERVAL] * int(REPORT_SECONDS / RETURN_POLL_INTERVAL))
            (self.assert_full if free < 20 else self.successResultOf)(second)

    def test_two_heartbeats_behind(self):
        """A heartbeat carries what was measured at the one before.  Until then the sent bytes are not free again."""
        self.cluster.space = FreeSpace(100, 30)
        self.successResultOf(self.admit(20, 20))
        second = self.admit(40, 20)
        self.clock.pump([RETURN_POLL_INTERVAL] * int(2 * float(HEARTBEAT_INTERVAL.default) / RETURN_POLL_INTERVAL))
        self.assertNoResult(second)

    def test_space_is_returning(self):
        """A write waits for space that is being freed, but not for ever."""
        self.cluster.space = FreeSpace(100, 0, is_returning=True)
        first = self.admit(10, 10)
        self.clock.pump([RETURN_POLL_INTERVAL] * int(RETURN_TIMEOUT / RETURN_POLL_INTERVAL))
        self.assert_full(first)
        second = self.admit(10, 10)
        self.assertNoResult(second)
        self.cluster.space = FreeSpace(100, 10)
        self.clock.advance(RETURN_POLL_INTERVAL)
        self.successResultOf(second)

    def test_disks_are_away(self):
        """Disks that do not answer are not full."""
        self.cluster.space = FreeSpace(0, 0, is_known=False)
        self.successResultOf(self.admit(10, 10))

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


@simulated
class LeaderTests(SynchronousTestCase):
    folder = "/unused"

    @on_mount
    async def test_trash_counts_for_its_bucket(self, mount):
        """The leader's number is that of the status, and grows by the trash that would give way to a mount."""
        size = 1 << 20
        await self.fs.upload(Random(1).randbytes(size), "a/film")
        await pause(self.reactor, 10)
        before = await self.fs.free_space("a/")
        disks = [(each.name, "", each.free) for each in (await self.fs.status()).chunk_servers]
        self.assertTrue(0 <= current_capacity(Scheme.copies(3), disks) - before.free <= 2 * CHUNK_SIZE)

        await self.fs.delete("a/film")
        await pause(self.reactor, 10)
        for name, gain in (("a/", size), ("", size), ("b/", 0)):
            self.assertLess(abs((await self.fs.free_space(name)).free - before.free - gain), size // 5, name)

    @on_mount
    async def test_former_release(self, mount):
        """A leader of 0.8.0 names no number.  ``df`` then has an estimate, by which nothing is refused."""
        exact = await self.fs.free_space("a/")

        def unknown(*_):
            raise UnknownRequest("this leader is older")

        self.patch(base, "GetFreeSpace", unknown)
        estimate = await self.fs.free_space("a/")
        self.assertFalse(estimate.is_known)
        self.assertLess(abs(estimate.free - exact.free), exact.free // 10)
