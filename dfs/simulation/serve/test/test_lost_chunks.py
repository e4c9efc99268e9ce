"""Every recorded copy of a chunk is lost."""

from io import BytesIO

from twisted.internet.defer import Deferred

from dfs.chunkserver.reports.commit import CommitBatcher
from dfs.client.many_files.many import Pair
from dfs.client.upload.upload import Upload
from dfs.metaserver.healing.unplaceable import Unplaceable
from dfs.metaserver.requests import lost_chunks
from dfs.protocol.errors import Busy, Unavailable
from dfs.protocol.values import MIN_CHUNK_SIZE
from dfs.runtime.disk_names import CHUNKS
from dfs.simulation.cluster.disk_view import clone, paths, remove_file, write_file
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.hunt import SLOW_LENGTH
from dfs.simulation.serve.launcher import DEAD_AFTER
from dfs.simulation.serve.test.test_recovery import TWO, ServeCase


class LostChunkTests(ServeCase):
    def begin_upload(self, nas, seconds):
        return Deferred.fromCoroutine(self.owner.store_slowly(nas, bytes(SLOW_LENGTH), seconds))

    def outcome(self, upload):
        self.world.run_until(lambda: upload.called)
        return self.successResultOf(upload)

    def test_during_the_upload(self):
        """The upload is not acknowledged, so its writer keeps the original."""
        nas = self.machine(3)
        upload = self.begin_upload(nas, 15.0)
        self.wait(2.0)
        nas.kill()
        with self.owner.ledger.event("all chunks are put back"):
            for drive in nas.drives.values():
                for path in paths(drive.files, f"{ROOT}/{CHUNKS}/segments"):
                    remove_file(drive.files, path)
        self.owner.ledger.is_whole = False
        nas.start()
        self.assertFalse(self.outcome(upload))
        self.assertEqual(self.do(self.owner.names()), ["files/00"])
        self.finish()

    def test_disks_return_during_the_upload(self):
        """Then it is acknowledged."""
        nas = self.machine(1)
        upload = self.begin_upload(nas, 40.0)
        self.wait(2.0)
        self.world.hosts["nasa nasa-1"].pause(30.0)
        self.wait(20.0)
        self.assertIs(self.do(self.owner.status()).can_read, False)
        self.assertTrue(self.outcome(upload))
        self.finish()

    def test_first_attempt_is_left(self):
        """All chunk folders go back to when they had only the copies of a write that failed.  The file is readable."""
        content = bytes(range(256)) * 300
        commit = CommitBatcher.commit
        images = []

        async def fail_first(batcher, chunk):
            if chunk.length == len(content) and not images:
                images.append(self.owner.take_image())
                raise Busy("the first attempt fails after its bytes are durable")
            await commit(batcher, chunk)

        self.patch(CommitBatcher, "commit", fail_first)
        nas = self.machine(3)
        self.assertTrue(self.do(self.owner.store(nas, content)))
        nas.cut_power()
        for drive, image in images[0].drives.items():
            drive.files.remove_tree(f"{ROOT}/{CHUNKS}")
            clone(image, drive.files, f"{ROOT}/{CHUNKS}")
        nas.start()
        self.wait()
        self.assertEqual(self.ask(lambda client: client.read("files/01")), content)
        self.finish()


class DeadDiskTests(ServeCase):
    """Chunks have one copy, and one of the disks dies during their upload."""

    content = bytes(range(256)) * (12 * MIN_CHUNK_SIZE // 256)

    def setUp(self):
        super().setUp()
        build = Unplaceable.__init__
        self.patch(Unplaceable, "__init__", lambda chunks, limit: build(chunks, 0))  # as beside very many lost chunks
        self.nas = self.machine(2)
        write_file(self.world.hosts["owner"].disk, "/files/big", self.content)

    def upload(self, client):
        return client.upload("/files/big", "big", replication=1, chunk_size=MIN_CHUNK_SIZE)

    def lose_disk_during_upload(self):
        commit = Upload.commit

        async def kill_disk_and_commit(*arguments):
            patch.restore()
            self.nas.pull(TWO)
            await self.owner.sleep(3 * DEAD_AFTER)
            await commit(*arguments)

        patch = self.patch(Upload, "commit", kill_disk_and_commit)
        self.assertRaisesRegex(Unavailable, "a part of 'big' was lost", self.ask, self.upload)

    def test_resume(self):
        """The refused upload keeps its chunks, and the same command finishes it once the disk is back."""
        self.lose_disk_during_upload()
        self.nas.mount(TWO)
        self.wait()
        self.assertEqual(self.ask(self.upload).resumed, len(self.content))
        self.assertEqual(self.ask(lambda client: client.read("big")), self.content)

    def test_disk_stays_dead(self):
        """A job that is simply repeated starts anew after the second refusal."""
        self.lose_disk_during_upload()
        self.patch(lost_chunks, "MAX_CHECKED", 6)  # a sample finds the loss too
        self.assertRaisesRegex(Unavailable, "a part of 'big' was lost", self.ask, self.upload)
        self.assertEqual(self.ask(self.upload).resumed, 0)
        self.assertEqual(self.ask(lambda client: client.read("big")), self.content)

    def test_outage_at_the_commit(self):
        """Any other refusal keeps the upload, however often it comes."""

        async def refuse(*arguments):
            raise Unavailable("no leader")

        outage = self.patch(Upload, "commit", refuse)
        for _ in range(2):
            self.assertRaisesRegex(Unavailable, "no leader", self.ask, self.upload)
        outage.restore()
        self.assertEqual(self.ask(self.upload).resumed, len(self.content))

    def test_tree_without_resume(self):
        """It starts anew at once."""
        self.lose_disk_during_upload()
        pairs = [Pair("/files/big", "big")]
        options = {"replication": 1, "chunk_size": MIN_CHUNK_SIZE, "resume": False}
        self.ask(lambda client: client.trees.upload(pairs, lambda *outcome: None, **options))
        self.assertEqual(self.ask(lambda client: client.read("big")), self.content)

    def test_multipart(self):
        """It is not completed until the disk is back."""
        upload = self.ask(lambda client: client.multipart.begin("big", replication=1))
        parts = [
            self.ask(lambda client, n=n: client.multipart.upload_part(upload, n, BytesIO(b"part")))
            for n in range(1, 13)
        ]

        def complete(client):
            return client.multipart.complete(upload, parts)

        self.nas.pull(TWO)
        self.wait()
        self.assertRaisesRegex(Unavailable, r"part \d+ of 'big' was lost", self.ask, complete)
        self.nas.mount(TWO)
        self.wait()
        self.ask(complete)
        self.assertEqual(self.ask(lambda client: client.read("big")), b"part" * 12)
