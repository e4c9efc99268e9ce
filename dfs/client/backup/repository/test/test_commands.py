"""`dfs mirror add`, `change` and `prune` for backups that are repositories, and beside those of dfs 0.8.0."""

import json
from functools import partial
from random import Random

from attrs import evolve

from dfs.cli.errors import CommandFailed, UsageError
from dfs.client.backup import calls, target_words
from dfs.client.backup.disk import names
from dfs.client.backup.mirrors import Target
from dfs.client.backup.options import Setup
from dfs.client.backup.repository import on_disk, pruning
from dfs.client.backup.repository.errors import Damaged
from dfs.client.backup.test.released import set_up_as_released
from dfs.client.backup.test.test_removable import DAY, UsbCase
from dfs.client.backup.test.test_turns import FOLDER
from dfs.client.errors import BadRequest, FileExists, PreconditionFailed, Unavailable
from dfs.client.sync.test.services import AMAZON, R2, Stored
from dfs.client.sync.test.test_services import TARGET, ServiceCase
from dfs.metaserver.requests import mirror_targets
from dfs.protocol import messages as m
from dfs.protocol.levels import LEVEL
from dfs.runtime.concurrency import gather
from dfs.test.marks import slow


class DiskCase(UsbCase):
    KEEP_DELETED = 0.0

    def setUp(self):
        super().setUp()
        self.patch(calls, "Setup", partial(Setup, drives=self.socket))
        self.do(self.fs.mirrors.remove("m"))

    def add(self, name="usb", **more):
        return self.do(self.fs.mirrors.set_up(name, Target(FOLDER), **more))

    def run_once(self, name="usb", code=0):
        return self.mirror(f"run {name} --once", code)

    def advice(self):
        return [each.text for each in self.do(self.fs.monitor.health()).advice]

    def assert_restores(self, name="usb"):
        self.mirror(f"restore {name}/a dfs:b --force")
        self.assertEqual(self.tree("b/"), self.tree("a/"))


class DiskTests(DiskCase):
    def test_refusal_leaves_nothing(self):
        """After a refused command the disk takes a backup with another key."""
        self.disk.fill(5)
        self.assertRaises((BadRequest, Unavailable), self.add)
        self.disk.fill(1 << 30)
        self.add()
        self.run_once()
        self.assertEqual(
            self.disk.list_folder(FOLDER)[3:], ["config", "data", "index", "keys", "locks", "snapshots", "spare"]
        )

    def test_added_again(self):
        """Only its own key goes on with a repository, and another name only as a take-over.  Nothing is sent again."""
        key = self.add().key
        self.run_once()
        self.mirror("remove usb")
        self.assertIn("another backup key", self.assertRaises(BadRequest, self.add, take_over=True).message)
        self.assertIn("holds an encrypted backup", self.assertRaises(BadRequest, self.add, encrypt=False).message)
        self.assertRaises(FileExists, self.add, "other", key=key)

        for name in ("usb", "other"):
            self.add(name, key=key, take_over=name == "other")
            self.assertEqual(self.run_once(name)["bytes"], 0)
            self.mirror(f"remove {name}")

    def test_emptied(self):
        """A repository whose files were deleted is made again.  A damaged mark and a damaged label are written anew."""
        self.add()
        self.run_once()
        self.disk.unlink(f"{FOLDER}/config")
        for folder in ("data", "index", "keys", "snapshots", "spare"):
            self.disk.remove_tree(f"{FOLDER}/{folder}")
        self.run_once()

        for name in (names.MARK, m.MIRROR_STATE):
            self.disk.flip_bits(f"{FOLDER}/{name}", 0)
        self.put("new")
        self.run_once()
        self.assertEqual({self.on_disk(name)[:1] for name in (names.MARK, m.MIRROR_STATE)}, {b"{"})
        self.assert_restores()

    def test_flags(self):
        """What a repository cannot obey is refused."""
        self.add()
        with self.assertRaisesRegex(UsageError, "only to its stored target"):
            self.mirror("run usb /mnt/usb/other --once")
        self.assertEqual(self.disk.list_folder("/mnt/usb"), ["backup"])
        for flags in ("--no-history", "--no-history --limit 1MB"):
            self.assertIn("always keeps history", self.refusal(BadRequest, f"change usb {flags}"))
        self.assertIn("stays so", self.refusal(BadRequest, "change usb --no-encrypt"))

    def test_no_mirror_takes_over(self):
        """A plain copy is not written into a repository.  For dfs 0.8.0, the disk's mark has a newer format."""
        self.add()
        self.run_once()
        self.mirror("add plain a --no-encrypt")
        self.assertIn(
            "holds an encrypted backup", self.refusal(CommandFailed, f"run plain {FOLDER} --once --take-over")
        )
        self.assertEqual(json.loads(self.on_disk(names.MARK))["format"], 2)

    def test_older_program(self):
        """A program of 0.8.0 neither gets the target, nor stores it again without the key file that it was not sent."""
        self.add()
        stripped = evolve(self.do(self.fs.mirrors.open_target("usb")).target, key_file=b"")
        change = self.fs.mirrors._change(m.ConfigureMirror, "usb", None, stripped, m.TargetSecrets(), "", (), ())
        self.assertRaises(BadRequest, self.do, change)
        self.patch(mirror_targets, "LEVEL_11", LEVEL + 1)
        self.assertIn("needs a newer dfs", self.refusal(BadRequest, "run usb --once"))


