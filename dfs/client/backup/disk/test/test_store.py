"""The files of a directory, through the operations of S3, on a simulated disk that is pulled at every step."""

import errno
import os
from base64 import b64encode
from io import BytesIO
from itertools import count
from pathlib import Path
from random import Random

from twisted.trial.unittest import SynchronousTestCase
from zope.interface import implementer

from dfs.client.backup.disk import index, names, store, tree
from dfs.client.backup.disk.drives import Held, RealDrives, is_unmounted
from dfs.client.backup.disk.operations import Operations, Session
from dfs.client.backup.disk.store import Store
from dfs.client.backup.disk.uploads import Uploads
from dfs.client.backup.disk.volume import Mark, holding, read_mark
from dfs.client.errors import ChunkUnreadable, FileNotFound
from dfs.client.sync.bucket import md5_of
from dfs.disk.errors import DiskError, DiskFull, SyncFailed
from dfs.disk.interfaces import ISharedSync
from dfs.simulation.world.disk import SimulatedCrash, SimulatedDisk
from dfs.test.marks import slow

DAY = 86_400
RECORD = "x-amz-meta-dfs-sync"


class StoreCase(SynchronousTestCase):
    def setUp(self):
        self.now = 1_800_000_000.0
        self.disk = SimulatedDisk(now=lambda: self.now)
        self.disk.make_folders("/usb")
        self.open()

    def open(self, writes=True):
        self.store = Store(Held(self.disk, "/usb", lambda: None), lambda: self.now, writes)
        session = Session(self.store, Uploads(self.store))
        self.s3 = Operations(lambda _: session)

    def body(self, content):
        return {"Body": BytesIO(content), "ContentMD5": b64encode(md5_of(content))}

    def change(self, changes):
        """Commit one batch.  None stands for a deletion."""
        for key, content in changes.items():
            if content is None:
                self.s3.delete_object(Key=key)
            else:
                self.s3.put_object(Key=key, Headers={RECORD: content.hex(), "Expires": "0"}, **self.body(content))
        self.store.commit(self.store.batch)

    def move(self, keys):
        moves = [{"Source": old, "Key": new, "Headers": {RECORD: self.read(old).hex()}} for old, new in keys.items()]
        return self.s3.move_objects(Moves=moves)["Moved"]

    def use_daily(self, days, keep_days=30):
        for _ in range(days):
            self.now += DAY
            self.store.expire(keep_days * DAY)

    def keys(self, **request):
        keys = []
        while True:
            page = self.s3.list_objects_v2(**request)
            keys += [each["Key"] for each in page["Contents"]]
            if not page["IsTruncated"]:
                return keys
            request["ContinuationToken"] = page["NextContinuationToken"]

    def read(self, key, **request):
        """The bytes of a file.  They must be those that its record belongs to."""
        answer = self.s3.get_object(Key=key, **request)
        content = answer["Body"].read()
        self.assertEqual(answer["ResponseMetadata"]["HTTPHeaders"].get(RECORD, content.hex()), content.hex())
        return content

    def files(self):
        return {key: self.read(key) for key in self.keys()}

    def history(self, key):
        versions = self.s3.list_object_versions(Prefix=key)["Versions"]
        return [self.read(key, VersionId=each["VersionId"]) for each in versions if each["Key"] == key]

    def on_disk(self, path="/usb"):
        """The files as a person finds them, without the indexes and the past."""
        found = {}
        for name in set(self.disk.list_folder(path)) - {names.INDEX, names.PAST}:
            if self.disk.stat(f"{path}/{name}").is_folder:
                found |= {f"{name}/{rest}": each for rest, each in self.on_disk(f"{path}/{name}").items()}
            else:
                found[name] = self.disk.open(f"{path}/{name}").pread(1 << 20, 0)
        return found


