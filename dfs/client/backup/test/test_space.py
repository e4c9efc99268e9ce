"""What a target is spared: no bytes are sent for a new name or attribute, and a full disk can be freed."""

from functools import partial
from operator import itemgetter

from dfs.cli.errors import CommandFailed, UsageError
from dfs.client.backup import calls
from dfs.client.backup.disk.service import RESERVE
from dfs.client.backup.mirrors import Target
from dfs.client.backup.options import Setup
from dfs.client.backup.test.released import set_up_as_released
from dfs.client.backup.test.test_encrypted import EncryptedCase
from dfs.client.backup.test.test_removable import DAY, RUN, UsbCase
from dfs.client.sync import s3, sender
from dfs.client.sync.bucket import Full
from dfs.client.sync.identity import Identity
from dfs.client.sync.objects import essence
from dfs.client.sync.test.services import B2, Refusal
from dfs.client.sync.test.test_services import PART, TARGET, ServiceCase
from dfs.protocol.values import TAG, Properties

PRUNE = "prune m /mnt/usb/backup --force"
SIZE = 100_000


class SpaceCase(UsbCase):
    def first_time(self, address):
        self.out.truncate(0)
        self.out.seek(0)
        self.mirror(f"times {address}")
        return min(each.partition('"')[0] for each in self.out.getvalue().split('"at": "')[1:])

    def rename(self, prefix):
        for path in self.tree("a/"):
            self.do(self.fs.rename(f"a/{path}", f"a/{prefix}{path}"))


class RenameTests(SpaceCase):
    def test_plain(self):
        """Renamed files are neither sent nor held, even if they are all that the folder has."""
        self.round()
        self.world.run(2.0)
        self.rename("d/")
        self.assertEqual(itemgetter("files", "bytes", "held_deletes")(self.round()), (3, 0, 0))
        self.assertEqual(self.on_disk("d/old"), b"old")
        self.mirror("restore /mnt/usb/backup dfs:b")
        self.assertEqual(*(Identity.of(self.do(self.fs.stat(f"{each}/d/old"))) for each in "ab"))
        self.mirror("check m /mnt/usb/backup")

    def test_encrypted(self):
        """That holds for an encrypted mirror of dfs 0.8.0 too, and both the present and the past come back."""
        self.patch(calls, "Setup", partial(Setup, drives=self.socket))
        self.do(self.fs.mirrors.remove("m"))
        set_up_as_released(self, "e", Target("/mnt/usb/backup"))
        before = self.tree("a/")
        self.mirror("run e --once")
        for prefix in "d/", "e/":
            self.world.run(2.0)
            self.rename(prefix)
            self.assertEqual(itemgetter("files", "bytes")(self.mirror("run e --once")), (3, 0))
        self.assertNotIn(b"kept", self.on_disk("a/e/d/kept"))
        self.mirror("restore e/a dfs:b")
        self.mirror(f"restore e/a dfs:c --at {self.first_time('e/a')}")
        self.assertEqual((self.tree("b/"), self.tree("c/")), (self.tree("a/"), before))

    def test_encrypted_without_index(self):
        """The files of an encrypted mirror come back although their lines of the index are lost."""
        self.patch(calls, "Setup", partial(Setup, drives=self.socket))
        self.do(self.fs.mirrors.remove("m"))
        set_up_as_released(self, "e", Target("/mnt/usb/backup"))
        self.put("d/x")
        self.mirror("run e --once")
        self.disk.open("/mnt/usb/backup/a/d/.dfs-index").pwrite([bytes(4096)], 0)
        self.mirror("restore e/a dfs:b")
        self.assertEqual(self.tree("b/"), self.tree("a/"))
        self.assertIn("b/d/x may lack its permissions", self.errors.getvalue())

    def test_held_file_under_another_name(self):
        """The copy of a file whose delete is held keeps its name."""
        self.round()
        self.do(self.fs.rename("a/old", "b/old"))
        self.delete("kept", "gone")
        self.round(1)
        self.do(self.fs.rename("b/old", "a/found"))
        self.assertEqual(self.round(1)["held_deletes"], 3)
        self.assertEqual(self.on_disk("old"), b"old")


def change_attributes(case, path, **own):
    properties = Properties(10**18, 0o600).changed(own)
    case.do(case.fs.set_properties(f"a/{path}", properties))
    return properties


