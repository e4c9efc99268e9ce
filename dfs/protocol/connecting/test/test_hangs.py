"""A pool leaves a server that hangs, and no other."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.connecting.pool import BulkPool
from dfs.protocol.errors import DeadlinePassed, Disconnected
from dfs.protocol.test.nodes import Source, Testbed, identity, put_request
from dfs.protocol.values import BLOCK, Role


class HangTests(SynchronousTestCase):
    def setUp(self):
        self.bed = Testbed()
        self.pool = BulkPool(self.bed.here.runtime, identity(Role.CHUNK, "chunk-1"), per_address=2)

    def acquire(self):
        return self.pool.acquire(self.bed.bulk_address, "chunk-9")

    def put(self, length=BLOCK):
        """The answer to a put, which the server never gives."""
        stream = self.bed.until(self.acquire()).open_put(put_request(length), 60.0)
        Source(stream, length).start()
        self.bed.run(0.1)  # until the server has finished Hello too
        return stream.answer

    def test_hang(self):
        """A put, a new connection and a caller in the queue all fail after about three seconds."""
        answer = self.put()
        self.bed.there.pause(60)
        opening, queued = self.acquire(), self.acquire()
        self.bed.run(2.5)
        self.assertNoResult(answer)
        self.bed.run(1)
        self.failureResultOf(answer, Disconnected)
        self.failureResultOf(opening, DeadlinePassed)
        self.failureResultOf(queued, DeadlinePassed)
        self.assertTrue(self.pool.paths.is_silent(self.bed.bulk_address))

    def test_same_machine(self):
        """Another server of that machine is left within a second."""
        self.bed.there.pause(60)
        self.assertRaises(DeadlinePassed, self.bed.until, self.acquire())
        other = self.pool.acquire(self.bed.address)
        self.bed.run(1)
        self.failureResultOf(other, DeadlinePassed)

    def test_slow_disk(self):
        """A server that neither reads nor answers a put is waited for while it answers Hello."""
        self.bed.service.sink.pause_at = BLOCK
        answer = self.put(16 * BLOCK)
        self.bed.run(40)
        self.assertNoResult(answer)

    def test_own_pause(self):
        """The time for which both stood still does not count."""
        answer = self.put()
        self.bed.here.pause(15)
        self.bed.there.pause(16)
        self.bed.run(20)
        self.assertNoResult(answer)

    def test_overload(self):
        """A server that was back soon after a cut is endured for longer the next time."""
        answer = self.put()
        self.bed.there.pause(4)
        self.bed.run(5)
        self.failureResultOf(answer, Disconnected)
        answer = self.put()
        self.bed.there.pause(4)
        self.bed.run(10)
        self.assertNoResult(answer)