class NameTests(StoreCase):
    def test_any_key(self):
        """Every key comes back, in order and on pages of any size, also where a disk cannot hold its name."""
        self.patch(tree, "MAX_DIRECTORIES", 2)
        keys = [
            "a",
            "a/",
            "a/b",
            "a.b",
            "a0",
            "b/c/d",
            "b",
            "._x",
            "c//d",
            "../e",
            names.INDEX,
            f"{names.PAST}/x",
            "é" * 200,
        ]
        keys += [names.substitute("b", False), "", "lost+found/x"]
        for key in keys:
            self.change({key: key.encode()})
        self.open(writes=False)
        self.assertEqual(self.files(), {key: key.encode() for key in keys})
        for size in (1, 2, 1000):
            self.assertEqual(self.keys(MaxKeys=size), sorted(keys))
        self.assertEqual(self.keys(Prefix="a", MaxKeys=1), ["a", "a.b", "a/", "a/b", "a0"])
        self.assertEqual(self.keys(Prefix="b/c/", MaxKeys=1), ["b/c/d"])
        self.assertLessEqual({"a", "a.b", "a0", "b/c/d"}, self.on_disk().keys())

    def test_rules_of_windows(self):
        """On exFAT, names that differ only in case or that it would change get substitutes, also within one batch."""
        self.disk.open(f"/usb/{names.MARK.upper()}", create=True).close()
        self.open()
        keys = ["a.txt", "A.txt", "10:30.log", "dot.", "nul.txt", "Dir/x", "dir/x", "DIR"]
        self.change({key: key.encode() for key in keys})
        self.assertEqual(self.files(), {key: key.encode() for key in keys})
        self.assertEqual(self.on_disk().keys() & set(keys), {"a.txt", "Dir/x"})
        self.assertEqual(self.on_disk()["10_30~" + names.substitute("10:30.log", False)[6:]], b"10:30.log")

    def test_unmounted(self):
        """A path lacks its disk if one belongs between it and the mount that holds it."""
        cases = [
            ("/mnt/usb", "/", True), ("/mnt/usb/backup", "/mnt/usb", False), ("/run/media/me/disk", "/run", True),
            ("/srv/usb/backup", "/", True), ("/srv/usb/backup", "/srv/usb", False), ("/srv/other", "/", False),
        ]  # fmt: skip
        for path, mount_point, expected in cases:
            self.assertEqual(is_unmounted(path, mount_point, {"/srv/usb"}), expected, path)


class HoldTests(SynchronousTestCase):
    def test_replaced_by_mount_point(self):
        """A write after the disk has left its path still goes to that disk, and not into what is there now."""
        path = Path(self.mktemp()).absolute()
        path.mkdir()
        with holding(RealDrives(), str(path)) as held:
            opened = Store(held, lambda: 1e9, writes=True)
            detached = path.rename(path.with_name("detached"))
            path.mkdir()
            opened.put("a/b", b"1", "", {}, 0)
            opened.commit(opened.batch)
        self.assertEqual((list(path.iterdir()), (detached / "a/b").read_bytes()), ([], b"1"))


class SpellingTests(StoreCase):
    def open(self, writes=True):
        """Use the real file system, because the simulated one has no bytes in its names."""
        if not hasattr(self, "top"):
            self.top = Path(self.mktemp()).absolute()
            self.top.mkdir()
        held = RealDrives().hold(str(self.top))
        self.addCleanup(held.release)
        self.store = Store(held, lambda: self.now, writes)
        session = Session(self.store, Uploads(self.store))
        self.s3 = Operations(lambda _: session)

    def test_latin_1(self):
        """Files that lie under Latin-1 names are read, replaced and expired, also in the past."""
        self.change({"Köln/Grüße": b"1", "Köln/ö": b"1"})
        self.change({"Köln/Grüße": b"2"})
        for parent, folders, files in os.walk(bytes(self.top), topdown=False):
            for name in folders + files:
                os.rename(parent + b"/" + name, parent + b"/" + name.decode().encode("latin-1"))

        self.open()
        self.assertEqual(self.files(), {"Köln/Grüße": b"2", "Köln/ö": b"1"})
        self.change({"Köln/Grüße": b"3", "Köln/ö": None, "Köln/€": b"4", "Köln/GrÃ¼ÃŸe": b"5", "Köln/Ã¶": b"6"})
        self.assertEqual((self.history("Köln/Grüße"), self.history("Köln/ö")), ([b"3", b"2", b"1"], [b"1"]))
        self.use_daily(2, keep_days=1)
        self.assertEqual(self.history("Köln/Grüße"), [b"3"])
        on_disk = {name.decode() for name in os.listdir(bytes(self.top) + b"/K\xf6ln")}
        self.assertEqual(on_disk, {names.INDEX, "Grüße", "€", "GrÃ¼ÃŸe", "Ã¶"})


