"""Long bodies for a coded bucket get large chunks while there is memory for them."""

from random import Random

from attrs import evolve

from dfs.client.context.policies import POLICY_TTL
from dfs.gateway.http import POLL_INTERVAL
from dfs.gateway.test.simulated import BOX, GatewayCase
from dfs.metaserver.tables import schema
from dfs.runtime.ledger import Column
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.test.marks import slow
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
        self.advance(POLICY_TTL + 1)  # the gateway has forgotten the former policy

    def chunk_size(self, key):
        return self.cluster.run(self.fs.stat(f"box/{key}")).chunk_size

    def records(self):
        self.advance(5)  # an upload that was given up is collected
        return rows(self.cluster, schema.CHUNKS, schema.REPLICAS)

    def announce(self, key, length):
        headers = {"Content-Length": str(length), "Expect": "100-continue"}
        return self.begin("PUT", f"/box/{key}", b"", headers | self.signed("PUT", f"/box/{key}"))

    @slow
    def test_records(self):
        """32 MiB make 13 records at 4+2, so a GiB in one PUT makes fewer than 500."""
        self.s3.put_object(**BOX, Key="large", Body=(body := (LARGE * 4)[: 32 * MIB]))
        self.assertEqual(self.records(), 13)
        self.assertTrue(self.get("large") == body)
        self.assertEqual((self.pool.free, self.pool.downloading.total), (self.pool.size, 0))

    @slow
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

    @slow
    def test_slow_client(self):
        """No body waits for large chunks.  Beside a fast one it takes smaller ones, and a slow one does not count."""
        first = self.announce("first", 1 << 30)
        self.advance(0.2)
        second = self.announce("second", 1 << 30)
        self.advance(0.2)
        self.assertEqual([b" 100 " in each.value() for each in (first, second)], [True, True])
        self.assertEqual((self.pool.planned.total, self.pool.held.total), ((35 + 11) * MIB, 0))
        self.advance(2 * POLL_INTERVAL)
        self.s3.put_object(**BOX, Key="fast", Body=LARGE)
        self.assertEqual(self.chunk_size("fast"), 32 * MIB)

    def test_spooled_chunk_is_coded(self):
        """A stream that pauses in its first chunk still gets a large one, which is coded from the spool."""
        headers = self.signed("PUT", "/box/paused") | {"Transfer-Encoding": "chunked"}
        socket = self.begin("PUT", "/box/paused", b"", headers)
        socket.protocol.dataReceived(b"%x\r\n%b" % (len(LARGE), LARGE[:100_000]))
        self.advance(3 * POLL_INTERVAL)
        self.assertEqual(self.gateway.services.ledger[Column.SPOOL_FILES].total, 1)
        socket.protocol.dataReceived(LARGE[100_000:] + b"\r\n0\r\n\r\n")
        self.assertEqual(self.answer(socket).status, 200)
        self.assertEqual(self.chunk_size("paused"), 32 * MIB)
        self.assertTrue(self.get("paused") == LARGE)

    @slow
    def test_chosen_size(self):
        """The owner's chunk size holds for short and long bodies."""
        services = self.gateway.services
        services.config = evolve(services.config, chunk_size=2 * MIB)
        for length in (3 * MIB, 5 * MIB):
            self.s3.put_object(**BOX, Key="chosen", Body=LARGE[:length])
            self.assertEqual(self.chunk_size("chosen"), 2 * MIB)
            self.assertTrue(self.get("chosen") == LARGE[:length])
