"""Long bodies for a coded bucket get large chunks while there is memory for them."""

from random import Random

from attrs import evolve

from dfs.client.context.policies import FRESH
from dfs.gateway.memory import LONGEST_TURN, QUICK
from dfs.gateway.test.simulated import BOX, GatewayCase
from dfs.metaserver.tables import schema
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.test.test_large_chunks import rows

MIB = 1 << 20
LARGE = Random(1).randbytes(9 * MIB)


class LargeChunkTests(GatewayCase):
    """There is memory for one body with a chunk of 32 MiB."""

    settings = ClusterSettings(meta_nodes=1, chunk_servers=6, tick=0.2, heartbeat_interval=1.0, suspect_after=10.0,
                               dead_after=60.0, lease=60.0, upload_ttl=600.0)  # fmt: skip
    options = {"memory": 256 * MIB}

    def setUp(self):
        super().setUp()
        self.cluster.run(self.fs.folders.set_redundancy("", "4+2"))
        self.pool, self.advance = self.gateway.services.http.memory.users, self.cluster.world.clock.advance
        self.advance(FRESH + 1)  # the gateway has forgotten the former policy

    def chunk_size(self, key):
        return self.cluster.run(self.fs.stat(f"box/{key}")).chunk_size

    def records(self):
        self.advance(5)  # an upload that was given up is collected
        return rows(self.cluster, schema.CHUNKS, schema.REPLICAS)

    def announce(self, key, length):
        headers = {"Content-Length": str(length), "Expect": "100-continue"}
        return self.begin("PUT", f"/box/{key}", b"", headers | self.signed("PUT", f"/box/{key}"))

    def test_records(self):
        """32 MiB make 13 records at 4+2, so a GiB in one PUT makes fewer than 500."""
        self.s3.put_object(**BOX, Key="large", Body=(body := (LARGE * 4)[: 32 * MIB]))
        self.assertEqual(self.records(), 13)
        self.assertTrue(self.get("large") == body)
        self.assertEqual((self.pool.free, self.pool.downloading.total), (self.pool.size, 0))

    def test_part_and_unknown_length(self):
        """A part is one chunk, and so is a body whose length is not announced."""
        upload = self.s3.create_multipart_upload(**BOX, Key="parts")["UploadId"]
        self.s3.upload_part(**BOX, Key="parts", UploadId=upload, PartNumber=1, Body=LARGE)
        headers = self.signed("PUT", "/box/chunked") | {"Transfer-Encoding": "chunked"}
        socket = self.begin("PUT", "/box/chunked", b"", headers)
        socket.protocol.dataReceived(b"%x\r\n%b\r\n0\r\n\r\n" % (len(LARGE), LARGE))
        self.assertEqual(self.answer(socket).status, 200)
        self.assertEqual(self.records(), 2 * 13 + 1)  # the stream was given a place that it did not use
        self.assertTrue(self.get("chunked") == LARGE)
        self.assertEqual(self.pool.free, self.pool.size)

    def test_slow_client(self):
        """A body waits for a large share only while these change hands.  Behind a slow client it takes less."""
        slow = self.announce("slow", 1 << 30)
        self.advance(0.5)
        second = self.announce("second", 1 << 30)
        self.advance(0.5)
        self.assertEqual([b" 100 " in each.value() for each in (slow, second)], [True, False])
        self.advance(LONGEST_TURN / QUICK)
        self.assertIn(b" 100 ", second.value())
        third = self.announce("third", 1 << 30)
        self.advance(0.5)
        self.assertIn(b" 100 ", third.value())
        self.assertEqual(self.pool.size - self.pool.free, (35 + 11 + 11) * MIB)
        self.assertTrue(slow.connected)

    def test_turns(self):
        """While chunks queue for the cluster a body waits longer, and gets the large share of a request that ends."""
        uploads = self.gateway.services.http.memory.uploads
        self.assertEqual([uploads.acquire(uploads.size).called for _ in range(2)], [True, False])
        first = self.announce("first", 1 << 30)
        self.advance(1)
        second = self.announce("second", 1 << 30)
        self.advance(5)
        first.protocol.cut()
        self.advance(1)
        self.assertIn(b" 100 ", second.value())
        self.assertEqual(self.pool.size - self.pool.free, 35 * MIB)

    def test_chosen_size(self):
        """The owner's chunk size holds for short and long bodies."""
        services = self.gateway.services
        services.config = evolve(services.config, chunk_size=2 * MIB)
        for length in (3 * MIB, 5 * MIB):
            self.s3.put_object(**BOX, Key="chosen", Body=LARGE[:length])
            self.assertEqual(self.chunk_size("chosen"), 2 * MIB)
            self.assertTrue(self.get("chosen") == LARGE[:length])