class ReleasedTests(DiskCase):
    """The disk has an encrypted mirror of dfs 0.8.0."""

    def setUp(self):
        super().setUp()
        self.key = set_up_as_released(self, "usb", Target(FOLDER)).key
        self.run_once()

    def test_goes_on(self):
        """It can be changed, and added again after a fire."""
        self.mirror(f"change usb --to {FOLDER} --keep 7d")
        self.mirror("remove usb")
        self.assertIn(target_words.Format.ENCRYPTED_MIRROR.value, self.add(key=self.key).messages)
        self.put("new")
        self.assertEqual(self.run_once()["files"], 1)
        self.assertTrue(self.disk.exists(f"{FOLDER}/a/new"))

    def test_replaced(self):
        """A new disk gets a repository by the advised command, and takes turns with the former one."""
        self.assertIn("Replace the backup usb.", self.advice())
        self.socket.plug_in(self.socket.new_disk())
        for words in (f"change usb --to {FOLDER}", "change usb --to /mnt/usb/other"):
            error = self.assertRaises(BadRequest, self.world.run_until, self.begin(words), 300)
            self.assertIn("`dfs mirror add usb-2 --all --to /mnt/usb/", error.hint)

        self.add("usb-2", key=self.key)
        self.run_once("usb-2")
        self.assertIn("disk of the mirror usb-2", self.refusal(Unavailable, "run usb --once"))
        self.mirror("remove usb")
        self.assertNotIn("Replace", "".join(self.advice()))
        self.socket.plug_in(self.disk)
        self.assertIn("another format", self.refusal(BadRequest, f"change usb-2 --to {FOLDER}"))

    def test_advice_keeps_the_settings(self):
        """The commands that status and a refusal advise give the new mirror the settings of the old one."""
        self.put("scratch", folder="my tmp/")
        self.do(self.fs.mirrors.leave_out("usb", ["my tmp", "/"]))
        self.mirror("change usb --keep 36h --limit 40Mbit --interval 90s")
        flags = "--leave-out / --leave-out 'my tmp' --keep 36h --limit 5000000 --interval 90s"

        advice = self.do(self.fs.monitor.health()).advice
        self.assertEqual(
            [each.lines() for each in advice if each.text.startswith("Replace")],
            [[f"dfs mirror add NAME --all --to TARGET {flags}", "dfs mirror remove usb"]],
        )
        self.socket.plug_in(self.socket.new_disk())
        error = self.assertRaises(BadRequest, self.world.run_until, self.begin(f"change usb --to {FOLDER}"), 300)
        self.assertIn(f"`dfs mirror add usb-2 --all --to {FOLDER} {flags}`", error.hint)


