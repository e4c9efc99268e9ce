"""When a folder on a simulated USB disk loses its past, and which disks are refused."""

import errno
from functools import partial

from twisted.internet.defer import CancelledError, Deferred

from dfs.cli.errors import CommandFailed
from dfs.client.backup import calls
from dfs.client.backup.disk import names
from dfs.client.backup.disk.service import RESERVE, NoRoom, open_directory
from dfs.client.backup.disk.store import Store
from dfs.client.backup.mirrors import Target
from dfs.client.backup.options import Setup
from dfs.client.backup.test import test_rounds
from dfs.client.backup.test.test_removable import DAY, RUN, UsbCase
from dfs.client.errors import BadRequest, Unavailable
from dfs.disk.errors import ReadOnly
from dfs.disk.file_systems import Mount
from dfs.runtime.errors import OtherUsersFolder
from dfs.runtime.options import SHARED
from dfs.runtime.settings import resolve


class ServiceCase(UsbCase):
    def setUp(self):
        super().setUp()
        self.patch(calls, "Setup", partial(Setup, drives=self.socket))


class CommitTests(ServiceCase):
    """Sixty small files wait to be copied."""

    def setUp(self):
        super().setUp()
        self.round()
        self.paths = [f"many/{number}" for number in range(60)]
        self.put(*self.paths, content=bytes(10_000))
        self.batches = []
        commit = Store._commit
        self.patch(Store, "_commit", lambda store, changes: (self.note(changes), commit(store, changes)))

    def note(self, changes):
        if count := sum(each.directory.path == "/many" for each in changes):
            self.batches.append(count)

    def test_shared(self):
        """All copies share one commit, and so do the deletes."""
        self.round()
        self.delete(*self.paths[:40])
        self.round()
        self.assertEqual(self.batches, [60, 40])

    def test_parallel(self):
        """A number of files in flight that the owner has set is obeyed."""
        self.patch(test_rounds, "SETTINGS", resolve(SHARED, {}, {"DFS_PARALLEL": "20"}, "", ""))
        self.round()
        self.assertEqual(max(self.batches), 20)

    def test_cancelled(self):
        """A change whose writer gives up is committed before the next call, and so cannot surprise a later round."""

        async def keys_after_delete():
            opening = open_directory(self.host.runtime, self.socket, "/mnt/usb/backup", True, None, self.fail, True)
            async with opening as service:
                writing = Deferred.fromCoroutine(service.write({}, partial(service.client.delete_object, Key="gone")))
                writing.cancel()
                self.failureResultOf(writing, CancelledError)
                return {each["Key"] for each in (await service.call("list_objects_v2"))["Contents"]}

        self.assertEqual(self.do(keys_after_delete()) & {"kept", "gone"}, {"kept"})

    def test_full(self):
        """A disk that becomes full keeps the files that have fitted."""
        self.disk.fill(RESERVE + 100_000)
        self.refusal(NoRoom, f"{RUN} --once")
        copied = [path for path in self.paths if self.disk.exists(f"/mnt/usb/backup/{path}")]
        self.assertIn(len(copied), range(8, 30))
        self.assertFalse([each for each in self.disk.list_folder("/mnt/usb/backup/many") if names.INCOMING in each])


class PastTests(ServiceCase):
    def days(self):
        return self.disk.list_folder(f"/mnt/usb/backup/{names.PAST}")

    def add_old_days(self, count):
        for number in range(count):
            self.disk.make_folders(f"/mnt/usb/backup/{names.PAST}/{1900 + number}-01-01")

    def test_drawer(self):
        """A disk that was away for longer than it keeps files still has the version before the last."""
        self.round()
        self.world.run(2.0)
        self.host.wall_offset = DAY
        self.put("old", content=b"ruined")
        self.round()
        self.host.wall_offset = 40 * DAY
        self.round()
        self.mirror("restore /mnt/usb/backup/old dfs:b --at 948h")
        self.assertEqual(self.tree("b/"), {"old": b"old"})

    def test_other_mirror(self):
        """A mirror leaves the past of another mirror's disk alone."""
        self.round(more="--keep 1d")
        self.add_old_days(5)
        before = self.days()
        self.do(self.fs.mirrors.add("other", "a"))
        self.host.wall_offset = 9 * DAY
        refusal = self.refusal(CommandFailed, "run other /mnt/usb/backup --once --no-encrypt")
        self.assertIn("holds the mirror m", refusal)
        self.assertEqual(self.days(), before)

    def test_longer_keep(self):
        """A target that is set without --keep leaves the disk its time.  With --keep it shortens that."""
        self.round(more="--keep 365d")
        self.add_old_days(40)
        self.mirror("change m --to /mnt/usb/backup")
        self.mirror("run m --once")
        self.assertEqual(len(self.days()), 41)
        self.mirror("change m --keep 2d")
        self.mirror("run m --once")
        self.assertEqual(len(self.days()), 3)


class RefusalTests(ServiceCase):
    def test_fat32(self):
        """No backup is begun on FAT32."""
        self.patch(self.socket, "mount_of", lambda path: Mount("/mnt/usb", kind="vfat"))
        self.assertIn("FAT32", self.refusal(BadRequest, "change m --to /mnt/usb/backup"))
        self.assertIn("FAT32", self.refusal(CommandFailed, f"{RUN} --once"))
        self.assertEqual(self.disk.list_folder("/mnt/usb"), [])

    def test_too_small(self):
        """A new disk is refused if the files do not fit, not counting the buckets that are left out."""
        self.do(self.fs.upload(bytes(50_000), "b/large", replication=1))
        self.disk.fill(40_000)
        add = partial(self.fs.mirrors.set_up, "all", Target("/mnt/usb"))
        self.assertIn("but the files take", self.assertRaises(BadRequest, self.do, add()).message)
        self.do(add(leave_out=["b"]))

    def test_other_users_folder(self):
        """Only the user who runs the mirror is advised to take its folder, and never from the installed service."""
        self.round()

        def refuse(path, *_, **__):
            raise ReadOnly(path, "Permission denied", errno.EACCES)

        self.patch(self.disk, "open", refuse)
        self.patch(self.socket, "other_owner", lambda path: "dfs")
        for words in ("times /mnt/usb/backup", "check m /mnt/usb/backup", "restore /mnt/usb/backup dfs:b"):
            self.assertEqual(self.refusal(OtherUsersFolder, words), "/mnt/usb/backup belongs to dfs")
        error = self.assertRaises(Unavailable, self.world.run_until, self.begin(f"{RUN} --once"), 300)
        self.assertIn("chown", error.hint)
        self.patch(self.socket, "rightful_writer", lambda path: "dfs")
        self.refusal(OtherUsersFolder, f"{RUN} --once")
