"""Medium objects on a simulated cluster: they share puts and segments."""

from hashlib import sha256

from dfs.chunkserver.test.fakes import held_by
from dfs.client.test.fakes import sample
from dfs.gateway.memory import Share
from dfs.gateway.test.simulated import BOX, GatewayCase
from dfs.protocol.limits import MAX_MEDIUM, MAX_SMALL
from dfs.runtime.concurrency import gather
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.test.marks import slow


class MediumTests(GatewayCase):
    settings = ClusterSettings(meta_nodes=1, segments=True)

    def setUp(self):
        super().setUp()
        self.cluster.run(self.cluster.until(lambda: self.cluster.world.clock.now > 10, 30, "the first inventories"))

    def packed(self, content):
        """For each replica with these bytes, whether it is in a segment."""
        stores = [server.store for _, server in self.cluster.chunk_servers()]
        return [
            store.index.location(listed.ref) is not None
            for store in stores
            for listed in store.index.page(b"", 100)[0]
            if held_by(store, listed.ref).sha256 == sha256(content).digest()
        ]

    def round_trip(self, length):
        content = sample(length, length)
        self.s3.put_object(**BOX, Key=str(length), Body=content)
        self.assertTrue(self.get(str(length)) == content)
        self.assertEqual(self.get(str(length), Range="bytes=65530-65536"), content[65530:65537])
        return self.packed(content)

    def test_sizes(self):
        """Objects of up to 4 MiB are packed, and read back."""
        self.assertEqual(self.round_trip(MAX_SMALL + 1), [True] * 3)
        self.assertEqual(self.round_trip(MAX_MEDIUM), [True] * 3)

    @slow
    def test_long_chunks(self):
        """A body of 16 MiB gets chunks of 8 MiB, but not while half of the gateway's memory is planned for others."""
        content, pool = sample(1 << 20) * 16, self.gateway.services.http.memory.users
        self.s3.put_object(**BOX, Key="long", Body=content)
        info = self.cluster.run(self.fs.stat("box/long"))
        self.assertEqual((info.chunk_size, info.count), (8 << 20, 2))
        self.assertTrue(self.get("long") == content)
        share = Share(self.gateway.services.http.memory)
        share.trust()
        pool.planned.set(pool.size - pool.size // 2)
        self.assertEqual(share.choose_chunk_size(1 << 30, 0, is_part=False), 4 << 20)

    def test_shared_log_entry(self):
        """Of medium files that come at the same time the first goes at once, and the others share one log entry."""
        self.round_trip(100_000)
        self.cluster.world.run_until(self.cluster.sleep(2.0))  # the first chunk starts a sweep, which logs its place
        raft = self.cluster.meta_servers()[0][1]._raft
        before, contents = raft.applied_index, [sample(200_000 + number, number) for number in range(8)]
        stores = (self.fs.upload(content, f"box/{number}") for number, content in enumerate(contents))
        self.cluster.run(gather(self.gateway.services.runtime.reactor, stores))
        self.assertEqual(raft.applied_index - before, 2)
        self.assertTrue([self.get(str(number)) for number in range(8)] == contents)

    @slow
    def test_a_server_is_gone(self):
        """A batch whose primary has just died is stored as a stream on the others, once."""
        self.round_trip(100_000)
        for number, (name, _) in enumerate(self.cluster.chunk_servers()[:3]):
            node = self.cluster.nodes[name]
            node.kill()
            self.assertIn(len(self.round_trip(1_500_000 + number)), (2, 3))
            node.start()
