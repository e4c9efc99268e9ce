"""Numbers that are reserved on disk while others wait for them."""

from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.store.disk import StoreDisk
from dfs.chunkserver.store.numbers import Numbers
from dfs.chunkserver.test.fakes import CLUSTER, InlineThreads, fake_runtime
from dfs.disk.real import RealDisk


class NumbersTests(SynchronousTestCase):
    def test_dropped_while_it_extends(self) -> None:
        """A program that is dropped in the middle of extending (its process died) passes the lock to nobody."""
        threads = InlineThreads()
        threads.held = True
        disk = StoreDisk(fake_runtime(threads=threads), RealDisk(), Layout(self.mktemp(), CLUSTER), "chunk-1", 0)
        numbers = Numbers(disk, lambda wanted: succeed(None))
        dropped = numbers.take()
        dropped.send(None)
        second = Deferred.fromCoroutine(numbers.take())
        dropped.close()
        self.assertNoResult(second)
        self.assertEqual(len(numbers._extending.waiting), 1)
