"""A recovery reads the footers of what was lost, and gives the same files as if it had read all (S28, S70)."""

from collections import Counter

from twisted.internet.defer import Deferred

from dfs.chunkserver.files.reader import ChunkReader
from dfs.client.rebuild import rebuild, replica_lists
from dfs.protocol.values import LOST
from dfs.runtime.concurrency import gather
from dfs.runtime.disk_names import METADATA
from dfs.simulation.serve.drives import ROOT
from dfs.simulation.serve.test.test_recovery import THREE, ServeCase

OLD = 80
"""Files that every base has."""

MARGIN = 32
"""Of those, at each end.  An inventory lists 16 replicas at its start, and as many around each that differs."""


class CostTests(ServeCase):
    def setUp(self):
        super().setUp()
        self.footers = Counter()  # by file id
        original = ChunkReader.__init__

        def counted(reader, disk, layout, ref, *rest, **options):
            self.footers[ref.file_id] += 1
            original(reader, disk, layout, ref, *rest, **options)

        self.patch(ChunkReader, "__init__", counted)
        self.nas = self.machine(3)
        self.files = {"files/00": b"content"}

    def put(self, name, **options):
        """Returns the id of the file."""
        self.files[name] = self.files.get(name, b"") + name.encode() if options.get("append") else name.encode()

        async def upload(client):
            await client.upload(name.encode(), name, **options)
            return (await client.stat(name)).file_id

        return self.ask(upload)

    def put_old(self):
        """Returns the ids of those in the middle, which nothing has a reason to read."""
        names = [f"old/{number}" for number in range(OLD)]
        self.files |= {name: name.encode() for name in names}

        async def upload(client):
            await gather(self.world.clock, (client.upload(name.encode(), name) for name in names))
            return sorted([info.file_id async for info in client.list("old/")])

        return self.ask(upload)[MARGIN:-MARGIN]

    def back_up(self):
        self.ask(lambda client: client.backups.make())

    def lose_members(self):
        self.nas.kill()
        for drive in self.nas.drives.values():
            drive.files.remove_tree(f"{ROOT}/{METADATA}")

    def recover_counting(self):
        """Returns how often the footers of each file were read, with the inventories that follow."""
        self.footers.clear()
        self.recover(self.nas)
        return self.footers.copy()

    def assert_files(self, footers=(), unread=()):
        self.assertEqual([file_id for file_id in unread if file_id in footers], [])
        found = self.ask(self.owner.read_all)
        self.assertEqual(sorted(found), sorted(self.files))
        self.assertEqual([name for name in found if found[name] != self.files[name]], [])  # a diff of bytes is slow

    def test_from_a_member(self):
        """A member that lacks a file needs no footer of the files that it has."""
        old = self.put_old()
        self.wait(2.0)
        self.nas.pull(THREE)
        self.put("newer")
        self.boot(self.nas, THREE)
        del self.files["newer"]  # the third disk has no copy
        self.assert_files(self.recover_counting(), old)

    def test_damaged_tables(self):
        """The search for the backup that the log goes on from ends at that backup."""
        old = self.put_old()
        del self.files["files/00"]
        self.files |= self.damaged_behind_a_backup(self.nas, *self.nas.drives)
        self.footers.clear()
        self.boot(self.nas, *self.nas.drives)
        self.assertIn("made anew from its backup", "".join(self.nas.messages))
        self.assert_files(self.footers.copy(), old)

    def test_after_a_rebuild(self):
        """Tables that were rebuilt may lack any file.  Still the next recovery reads none that they have."""
        old = self.put_old()
        self.patch(replica_lists, "PROGRESS_INTERVAL", 0.0)
        self.patch(replica_lists, "REPLICAS_PER_TURN", 16)
        self.lose_members()
        self.recover(self.nas)
        self.assertRegex("\n".join(self.nas.messages), r"files recorded: \d+ of \d+ \(100 %\)")
        self.back_up()
        self.put("newer")
        self.lose_members()
        self.assert_files(self.recover_counting(), old)

    def composed_across_the_backup(self):
        self.put("log")
        for _ in range(2):
            self.put("log", append=True)
        upload = self.ask(lambda client: client.multipart.begin("parts"))
        part = self.ask(lambda client: client.multipart.upload_part(upload, 1, b"part"))
        old = self.put_old()
        self.back_up()

        self.put("newer")
        self.put("log", append=True)
        self.ask(lambda client: client.copy("log", "copy"))
        self.ask(lambda client: client.multipart.complete(upload, [part]))
        self.files |= {"copy": self.files["log"], "parts": b"part"}
        self.lose_members()
        return old

    def test_from_a_backup(self):
        """Neither the search for the backup, nor the rebuild, nor the inventories read the older files.  But a newer
        recipe finds the older recipes and the older content that it builds on."""
        old = self.composed_across_the_backup()
        self.assert_files(self.recover_counting(), old)

    def test_upload_across_the_backup(self):
        """It is found, and gives way to a file of its name with a higher id, even if the backup has that renamed."""
        resumed = Deferred()

        async def slowly():
            yield bytes(200_000)
            await resumed
            yield b"end"

        async def uploads(client):
            slow = Deferred.fromCoroutine(client.upload(slowly(), "name", chunk_size=1 << 16))
            await self.owner.sleep(1.0)
            await client.upload(bytes(70_000), "name", chunk_size=1 << 16)
            await client.rename("name", "renamed")
            await client.backups.make()
            resumed.callback(None)
            await slow
            return (await client.stat("name")).file_id

        file_id = self.ask(uploads)
        self.files |= {"renamed": bytes(70_000), f"{LOST}/{file_id:016x}/name": bytes(200_000) + b"end"}
        self.lose_members()
        self.recover(self.nas)
        self.assert_files()

    def test_deleted_while_it_recovers(self):
        """A file whose footers were read, and that a client then erases, does not return."""
        file_id = self.put("erased")
        recover_all = rebuild.Rebuild._recover_all

        async def after_a_delete(*arguments):
            async with self.owner.client() as client:
                await client.delete("erased")
                await client.delete(file_id=file_id)
            await self.owner.sleep(20.0)
            await recover_all(*arguments)

        async def merge_all(*arguments):
            return (), 1

        async def from_the_start(*arguments):
            return 0

        self.patch(rebuild.Rebuild, "_forks", merge_all)
        self.patch(rebuild.Rebuild, "_find_oldest_lost", from_the_start)
        self.patch(rebuild.Rebuild, "_recover_all", after_a_delete)
        self.do(self.owner.rebuild())
        self.assertEqual(self.ask(names_of), ["files/00"])


async def names_of(client):
    return [info.name async for info in client.list("")]