@implementer(ISharedSync)
class SharingDisk(SimulatedDisk):
    """Syncs many files or folders at once, as ext4 does.  ``shared`` counts those calls."""

    shared = 0

    def sync_together(self, files):
        self.shared += 1
        for file in files:
            file.sync()
        return True

    def sync_folders_together(self, paths):
        self.shared += 1
        for path in paths:
            self.sync_folder(path)
        return True


class BatchTests(StoreCase):
    def setUp(self):
        super().setUp()
        self.disk = SharingDisk(now=lambda: self.now)
        self.disk.make_folders("/usb")
        self.open()

    def test_shared_syncs(self):
        """Each step of a commit takes one sync, however many directories it has, and all is durable."""
        for content, steps in (b"old", 4), (b"new", 5):
            self.disk.shared = 0
            changes = {f"{number % 10}/{number}": content for number in range(30)}
            self.change(changes)
            self.assertEqual(self.disk.shared, steps)
            self.disk.crash(Random(1))
            self.open(writes=False)
            self.assertEqual((self.on_disk(), self.files()), (changes, changes))
            self.open()

    def test_bound(self):
        """A full batch is committed, so that the open files stay few."""
        self.patch(store, "MAX_BATCH", 4)
        for number in range(10):
            self.store.put(str(number), b"x", "", {}, 0)
        self.assertEqual((len(self.store.batch.changes), len(self.keys())), (2, 8))


