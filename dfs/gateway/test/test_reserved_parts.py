"""Parts of multipart uploads, and the recipes of copies, take one log entry under a reserved id."""

from hashlib import md5
from random import Random

from attrs import evolve
from botocore.exceptions import ClientError
from twisted.internet.error import ConnectionLost
from twisted.python.failure import Failure

from dfs.client.context.policies import POLICY_TTL
from dfs.client.parts.recipes import ROUND_INTERVAL
from dfs.client.small.long_part import ARRIVAL_TIMEOUT
from dfs.client.upload import upload
from dfs.gateway.test.simulated import BOX, GatewayCase
from dfs.metaserver.apply import commands
from dfs.metaserver.tables import schema
from dfs.protocol import messages as m
from dfs.protocol.redundancy import is_shard, position_of
from dfs.protocol.values import CHUNK_SIZE, PartKey
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.cluster.inspection import leader_of
from dfs.test.marks import slow
from dfs.test.test_large_chunks import rows

MIB = 1 << 20
LONG = Random(1).randbytes(5 * MIB)
MEDIUM = LONG[:100_000]
SMALL = b"the end"


class Case(GatewayCase):
    """The bucket is coded.  The leader has a range of ids, and the gateway knows whether it shares memory."""

    settings = ClusterSettings(meta_nodes=1, chunk_servers=5, tick=0.2, heartbeat_interval=1.0, suspect_after=10.0,
                               dead_after=600.0, lease=600.0, upload_ttl=6000.0)  # fmt: skip

    def setUp(self):
        super().setUp()
        self.advance = self.cluster.world.clock.advance
        self.cluster.run(self.fs.folders.set_redundancy("", "2+2"))
        self.advance(POLICY_TTL + 1)
        self.s3.put_object(**BOX, Key="source", Body=SMALL)
        self.start_upload()
        self.count_entries()

    def start_upload(self):
        self.upload = {**BOX, "Key": "parts"}
        self.upload["UploadId"] = self.s3.create_multipart_upload(**self.upload)["UploadId"]
        self.sent = {}

    def count_entries(self):
        """From now on ``entries`` counts the leader's log entries, but for those of its periodic jobs."""
        database = leader_of(self.cluster.leader().program).services.database
        propose = database.propose
        self.entries = 0

        def counting(command, *arguments, **options):
            self.entries += not isinstance(command, commands.KeepPlace | commands.CollectGarbage)
            return propose(command, *arguments, **options)

        self.patch(database, "propose", counting)

    def send(self, number, body):
        """Upload a part.  Returns how many log entries that took."""
        before = self.entries
        self.s3.upload_part(**self.upload, PartNumber=number, Body=body)
        self.sent[number] = body
        return self.entries - before

    def begin_part(self, number):
        """Send the headers of a part that has the bytes LONG.  Returns its socket."""
        path = f"/box/parts?partNumber={number}&uploadId={self.upload['UploadId']}"
        self.sent[number] = LONG
        return self.begin("PUT", path, b"", self.signed("PUT", path) | {"Content-Length": str(len(LONG))})

    def assert_completes(self):
        """The parts that were sent last make the object, with the ETags of their bytes."""
        sent = sorted(self.sent.items())
        parts = [{"PartNumber": number, "ETag": md5(body).hexdigest()} for number, body in sent]
        self.s3.complete_multipart_upload(**self.upload, MultipartUpload={"Parts": parts})
        self.assertTrue(self.get("parts") == b"".join(body for _, body in sent))

    def records(self):
        self.advance(30)  # garbage is collected
        return rows(self.cluster, schema.UPLOADS, schema.FILES, schema.CHUNKS, schema.REPLICAS)

    def assert_copies_share_entries(self):
        """Each copy is one entry.  Its recipe is stored with one more, which some recipes share."""
        before = self.entries
        for number in range(9):
            self.s3.copy_object(**BOX, Key=f"copy{number}", CopySource="box/source")
        self.advance(2 * ROUND_INTERVAL)
        self.assertLess(self.entries - before, 2 * 9)
        for number in range(9):
            self.assertEqual(self.cluster.run(self.fs._context.ask(m.GetRecipe(f"box/copy{number}"), object)), m.Done())


class SocketTests(Case):
    """The gateway is on another machine than the servers."""

    @slow
    def test_entries(self):
        """A part of up to 4 MiB takes one entry, and a copy fewer than two.  A longer part is a stream."""
        self.assertEqual([self.send(1, LONG), self.send(2, SMALL), self.send(2, MEDIUM)], [3, 1, 1])
        self.assert_copies_share_entries()
        self.assert_completes()

    def test_false_keys(self):
        """No id is reserved for a backup, a false recipe or a foreign upload."""
        context = self.fs._context
        upload_id = self.cluster.run(self.fs.multipart.begin("box/a")).upload_id
        copy_id = self.cluster.run(self.fs.copy("box/source", "box/copy")).file_id
        keys = [
            ("box/a", PartKey(upload_id, 1)),
            ("box/b", PartKey(upload_id, 1)),
            ("box/copy", PartKey(copy_id, 0, 0, bytes(32))),
            (m.BACKUP_NAME, m.BACKUP_PART),
        ]
        uploads = tuple(m.NewUpload(name, 1, part=key) for name, key in keys)
        answer = self.cluster.run(context.ask(m.ReserveUploads(CHUNK_SIZE, 3, uploads), m.UploadsGranted))
        self.assertEqual([bool(each.granted) for each in answer.outcomes], [True, False, False, False])


