"""The kernel is told to drop what it keeps, also where the cluster reports no change."""

import os
import socket
from struct import unpack_from

from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.test.fakes import FakeCluster
from dfs.mount.channel import ANSWER, Channel
from dfs.mount.files import Files
from dfs.mount.inodes import PASSED_ON_SECONDS, Inodes
from dfs.mount.names import Name
from dfs.mount.namespace import Namespace
from dfs.mount.operations import Operations, Request
from dfs.mount.sending import WriteOptions
from dfs.runtime.concurrency import pause


class HeldThreads:
    """Runs a function only when the test says so, as if it waited for a lock of the kernel."""

    def __init__(self):
        self.held = []

    def run(self, function):
        self.held.append(turn := Deferred())
        return turn.addCallback(lambda _: function())


class LoanTests(SynchronousTestCase):
    """The fake cluster does not tell of changes, like a leader of 0.8.0."""

    def setUp(self):
        self.cluster = FakeCluster()
        client = self.cluster.client
        self.cluster.run(client.upload(b"", "a"))
        self.inodes = Inodes(self.cluster.host.reactor, "")
        self.root = self.inodes.root
        self.files = Files(client, None, self.inodes, WriteOptions("/unused", None, None), self.fail)
        self.namespace = Namespace(client, self.inodes, self.files)
        self.operations = Operations(self.inodes, self.namespace, self.files)
        self.loans = self.namespace.lookup.loans
        self.inode = self.cluster.run(self.namespace.lookup.look_up(self.root, "a", False))

    def lend(self):
        self.loans.lend(self.inode, Name("a", self.inode.type, None, self.inode.info))

    def request(self, inode):
        return Request(inode, (0, 0), 1, memoryview(b""), 0)

    def channel(self):
        """A channel, the kernel's end of it, and the threads that send its notices."""
        kernel, mount = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)
        self.addCleanup(kernel.close)
        self.addCleanup(mount.close)
        threads = HeldThreads()
        return Channel(mount.fileno(), self.operations, threads, self.fail), kernel, threads

    def look_up(self):
        inode = self.cluster.run(self.namespace.lookup.look_up(self.root, "a", False))
        self.inodes.count_look_up(inode)
        return inode

    def test_look_up_overtakes_a_notice(self):
        """The kernel then forgets the new version too.  Its ``st_ino`` stays, however late the next look-up comes."""
        channel, _, threads = self.channel()
        former = self.look_up()
        self.lend()
        self.cluster.run(self.cluster.client.upload(b"new", "a", replace=True))
        channel._poll()
        present = self.look_up()
        self.assertIsNot(present, former)
        threads.held.pop().callback(None)
        for inode in (former, present):
            self.inodes.forget(inode.number, 1)

        self.cluster.world.run_until(pause(self.inodes.reactor, 2 * PASSED_ON_SECONDS), 60)
        last = self.look_up()
        self.assertEqual(last.serial, former.serial)
        self.inodes.forget(last.number, 1)
        self.assertEqual(list(self.inodes.known.values()), [self.root])

    def test_eviction_after_a_recall(self):
        """A file that nobody looks up again does not outlast its eviction."""
        channel, _, threads = self.channel()
        self.look_up()
        self.lend()
        channel._poll()
        threads.held.pop().callback(None)
        self.inodes.forget(self.inode.number, 1)
        self.assertIn(self.inode.number, self.inodes.known)
        Deferred.fromCoroutine(channel._evict())
        self.assertNotIn(self.inode.number, self.inodes.known)

    def test_rename_overtakes_a_notice(self):
        """The kernel moves a name with its time of validity, so the new name is recalled too."""
        channel, kernel, threads = self.channel()
        self.lend()
        self.loans.poll()  # it has no news of the leader
        channel._poll()
        self.cluster.run(self.namespace.rename(self.root, "a", self.root, "b", replace=False))

        for part in (b"a", b"b"):
            self.assertEqual(len(threads.held), 1, part)
            threads.held.pop().callback(None)
            self.assertEqual(kernel.recv(100)[ANSWER.size + 16 :], part + b"\0")
            channel._poll()
        self.assertEqual(threads.held, [])

    def test_lent_while_open_for_writing(self):
        """The release ends that loan.  After a store that has failed, the kernel would keep the unstored size."""
        self.patch(self.files, "check_writable", lambda name: succeed(None))
        opened = self.cluster.run(self.operations.open(self.request(self.inode), os.O_WRONLY, 0))
        self.lend()
        self.cluster.run(self.operations.release(self.request(self.inode), *unpack_from("=Q", opened)))
        self.assertEqual(self.inodes.recalled, {self.inode.dentry})

    def test_listing_by_pages(self):
        """A rewind would not ask the mount, so the kernel loses such a listing before it hears of the end."""
        (handle,) = unpack_from("=Q", self.cluster.run(self.operations.opendir(self.request(self.root))))
        for position, is_end in ((0, False), (3, True)):
            request = self.request(self.root)
            answer = self.cluster.run(self.operations.readdirplus(request, handle, position, 4096))
            self.assertEqual([not answer, self.root in self.inodes.stale, request.needs_fresh_pages], [is_end] * 3)