class PullTests(StoreCase):
    BEFORE = {"kept": b"k", "d/replaced": b"old", "d/deleted": b"gone"}
    CHANGES = {"d/replaced": b"new", "d/deleted": None, "e/f/new": b"n"}

    def pulled_at_each_step(self, prepare, act):
        """Yield after the disk was pulled within ``act``, for each of its steps."""
        for step in count(1):
            for seed in range(3):
                self.setUp()
                prepare()
                self.disk.crash_at(step)
                try:
                    act()
                except SimulatedCrash:
                    self.disk.crash(Random(seed * 1000 + step))
                    yield
                else:
                    return

    @slow
    def test_commit(self):
        """Each file is old or new with its own record, no former one is lost, and a writer tidies up."""
        after = {key: each for key, each in (self.BEFORE | self.CHANGES).items() if each is not None}
        for _ in self.pulled_at_each_step(lambda: self.change(self.BEFORE), lambda: self.change(self.CHANGES)):
            self.open(writes=False)
            found = self.files()
            for key in self.BEFORE | after:
                self.assertIn(found.get(key), (self.BEFORE.get(key), after.get(key)))
            self.assertEqual((self.history("d/replaced")[-1], self.history("d/deleted")), (b"old", [b"gone"]))

            self.open()
            self.assertEqual((self.files(), self.on_disk()), (found, found))
            self.change(self.CHANGES)
            self.assertEqual((self.files(), self.on_disk()), (after, after))
            self.assertEqual((self.history("d/replaced")[-1], self.history("d/deleted")), (b"old", [b"gone"]))

    def test_move(self):
        """A moved file always has one of its names, and its past.  A writer leaves it exactly one."""
        keys = {"d/replaced": "e/f/moved", "d/deleted": "d/other"}
        for _ in self.pulled_at_each_step(lambda: self.change(self.BEFORE), lambda: self.move(keys)):
            for writes in False, True:
                self.open(writes)
                found = self.files()
                for old, new in keys.items():
                    self.assertEqual({found.get(old), found.get(new)} - {None}, {self.BEFORE[old]})
                    self.assertEqual(self.history(old), [self.BEFORE[old]])
            self.assertEqual(self.on_disk(), found)
            self.move({old: new for old, new in keys.items() if old in found})
            self.assertEqual(self.files(), {keys.get(key, key): each for key, each in self.BEFORE.items()})

    def test_past_of_moved_file(self):
        """The former name keeps its bytes through further moves and changes, until its own time is over."""
        self.change({"a": b"1"})
        for old, new in ("a", "d/b"), ("d/b", "a"), ("a", "c"):
            self.assertEqual(self.move({old: new}), {old: new})
        self.use_daily(1, keep_days=1)
        self.change({"c": b"2", "a": b"3"})
        self.assertEqual(self.move({"a": "c"}), {})
        self.assertEqual((self.history("a"), self.history("d/b")), ([b"3", b"1", b"1"], [b"1"]))
        self.use_daily(3, keep_days=1)
        self.assertEqual((self.history("a"), self.history("d/b"), self.history("c")), ([b"3"], [], [b"2"]))

    def test_durable(self):
        """What was committed lies under its name after a pull, without any repair."""
        for seed in range(10):
            self.setUp()
            self.change(self.BEFORE)
            self.change(self.CHANGES)
            self.disk.crash(Random(seed))
            self.assertEqual(self.on_disk(), {"kept": b"k", "d/replaced": b"new", "e/f/new": b"n"})

    @slow
    def test_expiry(self):
        """A pull while the past is removed costs no present file, and no former one that is to stay."""

        def prepare():
            self.change(self.BEFORE)
            self.change(self.CHANGES)
            self.use_daily(1, keep_days=1)
            self.now += DAY
            self.change({"d/replaced": b"newest"})

        for _ in self.pulled_at_each_step(prepare, lambda: self.store.expire(DAY)):
            self.open()
            self.store.expire(DAY)
            self.assertEqual(self.files(), {"kept": b"k", "d/replaced": b"newest", "e/f/new": b"n"})
            self.assertEqual(self.history("d/replaced"), [b"newest", b"new"])

    def test_parts(self):
        """After a pull, an upload goes on behind the parts that are listed."""
        parts = [b"one", b"two", b"three"]
        request = {"Key": "long"}

        def prepare():
            request.update(self.s3.create_multipart_upload(Key="long", Headers={RECORD: b"".join(parts).hex()}))

        def send():
            for number in range(len(self.s3.list_parts(**request)["Parts"]), len(parts)):
                self.s3.upload_part(PartNumber=number + 1, **request, **self.body(parts[number]))

        for _ in self.pulled_at_each_step(prepare, send):
            self.open()
            send()
            self.s3.complete_multipart_upload(MultipartUpload=self.s3.list_parts(**request), **request)
            self.assertEqual((self.read("long"), self.on_disk()), (b"onetwothree", {"long": b"onetwothree"}))


