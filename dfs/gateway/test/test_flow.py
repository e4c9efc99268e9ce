"""A large object flows, a short upload does not wait behind long ones, and a signed body is hashed once."""

import hashlib
import io
from random import Random
from types import SimpleNamespace

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.context.policies import POLICY_TTL
from dfs.client.download.prefetch import MAX_READ_AHEAD
from dfs.client.upload import known_hash, upload
from dfs.gateway import bodies
from dfs.gateway.memory import MAX_SHARD, MemoryBudget, Share
from dfs.gateway.test.simulated import BOX, GatewayCase, outcome
from dfs.protocol.values import PIECE, file_digest
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.test.marks import slow

MIB = 1 << 20
CONTENT = Random(1).randbytes(MIB + 7) * 32


class ShareTests(SynchronousTestCase):
    """The gateway has its default memory."""

    def setUp(self):
        self.memory = MemoryBudget(Clock())

    def share(self):
        share = Share(self.memory)
        share.trust()
        return share

    def download(self):
        share = self.share()
        self.assertEqual(share.for_download(MAX_SHARD), MAX_SHARD)
        return share

    def test_two_read_ahead(self):
        """Two downloads can each read one shard ahead."""
        shares = [self.download(), self.download()]
        self.assertEqual([each.borrow(MAX_SHARD, MAX_SHARD) for each in shares], [True, True])
        self.assertEqual(self.memory.users.held.total, 4 * MAX_SHARD)

    def test_large_machine(self):
        """With more memory uploads get more and a download reads further ahead, but the cache stays as it is."""
        usual = self.memory
        self.memory = MemoryBudget(Clock(), 2048 * MIB)
        self.assertEqual((self.memory.uploads.size, self.memory.cache.free), (512 * MIB, usual.cache.free))
        share = self.download()
        self.assertTrue(all(share.borrow(held, MAX_SHARD) for held in range(0, MAX_READ_AHEAD, MAX_SHARD)))
        self.assertFalse(share.borrow(MAX_READ_AHEAD, 1))
        share.borrow(2 * MAX_SHARD, 0)
        self.assertEqual(self.memory.users.held.total, 2 * MAX_SHARD)

    def test_borrowed_memory_goes_back(self):
        """A download stops reading ahead once others need the memory, so four all read whole shards."""
        first = self.download()
        self.assertTrue(first.borrow(MAX_SHARD, MAX_SHARD))
        others = [self.download(), self.download()]
        self.assertTrue(first.borrow(0, MAX_SHARD))
        others.append(self.download())
        self.assertFalse(first.borrow(MAX_SHARD, MAX_SHARD))
        for share in first, *others:
            share.release()
        self.assertEqual((self.memory.users.held.total, self.memory.users.downloading.total), (0, 0))


class CodedCase(GatewayCase):
    settings = ClusterSettings(meta_nodes=1, chunk_servers=4, tick=0.2, heartbeat_interval=1.0, suspect_after=10.0,
                               dead_after=60.0, lease=60.0, upload_ttl=600.0, segments=True)  # fmt: skip

    def setUp(self):
        super().setUp()
        self.advance = self.cluster.world.clock.advance
        self.cluster.run(self.fs.folders.set_redundancy("", "2+2"))
        self.advance(POLICY_TTL + 1)  # the gateway has forgotten the former policy


class FlowTests(CodedCase):
    @slow
    def test_read_ahead(self):
        """While the client takes the first shard of a large chunk, the second is read, however busy the gateway is."""
        self.s3.put_object(**BOX, Key="large", Body=CONTENT[: 32 * MIB])
        self.gateway.services.http.in_flight += 100
        socket = self.begin("GET", "/box/large", b"", self.signed("GET", "/box/large"), room=1000)
        self.advance(5)
        pool = self.gateway.services.memory.users
        self.assertEqual(pool.downloading.total, 32 * MIB)
        socket.protocol.close()
        self.advance(1)
        self.assertEqual(pool.held.total, 0)

    def test_short_beside_long(self):
        """Medium files are stored while long chunks hold all memory for uploads and every coder."""
        context = self.fs._context
        self.successResultOf(context.upload_memory.acquire(context.upload_memory.size))
        while context.coders.tokens:
            self.successResultOf(context.coders.acquire())
        for length in 70 << 10, 4 * MIB:
            self.s3.put_object(**BOX, Key="short", Body=CONTENT[:length])
            self.assertTrue(self.get("short") == CONTENT[:length])
        self.assertFalse(context.upload_memory.is_wanted)
        self.successResultOf(context.short_memory.acquire(context.short_memory.size))


