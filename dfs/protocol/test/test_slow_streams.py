"""Streams over slow links, and to readers that take nothing."""

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.errors import Cancelled
from dfs.protocol.test.nodes import Sink, Source, Testbed, get_request, put_request
from dfs.protocol.values import BLOCK, Purpose


class SlowTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.bed = Testbed()
        self.service = self.bed.service
        self.connection = self.bed.dial(purpose=Purpose.BULK)

    def test_slow_link(self) -> None:
        """A link on which one block takes longer than a peer may be silent is no silence, in neither direction."""
        here, there = self.bed.here.ip, self.bed.there.ip
        for ends in ((here, there), (there, here)):
            self.bed.world.network.slow(*ends, 0.02, BLOCK / 10)
        Source(self.connection.open_put(put_request(), 5), 2 * BLOCK).start()
        self.bed.until(lambda: self.service.events[-1] == ("end", 2 * BLOCK, 2 * BLOCK, bytes(32)))
        self.connection = self.bed.dial(purpose=Purpose.BULK)
        events: list[Any] = []
        self.bed.until(self.connection.open_get(get_request(), Sink(events), 5))
        assert self.service.outgoing is not None
        Source(self.service.outgoing, 2 * BLOCK).start()
        self.bed.until(lambda: events)
        self.assertEqual(events, [("end", 2 * BLOCK, 2 * BLOCK, bytes(32))])

    def test_left_behind(self) -> None:
        """What a reader that gave up does not take is still told of, until it is taken or the connection ends; what
        follows on the connection does not count."""
        sink = Sink([])
        _, sink.stream = self.bed.until(self.connection.open_get(get_request(), sink, 60))
        outgoing, server = self.service.outgoing, self.service.connections[0]
        assert outgoing is not None
        sink.pause_at = 1
        Source(outgoing, 16 * BLOCK).start()
        self.bed.run(1)
        assert sink.stream is not None
        sink.stream.refuse(Cancelled("enough"))
        self.connection._port.pause("a reader that reads no more")
        self.bed.run(1)
        self.assertFalse(server.streaming)
        left = outgoing.buffered
        self.assertGreater(left, 0)
        server.send(b"more")
        self.assertEqual(outgoing.buffered, left)
        self.connection._port.resume("a reader that reads no more")
        self.bed.run(1)
        self.assertEqual(outgoing.buffered, 0)