class FailureTests(StoreCase):
    """Linux keeps the bytes of a failed sync in its cache, but no later sync writes them."""

    BEFORE = PullTests.BEFORE
    CHANGES = PullTests.CHANGES | {"._odd/deep/new": b"o"}  # that folder has its name only in a line

    def failed_at_each_sync(self, act):
        """Yield after one sync of a file has failed within ``act``, for each of its syncs."""
        for failing in count():
            self.setUp()
            self.change(self.BEFORE)
            self.fail_sync(failing)
            try:
                act()
            except SyncFailed:
                self.open()
                yield
            else:
                self.assertGreater(failing, 3)
                return

    def fail_sync(self, failing):
        numbers = count()
        begin = self.disk.begin

        def counted(operation, *arguments, **options):
            if operation == "sync" and next(numbers) == failing:
                self.disk.inject("sync")
            return begin(operation, *arguments, **options)

        self.disk.begin = counted

    def assert_durable(self, expected):
        self.assertEqual(self.files(), expected)
        self.disk.crash(Random(1))
        self.open(writes=False)
        self.assertEqual(self.files(), expected)

    def test_commit(self):
        """After a failed sync, a round that writes only what seems to be missing makes everything durable."""
        after = {key: each for key, each in (self.BEFORE | self.CHANGES).items() if each is not None}
        for _ in self.failed_at_each_sync(lambda: self.change(self.CHANGES)):
            found = self.files()
            self.change({key: each for key, each in self.CHANGES.items() if found.get(key) != each})
            self.assert_durable(after)
            self.assertEqual((self.history("d/replaced"), self.history("d/deleted")), ([b"new", b"old"], [b"gone"]))

    def test_move(self):
        """The same holds for moves."""
        keys = {"d/replaced": "e/f/moved", "d/deleted": "d/other"}
        for _ in self.failed_at_each_sync(lambda: self.move(keys)):
            found = self.files()
            self.move({old: new for old, new in keys.items() if old in found})
            self.assert_durable({keys.get(key, key): each for key, each in self.BEFORE.items()})

    def test_index_keeps_failing(self):
        """A change is finished only once its line is durable, however often its sync has failed."""
        self.change(self.BEFORE)
        self.disk.inject("sync", f"/usb/d/{names.INDEX}", count=3)
        self.assertRaises(SyncFailed, self.change, {"d/replaced": b"newer"})
        self.open()
        self.assertRaises(SyncFailed, self.files)
        self.assertEqual(self.on_disk()["d/replaced"], b"old")
        self.open()
        self.assert_durable(self.BEFORE | {"d/replaced": b"newer"})

    def test_abandoned(self):
        """A batch that was given up tells why, and does not touch the disk, which is no longer held."""
        self.store.put("a", b"1", "", {}, 0)
        cause = DiskError("/usb/b", "another write has failed", errno.EIO)
        self.store.abandon(cause)
        operations = self.disk.operations
        self.assertIs(self.assertRaises(DiskError, self.store.commit, self.store.batch), cause)
        self.assertEqual(self.disk.operations, operations)


class PastTests(StoreCase):
    def test_expiry(self):
        """A former file stays for the stated time.  Then it goes, with its lines and its empty directories."""
        self.change({"d/e/gone": b"1", "d/e/": b"", "x": b"1"})
        self.now += 100 * DAY
        self.change({"d/e/gone": None, "d/e/": None, "x": b"2"})
        self.use_daily(30)
        self.assertEqual((self.history("x"), self.history("d/e/gone")), ([b"2", b"1"], [b"1"]))

        self.use_daily(1)
        self.assertEqual((self.history("x"), self.history("d/e/gone")), ([b"2"], []))
        self.assertEqual(self.disk.list_folder("/usb"), [names.INDEX, names.PAST, "x"])
        self.assertEqual(self.on_disk(f"/usb/{names.PAST}"), {})
        self.assertEqual(len(list(index.read_lines(self.disk, f"/usb/{names.INDEX}"))), 1)

    def test_drawer(self):
        """A disk that is used once a month counts one day for each use."""
        self.change({"x": b"good"})
        self.change({"x": b"ruined"})
        for expected in ([b"ruined", b"good"], [b"ruined", b"good"], [b"ruined"]):
            self.now += 32 * DAY
            self.store.expire(2 * DAY)
            self.assertEqual(self.history("x"), expected)

    def test_clock_set_back(self):
        """Versions keep their order although the clock is set back."""
        self.change({"x": b"1"})
        self.now -= 3600
        self.open()
        self.change({"y": b"2"})
        self.assertLess(*(self.s3.head_object(Key=key)["LastModified"] for key in "xy"))


