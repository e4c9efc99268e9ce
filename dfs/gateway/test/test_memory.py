"""All connections of a gateway stay within one bound of memory, and none keeps the others from working."""

import gc
import tracemalloc
from random import Random

from dfs.client.destination import MemoryDestination, PieceDestination
from dfs.gateway.http import LOOK, STALLED
from dfs.gateway.memory import ALLOWANCE, PATIENCE
from dfs.gateway.test.simulated import BOX, LEAST_MEMORY, GatewayCase
from dfs.protocol.connection.buffers import KEPT, LONGEST

LARGE = Random(1).randbytes(5 << 20)


class MemoryTests(GatewayCase):
    options = {"memory": LEAST_MEMORY, "replication": 1}

    def setUp(self):
        super().setUp()
        self.memory, self.advance = self.gateway.services.http.memory.users, self.cluster.world.clock.advance

    def upload(self, key):
        """One that announces LARGE and sends nothing yet."""
        announced = {"Content-Length": str(len(LARGE)), "Expect": "100-continue"}
        return self.begin("PUT", f"/box/{key}", b"", announced | self.signed("PUT", f"/box/{key}"))

    def test_stalled_downloads(self):
        """Together they hold half of the pool and their allowances; other transfers go on, byte for byte."""
        self.s3.put_object(**BOX, Key="large", Body=LARGE)
        headers = self.signed("GET", "/box/large")
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        stalled = [self.begin("GET", "/box/large", b"", headers, room=1000) for _ in range(30)]
        self.advance(5)
        bound = self.memory.size // 2 + ALLOWANCE * len(stalled) + KEPT * LONGEST
        self.assertLess(tracemalloc.get_traced_memory()[0], bound)
        tracemalloc.stop()
        self.assertTrue(self.get("large", Range="bytes=77-") == LARGE[77:])
        self.s3.put_object(**BOX, Key="more", Body=LARGE[:500_000])
        self.assertTrue(all(socket.connected for socket in stalled))
        for socket in stalled:
            socket.protocol.cut()
        self.advance(1)
        self.assertEqual(self.memory.free, self.memory.size)

    def test_sent_bytes_are_freed(self):
        """At once, and not by the garbage collector, which comes seldom."""
        self.s3.put_object(**BOX, Key="large", Body=LARGE)
        gc.collect()
        gc.disable()
        self.addCleanup(gc.enable)
        self.assertTrue(self.get("large", Range="bytes=77-") == LARGE[77:])
        self.assertEqual(sum(isinstance(each, MemoryDestination | PieceDestination) for each in gc.get_objects()), 0)

    def test_failed_transfers_are_collected(self):
        """Their buffers lie in the cycles of their failures."""
        collections = []
        self.gateway.services.http.collect = lambda: collections.append(True)
        self.s3.put_object(**BOX, Key="large", Body=LARGE)
        self.assertEqual((self.get("large") == LARGE, collections), (True, []))
        for socket in self.upload("cut"), self.begin("GET", "/box/large", b"", self.signed("GET", "/box/large"), 1000):
            self.advance(1)
            socket.protocol.cut()
            self.advance(1)
        self.assertEqual(collections, [True, True])

    def test_moving_queue(self):
        """An upload waits for as long as those before it get their turns."""
        moving = [self.upload(number) for number in range(3)]
        self.advance(1)
        moving += [self.upload(number) for number in range(3, 6)]
        self.advance(1)
        while len(moving) > 3:
            for _ in range(int(PATIENCE) // 10):
                for socket in filter(lambda each: each.value(), moving):
                    socket.protocol.dataReceived(b"x")
                self.advance(5)
            moving.pop(next(at for at, each in enumerate(moving) if each.value())).protocol.cut()
            self.advance(1)
        self.assertEqual([each.value()[:12] for each in moving], [b"HTTP/1.1 100"] * 3)

    def test_uploads_take_turns(self):
        """Beyond the pool an upload is not asked for its body.  A silent one gives way to it; small ones never wait."""
        sockets = [self.upload(number) for number in range(4)]
        self.advance(1)
        self.assertEqual(sorted(b" 100 " in socket.value() for socket in sockets), [False, True, True, True])
        (last,) = (socket for socket in sockets if not socket.value())
        self.s3.put_object(**BOX, Key="small", Body=b"at once")
        self.assertEqual(last.value(), b"")
        self.advance(STALLED + 2 * LOOK)
        last.protocol.dataReceived(LARGE)
        self.assertEqual(self.answer(last).status, 200)

    def test_refusal(self):
        """An upload that finds no memory in time is told to slow down."""
        moving = [self.upload(number) for number in range(3)]
        self.advance(1)
        last = self.upload("last")
        for _ in range(int(PATIENCE) // 5 + 1):
            for socket in moving:
                socket.protocol.dataReceived(b"x")
            self.advance(5)
        self.assertRegex(last.value(), rb"(?s)^HTTP/1.1 503 .*SlowDown.*DFS_GATEWAY_MEMORY")
        self.assertTrue(all(socket.connected for socket in moving))