class BeginningTests(CodedCase):
    """A PUT begins and its upload is created only when ``allowed`` fires."""

    body = CONTENT[: 5 * MIB]

    def begin_put(self, headers):
        create, self.allowed = upload.create, Deferred()

        async def create_later(*arguments):
            await self.allowed
            return await create(*arguments)

        self.patch(upload, "create", create_later)
        headers = headers | {"Content-Length": str(len(self.body))}
        socket = self.begin("PUT", "/box/early", b"", headers | self.signed("PUT", "/box/early"))
        self.advance(0.1)
        return socket

    def test_receives_meanwhile(self):
        """A body is received while its upload is created."""
        socket = self.begin_put({})
        socket.protocol.dataReceived(self.body)
        self.advance(0.1)
        self.assertGreaterEqual(self.gateway.services.memory.users.held.total, len(self.body))
        self.allowed.callback(None)
        self.assertEqual(self.answer(socket).status, 200)
        self.assertTrue(self.get("early") == self.body)

    def test_waiting_client_is_not_asked(self):
        """A client that waits for ``100 Continue`` gets it only when the upload is granted."""
        socket = self.begin_put({"Expect": "100-continue"})
        self.assertEqual(socket.value(), b"")
        self.allowed.callback(None)
        self.advance(0.2)
        self.assertIn(b" 100 ", socket.value())
        socket.protocol.close()

    def test_refused_meanwhile(self):
        """A refusal ends the receiving.  The client is told the reason, and nothing stays in memory."""
        self.cluster.run(self.fs.folders.set_quota("box", MIB))
        socket = self.begin_put({})
        socket.protocol.dataReceived(self.body[:MIB])
        self.allowed.callback(None)
        self.advance(0.2)
        self.assertIn(b"quota", socket.value())
        socket.protocol.dataReceived(self.body[MIB:])
        self.answer(socket)
        pool = self.gateway.services.memory.users
        self.assertEqual((pool.held.total, pool.planned.total), (0, 0))


class BacklogTests(CodedCase):
    settings = evolve(CodedCase.settings, short_circuit=True)

    def test_waits_for_a_coder(self):
        """While all coders are busy, an upload takes no slot and stops reading."""
        context = self.fs._context
        coders = context.coders_for(PIECE)
        taken = coders.tokens
        for _ in range(taken):
            self.successResultOf(coders.acquire())

        source = io.BytesIO(content := CONTENT[: 8 * MIB])
        uploading = Deferred.fromCoroutine(self.fs.upload(source, "box/waits", chunk_size=MIB))
        self.advance(1)
        self.assertEqual(context.shared_memory._in_use, 0)
        self.assertLessEqual(source.tell(), 3 * MIB)  # two chunks, and the piece that shows that more follow

        for _ in range(taken):
            coders.release()
        self.cluster.world.run_until(uploading)
        self.assertTrue(self.get("waits") == content)


class MediumFileTests(CodedCase):
    settings = evolve(CodedCase.settings, short_circuit=True)

    @slow
    def test_every_front_end(self):
        """A PUT and bytes in memory get the same short chunks."""
        content = (CONTENT + CONTENT[:MIB])[: 32 * MIB + 1]
        self.assertEqual(self.ask("PUT", "/box/put", content, self.signed("PUT", "/box/put")).status, 200)
        self.cluster.run(self.fs.upload(content, "box/bytes"))
        put, held = (self.cluster.run(self.fs.stat(f"box/{name}")) for name in ("put", "bytes"))
        self.assertEqual((put.chunk_size, held.chunk_size, put.digest), (16 * MIB, 16 * MIB, held.digest))


class SignedTests(CodedCase):
    lengths = (300_001, 4 * MIB + 1)  # in a batch, and as a stream of one chunk

    def put(self, length):
        body = CONTENT[:length]
        claim = {"X-Amz-Content-SHA256": hashlib.sha256(body).hexdigest()}
        return self.ask("PUT", "/box/signed", body, self.signed("PUT", "/box/signed", claim)).status

    def test_hashed_once(self):
        """The hash for the signature is that of the chunk too."""
        made = []
        self.patch(known_hash, "hashlib", SimpleNamespace(sha256=lambda: made.append(None) or hashlib.sha256()))
        for length in self.lengths:
            made.clear()
            self.assertEqual((self.put(length), len(made)), (200, 1))
            info = self.cluster.run(self.fs.stat("box/signed"))
            self.assertEqual(info.digest, file_digest(hashlib.sha256(CONTENT[:length]).digest()))
            self.assertTrue(self.get("signed") == CONTENT[:length])

    def test_changed_in_memory(self):
        """A byte that changes after the signature was compared is not stored under the signed hash."""
        finish = bodies.BodyReader.gather

        async def gather(reader, size):
            await finish(reader, size)
            if reader._segments:
                first = reader._segments[0]
                reader._segments[0] = bytes([first[0] ^ 1]) + first[1:]

        self.patch(bodies.BodyReader, "gather", gather)
        for length in self.lengths:
            self.assertEqual(self.put(length), 503)
            self.assertEqual(outcome(self.s3.head_object, Key="signed"), "404")


class SignedCopiesTests(SignedTests):
    lengths = (300_001,)

    def setUp(self):
        super().setUp()
        services = self.gateway.services
        services.config = evolve(services.config, replication=3)