class CacheTests(StoreCase):
    def reads(self):
        """Open the store anew, and return a list that gets the path of each directory that it reads."""
        self.patch(tree, "MAX_DIRECTORIES", 4)
        self.open()
        paths = []
        read = self.store.tree._read
        self.patch(self.store.tree, "_read", lambda path: paths.append(path) or read(path))
        return paths

    def test_many_subfolders(self):
        """A listing reads each directory once, and does not search the cache for each.  The cache stays bounded."""
        self.change({f"uploads/{number}/file": b"1" for number in range(120)})
        paths = self.reads()
        self.patch(tree, "MAX_DIRECTORIES", 40)
        trim = self.store.tree.trim
        trims = []
        self.patch(self.store.tree, "trim", lambda path="": trims.append(path) or trim(path))
        page = self.s3.list_objects_v2(MaxKeys=50)
        while page["IsTruncated"]:
            page = self.s3.list_objects_v2(MaxKeys=50, ContinuationToken=page["NextContinuationToken"])
        self.assertEqual((len(paths), paths.count("/uploads")), (122, 1))
        self.assertLessEqual(len(trims), 31)
        self.assertLessEqual(len(self.store.tree._known), 44)

    def test_large_folder(self):
        """Many small directories do not push a large one out of memory."""
        self.patch(tree, "LARGE", 10)
        self.change({f"flat/{number}": b"1" for number in range(10)})
        paths = self.reads()
        for number in range(3):
            self.change({f"flat/new-{number}": b"1"})
            self.change({f"nested/{number}/a/b/c/d/e": b"1"})
        self.assertEqual(paths.count("/flat"), 1)

    def test_parent(self):
        """A listing reads a parent once, although each page has more directories than stay in memory."""
        self.change({f"parent/{number}/x": b"1" for number in range(30)})
        paths = self.reads()
        self.assertEqual((len(self.keys(MaxKeys=10)), paths.count("/parent")), (30, 1))


class DamageTests(StoreCase):
    def test_nested_mark(self):
        """A mark that is nested too deeply for the parser counts as damaged."""
        self.disk.open(f"/usb/{names.MARK}", create=True).pwrite([b"[" * 4096], 0)
        self.assertEqual(read_mark(self.store.held, "/usb"), Mark(""))

    def test_format(self):
        """A line of the index is written as it was in the first format."""
        self.change({"a": b"1"})
        self.assertEqual(
            self.disk.open(f"/usb/{names.INDEX}").pread(1000, 0),
            b'94cbe792 {"name":"a","time":1800000000000000,"file":"a","size":1,'
            b'"etag":"c4ca4238a0b923820dcc509a6f75849b","headers":{"x-amz-meta-dfs-sync":"31"}}\n',
        )

    def test_damaged_line(self):
        """A file whose line is damaged is still read, and is kept in the past when it is replaced."""
        self.change({"a": b"1", "b": b"2"})
        self.disk.flip_bits(f"/usb/{names.INDEX}", 20)
        self.open()
        self.assertEqual(self.files(), {"a": b"1", "b": b"2"})
        self.change({"a": b"3"})
        self.open()
        self.assertEqual((self.history("a"), self.on_disk()), ([b"3", b"1"], {"a": b"3", "b": b"2"}))

    def test_cut_and_missing(self):
        """A file that was cut is refused, and one that is gone is not listed."""
        self.change({"cut": b"123", "gone": b"1"})
        self.disk.open("/usb/cut").truncate(2)
        self.disk.unlink("/usb/gone")
        self.assertRaises(ChunkUnreadable, self.read, "cut")
        self.assertRaises(FileNotFound, self.read, "gone")
        self.assertEqual(self.keys(), ["cut"])

    def test_foreign_line(self):
        """A line cannot name a file outside its directory."""
        self.disk.open("/secret", create=True).close()
        index.append(self.disk, f"/usb/{names.INDEX}", [index.Version(1, "../secret", 0).fields("a")])
        self.open()
        self.assertIsNone(self.store.tree.at("").latest("a"))

    def test_full(self):
        """However little fits, the former file stays, and nothing is left behind once there is room."""
        self.change({"a": b"old"})
        for free in (0, 2, 3, 50):
            self.disk.fill(free)
            self.assertRaises(DiskFull, self.change, {"a": b"new"})
            self.assertEqual(self.files(), {"a": b"old"})
        self.disk.fill(1000)
        self.change({"a": b"new"})
        self.assertEqual((self.history("a"), self.on_disk()), ([b"new", b"old"], {"a": b"new"}))