class AttributeTests(SpaceCase):
    def test_plain_disk(self):
        """Only the record is written.  Each earlier state still has the bytes, also once the file is replaced."""
        self.round()
        for who in "me", "you":
            self.world.run(2.0)
            properties = change_attributes(self, "old", who=who)
            self.assertEqual(itemgetter("files", "bytes")(self.round()), (1, 0))
        self.mirror("restore /mnt/usb/backup dfs:b")
        self.assertEqual(essence(self.do(self.fs.stat("b/old")).properties), essence(properties))

        self.put("old", content=b"new", properties=properties)
        self.assertEqual(self.round()["bytes"], 3)
        self.mirror(f"restore /mnt/usb/backup dfs:c --at {self.first_time('/mnt/usb/backup')}")
        self.assertEqual((self.tree("c/")["old"], self.do(self.fs.stat("c/old")).properties.mode), (b"old", 0))


class PlainServiceTests(ServiceCase):
    def test_attributes(self):
        """A service copies the object onto itself, and a long one in parts."""
        self.serve(B2)
        self.patch(s3, "MAX_SMALL_FILE", 0)
        self.patch(sender, "COPY_PART", 2 * PART)
        self.put("long", content=bytes(range(250)) * 20)
        self.run_once()
        for path in "old", "long":
            change_attributes(self, path, **{f"{TAG}year": "2026"})
        self.assertEqual(itemgetter("files", "bytes")(self.run_once()), (2, 0))
        self.mirror(f"restore {TARGET} dfs:b")
        self.assertEqual((self.files("b/"), self.service.uploads), (self.files("a/"), {}))


class ServiceTests(EncryptedCase):
    def sent_after_rename(self):
        self.put("long", content=bytes(range(256)) * 1200)
        self.put("other")
        self.run_once()
        self.do(self.fs.rename("a/long", "a/d/lóng +"))
        sent = self.run_once()["bytes"]
        self.assertNotIn("p/a/long", self.service.objects())
        self.mirror(f"check m {TARGET}")
        self.restore()
        self.assertEqual(self.tree("b/"), self.tree("a/"))
        return sent

    def test_copy(self):
        """A service copies the encrypted object of a renamed file by itself."""
        self.assertEqual(self.sent_after_rename(), 0)

    def test_no_copy(self):
        """A service that cannot do that gets the file again."""

        def refuse(request):
            raise Refusal(501, "NotImplemented")

        self.patch(self.service, "_copy", refuse)
        self.assertEqual(self.sent_after_rename(), 256 * 1200)


class FullTests(SpaceCase):
    def setUp(self):
        super().setUp()
        self.disk.capacity = RESERVE + 3 * SIZE + SIZE // 2
        for number, path in enumerate("123"):
            self.put(path, content=bytes([number]) * SIZE)
        self.round()

    def test_advice(self):
        """The advised command erases only the oldest days that the new files need, and asks first."""
        self.delete("1")
        self.round()
        self.host.wall_offset = DAY
        self.delete("2")
        self.put("4", content=b"4" * SIZE)
        self.assertIn("`dfs mirror prune m --force`", self.refusal(Full, f"{RUN} --once"))
        self.assertRaises(UsageError, self.mirror, PRUNE)
        self.assertEqual(self.mirror(f"{PRUNE} --yes")["freed"] // SIZE, 1)
        self.round()
        self.assertEqual(self.mirror(f"{PRUNE} --yes")["freed"], 0)

    def test_deletes_make_room(self):
        """The deletes of a round that cannot finish free space too.  Held ones do so only once they are confirmed."""
        self.delete(*self.tree("a/"))
        self.put("4", content=b"4" * SIZE)
        self.assertEqual(self.round(1)["held_deletes"], 6)
        self.assertIn("too small", self.refusal(CommandFailed, f"{PRUNE} --yes"))
        self.mirror("confirm m")
        self.refusal(Full, f"{RUN} --once")
        self.mirror(f"{PRUNE} --yes")
        self.round()
        self.mirror("check m /mnt/usb/backup")

    def test_full_while_holding(self):
        """A hold does not hide that new files have no room, and the copy is then of no single moment."""
        self.delete(*self.tree("a/"))
        self.put("4", content=b"4" * SIZE)
        self.round(1)
        found = self.do(self.fs.mirrors.find("m")).mirror
        self.assertIn("is full", found.report.problem)
        self.assertEqual(found.held_at, found.round)
        self.mirror("test /mnt/usb/backup", 1)
        self.assertIn("may mix older and newer files", self.errors.getvalue())

        self.delete("4")  # so the copy has never lacked it
        self.round(1)
        self.assertTrue(self.mirror("test /mnt/usb/backup")["passed"])