class SharedMemoryTests(Case):
    """The gateway is on the servers' machine."""

    settings = evolve(Case.settings, short_circuit=True)

    @slow
    def test_entries(self):
        """Each part takes one entry, shows no object, and survives a power cut."""
        entries = [self.send(2, body) for body in (b"", SMALL, MEDIUM)] + [self.send(1, LONG)]
        self.assertEqual(entries, [1, 1, 1, 1])
        self.assertEqual([each["Key"] for each in self.s3.list_objects_v2(**BOX)["Contents"]], ["source"])
        self.assert_copies_share_entries()
        for node in self.cluster.nodes.values():
            node.crash()
        self.cluster.start()
        self.cluster.run(self.cluster.wait_ready())
        self.assert_completes()
        pool = self.gateway.services.http.memory.users
        self.assertEqual(pool.free, pool.size)

    def test_data_shards_take_turns(self):
        """The data shards of the parts lie evenly on the disks, so that a download uses all of them."""
        self.cluster.chunks["chunk-1"].crash()
        self.advance(self.settings.suspect_after + 5)
        for number in range(1, 9):
            self.send(number, MEDIUM)
        held = [server.store.index.page(b"", 999)[0] for _, server in self.cluster.chunk_servers()]
        data = [sum(is_shard(each.index) and position_of(each.index) < 2 for each in found) for found in held]
        self.assertEqual(data, [4, 4, 4, 4])

    @slow
    def test_abort_leaves_nothing(self):
        """An abort removes the parts, also one whose bytes were still arriving."""
        before = self.records()
        self.send(1, LONG)
        socket = self.begin_part(2)
        socket.protocol.dataReceived(LONG[:1000])
        self.advance(0.1)
        self.s3.abort_multipart_upload(**self.upload)
        socket.protocol.dataReceived(LONG[1000:])
        self.assertIn(b"NoSuchUpload", self.answer(socket).content)
        self.assertEqual(self.records(), before)

    @slow
    def test_refusals(self):
        """A part beyond the quota, or with a wrong checksum, is refused and leaves nothing."""
        before = self.records()
        part = {**self.upload, "PartNumber": 1, "Body": LONG}
        error = self.assertRaises(ClientError, self.s3.upload_part, **part, ContentMD5="A" * 22 + "==")
        self.assertEqual(error.response["Error"]["Code"], "BadDigest")
        self.cluster.run(self.fs.folders.set_quota("box", MIB))
        self.assertIn("quota", str(self.assertRaises(ClientError, self.s3.upload_part, **part)))
        self.assertEqual(self.records(), before)

    @slow
    def test_disks_hang(self):
        """A part whose disks answer too late goes as a stream, and nothing stays of its first try."""
        before = self.records()
        for node in self.cluster.chunks.values():
            node.host.disk.freeze()
            self.cluster.world.clock.callLater(5.0, node.host.disk.thaw)
        self.assertGreater(self.send(1, LONG), 3)
        self.assertEqual(self.records() - before, 1 + 1 + 4 + 4)  # the part, its chunk, its shards and their replicas
        self.assert_completes()

    @slow
    def test_own_copies(self):
        """The parts of an upload that asks for copies are not coded, and shared memory stays in use."""
        services = self.gateway.services
        services.config = evolve(services.config, replication=3)
        self.start_upload()
        before = self.records()
        self.send(1, LONG)
        self.assertTrue(self.fs._context.shared_memory.is_usable)
        self.assertEqual(self.records() - before, 1 + 1 + 3)  # the part, its chunk and its replicas
        self.assert_completes()

    @slow
    def test_many_at_once(self):
        """However much memory the gateway has, only DISK_BACKLOG bytes of parts wait for each disk."""
        self.patch(upload, "UPLOAD_MEMORY", 0)
        self.patch(upload, "DISK_BACKLOG", len(LONG) // 2)
        for node in self.cluster.chunks.values():
            node.host.disk.freeze()
            self.cluster.world.clock.callLater(2.0, node.host.disk.thaw)
        sockets = [self.begin_part(number) for number in (1, 2)]
        for socket in sockets:
            socket.protocol.dataReceived(LONG)
        self.advance(1.0)
        self.assertEqual(self.fs._context.shared_memory._in_use, 1)
        self.assertEqual([self.answer(socket).status for socket in sockets], [200, 200])


class SlowSenderTests(Case):
    """The bytes of a part take longer than a lease to reach a gateway on the servers' machine."""

    settings = evolve(SharedMemoryTests.settings, lease=2 * ARRIVAL_TIMEOUT)

    def begin_slowly(self):
        socket = self.begin_part(1)
        for at in range(5):
            socket.protocol.dataReceived(LONG[at * 1000 : (at + 1) * 1000])
            self.advance(ARRIVAL_TIMEOUT / 2)
        return socket

    @slow
    def test_not_idle(self):
        """Its upload is not ended with the idle ones."""
        socket = self.begin_slowly()
        self.assertEqual(self.cluster.run(self.fs._context.ask(m.EndIdleUploads(), m.UploadsEnded)).count, 0)
        socket.protocol.dataReceived(LONG[5000:])
        self.assertEqual(self.answer(socket).status, 200)
        self.assert_completes()

    @slow
    def test_ends_early(self):
        """Nothing stays of a part whose sender vanishes, or whose upload was aborted before it became a stream."""
        pool = self.gateway.services.http.memory.users
        before = self.records()
        self.begin_slowly().protocol.connectionLost(Failure(ConnectionLost()))
        self.assertEqual((self.records(), pool.free), (before, pool.size))

        socket = self.begin_part(1)
        socket.protocol.dataReceived(LONG[:MIB])
        self.advance(0.1)
        self.s3.abort_multipart_upload(**self.upload)
        self.assertIn(b"NoSuchUpload", self.answer(socket).content)
        self.assertEqual((self.records(), pool.free), (before, pool.size))