class PruneTests(DiskCase):
    """The disk has room for 1.5 MB.  Six pictures of 100 kB are in the backup."""

    def setUp(self):
        super().setUp()
        self.patch(on_disk, "RESERVE", 700_000)  # it holds a pack, as the real one does
        self.patch(on_disk, "RESERVE_SHARE", 1)
        self.random = Random(1)
        self.add()
        self.disk.capacity = self.disk.used + 2_200_000
        self.store(*(f"a/picture-{number}" for number in range(6)))
        self.run_once()

    def store(self, *keys, size=100_000):
        uploads = [self.fs.upload(self.random.randbytes(size), key, replace=True, replication=1) for key in keys]
        self.do(gather(self.host.runtime.reactor, uploads))

    def run_until_full(self, change):
        for _ in range(20):
            self.world.run(2.0)
            change()
            try:
                self.world.run_until(self.begin("run usb --once"), 300)
            except Exception as error:
                return self.assertIn("is full", error.message)
        self.fail("the disk is never full")

    def times(self):
        return len(self.do(self.fs.mirrors.times("usb", every=True)))

    def test_oldest_go(self):
        """Only with --force, and only after a yes, the fewest of the oldest snapshots go.  Then the backup goes on."""
        self.run_until_full(partial(self.store, "a/picture-0"))
        before = self.times()
        self.mirror("prune usb")
        asked = []
        command = self.fs.mirrors.prune("usb", "", asked.append, force=True)
        self.assertRaises(PreconditionFailed, self.do, command)
        self.assertIn("replaced or deleted up to", asked[0])
        self.assertEqual(self.times(), before)

        self.assertGreater(self.mirror("prune usb --force --yes")["freed"], 0)
        self.assertIn(self.times(), range(before - 3, before))
        self.run_once()
        self.assert_restores()

    @slow
    def test_reserve_used_up(self):
        """Room can be made after other files have taken the reserve too, although the small packs cannot be joined."""
        self.patch(pruning, "MAX_SMALL_PACKS", 5)
        self.patch(pruning, "SMALL_PACK", 5000)
        self.run_until_full(partial(self.store, "a/picture-0"))
        self.patch(on_disk, "RESERVE", 550_000)
        self.disk.capacity = self.disk.used
        self.mirror("prune usb --force --yes")
        self.run_once()
        self.assert_restores()

    def damage_largest_new_pack(self, change):
        def packs():
            folders = (f"{FOLDER}/data/{each}" for each in self.disk.list_folder(f"{FOLDER}/data"))
            return {f"{folder}/{name}" for folder in folders for name in self.disk.list_folder(folder)}

        before = packs()
        change()
        self.run_once()
        self.disk.flip_bits(max(packs() - before, key=lambda path: self.disk.stat(path).length), 100)

    @slow
    def test_damaged_past(self):
        """A piece that only an old snapshot needs is lost.  The owner can still make room."""
        change = partial(self.store, "a/picture-0")
        self.damage_largest_new_pack(change)
        self.run_until_full(change)
        self.mirror("check usb --repair")
        self.assertIn("is damaged", self.refusal(Damaged, "prune usb"))
        self.mirror("prune usb --force --yes")
        self.run_once()
        self.assert_restores()

    @slow
    def test_damaged_present(self):
        """A lost piece of the newest snapshot bars all pruning, so its repair may use the reserve."""
        self.damage_largest_new_pack(partial(self.store, "a/letter", size=200_000))
        self.run_until_full(partial(self.store, "a/picture-0"))
        self.assertEqual(self.mirror("check usb --repair")["repaired"], 1)
        self.mirror("prune usb --force --yes")
        self.run_once()
        self.assert_restores()

    def test_held(self):
        """The files from before a mass loss are erased only once the owner has confirmed it."""
        self.store(*(f"a/small-{number}" for number in range(110)), size=3000)
        self.run_once()
        before = self.tree("a/")
        self.delete(*before)
        self.run_until_full(partial(self.store, *(f"a/locked-{number}" for number in range(9))))
        self.assertIn("keeps the files from before", self.refusal(CommandFailed, "prune usb --force --yes"))
        self.mirror("restore usb/a dfs:c")
        self.assertEqual(self.tree("c/"), before)

        self.mirror("change usb --leave-out c")
        self.mirror("confirm usb")
        self.assertRaises(Unavailable, self.run_once)
        self.mirror("prune usb --force --yes")
        self.run_once()
        self.assert_restores()

    @slow
    def test_held_and_left_out(self):
        """A bucket that is left out takes no confirmation.  It is given up by name, and its held files are counted."""
        papers = [f"papers/{number}" for number in range(3)]
        self.store(*papers)
        self.run_once()
        for name in papers:
            self.do(self.fs.delete(name))
        self.run_until_full(partial(self.store, "a/new", size=2_000_000))
        self.mirror("change usb --leave-out papers")
        error = self.assertRaises(CommandFailed, self.world.run_until, self.begin("prune usb --force --yes"), 300)
        self.assertIn("`dfs mirror prune usb --bucket papers/ --force`", error.hint)

        asked = []
        command = self.fs.mirrors.prune("usb", "", asked.append, bucket="papers/", force=True)
        self.assertRaises(PreconditionFailed, self.do, command)
        self.assertRegex(asked[0], "all 3 files .* last copy of 3 files")
        refusal = self.refusal(CommandFailed, "prune usb --bucket papers --force --yes")
        self.assertRegex(refusal, "has left the backup, but .* too small")

    def test_too_small(self):
        """A disk that is too small keeps its past, until a bucket is given up by the advised commands."""
        self.store("camera/old", size=400_000)
        self.run_once()
        self.run_until_full(partial(self.store, "a/new", size=600_000))
        self.assertIn("too small", self.refusal(CommandFailed, "prune usb --force --yes"))
        self.assertIn("still copies", self.refusal(BadRequest, "prune usb --bucket camera --force --yes"))

        self.mirror("change usb --leave-out camera")
        self.assertEqual(self.mirror("prune usb --bucket camera", 1)["left"], 1)
        self.assertEqual(self.mirror("prune usb --bucket camera --force --yes")["deleted"], 1)
        self.run_once()
        self.assert_restores()


class BucketTests(ServiceCase):
    def setUp(self):
        super().setUp()
        self.do(self.fs.mirrors.remove("m"))

    def add(self, keep=None, **more):
        return self.do(
            self.fs.mirrors.set_up("m", Target(TARGET, self.service.url, "key", "secret", keep=keep), **more)
        )

    def test_without_versions(self):
        """A bucket without versioning needs no flag, and keeps history for the time of --keep."""
        self.serve(R2)
        added = self.add(keep=DAY)
        self.assertIn(target_words.CAN_BE_ERASED, added.messages)
        counts = []
        for day in range(4):
            self.host.wall_offset = day * DAY
            self.put("old", content=b"%d" % day)
            self.mirror("run m --once")
            self.mirror("prune m")
            counts.append(len(self.do(self.fs.mirrors.times("m", every=True))))
            self.assertEqual(self.do(self.fs.mirrors.find("m")).details.history.count, counts[-1])
        self.assertEqual((counts[1], self.status().keeps_past), (2, True))
        self.assertEqual(self.service.hasty, [])

    def test_keep_needs_a_repository(self):
        """A plain copy in a bucket cannot obey --keep."""
        self.serve(AMAZON)
        self.assertIn("no time to keep", self.assertRaises(BadRequest, self.add, keep=DAY, encrypt=False).message)

    def test_foreign_config(self):
        """Somebody's own repository is not overwritten."""
        self.serve(AMAZON)
        self.service.buckets["backup"]["p/config"] = [Stored("p/config", bytes(100), etag="0" * 32)]
        self.assertIn("another backup key", self.assertRaises(BadRequest, self.add).message)

    def test_no_ranges(self):
        """A service from which no restore could read a part of a pack is refused."""
        self.serve(AMAZON)
        self.service.tamper = lambda request, answer: evolve(
            answer, headers={name: value for name, value in answer.headers.items() if name != "content-range"}
        )
        self.assertIn("wanted part", self.assertRaises(BadRequest, self.add).message)
